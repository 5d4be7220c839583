//! Flat maps of options, such as a configuration file.

use std::collections::BTreeSet;

use super::tree::{Node, Remark, Tree, Value};
use crate::problem::{Place, Problem};

/// One option of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub place: Place,
    pub key: String,
    /// Its values as text: none for null, one for a scalar, all of a list of scalars; `None` for anything else.
    pub values: Option<Vec<String>>,
}

/// The options of a document, or everything on which readers of YAML do not agree.
pub(super) fn decode(tree: &Tree) -> Result<Vec<Setting>, Vec<Problem>> {
    let entries = match &tree.root.value {
        Value::Mapping(entries) => entries,
        _ => {
            return Err(vec![Problem {
                place: Some(tree.root.place),
                path: String::new(),
                what: format!("expected a map of options, found {}", tree.root.value.kind()),
                remedy: "write one `OPTION: VALUE` per line".to_owned(),
            }]);
        }
    };
    let mut problems = Vec::new();
    let mut settings: Vec<Setting> = Vec::new();
    let mut seen = BTreeSet::new();
    for (key, node) in entries {
        let mut wrong = |place, what: String, remedy: &str| {
            let path = key.name.clone();
            problems.push(Problem { place: Some(place), path, what, remedy: remedy.to_owned() });
        };
        if !seen.insert(&key.name) {
            wrong(key.place, format!("`{}` is repeated", key.name), "remove the duplicate");
        }
        let inner = match &node.value {
            Value::Sequence(items) => items.iter().collect(),
            _ => Vec::new(),
        };
        for node in std::iter::once(node).chain(inner) {
            if let Some(remark) = node.remark.as_ref().filter(|it| it.is_refused && !is_one_text(node, it)) {
                wrong(
                    remark.place,
                    remark.what.clone(),
                    "quote the value if it is a string, or write `true`, `false` or a decimal number",
                );
            }
        }
        settings.push(Setting { place: key.place, key: key.name.clone(), values: values(node) });
    }
    if problems.is_empty() { Ok(settings) } else { Err(problems) }
}

fn values(node: &Node) -> Option<Vec<String>> {
    match &node.value {
        Value::Null => Some(Vec::new()),
        Value::Sequence(items) => items.iter().map(|it| text(&it.value)).collect(),
        _ => text(&node.value).map(|text| vec![text]),
    }
}

/// Whether both meanings are the same text, which is all that an option has: the name `5e9005997445` of a machine is a number for
/// some.
fn is_one_text(node: &Node, remark: &Remark) -> bool {
    let (newer, older) = (text(&node.value), remark.older.as_ref().map(text));
    newer.is_some() && older == Some(newer)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Bool(it) => Some(it.to_string()),
        Value::Number(number) => Some(number.clone()),
        Value::String(text) => Some(text.clone()),
        Value::Null | Value::Sequence(_) | Value::Mapping(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::draft::options;

    #[test]
    fn a_name_that_some_take_for_a_number_is_a_name() {
        for (written, read) in [
            ("5e9005997445", Some("5e9005997445")),
            ("\"0123\"", Some("0123")),
            ("m-1", Some("m-1")),
            // Octal for some.
            ("0123", None),
            ("on", None),
        ] {
            let settings = options("f", format!("instance: {written}\n").as_bytes());
            let value = settings.ok().map(|it| it[0].values.clone().expect("a text").remove(0));
            assert_eq!(value.as_deref(), read, "{written}");
        }
    }
}
