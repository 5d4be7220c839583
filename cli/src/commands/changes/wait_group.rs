//! Follows a group until it has converged.

use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};
use tokio_stream::StreamExt;

use super::deadline::Deadline;
use super::request::{about, briefly};
use crate::commands::watching;
use crate::progress::Progress;
use crate::report::{self, Failure};

const LAST_STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// `stored` is the rollout's own reason. The waits do not have it during a rollback, or if they were computed before the rollout stopped.
fn cause_of_end(group: &pb::Group, stored: &str) -> String {
    let is_explained =
        !group.phase.ends_with("Back") && group.waits.iter().any(|it| it.message.contains(stored));
    match group.waits.first() {
        _ if !is_explained && !stored.is_empty() => stored.to_owned(),
        Some(first) => first.message.clone(),
        None => group.summary.clone(),
    }
}

/// The failure to report if the rollout to this revision has stopped or was rolled back.
async fn ended(client: &Client, name: &str, group: &pb::Group, revision: u64) -> Option<Failure> {
    let what = match group.phase.as_str() {
        _ if group.revision < revision => return None,
        "Paused" => "is paused",
        "Failed" => "has failed",
        "RollingBack" | "RolledBack" if group.revision > revision => "was rolled back",
        _ => return None,
    };
    let status = client.call(async |c| c.rollouts().status(about(name)).await).await;
    let cause = cause_of_end(group, &status.map(|it| it.message).unwrap_or_default());
    Some(
        Failure::new(format!("the rollout of `{name}` to revision {revision} {what}"))
            .cause(cause)
            .remedy(format!("run `infrakit rollout status {name}` for details"))
            .exit(report::FAILED),
    )
}

/// Follows a group's latest rollout to its end. It fails even if that rollout was rolled back before this call.
pub(crate) async fn wait_for_rollout(
    client: &Client,
    name: &str,
    deadline: impl Into<Deadline>,
) -> Result<(), Failure> {
    let rollout = client.call(async |c| c.rollouts().status(about(name)).await).await?;
    // An automatic rollback is a revision of its own, and means that the rollout before it has failed.
    let is_back =
        matches!(rollout.phase.as_str(), "RollingBack" | "RolledBack") && rollout.reason != "ByOperator";
    wait_for(client, name, rollout.revision - u64::from(is_back), deadline).await
}

/// Follows a group until it has converged at this revision or a later one.
pub(crate) async fn wait_for(
    client: &Client,
    name: &str,
    revision: u64,
    deadline: impl Into<Deadline>,
) -> Result<(), Failure> {
    let deadline: Deadline = deadline.into();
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
                                "the change is stored; run `infrakit resume {name}` to apply it"
                            )));
                        }
                        if let Some(ended) = ended(client, name, &group, revision).await {
                            return Err(ended);
                        }
                        let there =
                            (group.converged || group.state == "Observed") && group.revision >= revision;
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
    let waited = watching(name, async { Ok(tokio::time::timeout(deadline.remaining(), follow).await) }).await;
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
            // A very short timeout expires before the first status arrives.
            if last.is_none() {
                let status = client.call(async |c| c.groups().describe(briefly(name)).await);
                last = tokio::time::timeout(LAST_STATUS_TIMEOUT, status).await.ok().and_then(Result::ok);
            }
            if let Some(group) =
                last.as_ref().filter(|it| it.converged && it.revision == revision && it.state != "Paused")
            {
                progress.done(&group.summary);
                return Ok(());
            }
            let (summary, waits) = last.map(|group| (group.summary, group.waits)).unwrap_or_default();
            // The timeout may fall into the retry of a call that keeps failing.
            let cause = match waits.first() {
                Some(first) if first.reason != "CallsUnderWay" || last_error.is_none() => {
                    Some(first.message.clone())
                }
                Some(_) | None => last_error,
            };
            progress.done("has not converged");
            Err(Failure::new(format!(
                "group `{name}` has not converged within {:?}: {summary}",
                deadline.timeout
            ))
            .cause(cause.unwrap_or_default())
            .remedy(format!("the managers keep working on the group; follow it with `infrakit watch {name}`"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_from_before_the_stop_is_not_its_cause() {
        let cause = |wait: &str| {
            let waits = vec![pb::Wait { message: wait.to_owned(), ..Default::default() }];
            cause_of_end(&pb::Group { phase: "Paused".into(), waits, ..Default::default() }, "a bad setting")
        };
        assert_eq!(cause("Instance 8 is being drained."), "a bad setting");
        assert_eq!(cause("The rollout is paused: a bad setting."), "The rollout is paused: a bad setting.");
    }
}
