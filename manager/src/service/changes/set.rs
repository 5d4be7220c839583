//! A change to the declared specs, before and after its checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{Error, proto as pb};
use model::access::Secret;
use model::command::{Declaration, GroupVersion, Origin};
use model::objects::change::{ObjectDeclaration, PruneRequest};
use model::objects::cluster::{Requirement, is_cluster};
use model::objects::takeover::{Renames, Takeover};
use model::secret::SecretName;
use model::{Change, GroupId, GroupSpec, ObjectKey, Opaque, RequestId, Revision, Spec, State};
use raft::Published;

use super::reviewed::{PrunedSpec, ReviewedPlan};
use crate::service::volumes::Losses;

/// The volumes that a change destroys if it has the consent.
#[derive(Default)]
pub(super) struct Endangered {
    pub(super) volumes: Losses,
    /// False if an earlier change is already waiting for all of them. They then do not refuse this one, so that a pipeline can apply
    /// an unchanged file. Nor are they part of a consent that this change needs for anything else.
    pub(super) are_new: bool,
}

/// The specs to store and the apply set to prune, with the caller's consents and conditions.
#[derive(Default)]
pub(crate) struct ChangeSet {
    /// Without an ID, the request cannot be repeated.
    pub(crate) request_id: Option<RequestId>,
    pub(crate) groups: Vec<Declaration>,
    pub(crate) objects: Vec<ObjectDeclaration>,
    pub(crate) origin: Origin,
    /// They are stored in the same log entry as the specs.
    pub(crate) secrets: Vec<(SecretName, Secret)>,
    pub(crate) prunes: bool,
    pub(crate) takeovers: Vec<Takeover>,
    pub(crate) allows_missing_plugins: bool,
    pub(crate) allows_data_loss: bool,
    pub(crate) ignores_windows: bool,
    /// What the caller has reviewed.
    pub(crate) if_plan: Option<ReviewedPlan>,
    pub(crate) if_pruned: Option<BTreeSet<PrunedSpec>>,
    /// The group that the change was computed from.
    pub(crate) if_version: Option<(GroupId, GroupVersion)>,
}

impl ChangeSet {
    /// A new spec for a group that must still be at `revision`.
    pub(crate) fn of_group(spec: GroupSpec, revision: Revision) -> Self {
        let declaration = Declaration { if_revision: Some(revision), ..Declaration::of(spec) };
        Self { groups: vec![declaration], ..Self::default() }
    }

    pub(super) fn group_specs(&self) -> impl Iterator<Item = &GroupSpec> {
        self.groups.iter().filter_map(|it| it.spec.as_group())
    }

    /// What the change declares.
    pub(super) fn keys(&self) -> BTreeSet<ObjectKey> {
        let groups = self.groups.iter().map(|it| it.spec.key());
        groups.chain(self.objects.iter().map(|it| it.spec.key.clone())).collect()
    }

    /// Each object's document, and each group's plugin properties.
    pub(super) fn json_texts(&self) -> impl Iterator<Item = &str> {
        let documents = self.objects.iter().map(|it| &it.spec.document);
        let parts = self.group_specs().flat_map(|it| [&it.template.instance, &it.template.flavor]);
        documents.chain(parts.map(|it| &it.properties)).map(Opaque::as_json)
    }

    /// Passes each of [those texts](Self::json_texts) to `rewrite`, which returns their replacement, if any.
    pub(super) fn rewrite_json(
        &mut self,
        rewrite: impl FnMut(&ObjectKey, &str) -> Result<Option<String>, Error>,
    ) -> Result<(), Error> {
        rewrite_json(&mut self.objects, &mut self.groups, rewrite)
    }

    /// A plan lists what a change of a cluster requires, and only its apply has to meet that.
    pub(super) fn assume_requirements_met(&mut self) {
        for object in self.objects.iter_mut().filter(|it| is_cluster(&it.spec.key)) {
            object.confirmed.extend(Requirement::ALL);
        }
    }

    /// A repeated request would fail the conditions because of its own effect. The state machine repeats its first answer.
    pub(super) fn drop_conditions(&mut self) {
        self.if_plan = None;
        self.if_pruned = None;
        self.groups.iter_mut().for_each(|it| it.if_revision = None);
        self.objects.iter_mut().for_each(|it| it.if_revision = None);
    }
}

pub(super) fn rewrite_json(
    objects: &mut [ObjectDeclaration],
    groups: &mut [Declaration],
    mut rewrite: impl FnMut(&ObjectKey, &str) -> Result<Option<String>, Error>,
) -> Result<(), Error> {
    for ObjectDeclaration { spec, .. } in objects {
        if let Some(json) = rewrite(&spec.key, spec.document.as_json())? {
            spec.document = Opaque::from_json(json);
        }
    }
    for Declaration { spec: Spec::Group(spec), .. } in groups {
        let key = ObjectKey::group(&spec.id);
        for part in [&mut spec.template.instance, &mut spec.template.flavor] {
            if let Some(json) = rewrite(&key, part.properties.as_json())? {
                part.properties = Opaque::from_json(json);
            }
        }
    }
    Ok(())
}

/// A change set that the plugins and the controllers have accepted.
pub(crate) struct Checked {
    pub(crate) groups: Vec<Declaration>,
    /// For each group, why its plugins have not validated it.
    pub(super) waits: Vec<Option<String>>,
    pub(super) objects: Vec<ObjectDeclaration>,
    pub(super) changes: Vec<pb::ObjectChange>,
    pub(super) origin: Origin,
    pub(super) secrets: Vec<(SecretName, Secret)>,
    pub(super) needs: Vec<pb::Need>,
    /// Of groups that are declared without their cluster. A cluster has a need for it instead.
    pub(super) downtime: super::effects::Downtime,
    pub(super) prune: Option<PruneRequest>,
    pub(super) pruned: Option<pb::PrunePlan>,
    pub(super) renames: Renames,
    pub(super) takeovers: pb::TakeoverPlan,
    pub(super) endangered: Endangered,
    /// The stored specs under their new names.
    pub(super) stored: Arc<State>,
    /// The state that the groups are planned against. It has the new objects, to which they may refer.
    pub(super) base: Published,
}

impl Checked {
    /// The log entry. Groups alone get the entry that every feature level has.
    pub(super) fn change(&self) -> Change {
        let declare = |(it, waits): (&Declaration, &Option<String>)| Declaration {
            unvalidated: waits.is_some(),
            origin: self.origin.clone(),
            ..it.clone()
        };
        let groups = self.groups.iter().zip(&self.waits).map(declare).collect();
        if self.has_only_groups() {
            return Change::Declare { items: groups };
        }
        Change::DeclareObjects {
            objects: self.objects.clone(),
            groups,
            origin: self.origin.clone(),
            prune: self.prune.clone(),
            renames: self.renames.clone(),
        }
        .with_secrets(self.secrets.clone())
    }

    pub(super) fn has_only_groups(&self) -> bool {
        self.objects.is_empty()
            && self.prune.is_none()
            && self.takeovers.items.is_empty()
            && self.secrets.is_empty()
    }
}
