//! The rules between objects: what is used exists, references form no cycle, and a claim has one holder.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::State;
use super::group::{GroupState, Lifecycle};
use super::object_state::ObjectState;
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{Change, Order, Steer, Verb};
use crate::group::spec::{Spec, Template};
use crate::ids::{GroupId, InstanceRef, ObjectKey};
use crate::objects::reference::{self, Reference};
use crate::objects::{ObjectSpec, Target};
use crate::text::{self, Form, Lookup, Origin, Placeholder, Unresolved};

impl State {
    /// Why objects forbid a change to groups, if they do.
    pub(super) fn check_against_objects(&self, change: &Change) -> Result<(), Refusal> {
        self.check_cluster_rules(change)?;
        match change {
            // Below level 3, a reference is text like any other.
            Change::Declare { items } if self.level >= 3 => {
                items.iter().try_for_each(|it| self.check_group_relations(&it.spec))
            }
            Change::Resize { group, .. } | Change::DecideRollout { group, promotes: false, .. } => {
                self.check_not_owned(group)
            }
            Change::Member(it) if matches!(it.order, Order::Shrink | Order::Preserve) => {
                self.check_not_owned(&it.group)
            }
            Change::Object { key, verb } => match (key.as_group(), verb) {
                (Some(group), Verb::Destroy | Verb::Release) => {
                    self.check_unprotected(key)?;
                    self.check_not_owned(&group)?;
                    self.check_unused(&[key.clone().into()], &BTreeSet::new())
                }
                (Some(group), Verb::Rollout(Steer::Abort | Steer::Restart)) => self.check_not_owned(&group),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    pub(super) fn check_not_owned(&self, group: &GroupId) -> Result<(), Refusal> {
        let owned = |owner: &ObjectKey| {
            ObjectRefusal::Owned.because(format!("group `{group}` belongs to {}", owner.path()))
        };
        self.owners.get(group).map(owned).map_or(Ok(()), Err)
    }

    pub(super) fn check_group_relations(&self, Spec::Group(spec): &Spec) -> Result<(), Refusal> {
        self.check_not_owned(&spec.id)?;
        reference::targets_of(&spec.template)
            .iter()
            .try_for_each(|it| self.check_exists(it, &ObjectKey::group(&spec.id)))
    }

    fn check_exists(&self, target: &Target, user: &ObjectKey) -> Result<(), Refusal> {
        let has_part = |it: &ObjectState| {
            target.part.as_ref().is_none_or(|part| it.spec.relations.provides.contains(part))
        };
        let stays = match target.key.as_group() {
            Some(group) => self.groups.get(&group).map(|it| !is_leaving(it)),
            None => self.objects.get(&target.key).filter(|it| has_part(it)).map(|it| !it.deleting),
        };
        let why = match stays {
            Some(true) => return target.key.as_group().map_or(Ok(()), |it| self.check_not_owned(&it)),
            Some(false) => "is being deleted",
            None => "does not exist",
        };
        Err(ObjectRefusal::Invalid.because(format!("{} refers to {target}, which {why}", user.path())))
    }

    /// Checks specs that have just been stored.
    pub(super) fn check_relations<'a>(
        &self,
        specs: impl Iterator<Item = &'a ObjectSpec>,
    ) -> Result<(), Refusal> {
        let mut claimants: BTreeMap<&str, Vec<&ObjectKey>> = BTreeMap::new();
        for (key, object) in &self.objects {
            object.spec.relations.claims.iter().for_each(|it| claimants.entry(it).or_default().push(key));
        }
        let suspects = self.near_cycles();
        for ObjectSpec { key, relations, .. } in specs {
            relations.uses.iter().try_for_each(|it| self.check_exists(it, key))?;
            for claim in &relations.claims {
                if let Some(other) =
                    claimants.get(claim.as_str()).into_iter().flatten().find(|it| **it != key)
                {
                    return Err(ObjectRefusal::Invalid.because(format!(
                        "{} and {} both claim {claim}",
                        key.path(),
                        other.path()
                    )));
                }
            }
            if suspects.contains(key)
                && let Some(last) = self.last_in_cycle(key)
            {
                return Err(ObjectRefusal::Invalid.because(format!(
                    "the references form a cycle: {} depends on {}, which refers back to it",
                    key.path(),
                    last.path()
                )));
            }
        }
        Ok(())
    }

    /// The objects on a cycle of references, and those between two cycles. Only they need a search of their own.
    fn near_cycles(&self) -> BTreeSet<&ObjectKey> {
        let edges = || {
            self.objects
                .iter()
                .flat_map(|(key, it)| it.spec.relations.uses.iter().map(move |it| (key, &it.key)))
        };
        &leading_to_cycles(edges()) & &leading_to_cycles(edges().map(|(from, to)| (to, from)))
    }

    fn last_in_cycle<'a>(&'a self, start: &'a ObjectKey) -> Option<&'a ObjectKey> {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
        while let Some(key) = pending.pop() {
            for used in self.objects.get(key).into_iter().flat_map(|it| &it.spec.relations.uses) {
                if used.key == *start {
                    return Some(key);
                }
                pending.extend(seen.insert(&used.key).then_some(&used.key));
            }
        }
        None
    }

    pub(super) fn parts_removed_by(&self, new: &ObjectSpec) -> Vec<Target> {
        let old = self
            .objects
            .get(&new.key)
            .into_iter()
            .flat_map(|it| it.spec.relations.provides.difference(&new.relations.provides));
        old.map(|part| Target { key: new.key.clone(), part: Some(part.clone()) }).collect()
    }

    /// Checks in one pass that only the `ignored` objects use the targets.
    pub(super) fn check_unused(
        &self,
        targets: &[Target],
        ignored: &BTreeSet<&ObjectKey>,
    ) -> Result<(), Refusal> {
        let objects = self.objects.values().filter(|it| !it.deleting && !ignored.contains(&it.spec.key));
        let mut used = BTreeSet::from_iter(objects.flat_map(|it| &it.spec.relations.uses).cloned());
        if targets.iter().any(|it| it.key.as_group().is_none()) {
            let groups = self
                .groups
                .values()
                .filter(|it| self.is_declared(it) && !ignored.contains(&ObjectKey::group(&it.spec.id)));
            used.extend(groups.flat_map(|it| reference::targets_of(&it.spec.template)));
        }
        // The parts of an object are sorted right after it.
        let is_used = |target: &&Target| used.range(*target..).next().is_some_and(|it| target.contains(it));
        let Some(target) = targets.iter().find(is_used) else { return Ok(()) };
        let users = Vec::from_iter(
            self.declared_users(target).filter(|it| !ignored.contains(it)).take(10).map(|it| it.path()),
        );
        Err(ObjectRefusal::InUse.because(format!("{target} is used by {}", users.join(", "))))
    }

    /// The spec of an owned group does not count, because it lags behind that of its owner.
    pub(super) fn is_declared(&self, group: &GroupState) -> bool {
        !is_leaving(group) && !self.owners.contains_key(&group.spec.id)
    }

    /// The objects whose specs use the target, and that are not being deleted.
    pub fn declared_users<'a>(&'a self, target: &'a Target) -> impl Iterator<Item = ObjectKey> {
        let is_user = move |it: &GroupState| self.is_declared(it) && uses(&it.spec.template, target);
        let objects = self
            .objects
            .values()
            .filter(move |it| !it.deleting && it.spec.relations.uses.iter().any(|it| target.contains(it)));
        // No group uses another group.
        let groups = target.key.as_group().is_none().then(|| self.groups.values()).into_iter().flatten();
        objects
            .map(|it| it.spec.key.clone())
            .chain(groups.filter(move |it| is_user(it)).map(|it| ObjectKey::group(&it.spec.id)))
    }

    /// The objects that keep a member from being destroyed.
    pub fn holders<'a>(&'a self, member: &'a InstanceRef) -> impl Iterator<Item = &'a ObjectKey> {
        self.objects.iter().filter(|(_, it)| it.holds.contains(member)).map(|(key, _)| key)
    }

    /// Whether another object can hold a member whatever its state. While a hold lasts, no call to destroy the member has begun.
    pub fn can_share_hold(&self, member: &InstanceRef) -> bool {
        self.level >= 4 && self.holders(member).next().is_some()
    }

    /// The value of a secret or a reference. The state does not know the other placeholders.
    pub fn value_of(&self, placeholder: &Placeholder) -> Lookup {
        match placeholder {
            Placeholder::Secret(name) => {
                let stored = self.secrets.get(name).ok_or_else(|| Unresolved::Secret(name.clone()))?;
                Ok(Some(String::from_utf8_lossy(stored.value.expose()).into()))
            }
            Placeholder::Resource(it) => self.resolve(it, None).map_err(Unresolved::Resource),
            Placeholder::JoinToken | Placeholder::Managers => Ok(None),
        }
    }

    /// A controller's JSON with the values of its references to resources. Secrets are not inserted, so the result can be stored.
    pub fn with_references(&self, json: &str, within: Option<&ObjectKey>) -> Result<String, Unresolved> {
        let value = |it: &Placeholder| match it {
            Placeholder::Resource(it) => self.resolve(it, within).map_err(Unresolved::Resource),
            _ => Ok(None),
        };
        text::resolve(json, Origin::Controller, Form::Stored, text::bounded(value))
    }

    /// The value of a reference that stands in a spec of `within`. `None` if the object that it names does not exist.
    pub fn resolve(
        &self,
        reference: &Reference,
        within: Option<&ObjectKey>,
    ) -> Result<Option<Value>, String> {
        let Some(object) = reference.object.as_ref().or(within).and_then(|it| self.objects.get(it)) else {
            return Ok(None);
        };
        let record =
            object.records.get(&reference.name).and_then(|it| serde_json::from_str::<Value>(it).ok());
        match record.as_ref().map(|it| &it["Output"]).filter(|it| !it.is_null()) {
            Some(output) => reference.select(output).map(Some),
            None => Err(format!("waiting for `{}` of {}", reference.name, object.spec.key.path())),
        }
    }

    /// The object of the first reference in a template that has no value yet, and why it has none.
    pub fn unresolved_reference(&self, template: &Template) -> Option<(ObjectKey, String)> {
        let (parts, mut seen) = ([&template.instance, &template.flavor], BTreeSet::new());
        let mut references = parts
            .iter()
            .flat_map(|it| reference::all_in(it.properties.as_json()))
            .filter(|it| self.level >= 3 && seen.insert(it.to_string()));
        references.find_map(|it| {
            let target = it.target()?;
            let why = match self.resolve(&it, None) {
                Ok(Some(_)) => return None,
                Ok(None) => format!("waiting for {target}"),
                Err(why) => why,
            };
            Some((target.key, why))
        })
    }
}

pub(super) fn is_leaving(group: &GroupState) -> bool {
    matches!(group.lifecycle, Lifecycle::Destroying | Lifecycle::Releasing)
}

fn uses(template: &Template, target: &Target) -> bool {
    reference::targets_of(template).iter().any(|it| target.contains(it))
}

/// The nodes that a topological sort leaves over.
fn leading_to_cycles<T: Ord + Copy>(edges: impl Iterator<Item = (T, T)>) -> BTreeSet<T> {
    let (mut outgoing, mut sources) = (BTreeMap::<T, usize>::new(), BTreeMap::<T, Vec<T>>::new());
    for (from, to) in edges {
        *outgoing.entry(from).or_default() += 1;
        sources.entry(to).or_default().push(from);
    }
    let mut sorted = Vec::from_iter(sources.keys().copied().filter(|it| !outgoing.contains_key(it)));
    while let Some(node) = sorted.pop() {
        for source in sources.remove(&node).unwrap_or_default() {
            let left = outgoing.entry(source).or_default();
            *left -= 1;
            sorted.extend((*left == 0).then_some(source));
        }
    }
    outgoing.into_iter().filter(|(_, left)| *left > 0).map(|(node, _)| node).collect()
}
