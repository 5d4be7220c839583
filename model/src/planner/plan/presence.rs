//! Decides which members exist and which are gone, as far as listings prove it.
//!
//! A member exists if its ID is listed, whatever its tags are. It is gone when two consecutive listings lack
//! it and `Healing.AbsentFor` has passed, or when the plugin reports its removal in an event. If a listing is
//! empty or lacks many members, three listings over five seconds must agree. A resource needs more evidence, because its users depend
//! on its ID, and a group of one cannot recognise a truncated listing.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{Planner, RunningMember};
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Reason, Task};
use crate::group::remediation::Asked;
use crate::group::spec::Healing;
use crate::ids::{InstanceRef, IntentId, PluginName, Revision, Slot};
use crate::limits::{HEALTH_EVERY, MANY_GONE};
use crate::objects::owned;
use crate::planner::awake::{Awake, AwakeSlot};
use crate::planner::observed::View;
use crate::state::{Incarnation, Lifecycle, Verdict};

/// How many consecutive listings must lack a resource or an entry.
const LISTINGS_FOR_RESOURCE: u32 = 6;

/// Whether a member exists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    There,
    /// The latest listing lacks it, which is not proof yet.
    Doubtful,
    Gone,
}

impl<'a> Planner<'a> {
    /// Sorts the members of the awake slots into running, doubtful and gone, and updates their verdicts.
    pub(super) fn check_members(&mut self) {
        let mut doubtful: BTreeMap<&PluginName, usize> = BTreeMap::new();
        let settled: BTreeSet<IntentId> = self.plan.outcomes.iter().map(|(id, _)| *id).collect();
        let Awake { slots, resting, outdated } = Awake::of(self.group, Some(self.observed));
        (self.present, self.resting, self.resting_outdated) = (resting, resting, outdated);
        self.awake = slots.iter().map(|it| it.slot).collect();
        for AwakeSlot { slot, member, noted } in slots {
            let (mut taken, mut counts, mut replaced) = (false, false, false);
            let both = [(member.current.as_ref(), false), (member.incoming.as_deref(), true)];
            for (incarnation, incoming) in both.into_iter().filter_map(|(it, new)| Some((it?, new))) {
                let occupied = match incarnation {
                    Incarnation::Pending(_) => {
                        (taken, counts) = (true, true);
                        self.creating += usize::from(!incoming);
                        continue;
                    }
                    Incarnation::Occupied(it) => it,
                };
                if let Some(intent) = occupied.terminating {
                    let over = settled.contains(&intent);
                    taken |= !over;
                    // The slot stays reserved for its replacement.
                    let is_removed = self.group.care.mark(&occupied.instance).asked == Some(Asked::Shrink);
                    replaced |= !over && !is_removed && self.is_replaced_by(intent);
                    continue;
                }
                let presence = match noted {
                    true => self.presence(slot, &occupied.instance, occupied.template),
                    false => Presence::There,
                };
                if presence == Presence::Gone && self.group.has_data_on(&occupied.instance) {
                    (taken, counts) = (true, true);
                    self.undecided += 1;
                    self.plan.waits.push(Wait::DataMissing {
                        slot: slot.clone(),
                        instance: occupied.instance.id.clone(),
                    });
                    continue;
                }
                if presence == Presence::Gone && self.needs_last_destroy(slot, &occupied.instance) {
                    (taken, counts) = (true, true);
                    self.destroy(&RunningMember::of(slot, occupied), Reason::Terminate);
                    continue;
                }
                if presence == Presence::Gone {
                    self.plan.gone.push((slot.clone(), occupied.instance.clone()));
                    continue;
                }
                (taken, counts) = (true, true);
                if presence == Presence::Doubtful {
                    self.undecided += 1;
                    *doubtful.entry(self.plugin_of(occupied.template)).or_default() += 1;
                    continue;
                }
                let unreachable = noted
                    && (self.observed.zone_trouble(&occupied.instance).is_some()
                        || self.awaits_check(slot, &occupied.instance));
                self.running.push(RunningMember {
                    incoming,
                    noted,
                    unreachable,
                    ..RunningMember::of(slot, occupied)
                });
            }
            self.present += usize::from(counts || replaced);
            self.replacing += usize::from(replaced && !counts);
            if !taken {
                self.taken.release(slot);
            }
        }
        for (plugin, members) in doubtful {
            self.plan.waits.push(Wait::Missing { plugin: plugin.clone(), members });
        }
        let running = std::mem::take(&mut self.running);
        running.iter().filter(|it| !it.is_idle() && !it.unreachable).for_each(|it| self.check_health(it));
        self.running = running;
        self.take_verdicts();
        self.report_troubles();
    }

    /// Whether a missing member is destroyed by its ID all the same. If the listings are wrong, a deleted group cannot notice its return.
    /// There is one attempt, because some plugins refuse an ID that they do not know. A member with data is spared, because it can have
    /// been missing for months, and may belong to another cluster by now.
    fn needs_last_destroy(&self, slot: &Slot, instance: &InstanceRef) -> bool {
        self.group.lifecycle == Lifecycle::Destroying
            && !self.group.holds_data
            && self.observed.backoff.get(slot).is_none_or(|it| it.failures == 0)
            && !self.observed.bounds.hosts.has(instance)
    }

    /// Whether the member has not been checked since an outage of its zone or a change of leader. If so, a check is requested.
    fn awaits_check(&mut self, slot: &Slot, instance: &InstanceRef) -> bool {
        if !self.observed.unchecked.contains(instance) || self.observed.health.contains_key(instance) {
            return false;
        }
        self.wake(self.now + HEALTH_EVERY);
        self.plan.ask.push((slot.clone(), instance.clone()));
        let message = "it has not been checked since a zone outage or a change of leader".to_owned();
        self.plan.waits.push(Wait::Health { slot: slot.clone(), instance: instance.id.clone(), message });
        true
    }

    /// Adds a wait for each unreachable plugin, and for each unreachable zone that has members of this group.
    fn report_troubles(&mut self) {
        let unreachable = || self.running.iter().filter(|it| it.unreachable);
        let zones: BTreeMap<_, _> =
            unreachable().filter_map(|it| self.observed.zone_trouble(it.instance)).collect();
        let unready = unreachable().filter(|it| !it.is_ready()).count() as u32;
        for (plugin, trouble) in self.observed.troubles.iter().chain(zones) {
            self.wait_once(Wait::for_plugin(plugin, trouble));
        }
        if unready != self.group.care.unreachable {
            self.plan.unreachable = Some(unready);
        }
    }

    /// Applies this plan's `Ready` facts to the working state. A report lists facts first, so its actions may rely on them.
    fn take_verdicts(&mut self) {
        self.plan.bound_ready();
        self.becomes_ready = self.plan.ready.iter().map(|(_, instance)| instance.clone()).collect();
        for (slot, instance) in &self.plan.ready {
            let from = self.running.partition_point(|it| it.slot < slot);
            if let Some(member) = self.running[from..].iter_mut().find(|it| it.instance == instance) {
                self.recovers |= member.health.is_settled();
                member.health = Verdict::Ready;
            }
        }
    }

    /// Whether this intent destroys a member in order to replace it.
    fn is_replaced_by(&self, intent: IntentId) -> bool {
        let task = self.group.intents.get(&intent).map(|open| &open.task);
        matches!(task, Some(Task::Destroy { reason, .. }) if reason.replaces())
            && self.group.lifecycle == Lifecycle::Managed
    }

    /// Whether an instance exists. No single listing proves that it is gone: a listing may be truncated, and a failing provider
    /// may return an empty one.
    fn presence(&mut self, slot: &Slot, instance: &InstanceRef, template: Revision) -> Presence {
        let Some(view) = self.view_of(template) else { return Presence::There };
        let Some(absence) = self.observed.missing.get(instance) else { return Presence::There };
        let plugin = self.plugin_of(template);
        let many = self.suspicious.contains(plugin);
        let confirmed = if many { self.is_surely_gone(instance, view) } else { absence.listings_seen >= 2 };
        // An event from the plugin counts immediately. Mere absence must last for `AbsentFor`.
        let said = view.said_gone.contains(&instance.id) && (!many || self.observed.missing.len() == 1);
        // A member that is to be destroyed anyway gets the default.
        let stays = self.group.lifecycle == Lifecycle::Managed && self.group.wants(slot);
        // A successor could not take over a worker's volumes. A quorum must not wait for that reason.
        let is_unique =
            matches!(slot, Slot::Logical(_)) || stays && self.keeps_volumes(instance) && !self.is_quorum();
        let healing = if stays { self.group.spec.healing } else { Healing::default() };
        let lasts = healing.absence(is_unique);
        let late = view.taken_at.since(absence.first) < lasts;
        if late && !said {
            self.wake(absence.first + lasts);
        }
        // A missing member with data is only reported, unless it is to be destroyed. A wrong verdict would then leave it behind.
        let is_resource = owned::is_irreplaceable(&self.group.spec) && !(stays && self.group.holds_data);
        let is_proven = !is_resource
            || absence.listings_seen >= LISTINGS_FOR_RESOURCE && self.is_surely_gone(instance, view);
        let confirmed = said || confirmed && is_proven && !late;
        if confirmed || is_left_out(Protection::ListingGuard) { Presence::Gone } else { Presence::Doubtful }
    }

    /// Whether three listings over several seconds lack the instance. That is proof however many are missing.
    pub(super) fn is_surely_gone(&self, instance: &InstanceRef, view: &View) -> bool {
        let absence = self.observed.missing.get(instance);
        absence.is_some_and(|it| it.listings_seen >= 3 && view.taken_at.since(it.since) >= MANY_GONE)
    }
}
