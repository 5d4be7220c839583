//! Flat maps of options, such as a configuration file.

use std::collections::BTreeSet;

use super::tree::{Node, Tree, Value};
use crate::problem::{Place, Problem};

/// One option of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub place: Place,
    pub key: String,
    /// Its values as text: none for null, one for a scalar, all of a list of scalars; `None` for anything else.
    pub values: Option<Vec<String>>,
}

/// The options of a document, or its problems.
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
            if let Some(remark) = node.remark.as_ref().filter(|it| it.is_refused && node.is_tagged()) {
                wrong(remark.place, remark.what.clone(), "remove the tag");
            }
        }
        settings.push(Setting { place: key.place, key: key.name.clone(), values: values(node) });
    }
    if problems.is_empty() { Ok(settings) } else { Err(problems) }
}

fn values(node: &Node) -> Option<Vec<String>> {
    let text = |node: &Node| node.as_typed().map(str::to_owned);
    match &node.value {
        Value::Null => Some(Vec::new()),
        Value::Sequence(items) => items.iter().map(text).collect(),
        _ => text(node).map(|text| vec![text]),
    }
}

#[cfg(test)]
mod tests {
    use crate::document::options;

    #[test]
    fn a_value_is_read_as_it_was_typed() {
        for written in ["5e9005997445", "m-1", "0123", "2.0", "on", "True"] {
            let settings = options("f", format!("instance: {written}\n").as_bytes()).expect(written);
            assert_eq!(settings[0].values, Some(vec![written.to_owned()]));
        }
        assert!(options("f", b"instance: !Ref machine\n").is_err());
    }
}
