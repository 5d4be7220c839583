//! Variables as the tree of values that tools read and change: `a/b` is `b` in `a`.

use std::collections::{BTreeMap, BTreeSet};

use api::proto as pb;
use model::LogIndex;
use model::command::VariablesVersion;
use serde_json::{Map, Value};

/// How many parts a name has at most here; the last one has the rest. Whoever reads JSON refuses what is much deeper.
const DEEPEST: usize = 64;

fn parts(key: &str) -> impl Iterator<Item = &str> {
    key.splitn(DEEPEST, '/')
}

/// All variables. A value that is JSON is what it says, and any other is a text.
pub(super) fn tree(variables: &[pb::Variable]) -> Value {
    let mut tree = Value::Object(Map::new());
    for variable in variables {
        let mut here = &mut tree;
        for part in parts(&variable.key) {
            // One that has a value of its own has those below it only.
            if !here.is_object() {
                *here = Value::Object(Map::new());
            }
            here = &mut here[part];
        }
        *here = value_of(&variable.value);
    }
    tree
}

/// The version of those that are set.
pub(super) fn version(variables: &[pb::Variable]) -> VariablesVersion {
    VariablesVersion::of(variables.iter().filter(|it| !it.default).map(|it| LogIndex(it.index)))
}

/// What has to change so that these variables are the proposed tree. Each only while it is as it is known here.
pub(super) fn changes(variables: &[pb::Variable], proposed: &Value) -> Vec<pb::VariableChange> {
    let before = tree(variables);
    let set = || variables.iter().filter(|it| !it.default);
    let index = |key: &str| Some(set().find(|it| it.key == key).map_or(0, |it| it.index));
    // A map that is the value of one variable stays that.
    let has_below =
        |key: &str| set().any(|it| it.key.strip_prefix(key).is_some_and(|rest| rest.starts_with('/')));
    let is_whole = |it: &&pb::Variable| value_of(&it.value).is_object() && !has_below(&it.key);
    let whole: BTreeSet<&str> = set()
        .filter(is_whole)
        .map(|it| &*it.key)
        .filter(|key| at(proposed, key).is_some_and(is_inner))
        .collect();
    let mut changes = BTreeMap::new();
    for it in set().filter(|it| at(&before, &it.key) != at(proposed, &it.key)) {
        let is_hidden = has_below(&it.key) && !value_of(&it.value).is_object();
        match at(proposed, &it.key) {
            Some(value) if whole.contains(&*it.key) => {
                drop(changes.insert(it.key.clone(), Some(value.to_string())))
            }
            // It is not in the tree, because of those below it: nobody has changed it.
            Some(value) if is_inner(value) && is_hidden => {}
            // Where there is a map now, its parts are variables.
            Some(value) if !is_inner(value) => {}
            Some(_) | None => drop(changes.insert(it.key.clone(), None)),
        }
    }
    let removed: Vec<String> =
        changes.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| format!("{key}/")).collect();
    let mut leaves = Vec::new();
    collect(proposed, "", &whole, &mut leaves);
    for (key, value) in leaves {
        let was_in_removed = removed.iter().any(|it| key.starts_with(it.as_str()));
        if was_in_removed || at(&before, &key) != Some(value) {
            changes.insert(key, Some(text_of(value)));
        }
    }
    let change =
        |(key, value): (String, Option<String>)| pb::VariableChange { if_index: index(&key), key, value };
    changes.into_iter().map(change).collect()
}

/// A number that would be written in another way is a text, such as the version `1.10`.
fn value_of(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(Value::Number(number)) if number.to_string() != text => Value::from(text),
        Ok(value) => value,
        Err(_) => Value::from(text),
    }
}

/// A value as a variable has it: a text that would be read as something else is JSON.
fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) if value_of(text) == *value => text.clone(),
        other => other.to_string(),
    }
}

fn is_inner(value: &Value) -> bool {
    value.as_object().is_some_and(|it| !it.is_empty())
}

fn at<'a>(tree: &'a Value, key: &str) -> Option<&'a Value> {
    parts(key).try_fold(tree, |here, part| here.get(part))
}

/// The values below this one that are no maps, or empty ones, by their names. What is one variable as a whole is left out.
fn collect<'a>(
    value: &'a Value,
    prefix: &str,
    whole: &BTreeSet<&str>,
    leaves: &mut Vec<(String, &'a Value)>,
) {
    for (part, value) in value.as_object().into_iter().flatten() {
        let key = format!("{prefix}{part}");
        if whole.contains(&*key) {
            continue;
        }
        if is_inner(value) {
            collect(value, &format!("{key}/"), whole, leaves);
        } else {
            leaves.push((key, value));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn variables(all: &[(&str, &str)]) -> Vec<pb::Variable> {
        let variable = |(n, (key, value)): (usize, &(&str, &str))| pb::Variable {
            key: (*key).into(),
            value: (*value).into(),
            index: n as u64 + 1,
            default: key.starts_with("infrakit/"),
        };
        all.iter().enumerate().map(variable).collect()
    }

    #[test]
    fn variables_are_a_tree_by_the_slashes_in_their_names() {
        let all = variables(&[("a/b", "1"), ("a/c", "hello"), ("d", "x"), ("d/e", "[1]"), ("f", "\"1\"")]);
        assert_eq!(tree(&all), json!({"a": {"b": 1, "c": "hello"}, "d": {"e": [1]}, "f": "1"}));
    }

    #[test]
    fn a_change_of_any_variable_is_another_version() {
        let all = variables(&[("a", "1"), ("b", "2"), ("c", "3")]);
        for without in 0..3 {
            let mut left = all.clone();
            let removed = left.remove(without);
            assert_ne!(version(&left), version(&all));
            left.push(pb::Variable { index: 9, ..removed });
            assert_ne!(version(&left), version(&all), "it was written again");
        }
        assert_eq!(version(&variables(&[("infrakit/x", "default")])), version(&[]));
    }

    #[test]
    fn nobody_loses_a_variable_that_he_did_not_change() {
        let changed = |all: &[(&str, &str)], path: &str, value: Value| {
            let all = variables(all);
            let mut proposed = tree(&all);
            *path.split('/').fold(&mut proposed, |here, part| &mut here[part]) = value;
            let changes = changes(&all, &proposed);
            changes.into_iter().map(|it| (it.key, it.value)).collect::<Vec<_>>()
        };
        let set = |key: &str, value: &str| vec![(key.to_owned(), Some(value.to_owned()))];
        // `region` is hidden by `region/zone`.
        let hidden = [("region", "eu"), ("region/zone", "x")];
        assert_eq!(changed(&hidden, "region/zone", json!("y")), set("region/zone", "y"));
        // One variable with a map stays one.
        let app = [("app", r#"{"port": 80, "name": "x"}"#)];
        assert_eq!(changed(&app, "app/port", json!(81)), set("app", r#"{"name":"x","port":81}"#));
        // A text that looks like a number is what was written.
        let version = [("version", "1.10"), ("sha", "1234e5"), ("count", "7")];
        assert_eq!(tree(&variables(&version)), json!({"version": "1.10", "sha": "1234e5", "count": 7}));
        assert_eq!(changed(&version, "sha", json!("7")), set("sha", "\"7\""));
    }

    /// Whatever was there, and whatever is proposed: applied to the variables, the changes make the tree be that.
    #[test]
    fn the_changes_make_the_tree_be_what_was_proposed() {
        let forms = [
            json!({}),
            json!({"a": 1}),
            json!({"a": "1"}),
            json!({"a": {"b": 1}}),
            json!({"a": {"b": {"c": null}, "d": "x y"}}),
            json!({"a": {"b": {}, "d": [1, {"e": 2}]}}),
            json!({"b": 1, "a": {"b": 1}}),
        ];
        let stored = [
            variables(&[]),
            variables(&[("a", "1")]),
            variables(&[("a", "{\"b\":1,\"d\":2}")]),
            variables(&[("a", "{\"b\":1}"), ("a/b", "7"), ("b", "text")]),
            variables(&[("a", "hidden"), ("a/b/c", "null"), ("a/d", "x y")]),
            variables(&[("a/b", "1"), ("infrakit/most", "none")]),
        ];
        for before in &stored {
            let defaults: Vec<_> = before.iter().filter(|it| it.default).cloned().collect();
            for form in &forms {
                let mut proposed = form.clone();
                // A client sends back all that it was shown.
                for (key, value) in tree(&defaults).as_object().expect("a map") {
                    proposed[key] = value.clone();
                }
                let mut after: BTreeMap<String, pb::Variable> =
                    before.iter().map(|it| (it.key.clone(), it.clone())).collect();
                for it in changes(before, &proposed) {
                    let was = after.get(&it.key).filter(|it| !it.default).map_or(0, |it| it.index);
                    assert_eq!(it.if_index, Some(was), "{}", it.key);
                    match it.value {
                        Some(value) => {
                            let index = 99;
                            let set = pb::Variable { key: it.key.clone(), value, index, default: false };
                            after.insert(it.key, set);
                        }
                        None => drop(after.remove(&it.key).expect("it is there")),
                    }
                }
                let after: Vec<_> = after.into_values().collect();
                assert_eq!(tree(&after), proposed, "{before:?}");
                assert_eq!(changes(&after, &proposed), []);
            }
        }
    }
}
