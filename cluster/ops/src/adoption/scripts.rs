//! Runs the commands that change a machine, one at a time on each machine.

use futures_util::{StreamExt, TryStreamExt, stream};
use template::shell_quote;

use crate::access::ssh::{MAX_CONCURRENT_LOGINS, Remote};
use crate::failure::Failure;

const COMMON: &str = include_str!("common.sh");

/// `commands` can use the variables, and the functions of `common.sh`.
pub(super) async fn run(
    remote: &Remote,
    cluster: &str,
    variables: &[(&str, &str)],
    commands: &str,
) -> Result<String, Failure> {
    let common = [("cluster", cluster), ("user", remote.login.user.as_str())];
    let assignments =
        common.iter().chain(variables).map(|(name, value)| format!("{name}={}\n", shell_quote(value)));
    remote.run(&format!("{}{COMMON}\n{commands}", String::from_iter(assignments))).await
}

/// The results are in the order of the items.
pub(super) async fn on_each<T, R>(
    items: impl IntoIterator<Item = T>,
    act: impl AsyncFn(T) -> Result<R, Failure>,
) -> Result<Vec<R>, Failure> {
    stream::iter(items).map(|it| act(it)).buffered(MAX_CONCURRENT_LOGINS).try_collect().await
}
