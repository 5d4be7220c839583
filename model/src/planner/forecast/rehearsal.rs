//! The planner and the state machine, turn by turn on a copy, and what they do there.

use std::sync::Arc;

use super::provider::Provider;
use super::reason;
use super::step::{Forecast, Verb, Why};
use super::timeline::Timeline;
use crate::answer::{Admission, Answer};
use crate::command::{Actor, Change, Command, Manager};
use crate::group::intent::{Intent, Outcome, Reason, Task};
use crate::group::remediation::Effect;
use crate::group::report::{Fact, Report};
use crate::group::spec::HealthGate;
use crate::group::took::Took;
use crate::ids::{GroupId, InstanceRef, IntentId, LogId, LogIndex, ObjectKey, RequestId, Slot, Term};
use crate::limits::MOST_FORETOLD;
use crate::planner::observed::Observed;
use crate::planner::plan::{Action, Plan, plan, see};
use crate::state::{GroupState, Lifecycle, Member, Occupied, State, Verdict};
use crate::time::{Millis, Timestamp};

/// How often in a row nothing may happen before it counts as rest: some evidence takes several listings.
const IDLE_TURNS: usize = 6;
/// Between two turns.
const TURN: Millis = Millis::seconds(1);
/// The term of the leader that this plays.
const TERM: Term = Term(u64::MAX);

/// A copy of the state and of the providers, and the steps taken on it so far.
pub(super) struct Rehearsal<'a> {
    state: State,
    pub(super) id: &'a GroupId,
    pub(super) provider: Provider,
    index: LogIndex,
    pub(super) now: Timestamp,
    /// Every instance that is recorded is listed.
    shows_all: bool,
    pub(super) timeline: Timeline,
}

impl<'a> Rehearsal<'a> {
    pub(super) fn of(
        state: &State,
        id: &'a GroupId,
        observed: &Observed,
        index: LogIndex,
        now: Timestamp,
    ) -> Self {
        let mut it = Rehearsal {
            now: now.max(state.time),
            state: state.clone(),
            id,
            provider: Provider::new(observed.clone()),
            index,
            shows_all: false,
            timeline: Timeline::default(),
        };
        it.begin();
        it
    }

    /// A group that is paused, or waits for its plugins to accept it, will do the same as soon as it may.
    fn begin(&mut self) {
        let Some(group) = self.state.groups.get_mut(self.id) else { return };
        let group = Arc::make_mut(group);
        group.paused = None;
        // What is known now is what it is foretold with.
        group.declared_again = None;
        // New members are empty.
        group.volumes.reporting.clear();
        self.provider.observed.unaccepted.clear();
        if group.awaits_validation() {
            (group.lifecycle, group.rollout.unvalidated) = (Lifecycle::Managed, false);
        }
        let of = (self.state.cluster.as_ref(), self.id);
        for (slot, member) in group.roster.iter() {
            for it in member.instances() {
                self.provider.shows_member(of, group.template_of(it.template), slot, it);
            }
        }
        // Whoever was not asked yet is well; whoever was ill stays it. Of whom the verdict says enough, no answer is kept:
        // everybody is looked up in every turn.
        for it in group.roster.values().flat_map(Member::instances) {
            match it.health {
                Verdict::Ready if !is_gated(group) || it.template != group.target => {
                    self.provider.needs_no_word(&it.instance);
                }
                Verdict::Ready | Verdict::Booting => {
                    self.provider.is_well(&it.instance, Timestamp(0), u32::MAX);
                }
                Verdict::Unhealthy { .. } => {}
            }
        }
    }

    pub(super) fn run(mut self) -> Forecast {
        let under_way: Vec<IntentId> = self.provider.observed.in_flight.iter().copied().collect();
        self.perform(&under_way);
        let (mut strays, mut idle, mut looked_at, mut truncated) = (Vec::new(), 0, 0, false);
        while let Some(group) = self.state.group(self.id).cloned() {
            self.look(&group);
            let plan = plan(&group, &self.provider.observed, self.now);
            if looked_at > MOST_FORETOLD {
                truncated = !plan.is_at_rest();
                strays = plan.strays;
                break;
            }
            looked_at += group.roster.len().max(group.desired()) + 1;
            idle =
                if self.take(&group, &plan) || self.wait_for_rollout(&group, &plan) { 0 } else { idle + 1 };
            let is_over = idle > 0 && plan.is_at_rest() || idle > IDLE_TURNS;
            let due = if idle > 0 { self.due(&group, &plan) } else { self.now };
            strays = plan.strays;
            if is_over {
                break;
            }
            self.now = due.max(self.now + TURN);
        }
        if let Some(group) = self.state.group(self.id).cloned() {
            for (slot, instance) in group.outdated() {
                let change = group.occupied(instance).map(|it| (it.template, group.target));
                let verb = match change.and_then(|it| self.provider.observed.in_place.get(&it)) {
                    Some(Effect::Live) => Verb::Update,
                    Some(Effect::Drain) => Verb::DrainUpdate,
                    Some(Effect::Replace) | None => {
                        self.replace(&group, slot, instance, false);
                        continue;
                    }
                };
                self.timeline.add(verb, Some(slot), self.provider.named(instance), Why::Outdated, false);
            }
        }
        let Timeline { steps, promoted_after, waited, .. } = self.timeline;
        let is_known = waited > Millis(0) && promoted_after.is_none() && !truncated;
        Forecast { steps, strays, truncated, promoted_after, takes: is_known.then_some(waited) }
    }

    /// Every plugin that could be listed is listed again.
    fn look(&mut self, group: &GroupState) {
        let observed = &mut self.provider.observed;
        observed.bounds = self.state.bounds(self.index, self.id);
        // Who is at rest is asked in turn, and stays as it is.
        observed.patrolled_at = self.now;
        // Every health check is answered immediately, and as before.
        observed.health.values_mut().for_each(|it| it.answered_at = self.now);
        for (plugin, mut view) in std::mem::take(&mut observed.views) {
            view.follow(&plugin, &group.roster);
            // One that does not answer goes on not answering: what it showed last proves nothing new.
            if !observed.troubles.contains_key(&plugin) {
                let fresh = Arc::make_mut(&mut view);
                (fresh.taken_at, fresh.after) = (self.now, self.index);
                if !self.shows_all {
                    see(observed, &plugin, view, group);
                    continue;
                }
            }
            observed.views.insert(plugin, view);
        }
        // From then on listings have nothing new: what is made is listed, and what goes is not recorded.
        self.shows_all = self.shows_all || group.recorded().all(|it| observed.seen(it.instance).is_some());
    }

    /// Does what the plan says; false when it says nothing.
    fn take(&mut self, group: &GroupState, plan: &Plan) -> bool {
        self.timeline.lost.extend(plan.gone.iter().map(|(slot, _)| slot.clone()));
        let before = self.timeline.steps.len();
        for it in &plan.adopt {
            let instance = InstanceRef::new(group.plugin_of(it.template), &it.instance);
            self.provider.is_well(&instance, Timestamp(0), u32::MAX);
            self.foretell(Verb::Adopt, Some(&it.slot), Some(&instance), Why::HasPlace);
        }
        for instance in &plan.start {
            self.foretell(Verb::Start, None, Some(instance), Why::Stopped);
            self.provider.start(instance);
        }
        for (slot, instance) in &plan.updating {
            self.foretell(Verb::Update, Some(slot), Some(instance), Why::Outdated);
        }
        if let Some((slot, instance)) = &plan.draining_for_update {
            self.foretell(Verb::DrainUpdate, Some(slot), Some(instance), Why::Outdated);
        }
        for instance in &plan.retire {
            self.retire(instance);
        }
        let report = plan.report(self.id, (group.revision, group.target), TERM, []);
        let acts = !report.is_empty()
            || !plan.start.is_empty()
            || !plan.update.is_empty()
            || !plan.retire.is_empty();
        let mut intents = report.repeats.clone();
        let admissions = match (!report.is_empty()).then(|| self.apply(Change::Report(report))) {
            Some(Answer::Admitted(admissions)) => admissions,
            _ => Vec::new(),
        };
        let mut admissions = admissions.into_iter();
        for action in &plan.actions {
            // Every other one is a claim. What is denied is planned again, or something else in its place.
            if !matches!(action, Action::Repeat { .. }) {
                let Some(Admission::Granted(intent)) = admissions.next() else { continue };
                intents.push(intent);
            }
            self.foretell_action(group, action);
        }
        self.timeline.end_batch(before, &self.took(group));
        self.perform(&intents);
        if !plan.update.is_empty() {
            let updated = plan.update.iter().filter_map(|it| group.occupied(it));
            let done =
                updated.map(|it| Fact::Updated { instance: it.instance.clone(), template: it.template });
            let report = Report::new(ObjectKey::group(self.id), group.revision, TERM).with_facts(done);
            self.apply(Change::Report(report));
        }
        acts
    }

    /// Its manager leaves the cluster.
    fn retire(&mut self, instance: &InstanceRef) {
        let runs_there = |it: &Manager| it.instance.as_ref().is_some_and(|machine| machine.may_be(instance));
        let on_it = self.state.managers.iter().find(|(_, it)| runs_there(it)).map(|(id, _)| *id);
        if let Some(manager) = on_it.and_then(|id| self.state.managers.get_mut(&id)) {
            manager.instance = None;
        }
        self.state.leaving.clear();
    }

    /// How long members took lately: those of the group, or of another one with the same plugin.
    fn took(&self, group: &GroupState) -> Took {
        let plugin = &group.template().template.instance.plugin;
        let others =
            self.state.groups.values().filter(|it| it.template().template.instance.plugin == *plugin);
        let known = |took: &Took| took.a_new_one().is_some();
        std::iter::once(group.took).chain(others.map(|it| it.took)).find(known).unwrap_or_default()
    }

    fn foretell_action(&mut self, group: &GroupState, action: &Action) {
        match action {
            // The successor of a member without a name takes the lowest free slot, which need not be the same.
            Action::Provision { .. } if self.timeline.to_fill > 0 => self.timeline.to_fill -= 1,
            Action::Provision { slot, .. } => {
                let why = if self.timeline.lost.contains(slot) { Why::Gone } else { Why::Missing };
                self.foretell(Verb::Create, Some(slot), None, why);
            }
            Action::Replace { slot, .. } => {
                if let Some(holder) = group.roster.get(slot).and_then(Member::occupied) {
                    self.replace(group, slot, &holder.instance, true);
                }
            }
            Action::Destroy { instance, slot, template, reason } => {
                let instance = InstanceRef::new(group.plugin_of(*template), instance);
                match (reason, slot) {
                    (Reason::RollingUpdate, Some(slot)) => {
                        let leaves_nobody = |it: &Member| it.incoming.is_none();
                        let to_fill = group.roster.get(slot).is_some_and(leaves_nobody);
                        self.timeline.to_fill += usize::from(to_fill);
                        self.replace(group, slot, &instance, true);
                    }
                    (Reason::SetAside | Reason::Evict, _) => {
                        self.foretell(Verb::Preserve, slot.as_ref(), Some(&instance), Why::Unhealthy);
                    }
                    _ => {
                        let why = reason::of_end(group, &self.provider.observed, &instance, slot.as_ref());
                        self.foretell(Verb::Destroy, slot.as_ref(), Some(&instance), why);
                    }
                }
            }
            Action::Repeat { intent } => {
                let Some(Intent { task, .. }) = group.intents.get(intent) else { return };
                let instance = match task {
                    Task::Destroy { instance, .. } => Some(instance),
                    Task::Provision { .. } | Task::Label { .. } => None,
                };
                self.foretell(Verb::Repeat, task.slot(), instance, Why::Unsure);
            }
            Action::Label { instance } => {
                let instance = InstanceRef::new(group.plugin_of(group.target), instance);
                self.foretell(Verb::Label, None, Some(&instance), Why::ByHand);
            }
        }
    }

    /// A member makes room: for a successor that is still to be made, or for one that is in its slot already.
    fn replace(&mut self, group: &GroupState, slot: &Slot, instance: &InstanceRef, is_seen: bool) {
        let why = reason::of_replacement(group, &self.provider.observed, instance);
        let stays = |it: &Occupied| {
            it.instance != *instance && it.template == group.target && it.terminating.is_none()
        };
        let is_succeeded = group.roster.get(slot).is_some_and(|member| member.instances().any(stays));
        let known = self.provider.named(instance);
        if is_succeeded && !self.timeline.replaced.contains(slot) {
            self.timeline.add(Verb::Destroy, Some(slot), known, why, is_seen);
        } else {
            self.timeline.replace(slot, known, why, is_seen);
        }
    }

    fn foretell(&mut self, verb: Verb, slot: Option<&Slot>, instance: Option<&InstanceRef>, why: Why) {
        self.timeline.add(verb, slot, instance.and_then(|it| self.provider.named(it)), why, true);
    }

    /// The plugins do what these intents are for.
    fn perform(&mut self, intents: &[IntentId]) {
        let Some(group) = self.state.group(self.id).cloned() else { return };
        // In one report: what each of them costs depends on the size of the group.
        let mut report = Report::new(ObjectKey::group(self.id), group.revision, TERM);
        for intent in intents.iter().filter_map(|id| group.intents.get(id)) {
            let known = group.template_of(intent.task.template());
            let of = (self.state.cluster.as_ref(), self.id);
            let id = self.provider.perform(of, known, intent);
            let instance = InstanceRef::new(&known.template.instance.plugin, &id);
            report.facts.push(Fact::Outcome(intent.id, Outcome::Done(id)));
            if let Task::Provision { slot, .. } = &intent.task
                && self.provider.is_well(&instance, self.now, 1)
                // As the next turn would find. Who goes because there are too many is chosen by who is ready.
                && group.present() <= group.desired()
            {
                if !is_gated(&group) {
                    self.provider.needs_no_word(&instance);
                }
                report.facts.push(Fact::Ready { slot: slot.clone(), instance });
            }
        }
        if !report.is_empty() {
            self.apply(Change::Report(report));
        }
    }

    pub(super) fn apply(&mut self, change: Change) -> Answer {
        self.index = LogIndex(self.index.0 + 1);
        let command = Command {
            id: RequestId(u128::from(self.index.0)),
            by: Actor("plan".into()),
            at: self.now,
            change,
        };
        self.state.apply(LogId { term: TERM, index: self.index }, &command).answer
    }
}

/// Whether a new member has to be healthy for a while before it counts.
fn is_gated(group: &GroupState) -> bool {
    group.spec.updating.gate != HealthGate::Once || group.observes_new_members()
}
