//! Follows an object until it has converged, or is gone.

use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};

use crate::report::{self, Failure};
use diagnosis::reads::object as get;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn until_converged(
    client: &Client,
    name: &str,
    revision: u64,
    timeout: Duration,
) -> Result<(), Failure> {
    follow(client, name, timeout, |object| match object {
        Some(it) if it.state == "Paused" => {
            Err(Failure::new(format!("{name} is paused, so it cannot converge"))
                .remedy(format!("the change is stored; run `infrakit resume {name}` to apply it")))
        }
        Some(it) => Ok(it.state == "Converged" && it.revision >= revision),
        None => Err(Failure::new(format!("{name} was deleted before it converged")).exit(report::NOT_FOUND)),
    })
    .await
}

pub(crate) async fn until_deleted(client: &Client, name: &str, timeout: Duration) -> Result<(), Failure> {
    follow(client, name, timeout, |object| Ok(object.is_none_or(|it| it.state != "Deleting"))).await
}

/// Prints the state of the resources that have not converged, because a group may be waiting for them.
pub(super) async fn note_open_resources(client: &Client, applied: &[pb::ObjectChange]) {
    let all = diagnosis::reads::objects(client, "resource").await.unwrap_or_default();
    let names = std::collections::BTreeSet::from_iter(applied.iter().map(|it| &it.name));
    for it in all.iter().filter(|it| it.state != "Converged" && names.contains(&it.name)) {
        report::note(&format!("{}: {}", it.name, it.summary));
    }
}

async fn follow(
    client: &Client,
    name: &str,
    timeout: Duration,
    is_done: impl Fn(Option<&pb::Object>) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let (began, mut shown) = (Instant::now(), String::new());
    loop {
        let object = match get(client, name, true).await {
            Err(error) if error.code == Code::NotFound => None,
            other => Some(other?),
        };
        if is_done(object.as_ref())? {
            return Ok(());
        }
        let summary = object.map(|it| it.summary).unwrap_or_default();
        if began.elapsed() > timeout {
            return Err(Failure::new(format!("{name} has not finished within {timeout:?}"))
                .cause(summary)
                .remedy(format!(
                    "the managers keep working on it; `infrakit why {name}` shows what it waits for"
                ))
                .exit(report::DEADLINE));
        }
        if summary != shown {
            report::note(&format!("{name}: {summary}"));
            shown = summary;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
