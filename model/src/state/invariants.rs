//! What holds of every state that commands can bring about: checked after each of them in tests and in simulations,
//! and when a snapshot is written, which says so in the log and goes on.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::State;
use super::group::GroupState;
use super::roster::Roster;
use super::slot::Incarnation;
use crate::group::intent::Task;
use crate::group::spec::Allocation;
use crate::ids::{GroupId, IntentId, Slot};
use crate::limits::{HEAVIEST_HISTORY, MOST_OPEN, MOST_REVISIONS};

/// Something that cannot be, in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broken(pub String);

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl State {
    /// Whether the state is one that can be. Takes a time in the order of its size.
    ///
    /// # Errors
    ///
    /// The first thing that contradicts another: a defect of this program, or memory that went bad.
    pub fn check(&self) -> Result<(), Broken> {
        for (id, group) in self.groups.iter() {
            group
                .check(id)
                .map_err(|why| Broken(format!("internal consistency error in group `{id}`: {why}")))?;
        }
        if self.groups.sums() != self.groups.counted() {
            return Err(Broken(
                "internal consistency error: the cached totals for all groups differ from the sums over the \
                 individual groups"
                    .to_owned(),
            ));
        }
        if !self.answers.is_consistent() {
            return Err(Broken(
                "internal consistency error: the responses stored for answering retried requests do not \
                 match their lookup index"
                    .to_owned(),
            ));
        }
        if let Some(id) = self.managers.keys().find(|id| self.removed.contains_key(*id)) {
            return Err(Broken(format!(
                "internal consistency error: manager {id} is in both the list of current managers and the \
                 list of removed managers"
            )));
        }
        match self.learners.iter().find(|id| !self.managers.contains_key(*id)) {
            Some(id) => Err(Broken(format!(
                "internal consistency error: manager {id} is recorded as a learner (non-voting), but is not \
                 in the list of current managers"
            ))),
            None => Ok(()),
        }
    }
}

impl GroupState {
    fn check(&self, id: &GroupId) -> Result<(), String> {
        let fail = |holds: bool, why: &str| if holds { Ok(()) } else { Err(why.to_owned()) };
        fail(self.spec.id == *id, "the stored spec names a different group")?;
        fail(
            self.templates.contains_key(&self.target),
            "the instance template of the revision that members should run is not stored",
        )?;
        fail(self.intents.len() <= MOST_OPEN, "too many plugin calls are recorded as in progress")?;
        fail(self.revisions.len() <= MOST_REVISIONS, "too many revisions are stored")?;
        let weight: usize = self.revisions.values().map(|it| it.spec.weight()).sum();
        fail(self.revisions.len() <= 1 || weight <= HEAVIEST_HISTORY, "the stored revisions are too large")?;
        fail(
            self.revisions.keys().all(|it| *it <= self.revision),
            "a stored revision is newer than the current one",
        )?;
        let has_stable = self.rollout.stable_template.is_none_or(|at| self.templates.contains_key(&at));
        fail(has_stable, "the last stable instance template, used for rollbacks, is not stored")?;
        let mut again: Roster =
            self.roster.iter().map(|(slot, member)| (slot.clone(), member.clone())).collect();
        again.set_logical_ids(self.spec.allocation.logical_ids().unwrap_or_default());
        fail(again == self.roster, "the cached member counts do not match the list of members")?;
        self.check_slots()?;
        self.check_intents()
    }

    /// Every incarnation has its intent or its template, one holds one slot, and pets have no second.
    fn check_slots(&self) -> Result<(), String> {
        let pets = matches!(self.spec.allocation, Allocation::LogicalIds(_));
        let mut held = BTreeSet::new();
        for (slot, member) in self.roster.iter() {
            let both = member.current.is_some() && member.incoming.is_some();
            if member.incoming.is_some() && member.occupied().is_none() {
                return Err(format!(
                    "member {slot} has a replacement instance, but no current instance to replace"
                ));
            }
            if both && pets {
                return Err(format!(
                    "member {slot} has two instances, but a member with a logical ID may have only one"
                ));
            }
            for it in member.instances() {
                if !held.insert(&it.instance) {
                    return Err(format!("instance {} is recorded twice in the list of members", it.instance));
                }
                if it.generation > member.generation {
                    return Err(format!(
                        "member {slot} is at generation {} (a counter of its instances), but has an \
                         instance of a later generation",
                        member.generation
                    ));
                }
                if !self.templates.contains_key(&it.template) {
                    return Err(format!("the template that instance {} runs is not stored", it.instance));
                }
                if it.terminating.is_some_and(|intent| !self.destroys(intent, &it.instance)) {
                    return Err(format!(
                        "instance {} is marked as terminating, but no destroy operation is recorded for it",
                        it.instance
                    ));
                }
            }
            for it in member.incarnations() {
                if let Incarnation::Pending(intent) = it
                    && !self.provisions(*intent, slot)
                {
                    return Err(format!(
                        "member {slot} is waiting for an instance, but no create operation is recorded for \
                         it"
                    ));
                }
            }
        }
        Ok(())
    }

    fn destroys(&self, intent: IntentId, instance: &crate::InstanceRef) -> bool {
        let task = self.intents.get(&intent).map(|open| &open.task);
        matches!(task, Some(Task::Destroy { instance: it, slot: Some(_), .. }) if it == instance)
    }

    fn provisions(&self, intent: IntentId, slot: &Slot) -> bool {
        let task = self.intents.get(&intent).map(|open| &open.task);
        matches!(task, Some(Task::Provision { slot: it, .. }) if it == slot)
    }

    /// Every open intent has its place: what it makes, ends or labels.
    fn check_intents(&self) -> Result<(), String> {
        let mut slots: BTreeMap<&Slot, usize> = BTreeMap::new();
        for open in self.intents.values() {
            match &open.task {
                Task::Provision { slot, .. } => {
                    let pending = Incarnation::Pending(open.id);
                    let member = self.roster.get(slot);
                    if !member.is_some_and(|it| it.incarnations().any(|it| *it == pending)) {
                        return Err(format!(
                            "operation {} creates an instance for member {slot}, but the member is not \
                             waiting for that operation",
                            open.id
                        ));
                    }
                    *slots.entry(slot).or_default() += 1;
                }
                Task::Destroy { instance, slot: Some(slot), .. } => {
                    let member = self.roster.get(slot);
                    let known = |it: &crate::state::Occupied| {
                        it.instance == *instance && it.terminating == Some(open.id)
                    };
                    if !member.is_some_and(|it| it.instances().any(known)) {
                        return Err(format!(
                            "operation {} destroys instance {instance} of member {slot}, but the member \
                             has no such instance marked as terminating by that operation",
                            open.id
                        ));
                    }
                }
                Task::Destroy { instance, slot: None, .. } => {
                    if !self.terminating_strays.contains(instance) {
                        return Err(format!(
                            "operation {} destroys instance {instance}, but the instance is not marked as \
                             terminating",
                            open.id
                        ));
                    }
                }
                Task::Label { .. } => {}
            }
            // What holds no slot may have been made from a template that is forgotten.
            let stray = matches!(open.task, Task::Destroy { slot: None, .. });
            if !stray && !self.templates.contains_key(&open.task.template()) {
                return Err(format!("the instance template that operation {} uses is not stored", open.id));
            }
        }
        match slots.into_iter().find(|(_, intents)| *intents > 1) {
            Some((slot, intents)) => Err(format!(
                "member {slot} has {intents} create operations in progress; at most one is allowed"
            )),
            None => Ok(()),
        }
    }
}
