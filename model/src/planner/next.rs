//! Maps each wait reason to who must act, and to the command that an operator should run.

use crate::group::rollout::{Cause, Phase};
use crate::ids::{GroupId, PluginName};
use crate::planner::plan::Wait;
use crate::planner::status::Reason;
use crate::tags;

/// Who has to act so that a wait ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acts {
    /// The managers, or time.
    Managers,
    Operator,
}

impl Acts {
    pub fn as_str(self) -> &'static str {
        match self {
            Acts::Managers => "Managers",
            Acts::Operator => "Operator",
        }
    }

    pub fn for_the_end_of(wait: &Wait) -> Self {
        if wait.needs_operator() { Acts::Operator } else { Acts::Managers }
    }
}

/// What the next command of an operator depends on, beside the wait.
#[derive(Debug, Clone, Copy)]
pub struct Next<'a> {
    pub group: &'a GroupId,
    /// The instance plugin of its template.
    pub plugin: &'a PluginName,
    /// All waits of the group.
    pub waits: &'a [Wait],
}

impl Next<'_> {
    /// The command that an operator types, if there is one.
    pub fn after(self, wait: &Wait) -> Option<String> {
        let Next { group, plugin, waits } = self;
        let stops_replacements = |it: &&Wait| {
            matches!(
                it,
                Wait::Paused { .. }
                    | Wait::ResourceMissing { .. }
                    | Wait::NewerThanBackup { .. }
                    | Wait::Validation { was_accepted: true, .. }
            )
        };
        let command = match wait {
            Wait::Paused { .. } => format!("group resume {group}"),
            Wait::Rollout {
                phase: Phase::Paused { .. },
                cause: Some(Cause::Failures(_) | Cause::NoProgress),
                ..
            } => format!("rollout abort {group}"),
            Wait::Rollout { .. } => format!("rollout resume {group}"),
            Wait::Canary { until: None, .. } => format!("rollout promote {group}"),
            Wait::Validation { resource: Some(key), .. } => format!("why {}", key.path()),
            Wait::Plugin { .. } | Wait::Validation { .. } => "plugin ls".to_owned(),
            // Only the provider knows whether the instance exists.
            Wait::Operator { .. } | Wait::DataMissing { .. } => {
                format!("instance ls {plugin} --tag {}={group}", tags::GROUP)
            }
            Wait::Draining { by, .. } => format!("why {}", by.path()),
            Wait::ResourceMissing { resource } => format!("why {}", resource.key.path()),
            Wait::Ceiling => "var get infrakit/max-instances".to_owned(),
            Wait::Unhealthy { instance, .. }
            | Wait::Overdue { instance, replaced: false, .. }
            | Wait::NotRunning { instance, .. }
                if Acts::for_the_end_of(wait) == Acts::Operator =>
            {
                if let Some(cause) = waits.iter().find(stops_replacements) {
                    return self.after(cause);
                }
                let is_in_maintenance = |it: &Wait| matches!(it, Wait::Maintenance { instance: drained, .. } if drained == instance);
                if waits.iter().any(is_in_maintenance) {
                    return None;
                }
                // During a rollout, GROUP/SLOT would name the old member, which still serves.
                format!("instance replace {instance}")
            }
            Wait::Volumes { .. } => format!("describe {group}"),
            Wait::Protected { instance } => format!("instance unprotect {instance}"),
            Wait::Drained { slot, .. } => format!("instance activate {group}/{slot}"),
            _ => return None,
        };
        can_be_typed(&command).then(|| format!("infrakit {command}"))
    }

    /// The same for the reason of a condition.
    pub fn after_reason(self, reason: &Reason) -> Option<String> {
        match reason {
            Reason::Waiting(wait) => self.after(wait),
            _ => None,
        }
    }
}

/// Ids come from plugins, and a shell must find nothing in them but an id.
fn can_be_typed(command: &str) -> bool {
    command.chars().all(|c| c.is_ascii_alphanumeric() || " -_./:=@".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Revision, Slot};
    use crate::time::Timestamp;

    fn next(wait: &Wait) -> Option<String> {
        Next { group: &"web".into(), plugin: &"simulator".into(), waits: &[] }.after(wait)
    }

    fn unhealthy(until: Option<Timestamp>) -> Wait {
        let (slot, instance) = (Slot::Ordinal(3), "i-0".into());
        Wait::Unhealthy { slot, instance, since: Timestamp(0), until, message: String::new() }
    }

    #[test]
    fn a_command_is_given_only_when_it_does_what_is_meant() {
        assert_eq!(next(&unhealthy(None)).as_deref(), Some("infrakit instance replace i-0"));
        assert_eq!(next(&unhealthy(Some(Timestamp(9)))), None, "the managers see to it");
        let protected = |id: &str| next(&Wait::Protected { instance: id.into() });
        assert_eq!(protected("i-0").as_deref(), Some("infrakit instance unprotect i-0"));
        assert_eq!(protected("i; rm"), None, "a shell would read more than an id");
        let paused =
            |cause| Wait::Rollout { phase: Phase::Paused { to: Revision(2) }, cause, detail: String::new() };
        assert_eq!(next(&paused(Some(Cause::Failures(1)))).as_deref(), Some("infrakit rollout abort web"));
        assert_eq!(next(&paused(None)).as_deref(), Some("infrakit rollout resume web"));
    }

    #[test]
    fn what_ends_by_itself_is_for_the_managers() {
        let until = Timestamp(9);
        for (wait, acts) in [
            (Wait::Rate { until }, Acts::Managers),
            (Wait::Canary { canaries: 1, until: Some(until) }, Acts::Managers),
            (Wait::Canary { canaries: 1, until: None }, Acts::Operator),
            (Wait::Calls { open: 1 }, Acts::Managers),
            (Wait::Ceiling, Acts::Operator),
        ] {
            assert_eq!(Acts::for_the_end_of(&wait), acts, "{wait:?}");
            assert!(acts == Acts::Operator || next(&wait).is_none(), "{wait:?}");
        }
    }

    #[test]
    fn no_replacement_is_suggested_while_none_can_happen() {
        let rejected = Wait::Validation { message: String::new(), was_accepted: true, resource: None };
        for (cause, command) in [
            (rejected, "infrakit plugin ls"),
            (Wait::Paused { since: Timestamp(0), by: String::new() }, "infrakit group resume web"),
        ] {
            let next = Next { group: &"web".into(), plugin: &"simulator".into(), waits: &[cause] };
            assert_eq!(next.after(&unhealthy(None)).as_deref(), Some(command));
        }
    }
}
