//! The working state of one call of `plan`, and the rules that all its parts share.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use super::evidence;
use super::steps::{Action, Plan};
use super::taken::Taken;
use super::waiting::Wait;
use crate::group::intent::Reason;
use crate::group::remediation::Mark;
use crate::group::report::Creation;
use crate::ids::{Generation, InstanceId, InstanceRef, LogIndex, PluginName, Revision, Slot};
use crate::limits::{CAPACITY_REFUSALS, HEALTH_EVERY, LARGEST_BATCH, MANY_GONE, MAX_DETOURS, MOST_OPEN};
use crate::planner::observed::{Backoff, FirstLook, Health, HealthSample, InstanceState, Observed, View};
use crate::state::{GroupState, Lifecycle, Member, Occupied, Verdict};
use crate::time::Timestamp;

/// An existing member, as the planner sees it.
#[derive(Clone)]
pub(super) struct RunningMember<'a> {
    pub(super) slot: &'a Slot,
    pub(super) instance: &'a InstanceRef,
    pub(super) template: Revision,
    pub(super) generation: Generation,
    /// When its creation was recorded, and by which log entry.
    pub(super) since: Timestamp,
    pub(super) recorded: LogIndex,
    pub(super) health: Verdict,
    /// It is the successor of the member that holds its slot.
    pub(super) incoming: bool,
    /// Its slot has a health sample, an absence or a mark. Few slots do, and the planner skips those lookups for the others.
    pub(super) noted: bool,
    /// Its zone cannot be listed, or it has not been checked since. It does not count as serving, and is not destroyed.
    pub(super) unreachable: bool,
}

impl<'a> RunningMember<'a> {
    /// The holder of a slot, with nothing but what the roster records.
    pub(super) fn of(slot: &'a Slot, it: &'a Occupied) -> Self {
        let Occupied { template, generation, since, recorded, health, .. } = *it;
        Self {
            slot,
            instance: &it.instance,
            template,
            generation,
            since,
            recorded,
            health,
            incoming: false,
            noted: false,
            unreachable: false,
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.health == Verdict::Ready
    }

    /// It is ready and has no notes, so it needs no attention of its own.
    pub(super) fn is_idle(&self) -> bool {
        self.is_ready() && !self.noted
    }
}

/// The working state of one call of `plan`.
pub(super) struct Planner<'a> {
    pub(super) group: &'a GroupState,
    pub(super) observed: &'a Observed,
    pub(super) now: Timestamp,
    pub(super) plan: Plan,
    /// The slots that the planner inspects, in order: see [`crate::planner::awake`].
    pub(super) awake: Vec<&'a Slot>,
    /// How many other slots have an idle member, and how many of those members are outdated.
    pub(super) resting: usize,
    pub(super) resting_outdated: usize,
    /// The members in awake slots that exist, and are neither terminating nor missing.
    pub(super) running: Vec<RunningMember<'a>>,
    /// The members that this plan reports as ready.
    pub(super) becomes_ready: BTreeSet<InstanceRef>,
    /// One of those was unhealthy until now.
    pub(super) recovers: bool,
    pub(super) taken: Taken<'a>,
    /// How many slots count toward the desired size.
    pub(super) present: usize,
    /// How many of those only wait for the replacement of a terminating instance.
    pub(super) replacing: usize,
    /// How many of those have an instance that is still being created.
    pub(super) creating: usize,
    /// How many of those are above the size, and stay because of their volumes.
    pub(super) held_surplus: usize,
    /// How many empty slots have a place in the trial of the target, and wait for a listing or a retry.
    pub(super) awaiting_trial: usize,
    /// How many of those are reserved for instances about which a newer listing has to decide.
    pub(super) undecided: usize,
    /// An instance is listed whose slot is not known yet.
    pub(super) unplaced: bool,
    /// How many listed instances will be recorded later, after they are evaluated or labelled.
    pub(super) unrecorded: usize,
    /// The instances that this plan adopts, with their plugins.
    pub(super) adopted: BTreeMap<InstanceId, &'a PluginName>,
    /// Instances that carry this cluster's id although this cluster cannot have created them.
    pub(super) doubtful: BTreeSet<&'a InstanceId>,
    /// Plugins whose latest listing lacks more members than are likely to have gone together.
    pub(super) suspicious: BTreeSet<&'a PluginName>,
    /// How many intents are still open after this plan's outcomes.
    pub(super) open: usize,
    /// How many more actions fit.
    pub(super) room: usize,
    /// How many more instances the group's rate limit and the cluster's ceiling allow.
    pub(super) rate: usize,
    pub(super) ceiling: usize,
    /// Cached, because it searches the template and is asked for every member.
    makes_managers: OnceCell<bool>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(group: &'a GroupState, observed: &'a Observed, now: Timestamp) -> Self {
        let size = Some(group.spec.allocation.count() as u32);
        Planner {
            group,
            observed,
            now,
            plan: Plan { size, ..Plan::default() },
            awake: Vec::new(),
            resting: 0,
            resting_outdated: 0,
            running: Vec::new(),
            becomes_ready: BTreeSet::new(),
            recovers: false,
            taken: Taken::of(&group.roster),
            present: 0,
            replacing: 0,
            creating: 0,
            held_surplus: 0,
            awaiting_trial: 0,
            undecided: 0,
            unplaced: false,
            unrecorded: 0,
            makes_managers: OnceCell::new(),
            adopted: BTreeMap::new(),
            doubtful: BTreeSet::new(),
            suspicious: evidence::suspicious(group, observed),
            open: group.intents.len(),
            room: MOST_OPEN
                .saturating_sub(group.intents.len())
                .min(LARGEST_BATCH)
                .min(observed.bounds.open_for(group.intents.len())),
            rate: group.may_make(now),
            ceiling: observed.bounds.instances,
        }
    }

    /// The member of a slot that is not awake.
    pub(super) fn resting_in(&self, (slot, member): (&'a Slot, &'a Member)) -> Option<RunningMember<'a>> {
        let holder = member.occupied().filter(|_| self.awake.binary_search(&slot).is_err())?;
        Some(RunningMember::of(slot, holder))
    }

    /// Adds the first `count` resting members among `slots` to the awake ones.
    pub(super) fn wake_slots(&mut self, slots: impl Iterator<Item = (&'a Slot, &'a Member)>, count: usize) {
        let woken: Vec<_> =
            slots.filter_map(|it| self.resting_in(it)).take(count.min(self.resting)).collect();
        self.resting -= woken.len();
        self.resting_outdated -= woken.iter().filter(|it| it.template != self.group.target).count();
        self.awake.extend(woken.iter().map(|it| it.slot));
        self.awake.sort();
        self.running.extend(woken);
        self.running.sort_by_key(|it| it.slot);
    }

    /// The running members of a slot: the holder, then its successor.
    pub(super) fn running_in(&self, slot: &Slot) -> impl Iterator<Item = &RunningMember<'a>> {
        let from = self.running.partition_point(|it| it.slot < slot);
        self.running[from..].iter().take_while(move |it| it.slot == slot)
    }

    /// Whether the slot has a successor, running or pending, beside its holder.
    pub(super) fn is_being_replaced(&self, slot: &Slot) -> bool {
        self.group
            .roster
            .get(slot)
            .is_some_and(|member| member.current.is_some() && member.incoming.is_some())
    }

    /// Whether it is known which instances exist: no member is missing, and none is about to be adopted.
    pub(super) fn is_membership_settled(&self) -> bool {
        let Plan { gone, adopt, returned, .. } = &self.plan;
        self.undecided == 0 && gone.is_empty() && adopt.is_empty() && returned.is_empty()
    }

    /// The plugin that creates members of this template.
    pub(super) fn plugin_of(&self, template: Revision) -> &'a PluginName {
        &self.group.template_of(template).template.instance.plugin
    }

    /// The latest view of a template's plugin.
    pub(super) fn view_of(&self, template: Revision) -> Option<&'a View> {
        self.observed.views.get(self.plugin_of(template)).map(|view| &**view)
    }

    /// The member's state, if its plugin lists it as not running.
    pub(super) fn not_running(&self, member: &RunningMember<'_>) -> Option<&'a InstanceState> {
        if !member.noted {
            return None;
        }
        let view = self.view_of(member.template)?;
        let id = view.not_running.get(&member.instance.id)?;
        view.seen.get(id)?.not_running()
    }

    /// The member's health sample, if one is stored.
    pub(super) fn sample_of(&self, member: &RunningMember<'_>) -> Option<&'a HealthSample> {
        if member.noted { self.observed.health.get(member.instance) } else { None }
    }

    /// The member's mark. Most members have none.
    pub(super) fn mark_of(&self, member: &RunningMember<'_>) -> Mark {
        if member.noted { self.group.care.mark(member.instance) } else { Mark::default() }
    }

    /// Whether the member is not running, or is unhealthy by its latest answer or, without one, by its verdict.
    pub(super) fn is_unhealthy(&self, member: &RunningMember<'_>) -> bool {
        if self.not_running(member).is_some() {
            return true;
        }
        match self.sample_of(member).map(|sample| sample.health) {
            Some(Health::Unhealthy) => true,
            Some(Health::Healthy) => false,
            Some(Health::Unknown) | None => matches!(member.health, Verdict::Unhealthy { .. }),
        }
    }

    /// Whether the member is ready, and no later observation casts doubt on that.
    pub(super) fn serves(&self, member: &RunningMember<'_>) -> bool {
        member.is_ready() && !member.unreachable && !self.is_unhealthy(member)
    }

    /// Whether destroying the member may reduce availability: it serves, or its latest answer shows that it is recovering.
    pub(super) fn may_serve(&self, member: &RunningMember<'_>) -> bool {
        member.health.is_settled() && !member.unreachable && !self.is_unhealthy(member)
    }

    /// Whether the member may not serve although it is ready: its flavor's latest answer is `Unknown`, or a load balancer does
    /// not serve it. Such a member is destroyed first, and no other member is destroyed in reliance on it.
    pub(super) fn is_silent(&self, member: &RunningMember<'_>) -> bool {
        self.sample_of(member).is_some_and(|it| it.health == Health::Unknown)
            || member.noted && self.observed.unserved.contains(member.instance)
    }

    /// Plans again at `at` at the latest.
    pub(super) fn wake(&mut self, at: Timestamp) {
        // A time in the past means that a listing is awaited. Planning again immediately would not help.
        let at = if at > self.now { at } else { self.now + HEALTH_EVERY };
        self.plan.wake_at = Some(self.plan.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    pub(super) fn wait_once(&mut self, waiting: Wait) {
        if !self.plan.waits.contains(&waiting) {
            self.plan.waits.push(waiting);
        }
    }

    /// Plans the successor of a slot's member, which is created before the member is destroyed.
    pub(super) fn create_successor(&mut self, slot: &Slot, template: Revision) {
        let creation = self.creation(slot, template);
        self.plan.actions.push(Action::Replace { slot: slot.clone(), creation });
        self.rate -= 1;
        self.ceiling -= 1;
    }

    /// How the next instance of a slot is created. A slot with a logical ID or an exclusive attachment stays in its zone.
    pub(super) fn creation(&self, slot: &Slot, template: Revision) -> Creation {
        let may_move = slot.logical_id().is_none() && !self.group.stop_first;
        let detour = if may_move { self.capacity_refusals(slot, template) / CAPACITY_REFUSALS } else { 0 };
        Creation { stable: template != self.group.target, detour }
    }

    /// How often the provider has refused an instance of `template` for this slot for lack of capacity.
    pub(super) fn capacity_refusals(&self, slot: &Slot, template: Revision) -> u32 {
        self.observed
            .backoff
            .get(slot)
            .filter(|it| it.template == template)
            .map_or(0, |it| it.capacity_refusals)
    }

    /// Whether the provider has no room for a successor beside this member. A member of a selector tries other zones first.
    pub(super) fn cannot_surge(&self, member: &RunningMember<'_>, template: Revision) -> bool {
        let zones = if member.instance.of_choice().is_some() { MAX_DETOURS } else { 1 };
        // A late shortage counts as several refusals, which is enough to change the zone but not to destroy a member.
        let attempts = self.observed.backoff.get(member.slot).map_or(0, |it| it.failures);
        self.capacity_refusals(member.slot, template).min(attempts) >= zones * CAPACITY_REFUSALS
    }

    /// Whether the cluster may have one more instance. If not, the plan gets a wait.
    pub(super) fn ceiling_allows(&mut self) -> bool {
        if self.ceiling > 0 {
            return true;
        }
        // This group is not notified when another group destroys an instance, so it polls.
        self.wake(self.now + HEALTH_EVERY);
        self.wait_once(Wait::Ceiling);
        false
    }

    /// How much of `MaxSurge` is in use. Terminating instances count, and so do those that empty slots will get.
    pub(super) fn surge_in_use(&self) -> usize {
        let (roster, desired) = (&self.group.roster, self.group.desired());
        let to_come = desired.saturating_sub(self.present);
        roster.pairs().max((roster.existing() + to_come).saturating_sub(desired))
    }

    /// Whether the ceiling allows replacing a member that is destroyed now. If not, the plan gets a wait.
    pub(super) fn may_be_refilled(&mut self) -> bool {
        if self.observed.bounds.overfull {
            self.wake(self.now + HEALTH_EVERY);
            self.wait_once(Wait::Ceiling);
        }
        !self.observed.bounds.overfull
    }

    /// Whether the rate limit allows another instance. If not, the plan gets a wait.
    pub(super) fn rate_allows(&mut self) -> bool {
        if self.rate > 0 {
            return true;
        }
        let until = self.group.may_make_from(self.now);
        self.wake(until);
        self.wait_once(Wait::Rate { until });
        false
    }

    /// Whether the slot is backing off after a failure. The failure of a template that is no longer in use does not count.
    pub(super) fn is_backing_off(&mut self, slot: &Slot) -> bool {
        let template = self.observed.backoff.get(slot).map(|it| it.template);
        template.is_some_and(|it| self.group.creates_from(it) && self.is_backing_off_from(slot, it))
    }

    /// Whether the slot is backing off after a failure of this template. If so, the plan gets a wait.
    pub(super) fn is_backing_off_from(&mut self, slot: &Slot, template: Revision) -> bool {
        let holds = |it: &&Backoff| self.now < it.until && it.template == template;
        let backoff = self.observed.backoff.get(slot).filter(holds);
        let Some(Backoff { until, message, .. }) = backoff.cloned() else { return false };
        self.wake(until);
        self.plan.waits.push(Wait::Backoff { slot: slot.clone(), until, message });
        true
    }

    /// Whether an empty slot may get an instance of `template`. Its plugin must have been listed since the group was created, grew
    /// or changed its template, and every listed instance must be placed. Otherwise an existing instance might be created again.
    pub(super) fn can_provision(&mut self, template: Revision) -> bool {
        let plugin = self.plugin_of(template);
        let listed = self.view_of(template).is_some_and(|view| view.after >= self.group.list_from);
        if listed && !self.unplaced && self.group.declared_again.is_none() {
            return true;
        }
        if self.observed.troubles.contains_key(plugin) {
            return false;
        }
        match self.earlier_members_awaited().filter(|until| listed && !self.unplaced && self.now < *until) {
            Some(until) => self.wait_once(Wait::Known { plugin: plugin.clone(), until }),
            None => self.wait_once(Wait::Listing { plugin: plugin.clone() }),
        }
        false
    }

    /// Whether a slot's member may get a successor of `template`. Any listing will do: the holder of the slot is known, so no
    /// other instance can belong to the slot yet.
    pub(super) fn can_replace(&mut self, template: Revision) -> bool {
        let is_listed = self.view_of(template).is_some();
        is_listed && !self.unplaced && self.group.declared_again.is_none() || self.can_provision(template)
    }

    /// Until when listings may lack members of an earlier group of this name; none if there was no such group. A listing may be
    /// truncated, so the result is confirmed like the absence of a member.
    fn earlier_members_awaited(&mut self) -> Option<Timestamp> {
        let view = self.view_of(self.group.target)?;
        let from = evidence::shows_all_from(self.observed, view, self.group)?;
        let until = self.observed.first_look.map_or(from, |first| first.at + MANY_GONE);
        self.wake(until);
        Some(until)
    }

    /// Whether two listings, some time apart, have shown the members of an earlier group of this name, and all are recorded.
    pub(super) fn knows_its_members(&self) -> bool {
        let Some(view) = self.view_of(self.group.target) else { return false };
        let confirmed = |first: FirstLook| view.taken_at >= first.at + MANY_GONE;
        self.group.declared_again.is_some()
            && !self.unplaced
            && self.unrecorded == 0
            && self.plan.adopt.is_empty()
            && self.observed.first_look.is_some_and(confirmed)
    }

    /// Plans to destroy a member, unless it has to stay or its slot is backing off.
    pub(super) fn destroy(&mut self, member: &RunningMember<'_>, reason: Reason) {
        if member.unreachable
            || self.is_backing_off(member.slot)
            || self.must_stay_despite(member.instance, reason)
        {
            return;
        }
        self.plan.actions.push(Action::Destroy {
            instance: member.instance.id.clone(),
            slot: Some(member.slot.clone()),
            template: member.template,
            reason,
        });
    }

    /// Whether a manager runs on the instance. If so, the plan gets a wait.
    pub(super) fn hosts_a_manager(&mut self, instance: &InstanceRef) -> bool {
        let Some(manager) = self.observed.bounds.hosts.manager_on(instance) else { return false };
        let (instance, manager) = (instance.clone(), manager.to_owned());
        self.plan.waits.push(if self.retires_managers() {
            self.plan.retire.insert(instance.clone());
            self.plan.urgent.extend(self.is_retirement_urgent(&instance).then(|| instance.clone()));
            Wait::Retires { instance: instance.id, manager }
        } else {
            Wait::Manager { instance: instance.id, manager }
        });
        true
    }

    /// Whether a manager leaves the cluster when its machine is to be destroyed. Only a group that creates managers does that;
    /// in any other group the machine stays.
    pub(super) fn retires_managers(&self) -> bool {
        self.group.lifecycle == Lifecycle::Managed
            && *self.makes_managers.get_or_init(|| self.group.template().template.makes_managers())
    }

    /// Whether the member is protected, holds data or hosts a manager. If so, the plan gets a wait.
    pub(super) fn must_stay(&mut self, instance: &InstanceRef) -> bool {
        self.must_stay_despite(instance, Reason::Terminate)
    }

    fn must_stay_despite(&mut self, instance: &InstanceRef, reason: Reason) -> bool {
        if self.group.lifecycle == Lifecycle::Managed && self.group.care.mark(instance).protected {
            self.wait_once(Wait::Protected { instance: instance.id.clone() });
            return true;
        }
        if self.group.keeps_data_on(instance, &self.observed.bounds) {
            self.wait_once(Wait::HoldsData { instance: instance.id.clone() });
            return true;
        }
        if self.group.volumes_forbid(instance, reason) {
            self.wait_for_consent(instance);
            return true;
        }
        self.hosts_a_manager(instance)
    }

    /// Whether the member can never be destroyed by its group. Unlike [`Planner::must_stay`], this adds no wait.
    pub(super) fn stays(&self, instance: &InstanceRef) -> bool {
        self.keeps_its_slot(instance) || self.keeps_volumes(instance)
    }

    /// Whether not even healing may take the member out of its slot.
    pub(super) fn keeps_its_slot(&self, instance: &InstanceRef) -> bool {
        self.group.care.mark(instance).protected
            || self.group.keeps_data_on(instance, &self.observed.bounds)
            || self.observed.bounds.hosts.has(instance) && !self.retires_managers()
    }

    /// The plan of a paused or held group: it reports observations, and has no actions.
    pub(super) fn into_paused_plan(mut self, why: Wait) -> Plan {
        self.plan.actions.clear();
        self.plan.adopt.clear();
        self.patrol();
        // These announce a retry, and a paused group makes none.
        self.plan.waits.retain(|it| {
            !matches!(
                it,
                Wait::Settling { .. } | Wait::Backoff { .. } | Wait::Label { .. } | Wait::Stray { .. }
            )
        });
        if !self.group.is_observed() {
            self.plan.waits.insert(0, why);
        }
        self.plan
    }
}
