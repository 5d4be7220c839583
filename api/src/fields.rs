//! Compares two specs field by field.

use std::collections::BTreeSet;

use serde_json::Value;

/// Each difference repeats its path, so a map or a list counts as one value beyond these limits.
const MAX_PATH: usize = 512;
const MAX_DIFFERENCES: usize = 10_000;

/// The path of a field, and its value in the earlier and in the later spec.
pub type Difference<'a> = (String, Option<&'a Value>, Option<&'a Value>);

/// How lists are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lists {
    /// A list is one value.
    Whole,
    /// Each position is a field, such as `Routes[0]`.
    ByPosition,
}

/// The fields in which two documents differ.
pub fn differences<'a>(before: &'a Value, after: &'a Value, lists: Lists) -> Vec<Difference<'a>> {
    let mut found = Vec::new();
    compare((String::new(), Some(before), Some(after)), lists, &mut found);
    found
}

fn compare<'a>(field: Difference<'a>, lists: Lists, found: &mut Vec<Difference<'a>>) {
    match field {
        (_, before, after) if before == after => {}
        whole if whole.0.len() > MAX_PATH || found.len() > MAX_DIFFERENCES => found.push(whole),
        (path, Some(Value::Object(before)), Some(Value::Object(after))) => {
            for name in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                compare((path, before.get(name), after.get(name)), lists, found);
            }
        }
        (path, Some(Value::Array(before)), Some(Value::Array(after)))
            if lists == Lists::ByPosition && before.len().max(after.len()) <= MAX_DIFFERENCES =>
        {
            // The items after a removed or added item have only moved.
            let prefix = before.iter().zip(after).take_while(|(old, new)| old == new).count();
            let from_end = before[prefix..].iter().rev().zip(after[prefix..].iter().rev());
            let suffix = from_end.take_while(|(old, new)| old == new).count();
            let (before, after) = (&before[..before.len() - suffix], &after[..after.len() - suffix]);
            for at in prefix..before.len().max(after.len()) {
                compare((format!("{path}[{at}]"), before.get(at), after.get(at)), lists, found);
            }
        }
        other => found.push(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_or_added_item_is_the_only_difference() {
        let (long, short) = (serde_json::json!(["a", "b", "c"]), serde_json::json!(["a", "c"]));
        assert_eq!(differences(&long, &short, Lists::ByPosition), [("[1]".to_owned(), long.get(1), None)]);
        assert_eq!(differences(&short, &long, Lists::ByPosition), [("[1]".to_owned(), None, long.get(1))]);
    }

    #[test]
    fn a_long_path_is_not_repeated_for_each_item() {
        for (key, items, expected) in [(1, 9, 9), (MAX_PATH + 1, 9, 1), (1, MAX_DIFFERENCES + 1, 1)] {
            let [before, after] = [0, 1].map(|it| serde_json::json!({"k".repeat(key): vec![it; items]}));
            assert_eq!(differences(&before, &after, Lists::ByPosition).len(), expected);
        }
    }
}
