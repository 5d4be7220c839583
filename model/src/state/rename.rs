//! Renames groups, objects and resources without touching an instance. Since feature level 4.
//!
//! A rename moves the state to the new name, and rewrites the references in stored templates so that no member becomes outdated. The
//! instances become *inherited*: the leader corrects their tags afterwards, and does not rely on those tags meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::{GroupState, TemplateRecord};
use super::objects::not_found;
use super::relations::is_leaving;
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{Actor, Declaration};
use crate::event::Kind;
use crate::failpoints::{Protection, is_left_out};
use crate::group::spec::GroupSpec;
use crate::ids::{Generation, GroupId, LogId, LogIndex, ObjectKey, Revision};
use crate::objects::takeover::Renames;
use crate::objects::{Target, owned};

/// How many generations a new group with the old name skips. The Swarm flavor removes the nodes of a slot's recent generations.
const GENERATION_GAP: u32 = 100;

impl State {
    /// The state that the specs of an apply are compared with. `index` is that of the last applied entry.
    pub fn renamed(&self, index: LogIndex, renames: &Renames) -> Result<State, Refusal> {
        let (mut copy, by, log) = (self.clone(), Actor("plan".into()), LogId { index, ..LogId::default() });
        let mut context =
            Context { log, at: self.time, said: self.time, by: &by, level: self.level, events: Vec::new() };
        copy.rename_objects(&mut context, renames).map(|_| copy)
    }

    /// `renamedFrom` can stay in a file for ever, and another apply set may have reused the old name since.
    pub(super) fn check_renamed_within(&self, renames: &Renames, apply_set: &str) -> Result<(), Refusal> {
        let sources = renames.objects.keys().chain(renames.parts.keys().map(|it| &it.key));
        let mut sets = sources.filter_map(|key| Some((key, self.declared(key)?.1)));
        match sets.find(|(_, other)| !apply_set.is_empty() && !other.is_empty() && *other != apply_set) {
            Some((key, other)) => Err(ObjectRefusal::Conflict.because(format!(
                "a spec is renamed from {}, which belongs to the apply set `{other}`; remove the former name from the spec, or first apply {0} in the set `{apply_set}`",
                key.path()
            ))),
            None => Ok(()),
        }
    }

    /// Does all but move single resources, whose new objects may not exist yet. Returns the groups whose specs had an old name.
    pub(super) fn rename_objects(
        &mut self,
        context: &mut Context<'_>,
        renames: &Renames,
    ) -> Result<BTreeSet<GroupId>, Refusal> {
        if renames.is_empty() {
            return Ok(BTreeSet::new());
        }
        for (from, to) in &renames.objects {
            self.declared(from).ok_or_else(|| not_found(from))?;
            match from.as_group().zip(to.as_group()) {
                Some((from, to)) => {
                    self.check_not_owned(&from)?;
                    self.rename_group(context, &from, &to, None)?;
                }
                None => self.rename_object(context, from, to)?,
            }
            self.spare_from_prunes(context, from);
            context.emit(
                to.as_group().as_ref(),
                Kind::ObjectRenamed,
                format!("{}: renamed from {}", to.path(), from.path()),
            );
        }
        self.protected = self.protected.iter().map(|it| renames.key(it)).collect();
        self.missing_data = self.missing_data.iter().map(|it| renames.target(it)).collect();
        for (id, prune) in self.prunes.clone() {
            self.prunes[&id].successors =
                prune.successors.iter().map(|(key, it)| (renames.key(key), *it)).collect();
        }
        let (mut referring, mut fingerprints) = (BTreeSet::new(), BTreeMap::new());
        for (id, group) in self.groups.clone().iter().filter(|_| !is_left_out(Protection::RenamedReferences))
        {
            let Some((changed, hashes)) = group.with_references(renames)? else { continue };
            referring.extend((changed.spec != group.spec && self.is_declared(group)).then(|| id.clone()));
            fingerprints.insert(id.clone(), hashes);
            self.groups.insert(id.clone(), Arc::new(changed));
        }
        self.update_users(renames, &fingerprints);
        Ok(referring)
    }

    /// Keeps the records of ingresses and autoscalers valid. Only their controllers can find the name of a group in a record, but a
    /// fingerprint is unambiguous in any format.
    pub(super) fn update_users(&mut self, renames: &Renames, fingerprints: &BTreeMap<GroupId, Fingerprints>) {
        let group_of = |key: &ObjectKey| key.as_group().unwrap_or_else(|| owned::group_id(key, ""));
        for (key, stored) in self.objects.clone() {
            let mut object = (*stored).clone();
            for used in stored.spec.relations.uses.union(&stored.formerly_used).filter(|it| it.part.is_none())
            {
                let (old, new) = (group_of(&used.key), group_of(&renames.key(&used.key)));
                for (from, to) in fingerprints.get(&new).into_iter().flatten() {
                    for (name, text) in object.records.clone().into_iter().filter(|it| it.1.contains(from)) {
                        object.records.insert(name, text.replace(from, to).into());
                    }
                }
                if old != new && !is_left_out(Protection::RenamedRecords) {
                    let earlier = stored.renamed_groups.iter().filter(|it| *it.1 == old).map(|it| it.0);
                    object.renamed_groups.extend(earlier.chain([&old]).map(|it| (it.clone(), new.clone())));
                }
            }
            object.formerly_used = stored.formerly_used.iter().map(|it| renames.target(it)).collect();
            if object != *stored {
                self.objects.insert(key, Arc::new(object));
            }
        }
    }

    fn rename_object(
        &mut self,
        context: &Context<'_>,
        from: &ObjectKey,
        to: &ObjectKey,
    ) -> Result<(), Refusal> {
        if from.kind != to.kind || self.objects.contains_key(to) {
            return Err(taken(&to.path()));
        }
        let mut object = Arc::unwrap_or_clone(self.objects.remove(from).ok_or_else(|| not_found(from))?);
        let owned = std::mem::take(&mut object.owned);
        for part in object.records.keys().map(String::as_str).chain([""]).filter(|_| !owned.is_empty()) {
            let (old, new) = (owned::group_id(from, part), owned::group_id(to, part));
            if owned.contains(&old) && self.groups.contains_key(&old) {
                self.rename_group(context, &old, &new, Some(to))?;
                object.owned.insert(new);
            }
        }
        owned.iter().for_each(|it| drop(self.owners.remove(it)));
        let import = |part: &String| {
            Some((owned::group_id(to, part), object.imports.get(&owned::group_id(from, part))?.clone()))
        };
        object.imports = object.spec.relations.provides.iter().filter_map(import).collect();
        Arc::make_mut(&mut object.spec).key = to.clone();
        for revision in Vec::from_iter(object.history.keys().copied()) {
            Arc::make_mut(&mut object.history[&revision].spec).key = to.clone();
        }
        self.continue_revisions(to.clone(), object.revision);
        self.objects.insert(to.clone(), Arc::new(object));
        Ok(())
    }

    /// Moves one resource, after both objects have got their new specs.
    pub(super) fn rename_part(
        &mut self,
        context: &mut Context<'_>,
        from: &Target,
        to: &Target,
    ) -> Result<(), Refusal> {
        let [old, new] = [from, to].map(|it| it.part.clone().unwrap_or_default());
        let [source, heir] =
            [from, to].map(|it| self.objects.get(&it.key).cloned().ok_or_else(|| not_found(&it.key)));
        let (source, heir) = (source?, heir?);
        if source.spec.relations.provides.contains(&old) {
            return Err(ObjectRefusal::Invalid
                .because(format!("{to} is renamed from {from}, which is still declared; apply {} without it, even if that leaves `properties: {{}}`", from.key.path())));
        }
        if from.key != to.key {
            self.check_unprotected(&from.key)?;
        }
        if heir.records.contains_key(&new) {
            return Err(taken(&to.to_string()));
        }
        let (old_group, new_group) = (owned::group_id(&from.key, &old), owned::group_id(&to.key, &new));
        let Some(record) = source.records.get(&old).filter(|_| self.groups.contains_key(&old_group)) else {
            return Ok(());
        };
        if is_leaving(&self.groups[&old_group])
            || source.records.keys().any(|it| it.starts_with(&format!("{old}/")))
        {
            return Err(ObjectRefusal::Conflict
                .because(format!("{from} cannot be renamed while it is being replaced or destroyed")));
        }
        self.rename_group(context, &old_group, &new_group, Some(&to.key))?;
        if let Some(group) = self.groups.get_mut(&new_group).map(Arc::make_mut) {
            (group.paused, group.is_restored) = (group.paused.take().or(heir.paused.clone()), false);
        }
        let source = Arc::make_mut(&mut self.objects[&from.key]);
        source.records.remove(&old);
        source.owned.remove(&old_group);
        let heir = Arc::make_mut(&mut self.objects[&to.key]);
        heir.records.insert(new, record.clone());
        heir.owned.insert(new_group);
        context.emit(None, Kind::ObjectRenamed, format!("{}: {from} was renamed to {to}", to.key.path()));
        Ok(())
    }

    pub(super) fn rename_group(
        &mut self,
        context: &Context<'_>,
        from: &GroupId,
        to: &GroupId,
        owner: Option<&ObjectKey>,
    ) -> Result<(), Refusal> {
        if self.groups.contains_key(to) || self.owners.get(to).is_some_and(|it| Some(it) != owner) {
            return Err(taken(&format!("group/{to}")));
        }
        let mut group = Arc::unwrap_or_clone(
            self.group(from).cloned().ok_or_else(|| Refusal::NotFound { group: from.clone() })?,
        );
        if group.templates.values().any(|it| it.template.makes_managers()) {
            return Err(ObjectRefusal::Conflict.because(format!(
                "group/{from} cannot be renamed, because managers join the cluster under its name"
            )));
        }
        group.inherit_instances()?;
        let used = group.roster.values().map(|it| it.generation).fold(group.reserved_generations, Ord::max);
        self.add_tombstone(
            context,
            &GroupState {
                reserved_generations: Generation(used.0.saturating_add(GENERATION_GAP)),
                ..group.clone()
            },
        );
        if let Some(earlier) = self.take_tombstone(to) {
            group.reserved_generations = group.reserved_generations.max(earlier.reserved_generations);
        }
        group.change_specs(|it| it.id = to.clone());
        (group.changed, group.list_from) = (context.log.index, context.log.index);
        self.continue_revisions(ObjectKey::group(to), group.revision);
        self.groups.remove(from);
        self.groups.insert(to.clone(), Arc::new(group));
        self.rename_seats(from, to);
        self.owners.remove(from);
        self.owners.extend(owner.map(|it| (to.clone(), it.clone())));
        Ok(())
    }

    fn continue_revisions(&mut self, key: ObjectKey, revision: Revision) {
        let last = self.revisions.entry(key).or_insert(revision);
        *last = revision.max(*last);
    }

    /// Checks that the apply changes every user of an old name. `referring` has the groups whose references were rewritten.
    pub(super) fn check_users_follow(
        &self,
        renames: &Renames,
        mut referring: BTreeSet<GroupId>,
        applied: &[Declaration],
        pruned: &BTreeSet<&ObjectKey>,
    ) -> Result<(), Refusal> {
        if renames.is_empty() {
            return Ok(());
        }
        if let Some((from, to)) = renames.objects.iter().find(|(from, _)| self.declared(from).is_some()) {
            return Err(ObjectRefusal::Invalid.because(format!(
                "{} is renamed from {}, which is still declared",
                to.path(),
                from.path()
            )));
        }
        applied.iter().filter_map(|it| it.spec.as_group()).for_each(|it| _ = referring.remove(&it.id));
        let is_behind = |it: &Target| renames.target(it) != *it;
        let objects =
            self.objects.values().filter(|it| !it.deleting && it.spec.relations.uses.iter().any(is_behind));
        let groups = referring.iter().map(ObjectKey::group).filter(|it| !pruned.contains(it));
        match objects.map(|it| it.spec.key.clone()).chain(groups).next() {
            Some(user) => Err(ObjectRefusal::Invalid.because(format!(
                "{} uses a name that is being renamed, and needs the new name in the same apply",
                user.path()
            ))),
            None => Ok(()),
        }
    }
}

/// The new fingerprints by the old ones.
pub(super) type Fingerprints = BTreeMap<String, String>;

impl GroupState {
    /// The group with the new names in all its templates. `None` if they have no old name.
    fn with_references(&self, renames: &Renames) -> Result<Option<(Self, Fingerprints)>, Refusal> {
        let all = self
            .templates
            .values()
            .map(|it| &it.template)
            .chain(self.revisions.values().map(|it| &it.spec.template));
        let changed = all.map(|it| (it, renames.template(it))).filter(|(old, new)| *old != new);
        let hashes =
            Fingerprints::from_iter(changed.map(|(old, new)| (old.fingerprint(), new.fingerprint())));
        if hashes.is_empty() {
            return Ok(None);
        }
        let mut group = self.clone();
        group.inherit_instances()?;
        for (at, known) in &self.templates {
            let hash = hashes.get(&known.hash).unwrap_or(&known.hash).clone();
            group
                .templates
                .insert(*at, Arc::new(TemplateRecord { template: renames.template(&known.template), hash }));
        }
        group.change_specs(|it| it.template = renames.template(&it.template));
        Ok(Some((group, hashes)))
    }

    fn change_specs(&mut self, change: impl Fn(&mut GroupSpec)) {
        change(Arc::make_mut(&mut self.spec));
        for at in Vec::from_iter(self.revisions.keys().copied()) {
            change(Arc::make_mut(&mut self.revisions[&at].spec));
        }
    }

    /// An open call still has the old names, and the instance that it creates would not be found under the new ones.
    fn inherit_instances(&mut self) -> Result<(), Refusal> {
        if !self.intents.is_empty() || self.declared_again.is_some() && self.present() < self.desired() {
            return Err(ObjectRefusal::Conflict.because(format!(
                "a rename affects group/{}, which is creating, adopting or destroying instances; try again when that has ended, or pause it first",
                self.spec.id
            )));
        }
        self.inherited =
            self.members().chain(self.care.preserved.keys()).chain(self.given_up.keys()).cloned().collect();
        Ok(())
    }
}

fn taken(name: &str) -> Refusal {
    ObjectRefusal::Conflict.because(format!("the name {name} is still in use"))
}
