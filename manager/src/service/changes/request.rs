//! Converts the requests of the API to a [`ChangeSet`].

use std::collections::BTreeSet;

use api::{Code, Error, proto as pb};
use model::Revision;
use model::access::Secret;
use model::command::{Declaration, Origin};
use model::draft::Draft;
use model::limits::MAX_NOTE;
use model::objects::change::ObjectDeclaration;
use model::objects::cluster::{Backups, ConfirmedBy, Requirement, is_cluster};
use model::objects::takeover::{Import, Takeover};
use model::problem::excerpt;
use model::secret::SecretName;

use super::renames::invalid;
use super::reviewed::{ReviewedPlan, pruned_specs};
use super::set::ChangeSet;
use crate::service::secret::checked_value;

impl ChangeSet {
    pub(crate) fn of(request: impl Into<pb::ApplyObjectsRequest>) -> Result<Self, Error> {
        let request = request.into();
        if request.prune && request.apply_set.is_empty() {
            return Err(Error::new(Code::Invalid, "the request prunes, but names no apply set")
                .remedy("name the apply set (the set of specs that were applied together) to prune; nothing was changed"));
        }
        super::objects::check_size(&request.objects)?;
        let objects = object_declarations(&request)?;
        let commit = request.commit.unwrap_or_default();
        let pruned = request.if_pruned.or_else(|| request.if_plan.as_ref()?.pruned.clone());
        Ok(Self {
            origin: checked_origin(request.note, request.apply_set)?,
            request_id: Some(api::request_id(&commit.request_id)?),
            secrets: request.secrets.into_iter().map(secret).collect::<Result<_, _>>()?,
            takeovers: request.takeovers.into_iter().map(takeover).collect::<Result<_, _>>()?,
            groups: commit.items.into_iter().map(group_declaration).collect::<Result<_, _>>()?,
            objects,
            prunes: request.prune,
            allows_missing_plugins: commit.allow_missing_plugins,
            allows_data_loss: request.allow_data_loss,
            ignores_windows: false,
            if_plan: request.if_plan.map(ReviewedPlan::from),
            if_pruned: pruned.map(pruned_specs),
            if_version: None,
        })
    }

    /// A plan stores nothing, so it ignores the request ID, even a malformed one.
    pub(crate) fn for_plan(request: impl Into<pb::ApplyObjectsRequest>) -> Result<Self, Error> {
        let mut request: pb::ApplyObjectsRequest = request.into();
        request.commit.get_or_insert_default().request_id.clear();
        Self::of(request)
    }
}

/// Replaces the specs of a request with those of a file.
pub(crate) fn set_specs(request: &mut pb::ApplyObjectsRequest, draft: &Draft) {
    let item = |spec| pb::CommitItem { spec: Some(api::spec(spec, Revision(0))), if_revision: None };
    request.commit.get_or_insert_default().items = draft.specs.iter().map(item).collect();
    request.objects = draft.objects.iter().map(api::object_spec).collect();
    request.takeovers.extend(api::takeovers(&draft.takeovers));
}

/// Only a secret that a plan can need is accepted, because others may belong to a flavor.
fn secret((name, value): (String, Vec<u8>)) -> Result<(SecretName, Secret), Error> {
    if !Backups::ACCESS_KEY_SECRETS.contains(&name.as_str()) {
        return Err(Error::new(Code::Invalid, format!("no plan needs the secret `{}`", excerpt(&name)))
            .remedy("store it with `infrakit secret set`; nothing was changed"));
    }
    let name = SecretName::new(name);
    let value = checked_value(&name, value)?;
    Ok((name, value))
}

/// The pipeline checks the size of the properties, after it has rewritten them.
fn group_declaration(item: pb::CommitItem) -> Result<Declaration, Error> {
    let spec = api::spec_of_any_size(item.spec)?;
    Ok(Declaration { if_revision: item.if_revision.map(Revision), ..Declaration::of(spec) })
}

fn takeover(message: pb::Takeover) -> Result<Takeover, Error> {
    let key = |name: &str| model::objects::key(name).map_err(invalid);
    let non_empty = |text: String| (!text.is_empty()).then_some(text);
    let logical_id = non_empty(message.logical_id).map(Into::into);
    let import = non_empty(message.instance).map(|id| Import { instance: id.into(), logical_id });
    Ok(Takeover {
        key: key(&message.name)?,
        renamed_from: non_empty(message.renamed_from).map(|name| key(&name)).transpose()?,
        imports: Vec::from_iter(import),
    })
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

fn object_declarations(request: &pb::ApplyObjectsRequest) -> Result<Vec<ObjectDeclaration>, Error> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_apply_refuses_a_malformed_request_id() {
        let request = pb::CommitRequest { request_id: vec![1], ..Default::default() };
        assert!(ChangeSet::for_plan(request.clone()).is_ok());
        assert!(ChangeSet::of(request).is_err_and(|error| error.what.contains("16 bytes")));
    }

    #[test]
    fn renames_and_imports_survive_the_request() {
        let key = |name| model::objects::key(name).unwrap();
        let import = |logical_id| Takeover {
            key: key("group/web"),
            renamed_from: None,
            imports: vec![Import { instance: "i-1".into(), logical_id }],
        };
        let rename =
            Takeover { key: key("pool/new"), renamed_from: Some(key("pool/old")), imports: Vec::new() };
        let sent = [rename, import(None), import(Some("db".into()))];
        let request = pb::ApplyObjectsRequest { takeovers: api::takeovers(&sent), ..Default::default() };
        assert_eq!(ChangeSet::of(request).unwrap().takeovers, sent);
    }
}
