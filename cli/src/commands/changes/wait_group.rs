//! Follows a group until it has converged.

use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};
use tokio_stream::StreamExt;

use super::request::{about, briefly};
use crate::commands::watching;
use crate::progress::Progress;
use crate::report::{self, Failure};

/// The failure to report if the rollout to this revision has stopped or was rolled back.
fn ended(name: &str, group: &pb::Group, revision: u64) -> Option<Failure> {
    let what = match group.phase.as_str() {
        _ if group.revision < revision => return None,
        "Paused" => "is paused",
        "Failed" => "has failed",
        "RollingBack" | "RolledBack" if group.revision > revision => "was rolled back",
        _ => return None,
    };
    let cause = group.waits.first().map_or_else(|| group.summary.clone(), |first| first.message.clone());
    Some(
        Failure::new(format!("the rollout of `{name}` to revision {revision} {what}"))
            .cause(cause)
            .remedy(format!("run `infrakit rollout status {name}` for details"))
            .exit(report::FAILED),
    )
}

/// Follows a group until it has converged at this revision or a later one.
pub(crate) async fn wait_for(
    client: &Client,
    name: &str,
    revision: u64,
    deadline: Duration,
) -> Result<(), Failure> {
    let mut progress = Progress::new(name);
    let (mut last, mut last_error) = (None, None);
    let follow = async {
        loop {
            let brief = || pb::GroupRequest { brief: true, ..about(name) };
            let mut stream = client.call(async |c| c.groups().watch(brief()).await).await?;
            while let Some(next) = stream.next().await {
                match next {
                    Ok(group) => {
                        progress.show(&group);
                        if group.state == "Paused" {
                            return Err(Failure::new(format!(
                                "group `{name}` is paused, so it cannot converge"
                            ))
                            .cause(group.summary)
                            .remedy(format!(
                                "the change is stored; run `infrakit group resume {name}` to apply it"
                            )));
                        }
                        if let Some(ended) = ended(name, &group, revision) {
                            return Err(ended);
                        }
                        let there = group.converged && group.revision >= revision;
                        let failed = group.waits.iter().find(|it| it.reason == "SlotBackoff");
                        last_error = failed.map(|it| it.message.clone()).or(last_error.take());
                        last = Some(group);
                        if there {
                            return Ok(());
                        }
                    }
                    // Retrying finds a new leader.
                    Err(status) => match api::Error::from(status) {
                        error if error.code == Code::Unavailable => break,
                        error => return Err(Failure::from(error)),
                    },
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let waited = watching(name, async { Ok(tokio::time::timeout(deadline, follow).await) }).await;
    let waited = waited.map_err(|failure| match last.as_ref().and_then(|group| group.waits.first()) {
        Some(wait) => Failure { cause: format!("{}; pending: {}", failure.cause, wait.message), ..failure },
        None => failure,
    })?;
    match waited {
        Ok(result) => {
            result?;
            progress.done(&last.map(|group| group.summary).unwrap_or_default());
            Ok(())
        }
        Err(_) => {
            let (summary, waits) = last.map(|group| (group.summary, group.waits)).unwrap_or_default();
            // The timeout may fall into the retry of a call that keeps failing.
            let cause = match waits.first() {
                Some(first) if first.reason != "CallsUnderWay" || last_error.is_none() => {
                    Some(first.message.clone())
                }
                Some(_) | None => last_error,
            };
            progress.done("has not converged");
            Err(Failure::new(format!("group `{name}` has not converged within {deadline:?}: {summary}"))
                .cause(cause.unwrap_or_default())
                .remedy(format!(
                    "the managers keep working on the group; follow it with `infrakit group describe \
                     {name} --watch`"
                ))
                .exit(report::DEADLINE))
        }
    }
}

pub(crate) async fn wait_until_destroyed(
    client: &Client,
    name: &str,
    deadline: Duration,
) -> Result<(), Failure> {
    let until = Instant::now() + deadline;
    let destroyed = async {
        loop {
            match client.call(async |c| c.groups().describe(briefly(name)).await).await {
                Err(error) if error.code == Code::NotFound => return Ok(()),
                Err(error) => return Err(error.into()),
                Ok(group) if Instant::now() > until => {
                    return Err(Failure::new(format!(
                        "timed out: group `{name}` still has {} instances",
                        group.running
                    ))
                    .cause(group.waits.first().map(|first| first.message.clone()).unwrap_or_default())
                    .remedy("no action needed; the managers continue to destroy them")
                    .exit(report::DEADLINE));
                }
                Ok(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    watching(name, destroyed).await
}
