//! The sentence that explains each wait.

use std::fmt;

use super::{VolumeHold, Wait};
use crate::group::rollout::{Cause, Phase};
use crate::group::spec::time_of_week;
use crate::planner::observed::RunStatus;
use crate::state::bounds::{Turn, TurnReason};

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let because = |message: &str| {
            // The sentence around the message supplies the final period.
            let message = message.strip_suffix('.').unwrap_or(message);
            if message.is_empty() { String::new() } else { format!(": {message}") }
        };
        match self {
            Wait::Paused { by, .. } => {
                write!(f, "The group was paused by {by}. No action is taken until you run `infrakit resume`.")
            }
            Wait::Validation { message, was_accepted: true, .. } => write!(
                f,
                "No members are replaced, because the group's plugins no longer accept its spec{}.",
                because(message)
            ),
            Wait::Validation { message, was_accepted: false, .. } => {
                write!(f, "The spec is not validated yet{}.", because(message))
            }
            Wait::Plugin { plugin, message, is_throttled: true, .. } => {
                write!(f, "Plugin `{plugin}` is waiting for its provider's rate limit{}.", because(message))
            }
            Wait::Plugin { plugin, message, .. } => {
                write!(f, "Plugin `{plugin}` is unreachable{}.", because(message))
            }
            Wait::Listing { plugin } => write!(f, "Waiting for the instance list from plugin `{plugin}`."),
            Wait::Known { plugin, .. } => {
                write!(
                    f,
                    "The group was declared again. Waiting for plugin `{plugin}` to list any earlier \
                     members before creating new ones."
                )
            }
            Wait::Calls { open: 1 } => f.write_str("Waiting for 1 plugin call to finish."),
            Wait::Calls { open } => write!(f, "Waiting for {open} plugin calls to finish."),
            Wait::Settling { intent, message, .. } => {
                write!(f, "Checking whether plugin call {intent} took effect{}.", because(message))
            }
            Wait::Backoff { slot, message, .. } => {
                // This is also how an ordinary drain waits for its workloads.
                write!(
                    f,
                    "An operation on slot {slot} has not completed, and will be retried{}.",
                    because(message)
                )
            }
            Wait::Health { slot, instance, message } => {
                write!(
                    f,
                    "Waiting for instance {instance} in slot {slot} to become ready{}.",
                    because(message)
                )
            }
            Wait::NotRunning { slot, instance, state, .. } if state.status == RunStatus::Starting => {
                write!(f, "Instance {instance} in slot {slot} is starting{}.", because(&state.message))
            }
            Wait::NotRunning { slot, instance, state, until: Some(until), .. } => {
                let at = time_of_week(*until);
                write!(
                    f,
                    "Instance {instance} in slot {slot} {state}. It will be replaced at {at} UTC unless \
                     it recovers."
                )
            }
            Wait::NotRunning { slot, instance, state, .. } => {
                let start = if state.can_be_started() { "`Start: true` or " } else { "" };
                write!(
                    f,
                    "Instance {instance} in slot {slot} {state}. Healing will not replace it. If its spec is \
                     broken, apply a fix or roll back. Otherwise run `infrakit instance replace`. Unless \
                     healing is suspended, you can also set {start}`Replace: true` in the group's `Healing`."
                )
            }
            Wait::Start { slot, instance, state, message, .. } => {
                write!(
                    f,
                    "Instance {instance} in slot {slot} {state}. Starting it again{}.",
                    because(message)
                )
            }
            Wait::Overdue { slot, instance, deadline, replaced, message, .. } => {
                let then = if *replaced {
                    "It will be replaced."
                } else {
                    "To replace it, run `infrakit instance replace`."
                };
                write!(
                    f,
                    "Instance {instance} in slot {slot} did not become ready within its boot deadline of \
                     {deadline}{}. {then}",
                    because(message)
                )
            }
            Wait::Unhealthy { slot, instance, until: Some(until), message, .. } => write!(
                f,
                "Instance {instance} in slot {slot} is unhealthy{}. It will be restarted or replaced at \
                 {} UTC unless it recovers.",
                because(message),
                time_of_week(*until)
            ),
            Wait::Unhealthy { slot, instance, message, .. } => write!(
                f,
                "Instance {instance} in slot {slot} is unhealthy{}. It will not be replaced \
                 automatically. To replace it, run `infrakit instance replace`.",
                because(message)
            ),
            Wait::Breaker { breaker } => write!(
                f,
                "Healing is suspended: {breaker}. Look for a common cause, or replace individual members \
                 with `infrakit instance replace`."
            ),
            Wait::Remedies { slot, until } => write!(
                f,
                "Slot {slot} has had too many unhealthy members replaced. The next replacement is delayed \
                 until {} UTC.",
                time_of_week(*until)
            ),
            Wait::Protected { instance } => {
                write!(
                    f,
                    "Instance {instance} is protected. It will not be destroyed until you run `infrakit \
                     instance unprotect`."
                )
            }
            Wait::Drained { instance, .. } => {
                write!(
                    f,
                    "Instance {instance} is drained. To return it to service, run `infrakit instance \
                     activate`."
                )
            }
            Wait::Compare { flavor, message } => write!(
                f,
                "Waiting for flavor `{flavor}` to report whether running members can be updated in place{}.",
                because(message)
            ),
            Wait::Updating { slot, instance, message } => {
                write!(
                    f,
                    "Instance {instance} in slot {slot} is being drained and updated{}.",
                    because(message)
                )
            }
            Wait::Turn { turn: Turn { group, reason } } => {
                let why = match reason {
                    TurnReason::Busy => "has a machine out of service",
                    TurnReason::ControlPlane => "is the control plane, and is updated first",
                    TurnReason::Failed => "has a rollout that has failed",
                    TurnReason::TakenBack => {
                        "was rolled back; apply a corrected file, or pause and resume this rollout to continue without it"
                    }
                };
                write!(f, "Waiting for group `{group}`, which {why}.")
            }
            Wait::OthersAway { slot } => write!(
                f,
                "The member in slot {slot} will be taken out of service when enough other members are \
                 available. Return drained members to service with `infrakit instance activate`, or skip \
                 the wait with `infrakit instance destroy PLUGIN ID`."
            ),
            Wait::Rollout { phase, cause, detail } => {
                let cause = cause.as_ref().map(Cause::to_string).unwrap_or_default();
                let (cause, detail) = (because(&cause), because(detail));
                match phase {
                    Phase::Failed { .. } => write!(
                        f,
                        "The rollout has failed{cause}{detail}. Commit a fix, or run `infrakit rollout \
                         resume` or `abort`."
                    ),
                    _ => write!(
                        f,
                        "The rollout is paused{cause}{detail}. Run `infrakit rollout resume`, `abort` or \
                         `undo`."
                    ),
                }
            }
            Wait::ExclusiveAttachment => f.write_str(
                "Members cannot be replaced: they have exclusive attachments, such as @dedicated disks, \
                 so MaxSurge cannot be used, and MaxUnavailable is 0. Set Updating.MaxUnavailable to at \
                 least 1.",
            ),
            Wait::Removal { slot } => {
                write!(
                    f,
                    "Member {slot} is no longer in LogicalIDs. It will be destroyed when enough other \
                     members are ready."
                )
            }
            Wait::Window { until } => {
                write!(f, "Waiting for the next update window, which opens on {} UTC.", time_of_week(*until))
            }
            Wait::Draining { instance, by } => {
                write!(f, "Waiting for {} to deregister and drain instance {instance}.", by.path())
            }
            Wait::Successor { instance, .. } => {
                write!(
                    f,
                    "Instance {instance} is about to be reclaimed by its provider. It stays in service until \
                     its replacement is ready or the provider's deadline is near."
                )
            }
            Wait::Held { message } => {
                write!(f, "Waiting for the flavor to allow the rollout{}.", because(message))
            }
            Wait::Unsettled { until } => write!(
                f,
                "A manager was recently unhealthy or unreachable. No other manager will be replaced \
                 before {} UTC.",
                time_of_week(*until)
            ),
            Wait::Tried { slot, failures } => write!(
                f,
                "Slot {slot} will not be retried in this rollout, because {failures} new members failed \
                 in it."
            ),
            Wait::Canary { canaries, until: None } => write!(
                f,
                "Waiting for promotion (canaries: {canaries}). Run `infrakit rollout promote` to update \
                 the remaining members."
            ),
            Wait::Canary { canaries, until: Some(until) } => {
                write!(f, "Monitoring the canaries ({canaries}) at least until {} UTC.", time_of_week(*until))
            }
            Wait::Monitor { until } => {
                write!(
                    f,
                    "All members have the new template. Monitoring them at least until {} UTC.",
                    time_of_week(*until)
                )
            }
            Wait::Label { instance, message, .. } => {
                write!(
                    f,
                    "Tagging instance {instance} to adopt it into the group will be retried{}.",
                    because(message)
                )
            }
            Wait::Stray { instance, message, .. } => {
                write!(f, "Destroying surplus instance {instance} will be retried{}.", because(message))
            }
            Wait::Operator { slot, message, .. } => write!(
                f,
                "Cannot determine whether an instance was created for slot {slot}{}. Check at the \
                 provider, then record the result with `infrakit group resolve`.",
                because(message)
            ),
            Wait::Surge { above } => write!(
                f,
                "Max surge reached: the group has {above} extra {}. The next replacement starts when an \
                 extra instance is gone.",
                if *above == 1 { "instance" } else { "instances" }
            ),
            Wait::Others => f.write_str(
                "Waiting for the plugin calls of other groups to finish: too many are in progress.",
            ),
            Wait::Ceiling => f.write_str(
                "The cluster has reached the instance limit set by infrakit/max-instances. Raise it with \
                 `infrakit var set`.",
            ),
            Wait::Rate { .. } => f.write_str(
                "Instance creation is rate-limited, because the group created too many instances in a \
                 short time. Check whether something is destroying them. Committing a changed spec resets \
                 the limit.",
            ),
            Wait::Manager { instance, manager } => {
                write!(f, "Instance {instance} cannot be destroyed while manager `{manager}` runs on it.")
            }
            Wait::Retires { instance, manager } => {
                write!(
                    f,
                    "Waiting until manager `{manager}` can safely leave the cluster before destroying \
                     instance {instance}. If this lasts, check `infrakit manager ls` for missing, demoted or unreachable managers."
                )
            }
            Wait::DataMissing { instance, .. } => write!(
                f,
                "Instance {instance} holds data, and its provider no longer lists it. Look for it at the \
                 provider. If it is gone for good, `infrakit instance confirm-loss` creates an empty one."
            ),
            Wait::ResourceMissing { resource } => {
                write!(f, "No member is created or replaced, because {resource} holds data and is missing.")
            }
            Wait::HoldsData { instance } => write!(
                f,
                "Instance {instance} holds data, so it is not destroyed. Revert the change, or save the data \
                 and apply the spec again with --allow-data-loss."
            ),
            Wait::Volumes { instance, volumes, hold } => {
                let (state, advice) = match hold {
                    VolumeHold::Due => (
                        "is due to be destroyed, and stays",
                        "Revert the change, or save the data and apply it again with --allow-data-loss. \
                         `infrakit instance destroy` takes the same flag",
                    ),
                    VolumeHold::Unhealthy => (
                        "stays unhealthy, and is not destroyed",
                        "Repair the machine. To give its data up, run `infrakit instance destroy` with --allow-data-loss",
                    ),
                    VolumeHold::SetAside => (
                        "is unhealthy and has a successor, but is preserved",
                        "Repair the machine, and it is taken back. To give its data up, run `infrakit instance destroy` \
                         with --allow-data-loss",
                    ),
                    VolumeHold::Evicted => (
                        "has left its quorum, but is preserved",
                        "Copy the data from the machine, and then run `infrakit instance destroy` with --allow-data-loss",
                    ),
                };
                write!(f, "Instance {instance} {state}, because it holds {volumes}. {advice}.")
            }
            Wait::VolumeReport { instance, message } => {
                write!(
                    f,
                    "Waiting for the flavor to report the volumes of instance {instance}{}.",
                    because(message)
                )
            }
            Wait::Maintenance { slot, instance, is_overdue } => write!(
                f,
                "Instance {instance} in slot {slot} has been drained with Docker or kubectl{}, so it is not healed. \
                 Activate or uncordon its node when the maintenance is done.",
                if *is_overdue { " for more than a day" } else { "" }
            ),
            Wait::NewerThanBackup { instance } => write!(
                f,
                "Instance {instance} has a newer spec than the backup from which the cluster was restored, so \
                 no action is taken. Apply the current spec, or run `infrakit resume` to use the backup's \
                 spec, which replaces the instance."
            ),
            Wait::Missing { plugin, members: 1 } => {
                write!(
                    f,
                    "Plugin `{plugin}` no longer lists 1 member. Waiting for another instance list to \
                     confirm that it is gone."
                )
            }
            Wait::Missing { plugin, members } => {
                write!(
                    f,
                    "Plugin `{plugin}` no longer lists {members} members. Waiting for further instance \
                     lists to confirm that they are gone."
                )
            }
        }
    }
}
