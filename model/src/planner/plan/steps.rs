//! The parts of a plan: verdicts, actions, and why nothing more is done.

use std::collections::BTreeSet;

use super::anomaly::Anomaly;
use super::waiting::Wait;
use crate::ObjectKey;
use crate::group::intent::{Outcome, Reason};
use crate::group::report::Finding;
use crate::group::report::{Adoption, Claim, Creation, Fact, Report};
use crate::ids::{GroupId, InstanceId, InstanceRef, IntentId, PluginName, Revision, Slot, Term};
use crate::limits::{HEAVIEST_PART, LARGEST_BATCH};
use crate::time::Timestamp;

/// The next steps for a group. Advice for one moment, never a program to be resumed.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// Open intents that a listing has settled.
    pub outcomes: Vec<(IntentId, Outcome)>,
    /// The instances among `outcomes` whose creation has not ended, and will not be resumed.
    pub abandoned: Vec<InstanceRef>,
    /// Members that no longer exist.
    pub gone: Vec<(Slot, InstanceRef)>,
    /// Members that are healthy for the first time, or again.
    pub ready: Vec<(Slot, InstanceRef)>,
    /// Members that were ready and are unhealthy now, and since when.
    pub unhealthy: Vec<(Slot, InstanceRef, Timestamp)>,
    /// Members that their plugin lists as failed, with what it says of that.
    pub failed: Vec<(InstanceRef, String)>,
    /// Instances of this group that are adopted into an empty slot.
    pub adopt: Vec<Adoption>,
    /// Instances that were set aside, and are healthy again.
    pub returned: Vec<InstanceRef>,
    pub actions: Vec<Action>,
    /// Members whose health is to be checked now.
    pub ask: Vec<(Slot, InstanceRef)>,
    /// Idle members whose regular health check is due. The next round begins after the last of them.
    pub patrol: Vec<(Slot, InstanceRef)>,
    /// Plugins that have not been listed since they created a member, or since a booting member's deadline.
    pub needs_listing: BTreeSet<PluginName>,
    /// Stopped members to start. That creates and destroys nothing, so it needs no intent.
    pub start: Vec<InstanceRef>,
    /// Members to restart, because they are unhealthy or an operator ordered it.
    pub restart: Vec<InstanceRef>,
    /// Members to drain for maintenance.
    pub drain: Vec<InstanceRef>,
    /// Drained members to activate.
    pub activate: Vec<InstanceRef>,
    /// Members whose in-place update begins.
    pub updating: Vec<(Slot, InstanceRef)>,
    /// The member whose update begins with a drain.
    pub draining_for_update: Option<(Slot, InstanceRef)>,
    /// Members whose flavor still has to apply an in-place update.
    pub update: Vec<InstanceRef>,
    /// Templates about which the flavor is asked whether it can update their members in place.
    pub compare: BTreeSet<Revision>,
    /// Members that have exceeded `BootDeadline`.
    pub overdue: BTreeSet<InstanceRef>,
    /// Members that are to be destroyed after their managers have left the cluster.
    pub retire: BTreeSet<InstanceRef>,
    /// Those of `retire` whose managers leave even while another manager is missing.
    pub urgent: BTreeSet<InstanceRef>,
    /// The group's size when this was planned.
    pub size: Option<u32>,
    /// The new value of the group's `stop_first`, if it changes.
    pub stop_first: Option<bool>,
    /// The new number of unready members in unreachable zones, if it changes.
    pub unreachable: Option<u32>,
    /// Why the plan does not proceed.
    pub waits: Vec<Wait>,
    /// Instances with this group's tag that hold no slot and are left alone.
    pub strays: Vec<InstanceRef>,
    /// Every desired member is ready at this template, for the first time.
    pub replaced: Option<Revision>,
    /// What was found out about the rollout.
    pub findings: Vec<Finding>,
    /// What a group of this name had before it was declared again is known now.
    pub known: bool,
    /// The group was being destroyed and nothing of it is left.
    pub finished: bool,
    /// When to plan again even if nothing has happened.
    pub wake_at: Option<Timestamp>,
    /// What this cluster cannot have done; it is reported, and left as it is.
    pub anomalies: Vec<Anomaly>,
}

/// One step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Provision {
        slot: Slot,
        creation: Creation,
    },
    /// Create the replacement of the instance in a slot before that one is destroyed: start-first.
    Replace {
        slot: Slot,
        creation: Creation,
    },
    /// Of the plugin of that template.
    Destroy {
        instance: InstanceId,
        slot: Option<Slot>,
        template: Revision,
        reason: Reason,
    },
    /// Attempt an open intent again, under its token.
    Repeat {
        intent: IntentId,
    },
    /// Tag an instance that was created by hand with its group's fingerprint, so that it can be adopted.
    Label {
        instance: InstanceId,
    },
}

impl Action {
    /// The slot that it is about.
    pub(super) fn slot(&self) -> Option<&Slot> {
        match self {
            Action::Provision { slot, .. } | Action::Replace { slot, .. } => Some(slot),
            Action::Destroy { slot, .. } => slot.as_ref(),
            Action::Repeat { .. } | Action::Label { .. } => None,
        }
    }

    /// The slot in which it destroys a member.
    pub(super) fn destroys_in(&self) -> Option<Slot> {
        match self {
            Action::Destroy { slot, .. } => slot.clone(),
            Action::Provision { .. }
            | Action::Replace { .. }
            | Action::Repeat { .. }
            | Action::Label { .. } => None,
        }
    }
}

/// Keeps the first of these, as many as a report may have and as many bytes.
fn fit<T>(list: &mut Vec<T>, bytes: impl Fn(&T) -> usize) {
    let mut left = HEAVIEST_PART;
    let fits = |it: &&T| {
        let needed = bytes(it);
        let fits = needed <= left;
        left = left.saturating_sub(needed);
        fits
    };
    let most = list.iter().take(LARGEST_BATCH).take_while(fits).count();
    list.truncate(most);
}

impl Plan {
    /// What this plan writes to the log, together with the outcomes of calls.
    pub fn report(
        &self,
        group: &GroupId,
        (revision, target): (Revision, Revision),
        term: Term,
        outcomes: impl IntoIterator<Item = (IntentId, Outcome)>,
    ) -> Report {
        let mut report = Report::new(ObjectKey::group(group), revision, term);
        report.size = self.size;
        let outcomes = self.outcomes.iter().cloned().chain(outcomes);
        report.facts.extend(outcomes.map(|(intent, outcome)| Fact::Outcome(intent, outcome)));
        report.facts.extend(self.abandoned.iter().cloned().map(|instance| Fact::Abandoned { instance }));
        // A member that failed by disappearing must still be in its slot when the failure is recorded.
        let findings = self.findings.iter().cloned();
        let (failures, findings): (Vec<_>, Vec<_>) =
            findings.partition(|it| matches!(it, Finding::Failed { .. }));
        let about_rollout = |finding| Fact::Rollout { to: target, finding };
        report.facts.extend(failures.into_iter().map(about_rollout));
        let gone = self.gone.iter().cloned().map(|(slot, instance)| Fact::Gone { slot, instance });
        report.facts.extend(gone);
        let ready = self.ready.iter().cloned().map(|(slot, instance)| Fact::Ready { slot, instance });
        report.facts.extend(ready);
        let unhealthy = self.unhealthy.iter().cloned();
        report.facts.extend(unhealthy.map(|(slot, instance, since)| Fact::Unhealthy {
            slot,
            instance,
            since,
        }));
        report.facts.extend(self.adopt.iter().cloned().map(Fact::Adopted));
        report.facts.extend(self.returned.iter().cloned().map(|instance| Fact::Returned { instance }));
        let updating = self.updating.iter().cloned();
        report.facts.extend(updating.map(|(slot, instance)| Fact::Updating { slot, instance }));
        let draining = self.draining_for_update.clone();
        report.facts.extend(draining.map(|(slot, instance)| Fact::DrainingForUpdate { slot, instance }));
        report.facts.extend(self.replaced.map(Fact::AllReplaced));
        report.facts.extend(findings.into_iter().map(about_rollout));
        report.facts.extend(self.stop_first.map(Fact::StopFirst));
        report.facts.extend(self.unreachable.map(Fact::Unreachable));
        report.facts.extend(self.known.then_some(Fact::MembersKnown));
        report.facts.extend(self.finished.then_some(Fact::Emptied));
        for action in &self.actions {
            match action {
                Action::Provision { slot, creation } => {
                    report.claims.push(Claim::Provision { slot: slot.clone(), creation: *creation });
                }
                Action::Replace { slot, creation } => {
                    report.claims.push(Claim::Replace { slot: slot.clone(), creation: *creation });
                }
                Action::Destroy { instance, slot, template, reason } => report.claims.push(Claim::Destroy {
                    instance: instance.clone(),
                    slot: slot.clone(),
                    template: *template,
                    reason: *reason,
                }),
                Action::Repeat { intent } => report.repeats.push(*intent),
                Action::Label { instance } => {
                    report.claims.push(Claim::Label { instance: instance.clone() });
                }
            }
        }
        report
    }

    /// Truncates `ready` to what one report may carry, before any action relies on it.
    pub(super) fn bound_ready(&mut self) {
        fit(&mut self.ready, |(_, instance)| instance.id.as_str().len());
    }

    /// Keeps what one report may carry of the verdicts; the rest follows in the next.
    pub(super) fn bound(&mut self) {
        let named = |instance: &InstanceRef| instance.id.as_str().len();
        let said = |outcome: &Outcome| match outcome {
            Outcome::Done(instance) => instance.as_str().len(),
            Outcome::Refused { message, .. } | Outcome::Unsure { message } => message.len(),
        };
        fit(&mut self.outcomes, |(_, outcome)| said(outcome));
        fit(&mut self.abandoned, named);
        fit(&mut self.returned, named);
        fit(&mut self.gone, |(_, instance)| named(instance));
        self.bound_ready();
        fit(&mut self.unhealthy, |(_, instance, _)| named(instance));
        self.findings.truncate(LARGEST_BATCH);
        fit(&mut self.updating, |(_, instance)| named(instance));
        fit(&mut self.adopt, |it| it.instance.as_str().len());
    }

    /// Nothing is under way, and nothing is to be done.
    pub fn is_at_rest(&self) -> bool {
        self.actions.is_empty()
            && self.outcomes.is_empty()
            && self.gone.is_empty()
            && self.adopt.is_empty()
            && self.returned.is_empty()
            && self.findings.is_empty()
            && self.updating.is_empty()
            && self.draining_for_update.is_none()
            && self.waits.iter().all(Wait::is_at_rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_ids::instance_ref;

    /// Every mixture of short and long ids: what is kept fits, nothing is skipped, and something always goes on.
    #[test]
    fn a_plan_is_bounded_in_bytes_however_long_the_ids_are() {
        for (count, short, long, every) in
            [(1, 1, 4096, 1), (400, 1, 4096, 2), (600, 3, 3, 1), (600, 4096, 4096, 1), (600, 100, 1 << 21, 7)]
        {
            let id = |n: usize| {
                let length = if n.is_multiple_of(every) { long } else { short };
                instance_ref(format!("{n:04}{}", "x".repeat(length)).as_str())
            };
            let all: Vec<_> = (0..count).map(|n| (Slot::Ordinal(n as u32), id(n))).collect();
            let mut plan = Plan { gone: all.clone(), ready: all.clone(), ..Plan::default() };
            plan.bound();
            for part in [&plan.gone, &plan.ready] {
                let bytes: usize = part.iter().map(|(_, it)| it.id.as_str().len()).sum();
                assert!(
                    bytes <= HEAVIEST_PART && part.len() <= LARGEST_BATCH,
                    "{count} of {short} and {long}"
                );
                assert_eq!(part[..], all[..part.len()], "the first of them");
                let next = all.get(part.len()).map_or(usize::MAX, |(_, it)| it.id.as_str().len());
                let full = part.len() == LARGEST_BATCH || bytes.saturating_add(next) > HEAVIEST_PART;
                assert!(full, "{count} of {short} and {long}: no more than needed is put off");
                assert!(!part.is_empty() || next > HEAVIEST_PART);
            }
        }
    }
}
