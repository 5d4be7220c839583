//! Finds home directories, which only the machine knows.

use std::io;
use std::process::Command;

use spi::steps::Step;

use crate::error::Error;

/// Expands the `~ACCOUNT/` with which the path of a step may begin.
pub(super) fn expand_homes(mut steps: Vec<Step>) -> Result<Vec<Step>, Error> {
    for step in &mut steps {
        let Some((account, rest)) = step.path.strip_prefix('~').and_then(|it| it.split_once('/')) else {
            continue;
        };
        let home =
            home_of(account).map_err(|source| Error::CannotApply { step: step.name.clone(), source })?;
        step.path = format!("{home}/{rest}");
    }
    Ok(steps)
}

/// Unlike `/etc/passwd`, `getent` also knows the accounts of a directory service.
fn home_of(account: &str) -> io::Result<String> {
    let entry = Command::new("getent").args(["--", "passwd", account]).output()?.stdout;
    let home = String::from_utf8_lossy(&entry).split(':').nth(5).map(str::to_owned);
    home.ok_or_else(|| io::Error::other(format!("the machine has no account `{account}`")))
}
