//! Specs in the form of a spec file, and the fields in which a change differs from the stored ones.

use api::fields::{Lists, differences};
use api::{Code, Error, proto as pb};
use model::objects::ObjectSpec;
use model::{GroupSpec, ObjectKey, Opaque, Revision, State};
use prost::Message;
use serde_json::Value;

use super::masks;
use super::set::Checked;
use crate::service::queue;

/// The old and the new values of the largest request.
const MAX_CHANGED_BYTES: usize = 32 << 20;
/// Roughly the memory of a changed field without its text.
const FIELD_OVERHEAD: usize = 128;

/// The spec of a group for a viewer. That of an owned group can have values from plugins' listings, which may contain secrets.
pub(crate) fn shown_spec(state: &State, spec: &GroupSpec, revision: Revision) -> pb::Spec {
    let mut spec = spec.clone();
    if state.owners.contains_key(&spec.id) {
        spec.template.instance.properties = Opaque::from_json("{}");
        spec.template.flavor.properties = Opaque::from_json("{}");
    }
    for part in [&mut spec.template.instance, &mut spec.template.flavor] {
        part.properties = masks::hidden(state, &part.properties);
    }
    api::spec(&spec, revision)
}

pub(crate) fn shown_object(state: &State, spec: &ObjectSpec) -> pb::ObjectSpec {
    api::object_spec(&ObjectSpec { document: masks::hidden(state, &spec.document), ..spec.clone() })
}

fn of_object(state: &State, spec: &ObjectSpec) -> Value {
    api::object_document(&shown_object(state, spec))
}

pub(crate) fn stored(state: &State, key: &ObjectKey) -> Option<(Revision, Value)> {
    match key.as_group() {
        Some(id) => state
            .group(&id)
            .map(|it| (it.revision, api::written_spec(shown_spec(state, &it.spec, it.revision)))),
        None => state.objects.get(key).map(|it| (it.revision, of_object(state, &it.spec))),
    }
}

/// A move to another apply set appears as the field `applySet`.
pub(super) async fn changed_fields(state: &State, change: &Checked) -> Result<Vec<pb::FieldChange>, Error> {
    if let Some(fields) = changed_within(queue::SMALL_REPLY, state, change) {
        return Ok(fields);
    }
    queue::take_turn_if(true).await?;
    changed_within(MAX_CHANGED_BYTES, state, change).ok_or_else(|| {
        Error::new(
            Code::Invalid,
            format!("the plan exceeds the limit of {} MiB of changed fields", MAX_CHANGED_BYTES >> 20),
        )
        .remedy("plan fewer specs at a time; nothing was changed")
    })
}

fn changed_within(mut bytes: usize, state: &State, change: &Checked) -> Option<Vec<pb::FieldChange>> {
    let groups = change.groups.iter().filter_map(|it| it.spec.as_group());
    let groups =
        groups.map(|it| (ObjectKey::group(&it.id), api::written_spec(shown_spec(state, it, Revision(0)))));
    let mut fields = Vec::new();
    for (key, mut after) in
        change.objects.iter().map(|it| (it.spec.key.clone(), of_object(state, &it.spec))).chain(groups)
    {
        let Some(((_, mut before), (_, set))) = stored(state, &key).zip(state.declared(&key)) else {
            continue;
        };
        if !change.origin.apply_set.is_empty() {
            (before["applySet"], after["applySet"]) = (set.into(), change.origin.apply_set.as_str().into());
        }
        for (path, before, after) in differences(&before, &after, Lists::ByPosition) {
            let [before, after] = [before, after].map(|it| it.map(Value::to_string));
            let field = pb::FieldChange { name: key.path(), path, before, after };
            bytes = bytes.checked_sub(field.encoded_len() + FIELD_OVERHEAD)?;
            fields.push(field);
        }
    }
    Some(fields)
}
