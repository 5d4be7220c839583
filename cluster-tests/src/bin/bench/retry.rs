//! Calls that survive timeouts and leader changes, for parts that run on a loaded machine.

use std::time::{Duration, Instant};

use api::{Client, Code, Error, proto as pb};
use tokio::time::sleep;

use crate::wait::LONGEST;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough that polling adds little to the managers' processor time.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Repeats an idempotent call until it succeeds. Panics if the call still fails after [`LONGEST`].
pub(crate) async fn retry<T>(action: &str, mut call: impl AsyncFnMut() -> Result<T, Error>) -> T {
    let began = Instant::now();
    loop {
        match call().await {
            Ok(reply) => return reply,
            Err(error) => {
                assert!(began.elapsed() < LONGEST, "could not {action} within {LONGEST:?}: {error}");
                eprintln!("could not {action}, retrying: {error}");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Waits until the group has converged with `size` ready members.
pub(crate) async fn until_ready(client: &Client, name: &str, size: u32) {
    let is_ready = |group: &pb::Group| group.converged && group.ready == u64::from(size);
    poll(client, name, "ready", |group| group.is_some_and(is_ready)).await;
}

/// Destroys the group, and waits until it no longer exists.
pub(crate) async fn destroy(client: &Client, name: &str) {
    let request = pb::GroupRequest { group: name.to_owned(), ..Default::default() };
    // If an attempt timed out but took effect, the next attempt finds no group.
    retry(&format!("destroy {name}"), async || {
        none_if_not_found(client.call(async |c| c.groups().destroy(request.clone()).await).await)
    })
    .await;
    poll(client, name, "destroyed", |group| group.is_none()).await;
}

/// Describes the group until `is_reached` holds. Its argument is `None` if the group does not exist.
async fn poll(client: &Client, name: &str, state: &str, is_reached: impl Fn(Option<&pb::Group>) -> bool) {
    let request = pb::GroupRequest { group: name.to_owned(), brief: true, ..Default::default() };
    let began = Instant::now();
    loop {
        let group = retry(&format!("describe {name}"), async || {
            none_if_not_found(client.call(async |c| c.groups().describe(request.clone()).await).await)
        })
        .await;
        if is_reached(group.as_ref()) {
            return;
        }
        assert!(began.elapsed() < LONGEST, "{name} is not {state} after {LONGEST:?}: {group:?}");
        sleep(POLL_INTERVAL).await;
    }
}

fn none_if_not_found<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(error) if error.code == Code::NotFound => Ok(None),
        reply => reply.map(Some),
    }
}
