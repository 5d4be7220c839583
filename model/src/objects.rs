//! Objects other than groups: their kinds, and the form in which the replicated state handles all of them alike.
//!
//! A kind reads its spec in its own file. The state machine never does: it sees only the [`Relations`] that the leader stored with
//! the spec. A later release can therefore accept more specs without making replicas diverge.

pub mod autoscaler;
pub mod change;
pub mod cluster;
pub mod enrollment;
pub mod gc;
pub mod ingress;
pub mod inventory;
pub mod owned;
pub mod pool;
mod references;
pub mod resource;
mod source;
mod spec;
pub mod takeover;
#[cfg(test)]
mod tests;

use serde_json::Value;
use types::field::Notes;

use crate::group::spec::GroupSpec;
use crate::ids::{GroupId, ObjectKey, ObjectKind, PluginName};
use crate::part::Opaque;
use crate::problem::{Problem, bounded};

pub use source::{GroupSource, Observer};
pub use spec::{Kind, ObjectSpec, Relations};
pub use types::field::Field;
pub use types::reference::{self, Target};

/// Every kind but `group`.
pub const KINDS: &[&Kind] = &[
    &autoscaler::KIND,
    &cluster::KIND,
    &enrollment::KIND,
    &gc::KIND,
    &ingress::KIND,
    &inventory::KIND,
    &pool::KIND,
    &resource::KIND,
];

/// The kind of this name, in any case.
pub fn kind(name: &str) -> Option<ObjectKind> {
    let other = KINDS.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    other
        .map(|it| ObjectKind::Other(it.name))
        .or(name.eq_ignore_ascii_case("group").then_some(ObjectKind::Group))
}

/// Whether the object sends requests to the members of the groups that it uses, and therefore holds them.
pub(crate) fn holds_members(key: &ObjectKey) -> bool {
    key.kind.as_str() == ingress::KIND.name
}

/// The names of all kinds, for messages.
pub fn kind_names() -> String {
    KINDS.iter().fold("group".to_owned(), |names, it| format!("{names}, {}", it.name))
}

/// The plugins that an object names.
pub fn plugins(spec: &ObjectSpec) -> Vec<PluginName> {
    KINDS.iter().filter(|it| it.name == spec.key.kind.as_str()).flat_map(|it| spec.read(it.plugins)).collect()
}

/// Reads `KIND/NAME`.
pub fn key(text: &str) -> Result<ObjectKey, String> {
    let shown = crate::problem::excerpt(text);
    let (word, name) =
        text.split_once('/').ok_or_else(|| format!("`{shown}` is not KIND/NAME, such as ingress/web"))?;
    let kind =
        kind(word).ok_or_else(|| format!("`{shown}` has an unknown kind; the kinds are {}", kind_names()))?;
    GroupId::check(name).map_err(|why| why.to_string().replace("group name", "valid name"))?;
    Ok(ObjectKey { kind, name: name.into() })
}

/// Checks the `properties` and `options` of an object. Returns its spec and the warnings, or all problems. Their paths start at
/// the top of the document.
pub fn check(
    key: ObjectKey,
    properties: Value,
    options: Value,
) -> Result<(ObjectSpec, Vec<Problem>), Vec<Problem>> {
    let document = serde_json::json!({"properties": properties, "options": options});
    let (text, notes) = (document.to_string(), Notes::with_limit());
    let (root, mut relations) = (Field::root(&document, &notes), Relations::default());
    match KINDS.iter().find(|it| it.name == key.kind.as_str()) {
        None => root.wrong("a group cannot be sent as a generic object", "send it as a group spec"),
        Some(_) if text.len() > GroupSpec::LARGEST => root.wrong(
            format!("the spec has {} bytes, and the limit is {}", text.len(), GroupSpec::LARGEST),
            "split it into several objects",
        ),
        Some(_) if serde_json::from_str::<Value>(&text).is_err() => {
            root.wrong("the spec is nested more deeply than the limit of 127 levels", "use fewer levels");
        }
        Some(kind) => {
            if let Some(remedy) = cluster::check_name(&key.name).err().filter(|_| cluster::is_cluster(&key)) {
                root.wrong(format!("`{}` is not a valid name for a cluster", key.name), remedy);
            }
            relations = (kind.check)(&root);
            references::check(&root, &key, &mut relations);
            root.each_text(&mut |field, text| {
                crate::text::near_miss(text, true)
                    .into_iter()
                    .for_each(|(what, remedy)| field.warn(what, remedy));
            });
        }
    }
    let (problems, warnings) = notes.into_lists();
    if !problems.is_empty() {
        return Err(bounded(problems));
    }
    Ok((ObjectSpec { key, document: Opaque::from_json(text), relations }, bounded(warnings)))
}

/// The paths of the unknown fields that [`check`] warns about and ignores.
pub fn ignored_fields(key: &ObjectKey, properties: &Value, options: &Value) -> Vec<String> {
    let document = serde_json::json!({"properties": properties, "options": options});
    let notes = Notes::with_limit();
    if let Some(kind) = KINDS.iter().find(|it| it.name == key.kind.as_str()) {
        (kind.check)(&Field::root(&document, &notes));
    }
    notes.into_ignored_paths()
}
