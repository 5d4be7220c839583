//! `infrakit rollout`: follow, control and roll back changes.

use std::time::Duration;

use api::{Client, proto as pb};
use clap::Subcommand;
use cluster_ops::managers::validation::validated;
use serde_json::{Value, json};

use super::changes::{Target, Wait, about, finish_commit, history, is_object, wait_for_rollout, wait_object};
use super::group::as_spec;
use super::{client, objects, request_id};
use crate::global::{Format, Global};
use crate::output::{self, ago, rfc3339};
use crate::report::{Failure, NOT_FOUND, warn};

#[derive(Subcommand)]
pub(crate) enum RolloutVerb {
    /// Show the progress of a group's rollout and what it is waiting for
    Status {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        wait: Wait,
    },
    /// Pause a rollout
    ///
    /// No more members are updated until you run `rollout resume`. Failed members are still replaced; use
    /// `infrakit pause` to stop all actions.
    Pause {
        #[command(flatten)]
        target: Target,
    },
    /// Resume a paused or failed rollout
    ///
    /// The rollout continues, and its count of failed members starts again from zero. If a new member is
    /// still unhealthy and the old member that it was to replace still exists, the managers destroy the new
    /// member and try the replacement again.
    Resume {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve the canaries (the first updated members) and update the remaining members
    ///
    /// Updating.Canary in the group's spec configures the canaries. With `Promote: Manual`, the rollout waits
    /// after the canaries until you run this command.
    Promote {
        #[command(flatten)]
        target: Target,
        /// Fail unless the group's current revision is N, so that no later rollout is affected
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Abort a rollout and return to the last member configuration that rolled out successfully
    ///
    /// The member configuration, or template, is the Instance and Flavor sections of the group's spec. The
    /// rollback is stored as a new revision of the spec. The group's size and update policy do not change.
    Abort {
        #[command(flatten)]
        target: Target,
        /// Fail unless the group's current revision is N, so that no later rollout is affected
        #[arg(long, value_name = "N")]
        if_revision: Option<u64>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Replace every member of a group with a new instance of the same configuration
    ///
    /// The restart is stored as a new revision and runs as a normal rolling update, with the group's
    /// concurrency limits, canaries and deadlines. If you stop the restart with `rollout abort`, the group
    /// keeps the members that it has at that point.
    Restart {
        #[command(flatten)]
        target: Target,
        /// Confirm that members which hold volumes may be replaced
        #[arg(long)]
        allow_data_loss: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Roll a group back to the member configuration of an earlier revision
    ///
    /// The member configuration, or template, is the Instance and Flavor sections of the group's spec. The
    /// rollback is stored as a new revision of the spec. The group's size and update policy do not change.
    ///
    /// An object of another kind gets the whole spec of its previous revision.
    Undo {
        #[command(flatten)]
        target: Target,
        /// Revision to roll back to [default: the latest revision that rolled out completely and whose
        /// template differs from the current template]
        #[arg(long, value_name = "REVISION")]
        to_revision: Option<u64>,
        /// Do not wait for an update window (Updating.Windows)
        #[arg(long)]
        now: bool,
        /// Confirm that members and resources which hold data may be replaced or removed
        #[arg(long)]
        allow_data_loss: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the stored revisions of a group's spec, or print one revision
    History {
        #[command(flatten)]
        target: Target,
        /// Print this revision's spec, in a format that `infrakit apply` accepts
        #[arg(long, value_name = "REVISION")]
        revision: Option<u64>,
    },
}

impl RolloutVerb {
    /// The name of the object, and the timeout if the command is to wait.
    fn common(&self) -> Result<(String, Option<Duration>), Failure> {
        match self {
            Self::Pause { target } | Self::History { target, .. } => Ok((target.name()?, None)),
            Self::Status { target, wait }
            | Self::Resume { target, wait }
            | Self::Promote { target, wait, .. }
            | Self::Abort { target, wait, .. }
            | Self::Restart { target, wait, .. }
            | Self::Undo { target, wait, .. } => Ok((target.name()?, wait.timeout()?)),
        }
    }
}

pub(crate) async fn run(verb: RolloutVerb, global: &Global) -> Result<u8, Failure> {
    let ((name, timeout), client) = (verb.common()?, client(global).await?);
    let request = |if_revision| pb::GroupRequest { if_revision, ..about(&name) };
    let done = async |what: &str| {
        output::done(global.output, &format!("{name}: {what}"))?;
        follow(&client, &name, timeout).await
    };
    match verb {
        RolloutVerb::History { revision, .. } => history(name, revision, global).await,
        RolloutVerb::Status { .. } if is_object(&name) => {
            if let Some(timeout) = timeout {
                wait_object::until_converged(&client, &name, 0, timeout).await?;
            }
            objects::describe(&name, global).await
        }
        RolloutVerb::Undo { to_revision, allow_data_loss, wait, .. } if is_object(&name) => {
            history::undo(&name, to_revision, allow_data_loss, &wait, global).await
        }
        _ if is_object(&name) => Err(Failure::new(format!(
            "{name} has no rollout, because it is not a group"
        ))
        .remedy(
            "other kinds support `rollout status`, `rollout history`, `rollout undo` and `infrakit pause`",
        )
        .exit(NOT_FOUND)),
        RolloutVerb::Status { .. } => {
            let waited = follow(&client, &name, timeout).await;
            status(&client, &name, global).await.and(waited)
        }
        RolloutVerb::Pause { .. } => {
            let request = request(None);
            client.call(async |c| c.rollouts().pause(request.clone()).await).await?;
            done("rollout paused; no more members will be updated").await
        }
        RolloutVerb::Resume { .. } => {
            let request = request(None);
            client.call(async |c| c.rollouts().resume(request.clone()).await).await?;
            done("rollout resumed").await
        }
        RolloutVerb::Promote { if_revision, .. } => {
            let request = request(if_revision);
            client.call(async |c| c.rollouts().promote(request.clone()).await).await?;
            done("canaries promoted; updating the remaining members").await
        }
        RolloutVerb::Abort { if_revision, .. } => {
            let request = request(if_revision);
            client.call(async |c| c.rollouts().abort(request.clone()).await).await?;
            done("rollout aborted; rolling back").await
        }
        RolloutVerb::Restart { allow_data_loss, wait, .. } => {
            let request = pb::GroupRequest { allow_data_loss, ..request(None) };
            let reply = client.call(async |c| c.rollouts().restart(request.clone()).await).await?;
            finish_commit(&client, reply, &wait, global).await
        }
        RolloutVerb::Undo { to_revision, now, wait, allow_data_loss, .. } => {
            let request = pb::UndoRequest {
                request_id: request_id(),
                group: name.clone(),
                to_revision,
                now,
                allow_data_loss,
            };
            let call = async |c: api::Services| c.rollouts().undo(request.clone()).await;
            let reply = validated(async || client.call(&call).await).await?;
            // The change is stored, so a failure to read the status must not fail the command.
            let rollout = client.call(async |c| c.rollouts().status(about(&name)).await).await;
            if rollout.is_ok_and(|it| it.phase == "Running" && it.window_opens_ms.is_some()) {
                warn(&format!(
                    "the rollout waits for the next update window; to begin immediately, run `infrakit rollout undo {name} --now`"
                ));
            }
            finish_commit(&client, reply, &wait, global).await
        }
    }
}

/// With a timeout, follows a group's current rollout to its end.
async fn follow(client: &Client, name: &str, timeout: Option<Duration>) -> Result<u8, Failure> {
    let Some(timeout) = timeout else { return Ok(0) };
    wait_for_rollout(client, name, timeout).await.map(|()| 0)
}

async fn status(client: &Client, name: &str, global: &Global) -> Result<u8, Failure> {
    let it = client.call(async |c| c.rollouts().status(about(name)).await).await?;
    if output::object(global.output, "Rollout", as_json(&it))? {
        return Ok(0);
    }
    let why = if it.message.is_empty() { String::new() } else { format!(": {}", it.message) };
    let on_failure = match it.on_failure.as_str() {
        "Continue" => "continues after failures".to_owned(),
        "Rollback" => format!("rolls back at {}", it.failures_allowed),
        _ => format!("pauses at {}", it.failures_allowed),
    };
    let mut lines = vec![
        format!("{}: {}, {}{why}", it.group, it.phase, ago(it.since_ms)),
        format!(
            "Updated {}/{}, ready {}/{}. Revision {} (template from revision {}), started {}.",
            it.updated,
            it.desired,
            it.ready,
            it.desired,
            it.revision,
            it.target_revision,
            ago(it.began_ms)
        ),
        format!(
            "Max surge {}, max unavailable {}. Failures: {} ({on_failure}).",
            it.surge, it.unavailable, it.failed
        ),
    ];
    match it.goes_back_to {
        _ if matches!(it.phase.as_str(), "Succeeded" | "RolledBack") => {}
        Some(_) if it.restart => lines.push(format!(
            "This rollout is a restart. `infrakit rollout abort {}` stops it and keeps the current members.",
            it.group
        )),
        Some(revision) => lines.push(format!(
            "`infrakit rollout abort {}` rolls back to the template of revision {revision}.",
            it.group
        )),
        None => {}
    }
    if let Some(at) = it.window_opens_ms {
        lines.push(format!("The next update window opens at {}.", rfc3339(at)));
    }
    lines.extend(it.waits.iter().map(|wait| format!("pending: {}", wait.message)));
    lines.iter().try_for_each(|line| output::line(line))?;
    Ok(0)
}

fn as_json(it: &pb::Rollout) -> Value {
    json!({
        "group": it.group,
        "phase": it.phase,
        "reason": it.reason,
        "message": it.message,
        "revision": it.revision,
        "targetRevision": it.target_revision,
        "began": rfc3339(it.began_ms),
        "since": rfc3339(it.since_ms),
        "progressed": rfc3339(it.progressed_ms),
        "progressDeadlineMs": it.progress_deadline_ms,
        "desired": it.desired,
        "updated": it.updated,
        "ready": it.ready,
        "failed": it.failed,
        "failuresAllowed": it.failures_allowed,
        "surge": it.surge,
        "unavailable": it.unavailable,
        "onFailure": it.on_failure,
        "goesBackTo": it.goes_back_to,
        "restart": it.restart,
        "windowOpens": it.window_opens_ms.map(rfc3339),
        "waits": it.waits.iter().map(super::group::wait_json).collect::<Vec<_>>(),
    })
}

async fn history(name: String, revision: Option<u64>, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    if revision.is_some() && is_object(&name) {
        return objects::print_spec(&history::object_spec(&client, &name, revision).await?.1, global);
    }
    if revision.is_some() {
        let request = pb::HistoryRequest { group: name, revision };
        let reply = client.call(async |c| c.rollouts().history(request.clone()).await).await?;
        let spec = reply.revisions.into_iter().next().and_then(|it| it.spec).unwrap_or_default();
        return as_spec(spec, global);
    }
    let revisions = history::revisions(&client, &name).await?;
    let items: Vec<Value> = revisions
        .iter()
        .map(|it| {
            json!({
                "revision": it.revision,
                "at": rfc3339(it.at_ms),
                "by": it.by,
                "summary": it.summary,
                "changes": it.changes,
                "configHash": it.config_hash,
                "stable": it.stable,
                "rolledOut": it.rolled_out,
                "note": it.note,
            })
        })
        .collect();
    if !output::object(global.output, "RevisionList", json!({ "items": items }))? {
        let wide = global.output == Format::Wide;
        let header = [
            "REVISION",
            "APPLIED",
            "BY",
            if revisions.iter().all(|it| it.config_hash.is_empty()) { "" } else { "TEMPLATE" },
            "",
            "CHANGE",
        ];
        let rows = revisions.iter().map(|it| {
            let hash = if wide { &it.config_hash[..] } else { it.config_hash.get(..8).unwrap_or_default() };
            let change = if it.changes.is_empty() { &it.summary } else { &it.changes };
            let mark = if it.rolled_out { "rolled out" } else { "" };
            vec![
                it.revision.to_string(),
                ago(it.at_ms),
                it.by.clone(),
                hash.to_owned(),
                mark.to_owned(),
                if it.note.is_empty() { change.clone() } else { format!("{change} (note: {})", it.note) },
            ]
        });
        output::table(global.output, &header, rows)?;
    }
    Ok(0)
}
