//! Detects a field that was given a wrong name.
//!
//! The kinds of Docker's InfraKit ignore unknown fields. Writing `Listeners` for `Routes` would therefore remove every route.

use std::collections::{BTreeMap, BTreeSet};

use api::fields::{Lists, differences};
use model::objects::ObjectSpec;
use model::problem::excerpt;
use serde_json::Value;

/// A problem if `new` lacks a field of `stored`, and has a new unknown field in the same map.
pub(super) fn find(stored: &ObjectSpec, new: &ObjectSpec) -> Option<String> {
    if stored.document == new.document {
        return None;
    }
    let unknown = |document: &Value| {
        let paths = model::objects::ignored_fields(&new.key, &document["properties"], &document["options"]);
        BTreeSet::from_iter(paths.iter().map(|path| path.to_lowercase()))
    };
    let parent = |path: &str| path.rsplit_once('.').map(|it| it.0.to_owned());
    let [before, after] = [stored, new].map(|it| api::object_document(&api::object_spec(it)));
    let all = differences(&before, &after, Lists::ByPosition);
    // Field names are case-insensitive.
    let added =
        BTreeMap::from_iter(all.iter().filter(|it| it.1.is_none()).map(|it| (it.0.to_lowercase(), &it.0)));
    let removed =
        Vec::from_iter(all.iter().filter(|it| it.2.is_none() && !added.contains_key(&it.0.to_lowercase())));
    if added.is_empty() || removed.is_empty() {
        return None;
    }
    let (was_unknown, is_unknown) = (unknown(&before), unknown(&after));
    let ignored =
        BTreeMap::from_iter(is_unknown.iter().filter_map(|it| added.get(it)).map(|it| (parent(it), it)));
    removed.iter().filter(|it| !was_unknown.contains(&it.0.to_lowercase())).find_map(|(lost, ..)| {
        Some(format!(
            "the change replaces `{}` with the unknown field `{}`; restore the name, or remove the unknown field",
            excerpt(lost),
            excerpt(ignored.get(&parent(lost))?)
        ))
    })
}
