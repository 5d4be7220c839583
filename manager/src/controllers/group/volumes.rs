//! Keeps the record of the members' volumes current: at intervals, and immediately before an instance is destroyed.

use std::sync::Arc;

use model::failpoints::{Protection, is_left_out};
use model::intent::{Reason, Task};
use model::state::Lifecycle;
use model::volumes::UNREPORTED;
use model::{GroupState, InstanceRef, Millis, Timestamp};
use spi::interface::VOLUMES;

use super::{Completion, Inspections, Reconciler};
use crate::controllers::caught::{DEFECT, caught};
use crate::controllers::shared::Shared;
use crate::task::SpawnBoxed;
use crate::volumes::Inspection;
use crate::world::{Work, World};

/// A ready member without a report holds up rollouts and scale-in.
const AWAITED_INTERVAL: Millis = Millis::seconds(1);
const IDLE_INTERVAL: Millis = Millis::seconds(10);
/// A flavor that reports nothing begins to do so only with a new template or an upgrade of its plugin.
const NO_REPORTS_INTERVAL: Millis = Millis::seconds(300);

/// The last look at an instance that is about to be destroyed.
pub(super) struct FinalCheck {
    inspection: Inspection,
    instance: InstanceRef,
    reason: Reason,
    /// Without an answer from the flavor, the instance stays.
    needs_answer: bool,
}

impl<W: World> Reconciler<W> {
    fn may_have_volumes(&self, group: &GroupState) -> bool {
        let may_report = |it: &Arc<model::state::TemplateRecord>| {
            self.shared.world.may_serve(&it.template.flavor, VOLUMES)
        };
        self.observed.bounds.level >= 5
            && matches!(group.lifecycle, Lifecycle::Managed | Lifecycle::PendingValidation)
            && (!group.volumes.reporting.is_empty() || group.templates.values().any(may_report))
    }

    /// Starts an inspection if one is due. Returns when the next one is.
    pub(super) fn inspect_volumes(&mut self, group: &Arc<GroupState>, now: Timestamp) -> Option<Timestamp> {
        if self.inspections.is_running || !self.may_have_volumes(group) {
            return None;
        }
        let is_ready = |it: &InstanceRef| group.occupied(it).is_some_and(|it| it.is_ready());
        let interval = if group.volumes.presumed.iter().any(is_ready) {
            AWAITED_INTERVAL
        } else if group.volumes.reporting.is_empty() && self.observed.volume_trouble.is_empty() {
            NO_REPORTS_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        let last = self.inspections.last.filter(|(target, _)| *target == group.target);
        if let Some(due) = last.map(|(_, at)| at + interval).filter(|due| now < *due) {
            return Some(due);
        }
        self.inspections = Inspections { last: Some((group.target, now)), is_running: true };
        let inspection = Inspection::of_group(group, &self.observed);
        let shared = self.shared.clone();
        let completion = self.completion.clone();
        self.tasks.spawn_boxed(async move {
            let result = caught(inspection.run(&*shared.world, &shared.lease, now)).await;
            let _ = completion.send(Completion::Inspected(result.unwrap_or_else(|| Err(DEFECT.into()))));
        });
        None
    }

    /// The check that the work needs, if it destroys an instance that may hold volumes.
    pub(super) fn final_check(&self, group: &Arc<GroupState>, work: &Work) -> Option<FinalCheck> {
        let Task::Destroy { instance, template, reason, .. } = &work.intent.task else { return None };
        let is_guarded = !reason.preserves() && !group.spec.discards_data && self.may_have_volumes(group);
        if !is_guarded || is_left_out(Protection::VolumeCheck) {
            return None;
        }
        let description = work.seen.clone().unwrap_or_else(|| work.described(&instance.id));
        let has_served = group.occupied(instance).is_some_and(|it| it.health.is_settled());
        let may_lose_anything = group.volumes.is_expendable(instance, UNREPORTED);
        Some(FinalCheck {
            inspection: Inspection::of_instance(
                group,
                instance,
                *template,
                Arc::unwrap_or_clone(description),
            ),
            instance: instance.clone(),
            reason: *reason,
            needs_answer: has_served
                && !may_lose_anything
                && group.volumes.reporting.contains(template)
                && !is_left_out(Protection::VolumesUnknown),
        })
    }
}

impl FinalCheck {
    /// The intent was admitted for what the instance held at its last report. The error says why the instance stays after all.
    pub(super) async fn pass<W: World>(self, shared: &Shared<W>, work: &Work) -> Result<(), String> {
        let answer = self.inspection.run(&*shared.world, &shared.lease, shared.clock.now()).await;
        if let Err(error) = answer
            && self.needs_answer
        {
            return Err(format!(
                "cannot tell whether {} holds volumes: {error}; `infrakit instance destroy --allow-data-loss` does not wait for that",
                self.instance
            ));
        }
        match shared.replica.published().state.group(&work.group) {
            Some(group) if group.volumes_forbid(&self.instance, self.reason) => {
                Err(format!("{} holds {}", self.instance, group.volumes.describe(&self.instance)))
            }
            _ => Ok(()),
        }
    }
}
