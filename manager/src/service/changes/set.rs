//! A change to the declared specs, before and after its checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{Code, Error, proto as pb};
use model::command::{Declaration, GroupVersion, Origin};
use model::limits::MAX_NOTE;
use model::objects::change::{ObjectDeclaration, PruneRequest};
use model::objects::cluster::{ConfirmedBy, Requirement, is_cluster};
use model::objects::takeover::Renames;
use model::problem::excerpt;
use model::{Change, GroupId, ObjectKey, Opaque, Revision, State};
use raft::Published;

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
    /// The groups, the request's ID, and whether plugins may be missing.
    pub(crate) commit: pb::CommitRequest,
    pub(crate) objects: Vec<ObjectDeclaration>,
    pub(crate) origin: Origin,
    pub(crate) prunes: bool,
    pub(crate) takeovers: Vec<pb::Takeover>,
    pub(crate) allows_data_loss: bool,
    pub(crate) ignores_windows: bool,
    /// What the caller has reviewed.
    pub(crate) if_plan: Option<pb::ObjectsPlan>,
    pub(crate) if_pruned: Option<pb::PrunePlan>,
    /// The group that the change was computed from.
    pub(crate) if_version: Option<(GroupId, GroupVersion)>,
}

impl ChangeSet {
    pub(crate) fn of(request: impl Into<pb::ApplyObjectsRequest>) -> Result<Self, Error> {
        let request = request.into();
        if request.prune && request.apply_set.is_empty() {
            return Err(Error::new(Code::Invalid, "the request prunes, but names no apply set")
                .remedy("name the apply set (the set of specs that were applied together) to prune; nothing was changed"));
        }
        super::objects::check_size(&request.objects)?;
        Ok(Self {
            objects: declarations(&request)?,
            commit: request.commit.unwrap_or_default(),
            origin: checked_origin(request.note, request.apply_set)?,
            prunes: request.prune,
            takeovers: request.takeovers,
            allows_data_loss: request.allow_data_loss,
            ignores_windows: false,
            if_pruned: request.if_pruned.or_else(|| request.if_plan.as_ref()?.pruned.clone()),
            if_plan: request.if_plan,
            if_version: None,
        })
    }

    /// A new spec for a group that must still be at `revision`.
    pub(crate) fn of_group(spec: &model::GroupSpec, revision: Revision, request_id: Vec<u8>) -> Self {
        let item = pb::CommitItem { spec: Some(api::spec(spec, Revision(0))), if_revision: Some(revision.0) };
        Self {
            commit: pb::CommitRequest { request_id, items: vec![item], allow_missing_plugins: false },
            ..Self::default()
        }
    }

    /// What the change declares.
    pub(super) fn keys(&self) -> BTreeSet<ObjectKey> {
        let groups = self
            .commit
            .items
            .iter()
            .flat_map(|it| &it.spec)
            .map(|it| ObjectKey::group(&GroupId::new(&it.id)));
        groups.chain(self.objects.iter().map(|it| it.spec.key.clone())).collect()
    }

    /// Each object's document, and each group's plugin properties.
    pub(super) fn json_texts(&self) -> impl Iterator<Item = &str> {
        let groups = self.commit.items.iter().flat_map(|it| &it.spec);
        let parts = groups.flat_map(|it| it.instance.iter().chain(&it.flavor));
        self.objects.iter().map(|it| it.spec.document.as_json()).chain(parts.map(|it| it.properties.as_str()))
    }

    /// Passes each of [those texts](Self::json_texts) to `rewrite`, which returns their replacement, if any.
    pub(super) fn rewrite_json(
        &mut self,
        mut rewrite: impl FnMut(&ObjectKey, &str) -> Result<Option<String>, Error>,
    ) -> Result<(), Error> {
        for ObjectDeclaration { spec, .. } in &mut self.objects {
            if let Some(json) = rewrite(&spec.key, spec.document.as_json())? {
                spec.document = Opaque::from_json(json);
            }
        }
        for spec in self.commit.items.iter_mut().flat_map(|it| &mut it.spec) {
            let key = ObjectKey::group(&GroupId::new(&spec.id));
            for part in spec.instance.iter_mut().chain(&mut spec.flavor) {
                if let Some(json) = rewrite(&key, &part.properties)? {
                    part.properties = json;
                }
            }
        }
        Ok(())
    }

    /// A plan lists what a change of a cluster requires, and only its apply has to meet that.
    pub(super) fn assume_requirements_met(&mut self) {
        for object in self.objects.iter_mut().filter(|it| is_cluster(&it.spec.key)) {
            object.confirmed.extend(Requirement::ALL);
        }
    }

    /// A repeated request would fail the conditions because of its own effect. The state machine repeats its first answer.
    pub(super) fn drop_conditions(&mut self) {
        (self.if_plan, self.if_pruned) = (None, None);
        self.commit.items.iter_mut().for_each(|it| it.if_revision = None);
        self.objects.iter_mut().for_each(|it| it.if_revision = None);
    }
}

/// A change set that the plugins and the controllers have accepted.
pub(crate) struct Checked {
    pub(crate) groups: Vec<Declaration>,
    /// For each group, why its plugins have not validated it.
    pub(super) waits: Vec<Option<String>>,
    pub(super) objects: Vec<ObjectDeclaration>,
    pub(super) changes: Vec<pb::ObjectChange>,
    pub(super) origin: Origin,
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
    }

    pub(super) fn has_only_groups(&self) -> bool {
        self.objects.is_empty() && self.prune.is_none() && self.takeovers.items.is_empty()
    }
}

/// Parses the field `confirm` of a request, whose sender can speak for these parties.
pub(crate) fn confirmations(
    codes: &[String],
    parties: &[ConfirmedBy],
) -> Result<BTreeSet<Requirement>, Error> {
    let allowed = || Requirement::ALL.into_iter().filter(|it| parties.contains(&it.confirmed_by()));
    let parse = |code: &String| {
        allowed().find(|it| it.code() == code).ok_or_else(|| {
            let known = Vec::from_iter(allowed().map(Requirement::code)).join(", ");
            Error::new(Code::Invalid, format!("this request cannot confirm `{}`", excerpt(code)))
                .remedy(format!("use one of {known}; nothing was changed"))
        })
    };
    codes.iter().map(parse).collect()
}

fn declarations(request: &pb::ApplyObjectsRequest) -> Result<Vec<ObjectDeclaration>, Error> {
    let confirmed = confirmations(&request.confirm, &[ConfirmedBy::User, ConfirmedBy::Client])?;
    let mut names = BTreeSet::new();
    let declaration = |it: &pb::ObjectSpec| {
        let spec = api::object_spec_from(it)?;
        if !names.insert(spec.key.clone()) {
            return Err(Error::new(Code::Invalid, format!("{} is declared twice", spec.key.path())));
        }
        Ok(ObjectDeclaration {
            if_revision: request.if_revisions.get(&it.name).copied().or(request.if_revision).map(Revision),
            confirmed: if is_cluster(&spec.key) { confirmed.clone() } else { BTreeSet::new() },
            spec,
            allow_data_loss: request.allow_data_loss,
            lost_parts: Vec::new(),
            repair: false,
            imports: Vec::new(),
        })
    };
    request.objects.iter().map(declaration).collect()
}

/// Checks the change note and the name of the apply set.
fn checked_origin(note: String, apply_set: String) -> Result<Origin, Error> {
    if note.len() > MAX_NOTE {
        let what = format!("the note has {} bytes, and the limit is {MAX_NOTE}", note.len());
        return Err(Error::new(Code::Invalid, what).remedy("shorten it; nothing was changed"));
    }
    if apply_set.len() > 100 || !apply_set.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c)) {
        return Err(Error::new(Code::Invalid, "the name of the apply set is not valid")
            .remedy("use up to 100 letters, digits, `.`, `_`, `-` and `/`; nothing was changed"));
    }
    Ok(Origin { note, apply_set })
}
