//! Applies the log entries about objects other than groups.

use std::sync::Arc;

use super::State;
use super::context::{Context, accepted};
use super::group::{Lifecycle, TemplateRecord};
use super::object_state::ObjectState;
use crate::access::secret;
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::command::{Declaration, Origin, Verb};
use crate::event::Kind;
use crate::failpoints::{Protection, is_left_out};
use crate::group::spec::GroupSpec;
use crate::ids::{GroupId, ObjectKey, Revision};
use crate::limits::MAX_OBJECTS;
use crate::objects::change::{GroupResize, ObjectDeclaration, ObjectReport, PruneRequest};
use crate::objects::cluster::is_cluster;
use crate::objects::owned;
use crate::objects::takeover::{Import, Renames};

impl State {
    /// Runs `change`, and undoes all of it if it is refused.
    pub(super) fn atomically(
        &mut self,
        context: &mut Context<'_>,
        change: impl FnOnce(&mut Self, &mut Context<'_>) -> Result<Answer, Refusal>,
    ) -> Answer {
        let before = self.clone();
        change(self, context).unwrap_or_else(|refusal| {
            if !is_left_out(Protection::AtomicApply) {
                *self = before;
            }
            context.events.clear();
            Answer::Refused(refusal)
        })
    }

    pub(super) fn declare_objects(
        &mut self,
        context: &mut Context<'_>,
        objects: &[ObjectDeclaration],
        groups: &[Declaration],
        origin: &Origin,
        prune: Option<&PruneRequest>,
        renames: &Renames,
    ) -> Result<Answer, Refusal> {
        self.check_renamed_within(renames, &origin.apply_set)?;
        let referring = self.rename_objects(context, renames)?;
        let mut removed = Vec::new();
        for item in objects {
            removed.extend(self.parts_removed_by(&item.spec));
            let people = is_cluster(&item.spec.key).then(|| self.people());
            self.declare_object(context, item, origin)?;
            people.inspect(|old| self.follow_people(context, old));
        }
        renames.parts.iter().try_for_each(|(from, to)| self.rename_part(context, from, to))?;
        objects.iter().filter(|it| it.allow_data_loss).for_each(|it| self.confirm_loss_of(it));
        if self.objects.len() > MAX_OBJECTS {
            return Err(ObjectRefusal::Invalid
                .because(format!("the limit of {MAX_OBJECTS} objects has been reached")));
        }
        groups.iter().try_for_each(|it| self.check_group_relations(&it.spec))?;
        let answer = accepted(self.declare(context, groups))?;
        for cluster in objects.iter().filter(|it| is_cluster(&it.spec.key)) {
            self.follow_observation(context, &cluster.spec);
        }
        if let Some(prune) = prune {
            let groups = groups.iter().filter_map(|it| it.spec.as_group()).map(|it| ObjectKey::group(&it.id));
            let applied = objects.iter().map(|it| it.spec.key.clone()).chain(groups).collect();
            self.schedule_prune(context, &origin.apply_set, prune, &applied)?;
        }
        self.check_relations(objects.iter().map(|it| &it.spec))?;
        let pruned = prune.iter().flat_map(|it| &it.keys).map(|(key, _)| key).collect();
        self.check_unused(&removed, &pruned)?;
        self.check_users_follow(renames, referring, groups, &pruned)?;
        Ok(answer)
    }

    fn declare_object(
        &mut self,
        context: &mut Context<'_>,
        item: &ObjectDeclaration,
        origin: &Origin,
    ) -> Result<(), Refusal> {
        let (key, stored) = (&item.spec.key, self.objects.get(&item.spec.key).cloned());
        let revision = stored.as_ref().map_or(Revision(0), |it| it.revision);
        if let Some(expected) = item.if_revision.filter(|it| *it != revision)
            && !is_left_out(Protection::IfRevision)
        {
            let what =
                format!("{} is at revision {revision}, but revision {expected} was expected", key.path());
            return Err(ObjectRefusal::Conflict.because(what));
        }
        if stored.as_ref().is_some_and(|it| it.deleting) {
            return Err(ObjectRefusal::Conflict.because(format!("{} is being deleted", key.path())));
        }
        if let Some(name) =
            secret::named_in(&item.spec.document).into_iter().find(|it| !self.secrets.contains_key(it))
        {
            return Err(Refusal::NoSecret { name });
        }
        self.spare_from_prunes(context, key);
        let is_unchanged = stored.as_ref().is_some_and(|it| *it.spec == item.spec);
        let mut object = match stored {
            Some(stored) => Arc::unwrap_or_clone(stored),
            None => ObjectState {
                spec: Arc::new(item.spec.clone()),
                revision,
                committed_at: context.at,
                committed_by: context.by.clone(),
                note: String::new(),
                history: Default::default(),
                paused: None,
                apply_set: String::new(),
                deleting: false,
                allows_data_loss: false,
                expendable: Default::default(),
                repairs: false,
                imports: Default::default(),
                renamed_groups: Default::default(),
                formerly_used: Default::default(),
                owned: Default::default(),
                holds: Default::default(),
                records: Default::default(),
            },
        };
        object.owned.iter().for_each(|it| self.end_restore_hold(it));
        if !origin.apply_set.is_empty() {
            object.apply_set.clone_from(&origin.apply_set);
        }
        // A pipeline that applies the same spec again must not cancel a confirmation.
        object.allows_data_loss = item.allow_data_loss || is_unchanged && object.allows_data_loss;
        if !is_unchanged {
            object.expendable.clear();
        }
        object.repairs |= item.repair;
        object.imports = item.imports.iter().cloned().collect();
        // A repair is a revision, so that the history shows it and a client can wait for it.
        if !is_unchanged || item.repair {
            if self.level >= 4 {
                if revision != Revision(0) {
                    object.archive();
                }
                object.note.clone_from(&origin.note);
            }
            object
                .formerly_used
                .extend(object.spec.relations.uses.difference(&item.spec.relations.uses).cloned());
            object.spec = Arc::new(item.spec.clone());
            self.revise(context, &mut object);
            let note =
                if origin.note.is_empty() { String::new() } else { format!(" (note: {})", origin.note) };
            context.emit(
                None,
                Kind::ObjectCommitted,
                format!("{}: revision {}{note}", key.path(), object.revision),
            );
        }
        self.objects.insert(key.clone(), Arc::new(object));
        Ok(())
    }

    pub(super) fn revise(&mut self, context: &Context<'_>, object: &mut ObjectState) {
        object.revision = Revision(self.revisions.get(&object.spec.key).map_or(0, |it| it.0) + 1);
        (object.committed_at, object.committed_by) = (context.at, context.by.clone());
        self.revisions.insert(object.spec.key.clone(), object.revision);
    }

    /// A report with such a group is refused as a whole, so a controller checks each group first.
    pub fn check_owned_limits(&self, spec: &GroupSpec) -> Result<(), owned::BeyondLimits> {
        owned::check_limits(spec, self.group(&spec.id).map(|it| &*it.spec))
    }

    pub(super) fn report_object(
        &mut self,
        context: &mut Context<'_>,
        report: &ObjectReport,
    ) -> Result<Answer, Refusal> {
        let (key, changes) = (&report.key, &report.changes);
        let conflict = |what: String| ObjectRefusal::Conflict.because(what);
        let mut object = Arc::unwrap_or_clone(self.objects.get(key).cloned().ok_or_else(|| not_found(key))?);
        if (report.term, report.revision) != (context.log.term, object.revision) {
            return Err(conflict("the spec or the leader has changed".to_owned()));
        }
        if object.paused.is_some() {
            return Err(conflict("the object is paused".to_owned()));
        }
        let gone: Vec<GroupId> =
            object.owned.iter().filter(|it| !self.groups.contains_key(*it)).cloned().collect();
        for group in &gone {
            object.owned.remove(group);
            self.owners.remove(group);
        }
        for (from, to) in &changes.rename {
            object.owned.remove(from).ok_or_else(|| conflict(format!("it does not own group `{from}`")))?;
            self.rename_group(context, from, to, Some(key))?;
            object.owned.insert(to.clone());
        }
        for spec in changes.declare.iter().chain(&changes.amend).filter(|_| self.level >= 5) {
            // The message is stored, so it does not depend on the wording of each limit.
            self.check_owned_limits(spec).map_err(|_| {
                ObjectRefusal::Invalid.because(format!("group `{}` exceeds a limit of groups", spec.id))
            })?;
        }
        for spec in &changes.declare {
            let is_taken = self.groups.contains_key(&spec.id) || self.owners.contains_key(&spec.id);
            if is_taken && !object.owned.contains(&spec.id) {
                return Err(conflict(format!(
                    "it needs the group name `{}`, which another group has",
                    spec.id
                )));
            }
            // The group's reconciler asks the plugin to validate it.
            let is_new = self.groups.get(&spec.id).is_none_or(|it| {
                it.spec.template != spec.template || it.lifecycle == Lifecycle::PendingValidation
            });
            let logical_id = spec.allocation.logical_ids().and_then(|it| it.first().cloned());
            let imports = Vec::from_iter(
                object.imports.remove(&spec.id).map(|it| Import { instance: it.id, logical_id }),
            );
            accepted(self.declare(
                context,
                &[Declaration { unvalidated: is_new, imports, ..Declaration::of(spec.clone()) }],
            ))?;
            object.owned.insert(spec.id.clone());
            self.owners.insert(spec.id.clone(), key.clone());
        }
        for spec in changes.amend.iter().filter(|it| object.owned.contains(&it.id)) {
            let group = self.groups.get_mut(&spec.id).filter(|it| it.intents.is_empty());
            let group = group
                .map(Arc::make_mut)
                .ok_or_else(|| conflict(format!("group `{}` is changing", spec.id)))?;
            // The template keeps its key, so no member becomes outdated.
            let record =
                TemplateRecord { template: spec.template.clone(), hash: spec.template.fingerprint() };
            let hashes = [(group.template().hash.clone(), record.hash.clone())];
            group.templates.insert(group.target, Arc::new(record));
            Arc::make_mut(&mut group.spec).template = spec.template.clone();
            // Only the instances of a pool can be backends.
            if spec.id == owned::group_id(key, "") {
                self.update_users(&Renames::default(), &[(spec.id.clone(), hashes.into())].into());
            }
        }
        for group in changes.destroy.iter().filter(|it| object.owned.contains(*it)) {
            self.check_may_destroy(&object, group)?;
            accepted(self.steer_group(context, &ObjectKey::group(group), Verb::Destroy))?;
        }
        if changes.holds_data.iter().any(|(_, holds_data)| !holds_data) {
            self.check_unprotected(key)?;
        }
        self.record_data(&object, changes);
        for resize in &changes.resize {
            if !object.spec.relations.claims.contains(&GroupResize::claim(&resize.group)) {
                return Err(conflict(format!("it does not control the size of group `{}`", resize.group)));
            }
            self.resize_for_object(context, resize)?;
        }
        for (group, member) in &changes.hold {
            let stays = self
                .group(group)
                .and_then(|it| it.occupied(member))
                .is_some_and(|it| it.terminating.is_none());
            if !stays && !self.can_share_hold(member) {
                return Err(conflict(format!("{member} is being destroyed")));
            }
            object.holds.insert(member.clone());
        }
        changes.release.iter().for_each(|it| drop(object.holds.remove(it)));
        for (name, value) in &changes.records {
            match value {
                Some(value) => object.records.insert(name.clone(), value.as_str().into()),
                None => object.records.remove(name),
            };
        }
        for message in &changes.events {
            context.emit(None, Kind::ObjectChanged, format!("{}: {message}", key.path()));
        }
        if changes.settled {
            (object.allows_data_loss, object.repairs) = (false, false);
            object.expendable.clear();
            object.formerly_used.clear();
            // The report may be older than a confirmed loss. Without its import, the resource would be created empty.
            let is_unneeded = |id: &GroupId| {
                self.group(id).is_some_and(|it| it.running() > 0)
                    && self.missing_data.iter().all(|it| it.key != *key)
            };
            object.imports = object.imports.into_iter().filter(|(id, _)| !is_unneeded(id)).collect();
        }
        if changes.follows_renames {
            object.renamed_groups.clear();
        }
        let is_deleted = changes.deleted && object.deleting;
        self.objects.insert(key.clone(), Arc::new(object));
        if is_deleted {
            self.remove_object(context, key, "deleted");
        }
        Ok(Answer::Done)
    }
}

pub(super) fn not_found(key: &ObjectKey) -> Refusal {
    ObjectRefusal::NotFound.because(format!("{} not found", key.path()))
}
