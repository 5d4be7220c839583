//! Prints the fields that a plan changes.

use std::collections::BTreeMap;

use api::proto as pb;
use serde_json::{Value, json};
use similar::{ChangeTag, TextDiff};

use super::manifests;
use crate::output;
use crate::report::Failure;

/// The changed fields by KIND/NAME.
pub(super) struct Fields<'a>(BTreeMap<&'a str, &'a [pb::FieldChange]>);

impl<'a> Fields<'a> {
    pub(super) fn of(all: &'a [pb::FieldChange]) -> Self {
        Self(all.chunk_by(|one, next| one.name == next.name).map(|it| (it[0].name.as_str(), it)).collect())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn print(&self, name: &str) -> Result<(), Failure> {
        self.0
            .get(name)
            .copied()
            .unwrap_or_default()
            .iter()
            .flat_map(lines)
            .try_for_each(|it| output::line(&it))
    }
}

/// A text of several lines, such as a script, is compared line by line.
fn lines(pb::FieldChange { path, before, after, .. }: &pb::FieldChange) -> Vec<String> {
    if let Some(objects) =
        before.as_ref().zip(after.as_ref()).and_then(|(old, new)| manifests::changed_objects(old, new))
    {
        return [format!("  ~ {path}:")]
            .into_iter()
            .chain(objects.iter().map(|it| format!("      {it}")))
            .collect();
    }
    let [before, after] = &[before, after].map(|it| it.as_deref().map(manifests::with_names));
    let text = |json: &str| serde_json::from_str::<String>(json).ok().filter(|it| it.contains('\n'));
    match (before, after) {
        (Some(before), Some(after)) => match text(before).zip(text(after)) {
            Some((before, after)) => {
                let diff = TextDiff::from_lines(&before, &after);
                let changed = diff.iter_all_changes().filter(|it| it.tag() != ChangeTag::Equal);
                let changed =
                    changed.map(|it| format!("      {} {}", it.tag(), it.value().trim_end_matches('\n')));
                [format!("  ~ {path}:")].into_iter().chain(changed).collect()
            }
            None => vec![format!("  ~ {path}: {before} -> {after}")],
        },
        (Some(before), None) => vec![format!("  - {path}: {before}")],
        (None, after) => after.iter().map(|it| format!("  + {path}: {it}")).collect(),
    }
}

/// A side that lacks the field is left out, so that it differs from null.
pub(super) fn as_json(it: &pb::FieldChange) -> Value {
    let mut field = json!({"name": it.name, "path": it.path});
    for (side, value) in [("before", &it.before), ("after", &it.after)] {
        if let Some(value) = value {
            field[side] = serde_json::from_str(value).unwrap_or_default();
        }
    }
    field
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_lines_of_a_script_are_shown() {
        let [before, after] = ["a\nb\nc\n", "a\nB\nc\n"].map(|it| Some(json!(it).to_string()));
        let field = pb::FieldChange { path: "Init".into(), before, after, ..Default::default() };
        assert_eq!(lines(&field), ["  ~ Init:", "      - b", "      + B"]);
    }
}
