//! Starts the plugin calls of an admitted intent.

use std::sync::Arc;

use model::failpoints::{Protection, is_left_out};
use model::intent::{Reason, Task};
use model::remediation::Asked;
use model::state::{Lifecycle, Occupied};
use model::tags::{self, Tags};
use model::{Generation, GroupState, IntentId, Outcome, Slot, State};
use raft::Published;

use super::{Completion, Reconciler, holds};
use crate::controllers::caught::{DEFECT, caught};
use crate::task::SpawnBoxed;
use crate::world::{Work, World};

impl<W: World> Reconciler<W> {
    /// Whether the task destroys an instance whose slot remains, so that another instance may need its disks.
    fn is_replaced(&self, group: &GroupState, task: &Task) -> bool {
        let Task::Destroy { instance, slot, reason, .. } = task else { return false };
        // The instance is the data, and an operator has confirmed its loss. Its plugin would refuse a replacement.
        if group.holds_data && self.shared.replica.published().state.data_types.contains(&instance.plugin) {
            return false;
        }
        if is_left_out(Protection::ReplacedReason) {
            return *reason == Reason::RollingUpdate;
        }
        // A duplicate has no slot, but shares the disks of its logical ID with the member.
        let named = slot.clone().or_else(|| self.observed.seen(instance)?.logical_id().map(Slot::Logical));
        let name_remains = named.is_some_and(|it| it.logical_id().is_some() && group.wants(&it));
        let shrinks = group.care.mark(instance).asked == Some(Asked::Shrink);
        reason.replaces() && !shrinks || name_remains && group.lifecycle != Lifecycle::Destroying
    }

    pub(super) fn perform(&mut self, published: &Published, group: &Arc<GroupState>, id: IntentId) {
        let now = self.shared.clock.now();
        let (Some(intent), Some(cluster)) = (group.intents.get(&id), &published.state.cluster) else {
            return;
        };
        self.observed.in_flight.insert(id);
        self.observed.unsure.remove(&id);
        let mut known = group.template_of(intent.task.template()).clone();
        if let Task::Destroy { instance, .. } = &intent.task
            && known.template.instance.plugin != instance.plugin
        {
            // Of programs that recorded no template for it: at least it is not another's instance of this id.
            Arc::make_mut(&mut known).template.instance.plugin = instance.plugin.clone();
        }
        let mut token = tags::token(cluster, &published.state.lineages, id);
        if is_left_out(Protection::Token) {
            token = format!("{token}-{}", intent.attempt);
        }
        let mut own = Tags::from([
            (tags::GROUP.to_owned(), self.id.to_string()),
            (tags::CONFIG_HASH.to_owned(), known.hash.clone()),
            (tags::OWNER.to_owned(), cluster.to_string()),
            (tags::INTENT.to_owned(), token.clone()),
        ]);
        let mut seen = None;
        match &intent.task {
            Task::Provision { slot, generation, .. } => {
                own.extend(tags::of_slot(slot, *generation));
                let protection = published.state.protection_of(group).and_then(|it| it.tag_of_new_member());
                own.extend(protection.map(|it| (tags::PROTECTION.to_owned(), it.as_str().to_owned())));
            }
            Task::Destroy { instance, slot, .. } => {
                seen = self.seen(instance);
                let generation = group.occupied(instance).map_or(Generation(0), |it| it.generation);
                own.extend(slot.iter().flat_map(|slot| tags::of_slot(slot, generation)));
                // Its own token was another.
                own.remove(tags::INTENT);
            }
            // The owner and intent tags of an instance that was created by hand are not changed.
            Task::Label { .. } => own.retain(|tag, _| tag == tags::GROUP || tag == tags::CONFIG_HASH),
        }
        let work = Work {
            group: self.id.clone(),
            spec: group.spec.clone(),
            revision: group.revision,
            intent: intent.clone(),
            known,
            token,
            tags: own,
            seen,
            refused_for: self.refused_for(&intent.task, now),
            must_drain: is_autoscaled_away(&published.state, group, &intent.task),
            has_volumes: matches!(&intent.task, Task::Destroy { instance, .. } if group.keeps_volumes_on(instance)),
            is_empty: matches!(&intent.task, Task::Destroy { instance, .. } if group.volumes.on(instance).next().is_none()),
            group_ends: group.lifecycle == Lifecycle::Destroying,
            is_replaced: self.is_replaced(group, &intent.task),
            previous: intent.task.slot().and_then(|slot| group.vacated.get(slot)).cloned(),
            notes: Arc::default(),
            lease: self.shared.lease.clone(),
            gate: self.shared.gate.clone(),
        };
        let final_check = self.final_check(group, &work);
        let shared = self.shared.clone();
        let completion = self.completion.clone();
        self.tasks.spawn_boxed(async move {
            let replica = &shared.replica;
            let notes = work.notes.clone();
            let calls = async {
                if let Some(check) = final_check
                    && let Err(message) = check.pass(&shared, &work).await
                {
                    return Outcome::Refused { message, retryable: true };
                }
                shared.world.perform(&work).await
            };
            let has_waited = match &work.intent.task {
                Task::Destroy { instance, .. } => holds::until_released(replica, instance).await,
                Task::Provision { .. } | Task::Label { .. } => false,
            };
            let _passage = work.gate.enter().await;
            let ended = match replica.published().state.group(&work.group) {
                Some(group) if has_waited && group.paused.is_some() => {
                    Some(Outcome::Refused { message: "the group was paused".into(), retryable: true })
                }
                // `delete --orphan` also ends the holds.
                group if has_waited && group.is_none_or(|it| it.lifecycle == Lifecycle::Releasing) => {
                    Some(Outcome::Refused { message: "the group was released".into(), retryable: false })
                }
                _ => caught(calls).await,
            };
            // How far a call came that panicked is unknown.
            let outcome = ended.unwrap_or_else(|| Outcome::Unsure { message: DEFECT.into() });
            let _ = completion.send(Completion::Performed(work.intent.id, outcome, notes));
        });
    }
}

/// Whether the task removes a ready member because an object has made the group smaller.
fn is_autoscaled_away(state: &State, group: &GroupState, task: &Task) -> bool {
    let Task::Destroy { instance, .. } = task else { return false };
    group.care.mark(instance).asked == Some(Asked::Shrink)
        && group.occupied(instance).is_some_and(Occupied::is_ready)
        && state.size_controller(&group.spec.id).is_some()
}
