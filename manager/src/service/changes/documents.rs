//! Specs in the form of a spec file, and the fields in which a change differs from the stored ones.

use api::fields::{Lists, differences};
use api::proto as pb;
use model::objects::ObjectSpec;
use model::{GroupSpec, ObjectKey, Opaque, Revision, State};
use serde_json::Value;

use super::set::Checked;

/// The spec of a group for a viewer. That of an owned group can have values from plugins' listings, which may contain secrets.
pub(crate) fn shown_spec(state: &State, spec: &GroupSpec, revision: Revision) -> pb::Spec {
    let mut spec = spec.clone();
    if state.owners.contains_key(&spec.id) {
        spec.template.instance.properties = Opaque::from_json("{}");
        spec.template.flavor.properties = Opaque::from_json("{}");
    }
    api::spec(&spec, revision)
}

pub(crate) fn of_object(spec: &ObjectSpec) -> Value {
    api::object_document(&api::object_spec(spec))
}

pub(crate) fn stored(state: &State, key: &ObjectKey) -> Option<(Revision, Value)> {
    match key.as_group() {
        Some(id) => state
            .group(&id)
            .map(|it| (it.revision, api::written_spec(shown_spec(state, &it.spec, it.revision)))),
        None => state.objects.get(key).map(|it| (it.revision, of_object(&it.spec))),
    }
}

/// A move to another apply set appears as the field `applySet`.
pub(super) fn changed_fields(state: &State, change: &Checked) -> Vec<pb::FieldChange> {
    let groups = change.groups.iter().filter_map(|it| it.spec.as_group());
    let groups = groups.map(|it| (ObjectKey::group(&it.id), api::written_spec(api::spec(it, Revision(0)))));
    let mut fields = Vec::new();
    for (key, mut after) in
        change.objects.iter().map(|it| (it.spec.key.clone(), of_object(&it.spec))).chain(groups)
    {
        let Some(((_, mut before), (_, set))) = stored(state, &key).zip(state.declared(&key)) else {
            continue;
        };
        if !change.origin.apply_set.is_empty() {
            (before["applySet"], after["applySet"]) = (set.into(), change.origin.apply_set.as_str().into());
        }
        for (path, before, after) in differences(&before, &after, Lists::ByPosition) {
            let [before, after] = [before, after].map(|it| it.map(Value::to_string));
            fields.push(pb::FieldChange { name: key.path(), path, before, after });
        }
    }
    fields
}
