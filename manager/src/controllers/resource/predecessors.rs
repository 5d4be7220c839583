//! The instances that wait for their replacements.
//!
//! To create a replacement first, the old instance moves with its group and its record to the name `NAME/1`. No spec can have such a
//! name, so the instance is destroyed like any resource that has left the spec, but only when nothing needs it any more.

use std::collections::BTreeMap;

/// The resource that a record belongs to.
pub(super) fn resource_of(record: &str) -> &str {
    record.split('/').next().unwrap_or(record)
}

/// The names of the predecessors of a resource, oldest first.
pub(super) fn of<'a, T>(
    name: &str,
    all: &'a BTreeMap<String, T>,
) -> impl Iterator<Item = &'a str> + use<'a, T> {
    all.range(format!("{name}/")..format!("{name}0")).map(|(it, _)| it.as_str())
}

pub(super) fn free_name<T>(name: &str, records: &BTreeMap<String, T>) -> String {
    (1..=records.len())
        .map(|it| format!("{name}/{it}"))
        .find(|it| !records.contains_key(it))
        .unwrap_or_default()
}
