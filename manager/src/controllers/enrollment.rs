//! The controller of `enrollment`: one owned group for each entry.
//!
//! A record has the key of an entry as its name, and the ID of the member that the entry is for as its value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use model::failpoints::{Protection, is_left_out};
use model::objects::change::ReportedChanges;
use model::objects::enrollment::{Enrollment, List};
use model::objects::{ObjectSpec, owned, reference};
use model::observed::Item as Instance;
use model::state::Lifecycle;
use model::{GroupSpec, InstanceId, InstanceRef, ObjectKey, Opaque};
use serde_json::json;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::selector::KeySelector;
use super::status::{Progress, Status, counted};
use crate::spec_template::{self, describe};
use crate::world::World;

/// How many entries one log entry adds or removes.
const MAX_CHANGES: usize = 100;

pub(super) struct EnrollmentController {
    spec: Enrollment,
    selector: KeySelector,
}

impl EnrollmentController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Enrollment::read);
        Self { selector: KeySelector::new(spec.key_selector.clone()), spec }
    }

    /// The members, each with its description if a listing has shown it. A member counts until it is destroyed, so that it keeps
    /// its entry while it drains, and while it serves after an interruption.
    fn members<W: World>(&self, context: &mut Context<W>) -> Vec<(InstanceId, Option<Arc<Instance>>)> {
        match &self.spec.list {
            _ if context.object.deleting => Vec::new(),
            List::Fixed(list) => list.iter().map(|it| (it.id.clone(), Some(it.pack()))).collect(),
            List::Group(source) => {
                let Some(view) = context.group(&source.group) else { return Vec::new() };
                let has_entry =
                    |it: &InstanceRef| context.object.records.values().any(|id| **id == *it.id.as_str());
                // They come first, so that a successor with the same key takes the entry.
                let former = view
                    .former_members()
                    .filter(|it| has_entry(it) && !is_left_out(Protection::EnrolledUntilGone));
                former
                    .chain(view.state.members())
                    .map(|it| (it.id.clone(), view.listed(it).cloned()))
                    .collect()
            }
        }
    }

    fn entry(&self, owner: &ObjectKey, key: &str, member: &Instance) -> Result<GroupSpec, String> {
        let member = describe(&member.unpack());
        let properties = match &self.spec.properties {
            serde_json::Value::Null => Opaque::from_json(reference::inert(&member.to_string())),
            template => spec_template::render_all(template, &member)?,
        };
        let mut tags = self.spec.labels.clone();
        tags.insert("infrakit.enrollment.sourceID".to_owned(), key.to_owned());
        tags.insert("infrakit.enrollment.name".to_owned(), owner.name.to_string());
        let extras = Opaque::from_json(reference::inert(&json!({"Tags": tags}).to_string()));
        Ok(owned::group(owned::group_id(owner, key), 1, &self.spec.plugin, properties, extras))
    }
}

#[async_trait]
impl<W: World> Controller<W> for EnrollmentController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let mut preview = Preview::default();
        preview.problems.extend(
            self.selector.problem().into_iter().chain(spec_template::check_all(&self.spec.properties).err()),
        );
        let list = match &self.spec.list {
            List::Group(source) => source.key.path(),
            List::Fixed(list) => format!("a list of {}", list.len()),
        };
        preview.actions.push(format!("keep one instance of {} for each member of {list}", self.spec.plugin));
        proposal.find_plugin("Instance", &self.spec.plugin, &mut preview).await;
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let (object, owner) = (context.object.clone(), context.key().clone());
        if object.deleting && (!self.spec.destroy_on_terminate || object.records.is_empty()) {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        let (mut wanted, mut keyless, mut may_remove) = (BTreeMap::new(), BTreeSet::new(), true);
        let (mut changes, mut items) = (ReportedChanges::default(), Vec::new());
        for (id, listed) in self.members(context) {
            match listed.map(|it| (self.selector.key(&it), it)) {
                Some((Ok(key), member)) => drop(wanted.insert(key, member)),
                Some((Err(why), _)) => {
                    may_remove &= !self.spec.needs_all_keys;
                    items.push(Progress::Stalled.of(id.as_str(), why));
                    keyless.insert(id);
                }
                None => {
                    // It may be a successor with the key of an existing entry.
                    may_remove &= self.spec.key_selector.is_none();
                    items.push(
                        Progress::Converging.of(id.as_str(), "waiting for a listing that shows this member"),
                    );
                    keyless.insert(id);
                }
            }
        }
        for key in BTreeSet::from_iter(wanted.keys().chain(object.records.keys())) {
            let (id, recorded) = (owned::group_id(&owner, key), object.records.get(key));
            let (view, has_room) =
                (context.owned(&id), changes.records.len() + changes.destroy.len() < MAX_CHANGES);
            let mut item =
                view.as_ref().map_or_else(|| Progress::Converging.of(key, "waiting"), |it| it.item(key));
            match (wanted.get(key), view) {
                (Some(member), None) if has_room => match self.entry(&owner, key, member) {
                    Ok(group) => {
                        changes.declare.push(group);
                        changes.records.push((key.clone(), Some(member.id.to_string())));
                    }
                    Err(why) => item = Progress::Stalled.of(key, why),
                },
                (Some(member), Some(_))
                    if has_room && recorded.is_none_or(|it| **it != *member.id.as_str()) =>
                {
                    changes.records.push((key.clone(), Some(member.id.to_string())));
                }
                (None, None) if has_room => changes.records.push((key.clone(), None)),
                (None, Some(view))
                    if may_remove && recorded.is_none_or(|it| !keyless.contains(&InstanceId::new(it))) =>
                {
                    item.progress = item.progress.max(Progress::Converging);
                    changes
                        .destroy
                        .extend((has_room && view.state.lifecycle != Lifecycle::Destroying).then_some(id));
                }
                _ => {}
            }
            items.push(item);
        }
        context.write(changes).await?;
        Ok(Status::new(format!("{} enrolled", counted(wanted.len(), "member")), items))
    }
}
