//! Declares, pauses, releases and destroys groups.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::{GroupState, Lifecycle, Paused};
use crate::answer::{Answer, Committed, ObjectRefusal, Refusal};
use crate::command::{Declaration, Steer, Verb};
use crate::event::Kind;
use crate::failpoints::{Protection, is_left_out};
use crate::group::spec::{Allocation, GroupSpec, Spec};
use crate::ids::{GroupId, ObjectKey, Revision};
use crate::problem::counted;

impl State {
    pub(super) fn declare(&mut self, context: &mut Context<'_>, items: &[Declaration]) -> Answer {
        // All or nothing: everything is checked before anything is stored.
        for item in items {
            if let Some(refusal) = self.refuse_declaration(item).or_else(|| self.lacks_secret(item)) {
                return Answer::Refused(refusal);
            }
        }
        let declared = items.iter().map(|item| match &item.spec {
            Spec::Group(spec) => {
                let committed = self.declare_group(context, spec, item);
                self.spare_from_prunes(context, &ObjectKey::group(&spec.id));
                // An owned group is declared by its controller, not by an operator.
                if !self.owners.contains_key(&spec.id) {
                    self.end_restore_hold(&spec.id);
                }
                self.move_to_apply_set(&spec.id, &item.origin.apply_set);
                if item.ignores_windows {
                    self.ignore_windows(context, &spec.id);
                }
                self.guard_data(&spec.id, item.allow_data_loss, committed.unchanged);
                self.import(context, &spec.id, &item.imports).map(|()| committed)
            }
        });
        declared.collect::<Result<_, _>>().map_or_else(Answer::Refused, Answer::Committed)
    }

    /// The set is not part of the spec, so changing it creates no revision.
    fn move_to_apply_set(&mut self, id: &GroupId, set: &str) {
        let moves = !set.is_empty() && self.groups.get(id).is_some_and(|it| it.apply_set != set);
        if moves && let Some(group) = self.groups.get_mut(id) {
            set.clone_into(&mut Arc::make_mut(group).apply_set);
        }
    }

    /// This also applies to an unchanged spec, whose rollout may be waiting for a window already.
    fn ignore_windows(&mut self, context: &Context<'_>, id: &GroupId) {
        if let Some(group) = self.groups.get_mut(id).filter(|it| !it.phase.is_complete()).map(Arc::make_mut) {
            group.rollout.ignores_windows = true;
            // The time outside the windows must not count toward the `ProgressDeadline` now.
            group.rollout.progressed = context.at;
        }
    }

    fn declare_group(
        &mut self,
        context: &mut Context<'_>,
        spec: &GroupSpec,
        item: &Declaration,
    ) -> Committed {
        let (unvalidated, note) = (item.unvalidated, &item.origin.note);
        let (id, key) = (&spec.id, ObjectKey::group(&spec.id));
        let before = self.groups.get(id).cloned();
        let replaced = before.as_ref().map(|group| group.revision);
        let spec = &spec.committed_over(before.as_ref().map(|group| &*group.spec));
        if let Some(before) = &before
            && *before.spec == *spec
            && before.lifecycle != Lifecycle::Releasing
        {
            return Committed { group: id.clone(), revision: before.revision, replaced, unchanged: true };
        }
        let revision = Revision(self.revisions.get(&key).map_or(0, |last| last.0) + 1);
        let mut group = GroupState::committed(before.as_deref(), spec, unvalidated, revision, context);
        // Only the rollout has to wait for the plugins. An object's own group must not get another member of an earlier spec.
        let keeps_running = self.level >= 4
            && before.as_ref().is_some_and(|it| it.lifecycle == Lifecycle::Managed)
            && !self.owners.contains_key(id)
            && !is_left_out(Protection::StableWhileUnvalidated);
        if unvalidated && keeps_running && group.is_on_trial() {
            (group.lifecycle, group.rollout.unvalidated) = (Lifecycle::Managed, true);
        }
        if self.level >= 2 {
            group.keep_revision(context);
        }
        if let Some(accepted) = group.revisions.get_mut(&revision) {
            accepted.note.clone_from(note);
        }
        let note = if note.is_empty() { String::new() } else { format!(" (note: {note})") };
        if group.declared_again.is_some()
            && let Some(tombstone) = self.take_tombstone(id)
        {
            (group.declared_again, group.destroyed) = (None, tombstone.destroyed);
            group.reserved_generations = tombstone.reserved_generations;
        }
        context.emit(
            Some(id),
            Kind::GroupCommitted,
            format!("revision {revision}: {}{note}", group.describe_spec()),
        );
        if let Some(before) = &before
            && before.target != group.target
        {
            let what = format!("rolling out the template of revision {}", group.target);
            context.emit(Some(id), Kind::RolloutStarted, what);
            if group.rollout.back {
                let what = format!("revision {revision} rolls back to the last stable template");
                context.emit(Some(id), Kind::RolloutRollingBack, what);
            }
        }
        self.revisions.insert(key, revision);
        self.groups.insert(id.clone(), Arc::new(group));
        Committed { group: id.clone(), revision, replaced, unchanged: false }
    }

    fn refuse_declaration(&self, item: &Declaration) -> Option<Refusal> {
        let Spec::Group(spec) = &item.spec;
        let id = &spec.id;
        let stored = self.groups.get(id);
        if let Some(expected) = item.if_revision {
            let stored = stored.map_or(Revision(0), |group| group.revision);
            if stored != expected {
                return Some(Refusal::Conflict { group: id.clone(), stored, expected });
            }
        }
        let stored = stored?;
        if stored.lifecycle == Lifecycle::Destroying {
            return Some(Refusal::BeingDestroyed { group: id.clone() });
        }
        if let Err(refusal) = self.check_keeps_data(stored, spec, item.allow_data_loss) {
            return Some(refusal);
        }
        match (&stored.spec.allocation, &spec.allocation) {
            (Allocation::Size(_), Allocation::Size(_))
            | (Allocation::LogicalIds(_), Allocation::LogicalIds(_)) => None,
            // An empty group has no member to lose.
            _ if stored.is_empty() => None,
            _ => Some(Refusal::OtherAllocation { group: id.clone() }),
        }
    }

    pub(super) fn decide_rollout(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        promotes: bool,
        expected: Revision,
    ) -> Answer {
        if let Some(stored) = self.group(id).map(|it| it.revision).filter(|it| *it != expected) {
            return Answer::Refused(Refusal::Conflict { group: id.clone(), stored, expected });
        }
        let steer = if promotes { Steer::Promote } else { Steer::Abort };
        self.steer_group(context, &ObjectKey::group(id), Verb::Rollout(steer))
    }

    pub(super) fn steer_group(&mut self, context: &mut Context<'_>, key: &ObjectKey, verb: Verb) -> Answer {
        let Some(id) = key.as_group() else {
            return Answer::Refused(ObjectRefusal::Invalid.because(format!("{} is not a group", key.path())));
        };
        let Some(group) = self.groups.get_mut(&id) else {
            return Answer::Refused(Refusal::NotFound { group: id });
        };
        if let Err(refusal) = group.check_unobserved(verb) {
            return Answer::Refused(refusal);
        }
        if let Some(instance) = group.kept_from(verb) {
            return Answer::Refused(Refusal::Stays { group: id, instance: instance.id.clone() });
        }
        let done = match verb {
            Verb::Accept(revision) => accept(group, context, revision),
            // A release waits for open calls: their instances would otherwise be lost, or created again when the group is declared
            // again. A second release does not wait.
            Verb::Release
                if self.level >= 2
                    && !group.intents.is_empty()
                    && group.lifecycle != Lifecycle::Releasing =>
            {
                Some(release(group))
            }
            Verb::Release => {
                let left = format!(
                    "the group is no longer managed; {} left running",
                    counted(group.running(), "instance")
                );
                self.groups.remove(&id);
                Some(left)
            }
            Verb::Destroy => destroy(group, context),
            Verb::Pause => pause(group, context),
            Verb::Resume => resume(group, context),
            Verb::Rollout(steer) => {
                let group = Arc::make_mut(group);
                let before = group.revision;
                let steered = group.steer(context, &id, steer);
                let revision = group.revision;
                self.revisions.insert(key.clone(), revision);
                return match steered {
                    Err(why) => Answer::Refused(Refusal::Rollout { group: id, why }),
                    // Who begins one wants to wait for it.
                    Ok(()) if steer == Steer::Restart => {
                        let replaced = Some(before);
                        Answer::Committed(vec![Committed { group: id, revision, replaced, unchanged: false }])
                    }
                    Ok(()) => Answer::Done,
                };
            }
        };
        if let Some(what) = done {
            context.emit(Some(&id), Kind::Object(verb), what);
        }
        Answer::Done
    }
}

// Each returns what the event is to say, and nothing when it changed nothing.

fn accept(group: &mut Arc<GroupState>, context: &Context<'_>, revision: Revision) -> Option<String> {
    let waits = group.revision == revision && group.awaits_validation();
    waits.then(|| {
        let group = Arc::make_mut(group);
        (group.lifecycle, group.rollout.unvalidated) = (Lifecycle::Managed, false);
        group.begin_anew(context);
        "the group's plugins accepted its spec".into()
    })
}

fn release(group: &mut Arc<GroupState>) -> String {
    let group = Arc::make_mut(group);
    (group.lifecycle, group.paused) = (Lifecycle::Releasing, None);
    format!(
        "waiting for {} to finish before releasing the group",
        counted(group.intents.len(), "plugin call")
    )
}

fn destroy(group: &mut Arc<GroupState>, context: &Context<'_>) -> Option<String> {
    (group.lifecycle != Lifecycle::Destroying).then(|| {
        let group = Arc::make_mut(group);
        group.lifecycle = Lifecycle::Destroying;
        group.reinstate_all(context);
        format!("destroying {}", counted(group.running(), "instance"))
    })
}

fn pause(group: &mut Arc<GroupState>, context: &Context<'_>) -> Option<String> {
    (group.paused.is_none() && group.lifecycle != Lifecycle::Releasing).then(|| {
        Arc::make_mut(group).paused = Some(Paused { since: context.at, by: context.by.clone() });
        "no action is taken until the group is resumed".into()
    })
}

fn resume(group: &mut Arc<GroupState>, context: &Context<'_>) -> Option<String> {
    (group.paused.is_some() || group.is_restored).then(|| {
        let group = Arc::make_mut(group);
        (group.paused, group.is_restored) = (None, false);
        // Whatever happened meanwhile is looked at before anything is made.
        group.list_from = context.log.index;
        group.begin_anew(context);
        "the group is being reconciled again".into()
    })
}
