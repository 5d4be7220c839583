//! The slots of a group. Counts over the slots are updated with every change, so the cost of admission does
//! not depend on the size of the group.

use std::collections::BTreeMap;
use std::ops::Bound;

use imbl::{OrdMap, OrdSet};
use triomphe::Arc;

use super::runs::Runs;
use super::slot::{Incarnation, Member, Occupied};
use crate::ids::{Generation, InstanceId, InstanceRef, IntentId, LogicalId, Revision, Slot};

/// Named slots come after this one.
const LAST_NUMBER: Slot = Slot::Ordinal(u32::MAX);

/// The slots of a group, and what is reckoned from them at every change, so that nobody counts a hundred
/// thousand of them to admit one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Roster {
    /// Behind pointers: the nodes of the map are half empty, and are copied when they change. Without a count of weak
    /// references, a member fits into 128 bytes; the next size that is allocated is 160.
    slots: OrdMap<Slot, Arc<Member>>,
    /// Which slot each instance holds, or is to hold.
    holders: OrdMap<InstanceRef, Slot>,
    /// The numbered slots that are not free.
    taken: Runs,
    /// The slots that are neither free nor held by one ready instance.
    unsettled: OrdSet<Slot>,
    /// The instances of each template.
    templates: BTreeMap<Revision, OfTemplate>,
    /// How many slots count toward the wanted number.
    present: usize,
    /// How many incarnations are there or coming, and not going.
    incarnations: usize,
    /// How many there are with those that are going.
    existing: usize,
    /// How many slots have two that are not going.
    pairs: usize,
    /// How many slots have an instance that is ready and not going.
    ready: usize,
    /// How many slots have nobody but who is not well any more.
    unhealthy: usize,
    /// The position of each of the spec's logical IDs.
    positions: Arc<BTreeMap<LogicalId, u32>>,
    /// The spec's logical IDs whose slots are free.
    vacant: OrdSet<Slot>,
    /// The slots that are taken although the spec no longer has their logical IDs.
    unwanted: OrdSet<Slot>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct OfTemplate {
    instances: usize,
    /// The numbered slots in which they are.
    slots: Runs,
    /// The slots with logical IDs in which they are.
    named: OrdSet<Slot>,
}

impl Roster {
    pub fn get(&self, slot: &Slot) -> Option<&Member> {
        self.slots.get(slot).map(Arc::as_ref)
    }

    /// How many slots it has, those without an instance included.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Slot, &Member)> {
        self.slots.iter().map(|(slot, member)| (slot, &**member))
    }

    pub fn values(&self) -> impl Iterator<Item = &Member> {
        self.slots.values().map(Arc::as_ref)
    }

    /// The slots that are not free, in their order; all, or those behind one. The free numbers of a group that was large cost
    /// nothing.
    pub fn taken(&self, after: Option<&Slot>) -> impl DoubleEndedIterator<Item = (&Slot, &Member)> + use<'_> {
        let (least, last) = match after {
            None => (Some(0), LAST_NUMBER),
            Some(Slot::Ordinal(number)) => (number.checked_add(1), LAST_NUMBER),
            Some(named @ Slot::Logical(_)) => (None, named.clone()),
        };
        let named = self.slots.range((Bound::Excluded(last), Bound::Unbounded));
        let named = named.filter(|(_, member)| !member.is_free()).map(|(slot, member)| (slot, &**member));
        self.numbered(&self.taken, least).chain(named)
    }

    /// The slots with an instance of this template, in their order.
    pub fn with_template(&self, template: Revision) -> impl DoubleEndedIterator<Item = (&Slot, &Member)> {
        self.templates.get(&template).into_iter().flat_map(|it| {
            let named = it.named.iter().filter_map(|slot| Some((slot, self.get(slot)?)));
            self.numbered(&it.slots, Some(0)).chain(named)
        })
    }

    /// The slots with these numbers, from `least` on.
    fn numbered<'a>(
        &'a self,
        numbers: &'a Runs,
        least: Option<u32>,
    ) -> impl DoubleEndedIterator<Item = (&'a Slot, &'a Member)> + use<'a> {
        let runs = least.into_iter().flat_map(|least| numbers.from(least));
        runs.flat_map(|run| self.slots.range(Slot::Ordinal(*run.start())..=Slot::Ordinal(*run.end())))
            .map(|(slot, member)| (slot, &**member))
    }

    /// Sets the logical IDs that the spec wants; none for a group with a size.
    pub fn set_logical_ids(&mut self, ids: &[LogicalId]) {
        self.positions = Arc::new(ids.iter().cloned().zip(0..).collect());
        self.vacant = ids.iter().cloned().map(Slot::Logical).filter(|it| self.is_free(it)).collect();
        let named = self.taken(Some(&LAST_NUMBER)).map(|(slot, _)| slot);
        self.unwanted = named.filter(|it| self.position(it).is_none()).cloned().collect::<OrdSet<Slot>>();
    }

    /// The position of a slot among the spec's logical IDs.
    pub fn position(&self, slot: &Slot) -> Option<u32> {
        self.positions.get(slot.logical_id()?).copied()
    }

    /// The spec's logical IDs whose slots are free.
    pub fn vacant(&self) -> &OrdSet<Slot> {
        &self.vacant
    }

    /// The slots that are taken although the spec no longer has their logical IDs.
    pub fn unwanted(&self) -> &OrdSet<Slot> {
        &self.unwanted
    }

    /// The slots of the instances whose ids begin with `prefix`.
    pub fn with_id_prefix(&self, prefix: String) -> impl Iterator<Item = &Slot> {
        let first = InstanceRef::of_any_plugin(&InstanceId::new(&prefix));
        let found =
            self.holders.range(first..).take_while(move |(it, _)| it.id.as_str().starts_with(&prefix));
        found.map(|(_, slot)| slot)
    }

    /// The numbered slots that are free, from the lowest.
    pub fn free(&self) -> impl Iterator<Item = Slot> {
        self.taken.gaps().map(Slot::Ordinal)
    }

    /// Whether nobody is in a slot, and nobody is coming.
    pub fn is_free(&self, slot: &Slot) -> bool {
        self.get(slot).is_none_or(Member::is_free)
    }

    /// The slots that are neither free nor held by one ready instance that stays.
    pub fn unsettled(&self) -> impl Iterator<Item = &Slot> {
        self.unsettled.iter()
    }

    /// The templates of its instances.
    pub fn templates(&self) -> impl Iterator<Item = Revision> {
        self.templates.keys().copied()
    }

    /// How many instances it has of other templates than this one.
    pub fn other_than(&self, template: Revision) -> usize {
        self.templates.iter().filter(|(it, _)| **it != template).map(|(_, it)| it.instances).sum()
    }

    /// The slot of each instance. Versions share what they have in common, so that their difference is cheap.
    pub(crate) fn holders(&self) -> &OrdMap<InstanceRef, Slot> {
        &self.holders
    }

    /// The slot that an instance holds, or is to hold.
    pub fn slot_of(&self, instance: &InstanceRef) -> Option<&Slot> {
        self.holders.get(instance)
    }

    /// The instances of this id that hold a slot or are to, of any plugin.
    pub fn with_id<'a>(&'a self, id: &'a InstanceId) -> impl Iterator<Item = &'a InstanceRef> {
        let first = InstanceRef::of_any_plugin(id);
        self.holders.range(first..).map(|(it, _)| it).take_while(move |it| it.id == *id)
    }

    /// The instances that hold a slot or are to.
    pub fn instances(&self) -> impl Iterator<Item = &InstanceRef> {
        self.holders.keys()
    }

    /// How many slots count toward the wanted number.
    pub fn present(&self) -> usize {
        self.present
    }

    /// How many incarnations are there or coming, and not going: with those that are to take over.
    pub fn incarnations(&self) -> usize {
        self.incarnations
    }

    /// How many incarnations there are, also those that are going.
    pub fn existing(&self) -> usize {
        self.existing
    }

    /// How many slots have somebody who stays and somebody who is to take over.
    pub fn pairs(&self) -> usize {
        self.pairs
    }

    /// How many slots have an instance that is ready and not going.
    pub fn ready(&self) -> usize {
        self.ready
    }

    /// How many slots have nobody but who is not well any more.
    pub fn unhealthy(&self) -> usize {
        self.unhealthy
    }

    /// Changes one slot, and keeps what is reckoned in step.
    pub fn update<T>(&mut self, slot: &Slot, change: impl FnOnce(&mut Member) -> T) -> T {
        let before = self.slots.get(slot).cloned().unwrap_or_default();
        let mut member = (*before).clone();
        let result = change(&mut member);
        if member != *before {
            let counted = |it: &Member| it.incarnations().filter(|it| it.counts()).count();
            let (then, now) = (counted(&before), counted(&member));
            self.present = self.present + usize::from(now > 0) - usize::from(then > 0);
            self.incarnations = self.incarnations + now - then;
            self.existing = self.existing + member.incarnations().count() - before.incarnations().count();
            self.pairs = self.pairs + usize::from(now > 1) - usize::from(then > 1);
            self.ready = self.ready + usize::from(member.is_ready()) - usize::from(before.is_ready());
            self.unhealthy =
                self.unhealthy + usize::from(member.is_unhealthy()) - usize::from(before.is_unhealthy());
            for gone in before.instances() {
                if member.instances().all(|it| it.instance != gone.instance) {
                    self.holders.remove(&gone.instance);
                }
            }
            for new in member.instances() {
                if before.instances().all(|it| it.instance != new.instance) {
                    self.holders.insert(new.instance.clone(), slot.clone());
                }
            }
            self.index(slot, &before, &member);
            self.slots.insert(slot.clone(), Arc::new(member));
        }
        result
    }

    fn index(&mut self, slot: &Slot, before: &Member, now: &Member) {
        match (slot, before.is_free(), now.is_free()) {
            (Slot::Ordinal(number), true, false) => self.taken.insert(*number),
            (Slot::Ordinal(number), false, true) => self.taken.remove(*number),
            (Slot::Logical(_), true, false) if self.position(slot).is_some() => {
                drop(self.vacant.remove(slot))
            }
            (Slot::Logical(_), true, false) => drop(self.unwanted.insert(slot.clone())),
            (Slot::Logical(_), false, true) if self.position(slot).is_some() => {
                drop(self.vacant.insert(slot.clone()))
            }
            (Slot::Logical(_), false, true) => drop(self.unwanted.remove(slot)),
            _ => {}
        }
        let is_settled = |it: &Member| it.is_free() || it.incoming.is_none() && it.is_ready();
        match (is_settled(before), is_settled(now)) {
            (true, false) => drop(self.unsettled.insert(slot.clone())),
            (false, true) => drop(self.unsettled.remove(slot)),
            _ => {}
        }
        let of = |member: &Member, template| member.instances().filter(|it| it.template == template).count();
        for Occupied { template, .. } in before.instances().chain(now.instances()) {
            let known = self.templates.entry(*template).or_default();
            match (slot, of(now, *template)) {
                (Slot::Ordinal(number), 0) => known.slots.remove(*number),
                (Slot::Ordinal(number), _) => known.slots.insert(*number),
                (Slot::Logical(_), 0) => drop(known.named.remove(slot)),
                (Slot::Logical(_), _) => drop(known.named.insert(slot.clone())),
            }
        }
        for (template, known) in &mut self.templates {
            known.instances = known.instances + of(now, *template) - of(before, *template);
        }
        self.templates.retain(|_, known| known.instances > 0);
    }

    /// The next generation of a slot.
    pub fn next_generation(&self, slot: &Slot) -> Generation {
        Generation(self.slots.get(slot).map_or(0, |member| member.generation.0) + 1)
    }

    /// Changes an instance wherever it is; nothing when it is nowhere.
    pub(super) fn update_instance(&mut self, instance: &InstanceRef, change: impl FnOnce(&mut Occupied)) {
        let Some(slot) = self.holders.get(instance).cloned() else { return };
        self.update(&slot, |member| {
            if let Some(occupied) = member.instance_mut(instance) {
                change(occupied);
            }
        });
    }

    /// An instance leaves its slot.
    pub(super) fn vacate(&mut self, instance: &InstanceRef) {
        let Some(slot) = self.holders.get(instance).cloned() else { return };
        self.update(&slot, |member| {
            member.remove(|it| it.as_occupied().is_some_and(|it| it.instance == *instance));
        });
    }

    /// What was pending under an intent is not, any more: `made` takes its place, or nobody does.
    pub(super) fn settle(&mut self, slot: &Slot, intent: IntentId, made: Option<Occupied>) {
        self.update(slot, |member| {
            let pending = Incarnation::Pending(intent);
            let Some(made) = made else {
                member.remove(|it| *it == pending);
                return;
            };
            if let Some(place) = member.incarnations_mut().find(|it| **it == pending) {
                *place = Incarnation::Occupied(made);
            }
        });
    }
}

impl FromIterator<(Slot, Member)> for Roster {
    fn from_iter<I: IntoIterator<Item = (Slot, Member)>>(members: I) -> Self {
        let mut roster = Roster::default();
        for (slot, member) in members {
            roster.update(&slot, |place| *place = member);
        }
        roster
    }
}
