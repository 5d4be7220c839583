//! Turns the results of finished calls into observations and facts.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::command::{Manager, Verb};
use model::failpoints::{Protection, is_left_out};
use model::intent::Task;
use model::limits::{CRASH_BACKOFF, HEALTH_EVERY, OUT_OF_SIGHT};
use model::observed::{Backoff, Flaps, HealthSample, Refusals, Trouble, Unsure};
use model::report::Fact;
use model::state::Occupied;
use model::{
    Change, GroupState, Health, InstanceId, InstanceRef, IntentId, Millis, ObjectKey, Outcome, Revision,
    Slot, Timestamp,
};

use super::backoff::{doubled, pause_after};
use super::{Completion, Reconciler, holder};
use crate::reachability::is_fresh;
use crate::task::SpawnBoxed;
use crate::world::{Notes, Rejection, Upkeep, Verdict, World};

/// Why the plugins do not accept a spec. `awaited` describes a reference without a value, which keeps the spec from reaching them.
fn describe_rejections(rejections: &[Rejection], awaited: Option<&str>) -> String {
    let describe = |Rejection { plugin, absent, message, .. }: &Rejection| match (*absent, awaited) {
        (true, Some(reference)) => reference.to_owned(),
        (true, None) => format!("plugin `{plugin}` is unavailable: {message}"),
        (false, _) => format!("plugin `{plugin}` rejects the spec: {message}"),
    };
    let mut reasons = Vec::from_iter(rejections.iter().map(describe));
    reasons.dedup();
    reasons.join("; ")
}

impl<W: World> Reconciler<W> {
    pub(super) fn take_completions(&mut self, group: &GroupState) {
        while let Ok(completion) = self.inbox.try_recv() {
            self.on_completion(completion, group);
        }
    }

    pub(super) fn on_completion(&mut self, completion: Completion, group: &GroupState) {
        let now = self.shared.clock.now();
        match completion {
            Completion::Performed(id, outcome, notes) => {
                match (&outcome, group.intents.get(&id).map(|intent| &intent.task)) {
                    (Outcome::Done(made), Some(task)) => self.take_notes(task, made, &notes, group),
                    // It may be gone, and then nobody else says how.
                    (Outcome::Unsure { .. }, Some(task @ Task::Destroy { instance, .. })) => {
                        self.take_notes(task, &instance.id, &notes, group);
                    }
                    (Outcome::Done(_) | Outcome::Refused { .. } | Outcome::Unsure { .. }, _) => {}
                }
                self.on_outcome(id, outcome, &notes, group, now);
            }
            Completion::Health(id, asked, verdict) => {
                self.asking.remove(&id);
                // It was asked by another template, or about another instance of this id.
                if asked.zip(group.occupied(&id)).is_some_and(|(asked, it)| holder(it) != asked) {
                    return;
                }
                match verdict.impairment() {
                    Some(what) => self.observed.impaired.insert(id.clone(), what.to_owned()),
                    None => self.observed.impaired.remove(&id),
                };
                let Verdict { health, message, leads } = verdict;
                if leads || self.observed.leading_member.as_ref() == Some(&id) {
                    self.observed.leading_member = (leads && health == Health::Healthy).then(|| id.clone());
                }
                let (health, message) = self.with_its_manager(group, &id, health, message);
                let (health, message) = self.with_its_balancers(group, &id, health, message);
                if health == Health::Healthy && self.is_brought(&id, group) {
                    let template = self.brought.remove(&id).unwrap_or(group.target);
                    self.remarks.push(Fact::Updated { instance: id.clone(), template });
                }
                let known = self.observed.health.get(&id);
                let mut sample = HealthSample::after(known, health, message, now);
                // Failed checks while a member boots are normal.
                if group.occupied(&id).is_none_or(|it| !it.health.is_settled()) {
                    sample.flaps = Flaps::default();
                }
                if self.was_out_of_sight(group, &id, known.unwrap_or(&sample), now) {
                    self.remarks.push(Fact::OutOfSight);
                }
                self.observed.health.insert(id, sample);
            }
            Completion::Tended(instance, template, what, ended) => {
                self.on_tended(instance, template, what, ended, group, now);
            }
            Completion::Disrupted(instance, template, progress) => {
                self.on_disrupted(instance, template, progress, group, now);
            }
            Completion::Compared(from, to, told) => {
                self.comparing.remove(&(from, to));
                let failed = self.observed.not_compared.remove(&(from, to));
                match told {
                    Ok(can) => drop(self.observed.in_place.insert((from, to), can)),
                    Err(message) => {
                        tracing::warn!(
                            group = %self.id, %message,
                            "cannot determine whether the change can be applied in place; retrying"
                        );
                        let failures = failed.as_ref().map_or(0, |it| it.failures) + 1;
                        let (since, until) = (failed.map_or(now, |it| it.since), now + pause_after(failures));
                        let backoff =
                            Backoff { since, failures, capacity_refusals: 0, template: to, until, message };
                        self.observed.not_compared.insert((from, to), backoff);
                    }
                }
            }
            Completion::Validated(revision, rejections) if revision == group.revision => {
                self.on_validation(group, rejections, now);
            }
            Completion::Validated(..) => {}
            Completion::Inspected(result) => {
                self.inspections.is_running = false;
                self.observed.volume_trouble = result.err().unwrap_or_default();
            }
            Completion::Reviewed(target, review) => self.on_review(target, review, group, now),
        }
    }

    /// A member that a manager is to run on is healthy only when one does.
    fn with_its_manager(
        &self,
        group: &GroupState,
        instance: &InstanceRef,
        health: Health,
        message: String,
    ) -> (Health, String) {
        let template = group.occupied(instance).map_or(group.target, |it| it.template);
        if health != Health::Healthy || !group.template_of(template).template.makes_managers() {
            return (health, message);
        }
        let state = self.shared.replica.published().state;
        let runs_there = |it: &Manager| it.instance.as_ref().is_some_and(|machine| machine.may_be(instance));
        let Some((node, manager)) = state.managers.iter().find(|(_, it)| runs_there(it)) else {
            let separator = if message.is_empty() { "" } else { "; " };
            return (
                Health::Unhealthy,
                format!("no manager has joined the cluster from this instance{separator}{message}"),
            );
        };
        let members = self.shared.replica.members();
        let me = self.shared.replica.identity().node;
        match members.iter().find(|it| it.node == *node) {
            Some(member) if *node == me || is_fresh(member) => (health, message),
            Some(_) => (
                Health::Unhealthy,
                format!(
                    "manager `{}` on this instance is not responding at {}",
                    manager.name, manager.address
                ),
            ),
            None => (
                Health::Unhealthy,
                format!("manager `{}` on this instance is not receiving the Raft log yet", manager.name),
            ),
        }
    }

    /// Whether it is a manager's machine of which nobody could say until now how it is, and that is not written yet.
    fn was_out_of_sight(
        &self,
        group: &GroupState,
        instance: &InstanceRef,
        known: &HealthSample,
        now: Timestamp,
    ) -> bool {
        let was_ready =
            |it: &Occupied| it.is_ready() && group.template_of(it.template).template.makes_managers();
        known.health == Health::Unknown
            && known.since + OUT_OF_SIGHT <= now
            && group.troubled.is_none_or(|at| at + HEALTH_EVERY < now)
            && !self.remarks.contains(&Fact::OutOfSight)
            && group.care.mark(instance).disruptive_update().is_none()
            && group.occupied(instance).is_some_and(was_ready)
    }

    fn on_tended(
        &mut self,
        instance: InstanceRef,
        template: Revision,
        what: Upkeep,
        ended: Result<(), String>,
        group: &GroupState,
        now: Timestamp,
    ) {
        self.tending.remove(&instance);
        if what == Upkeep::Update {
            self.observed.failed_updates.remove(&instance);
            if ended.is_err() && template == group.target && self.shared.world.has_failed_steps(&instance) {
                self.observed.failed_updates.insert(instance.clone(), now);
            }
        }
        match &ended {
            Err(message) => {
                tracing::warn!(
                    group = %self.id, %instance, ?what, %message,
                    "a maintenance action on a member failed"
                );
            }
            Ok(()) => {
                tracing::info!(
                    group = %self.id, %instance, ?what,
                    "a maintenance action on a member finished"
                );
                let of = instance.clone();
                match what {
                    Upkeep::Start => {
                        self.started.insert(of.clone(), now);
                        self.remarks.push(Fact::Started { instance: of });
                    }
                    Upkeep::Restart => {
                        self.observed.health.remove(&of);
                        // The calls that its drain took are no failures of what follows.
                        self.strays.remove(&of);
                        self.remarks.push(Fact::Restarted { instance: of });
                    }
                    Upkeep::Drain => self.remarks.push(Fact::Drained { instance: of }),
                    Upkeep::Activate => self.remarks.push(Fact::Activated { instance: of }),
                    // Who has no work by an operator's word is not asked how it is.
                    Upkeep::Update if group.care.mark(&of).drained.is_some() => {
                        self.remarks.push(Fact::Updated { instance: of, template });
                    }
                    Upkeep::Update => drop(self.brought.insert(of, template)),
                }
            }
        }
        self.shared.observers.poke(&instance.plugin);
        match (what, ended) {
            // What was said of it before was said by other properties.
            (Upkeep::Update | Upkeep::Activate, Ok(())) => drop(self.observed.health.remove(&instance)),
            (Upkeep::Drain, Ok(())) => {}
            (_, ended) => {
                let message = ended.err().unwrap_or_else(|| "the instance was started recently".into());
                self.hold_off(instance, group.target, now, &message);
            }
        }
    }

    fn take_notes(&mut self, task: &Task, made: &InstanceId, notes: &Notes, group: &GroupState) {
        match task {
            Task::Provision { template, .. } => {
                let made = InstanceRef::new(group.plugin_of(*template), made);
                self.prepared.extend(notes.prepared.get().map(|tags| (made, tags.clone())));
            }
            Task::Destroy { instance, .. } => {
                let why = notes.not_drained.get().cloned();
                self.remarks
                    .extend(why.map(|message| Fact::NotDrained { instance: instance.clone(), message }));
            }
            Task::Label { .. } => {}
        }
    }

    /// The instances that were made, or destroyed, by calls whose outcomes are not in the log yet.
    pub(super) fn unreported(&self) -> BTreeSet<InstanceId> {
        let of = |(_, outcome): &(IntentId, Outcome)| match outcome {
            Outcome::Done(instance) => Some(instance.clone()),
            Outcome::Refused { .. } | Outcome::Unsure { .. } => None,
        };
        self.outcomes.iter().filter_map(of).collect()
    }

    /// What a listing shows is known from there, and of what is gone nobody asks.
    pub(super) fn forget_prepared(&mut self, group: &GroupState) {
        let (unreported, observed) = (self.unreported(), &self.observed);
        self.prepared.retain(|it, _| {
            observed.seen(it).is_none() && (group.occupied(it).is_some() || unreported.contains(&it.id))
        });
    }

    fn on_outcome(
        &mut self,
        id: IntentId,
        outcome: Outcome,
        notes: &Notes,
        group: &GroupState,
        now: Timestamp,
    ) {
        let has_failed_late = notes.has_failed_late.load(Ordering::Relaxed);
        let outcome = if has_failed_late { outcome } else { self.with_doubt(group, id, outcome, now) };
        let task = group.intents.get(&id).map(|intent| intent.task.clone());
        if let Some(Task::Destroy { instance, .. }) = &task {
            let earlier = self.observed.conflicts.remove(instance);
            if notes.is_needed.load(Ordering::Relaxed) {
                self.refused.remove(instance);
                if !notes.is_held_by_workloads.load(Ordering::Relaxed)
                    || is_left_out(Protection::WorkloadsAreNoDeadlock)
                {
                    let refusals = Refusals::and_one(earlier, now, &group.spec.healing);
                    self.observed.conflicts.insert(instance.clone(), refusals);
                }
            }
        }
        let not_before = now + Millis(notes.retry_after.get().map_or(0, |it| it.as_millis() as u64));
        match &outcome {
            Outcome::Done(instance) => {
                self.on_done(task, instance, group, now);
                self.outcomes.push((id, outcome));
            }
            Outcome::Refused { message, .. } => {
                tracing::warn!(group = %self.id, intent = %id, %message, "the plugin call failed");
                match task {
                    Some(Task::Destroy { instance, slot, .. }) => {
                        self.time_drain(&instance, notes, now);
                        let backoff = match slot {
                            Some(slot) => Some(self.hold_slot(slot, group.target, 1, now, message.clone())),
                            None => {
                                self.hold_off(instance.clone(), group.target, now, message);
                                self.observed.held_off.get_mut(&instance)
                            }
                        };
                        backoff.into_iter().for_each(|it| it.until = it.until.max(not_before));
                    }
                    Some(Task::Provision { slot, template, .. }) => {
                        let capacity_refusals = notes.capacity_refusals.load(Ordering::Relaxed);
                        let not_before = match has_failed_late && capacity_refusals == 0 {
                            true => now + self.count_late_failure(group, &slot, template, now),
                            false => not_before,
                        };
                        let backoff = self.hold_slot(slot.clone(), template, 1, now, message.clone());
                        backoff.capacity_refusals += capacity_refusals;
                        backoff.until = backoff.until.max(not_before);
                        if notes.is_unprepared.load(Ordering::Relaxed) {
                            self.observed.unprepared.insert(slot);
                        }
                    }
                    Some(Task::Label { instance, template }) => {
                        let instance = InstanceRef::new(group.plugin_of(template), &instance);
                        self.hold_off(instance, group.target, now, message);
                    }
                    None => {}
                }
                self.outcomes.push((id, outcome));
            }
            Outcome::Unsure { message } => {
                tracing::warn!(
                    group = %self.id, intent = %id, %message,
                    "the outcome of the plugin call is unknown; checking the instance list before retrying"
                );
                if let Some(Task::Destroy { instance, .. }) = &task {
                    self.time_drain(instance, notes, now);
                }
                if let Some(Task::Provision { .. }) = &task {
                    let since = self.observed.unsettled.get(&id).map_or(now, |it| it.since);
                    self.observed.unsettled.insert(id, Trouble::new(since, message.clone()));
                }
                let attempt = group.intents.get(&id).map_or(1, |intent| intent.attempt);
                self.observed.in_flight.remove(&id);
                let retry_at = not_before.max(now + pause_after(attempt));
                let unsure = Unsure { ended_at: now, retry_at, message: message.clone() };
                self.observed.unsure.insert(id, unsure);
                for plugin in self.listings.keys() {
                    self.shared.observers.poke(plugin);
                }
            }
        }
    }

    /// Returns the delay before the slot's next creation. It grows beyond that of other failures, because each attempt is billed.
    fn count_late_failure(
        &mut self,
        group: &GroupState,
        slot: &Slot,
        template: Revision,
        now: Timestamp,
    ) -> Millis {
        if template == group.target && group.phase.is_rolling_forward() && group.rollout.stable.is_some() {
            self.observed.failed_creations.push(now);
        }
        let failures = self.late_failures.entry(slot.clone()).or_default();
        *failures += 1;
        doubled(CRASH_BACKOFF, group.spec.healing.boots_within(), *failures)
    }

    /// Measures for how long the drain of an instance has been failing. A call that failed for another reason does not count.
    fn time_drain(&mut self, instance: &InstanceRef, notes: &Notes, now: Timestamp) {
        if notes.has_failed_drain.load(Ordering::Relaxed) {
            self.refused.entry(instance.clone()).or_insert(Refusals { since: now, last: now }).last = now;
        } else {
            self.refused.remove(instance);
        }
    }

    fn on_done(&mut self, task: Option<Task>, instance: &InstanceId, group: &GroupState, now: Timestamp) {
        let Some(task) = task else { return };
        let instance = InstanceRef::new(group.plugin_of(task.template()), instance);
        match task {
            Task::Provision { slot, template, .. } if group.roster.slot_of(&instance).is_some() => {
                let message = format!(
                    "the plugin returned {instance} as a new instance, but that instance is already a \
                     member of the group"
                );
                self.slot_failed(slot, template, now, message);
            }
            Task::Provision { slot, .. } | Task::Destroy { slot: Some(slot), .. } => {
                self.observed.backoff.remove(&slot);
                self.refused.remove(&instance);
            }
            // Some plugins say so and do nothing.
            Task::Label { .. } => self.hold_off(
                instance,
                group.target,
                now,
                "the plugin does not list the new label yet, although it reported that it labelled \
                 the instance",
            ),
            Task::Destroy { slot: None, .. } => drop(self.refused.remove(&instance)),
        }
    }

    fn on_validation(&mut self, group: &GroupState, mut rejections: Vec<Rejection>, now: Timestamp) {
        let waits = group.awaits_validation();
        // What has accepted it, and cannot be asked, may accept it still.
        rejections.retain(|it| waits || !it.absent);
        let state = self.shared.replica.published().state;
        let unresolved = if waits { state.unresolved_reference(&group.spec.template) } else { None };
        let awaited = unresolved.as_ref().map(|(_, why)| why.as_str());
        self.observed.unaccepted = describe_rejections(&rejections, awaited);
        self.observed.is_rejected = rejections.iter().any(|it| !it.absent);
        self.observed.awaited_resource = unresolved.map(|(key, _)| key);
        if rejections.is_empty() && waits {
            let verb = Verb::Accept(group.revision);
            let change = Change::Object { key: ObjectKey::group(&self.id), verb };
            let (replica, command) = (self.shared.replica.clone(), self.command(change, now));
            let term = self.shared.term;
            self.tasks.spawn_boxed(async move {
                // If the proposal is lost, the group still waits, and is validated again.
                let _ = replica.propose(&command, Some(term)).await;
            });
        }
    }

    /// The outcome of an attempt, given that earlier attempts may still take effect.
    fn with_doubt(&mut self, group: &GroupState, id: IntentId, outcome: Outcome, now: Timestamp) -> Outcome {
        let Some(intent) = group.intents.get(&id) else { return outcome };
        let (plugin, of) = match &intent.task {
            Task::Provision { template, .. } => (group.plugin_of(*template), None),
            Task::Destroy { instance, .. } => (&instance.plugin, Some(instance)),
            Task::Label { .. } => return outcome,
        };
        if let Outcome::Unsure { .. } = outcome {
            self.doubts.insert(id, now);
        }
        let ended_at = self.doubts.get(&id).copied().unwrap_or(self.observed.leading_since);
        // One that was destroyed by an earlier attempt is shown no more, and a refusal does not say otherwise.
        // Neither does the refusal to resume a creation say that its listed instance is gone.
        let view = self.observed.views.get(plugin).filter(|view| {
            let is_resumed = view.guarantees.resumes && view.by_intent.contains_key(&id);
            of.map_or(view.is_complete() && !is_resumed, |instance| view.seen.contains_key(&instance.id))
        });
        let looked_at = view
            .map_or(Timestamp(0), |view| view.taken_at - view.guarantees.lists_within.unwrap_or_default());
        outcome.given_doubt(intent.attempt, ended_at, looked_at)
    }

    /// For how long the drain of the same instance has been failing.
    pub(super) fn refused_for(&mut self, task: &Task, now: Timestamp) -> Duration {
        let Task::Destroy { instance, .. } = task else { return Duration::ZERO };
        let since = self.refused.get(instance).map_or(now, |refused| refused.since);
        Duration::from_millis(now.since(since).0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_is_not_called_unavailable_while_a_reference_has_no_value() {
        let rejection = |absent| Rejection {
            flavor: false,
            plugin: "aws".into(),
            absent,
            message: "any words".into(),
            problems: Vec::new(),
        };
        assert_eq!(describe_rejections(&[rejection(true), rejection(true)], Some("no value")), "no value");
        assert_eq!(describe_rejections(&[rejection(true)], None), "plugin `aws` is unavailable: any words");
        assert_eq!(
            describe_rejections(&[rejection(false)], Some("no value")),
            "plugin `aws` rejects the spec: any words"
        );
    }
}
