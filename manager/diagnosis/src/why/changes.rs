//! What differs between two specs, in a few words.

use api::fields::{Difference, Lists, differences};
use serde_json::Value;

/// The most changes that are named, and the most characters of a value.
const MOST: usize = 3;
const LONGEST: usize = 24;

/// `Instance.Properties.image: "v1" -> "v2"`, for the first few values that differ, and how many more do.
pub(super) fn changes(old: &Value, new: &Value) -> Vec<String> {
    let all = differences(&old["properties"], &new["properties"], Lists::ByPosition);
    let (mut found, more) =
        (Vec::from_iter(all.iter().take(MOST).map(describe_field)), all.len().saturating_sub(MOST));
    if more > 0 {
        found.push(format!("{more} more"));
    }
    found
}

/// The same in one line, for a list of revisions. It covers an object's options too.
pub fn describe(old: &Value, new: &Value) -> String {
    let mut found = changes(old, new);
    found.extend((old["options"] != new["options"]).then(|| "options changed".to_owned()));
    if found.is_empty() { "no field changed".to_owned() } else { found.join(", ") }
}

fn describe_field((path, old, new): &Difference<'_>) -> String {
    let [old, new] =
        [old, new].map(|it| it.filter(|it| !it.is_null()).map_or("none".to_owned(), Value::to_string));
    // Long values are shown from shortly before their first difference.
    let common = old.chars().zip(new.chars()).take_while(|(a, b)| a == b).count();
    let from = if common + 4 < LONGEST { 0 } else { common - LONGEST / 3 };
    format!("{}: {} -> {}", model::problem::excerpt(path), excerpt(&old, from), excerpt(&new, from))
}

fn excerpt(text: &str, from: usize) -> String {
    let mark = |is_cut| if is_cut { "…" } else { "" };
    let shown: String = text.chars().skip(from).take(LONGEST).collect();
    format!("{}{shown}{}", mark(from > 0), mark(text.chars().count() > from + LONGEST))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_difference_late_in_a_long_value_is_shown() {
        let spec = |word: &str| json!({"properties": {"Cmd": format!("{} {word}", "x".repeat(40))}});
        assert_eq!(changes(&spec("old"), &spec("new")), [r#"Cmd: …xxxxxxx old" -> …xxxxxxx new""#]);
    }

    #[test]
    fn each_value_that_differs_is_named_by_its_place() {
        let spec = |size, image: &str| {
            json!({"properties": {
                "Allocation": {"Size": size},
                "Instance": {"Properties": {"image": image, "same": [1, 2]}},
            }})
        };
        assert_eq!(changes(&spec(3, "v1"), &spec(3, "v1")), Vec::<String>::new());
        assert_eq!(
            changes(&spec(3, "v1"), &spec(5, "v2")),
            ["Allocation.Size: 3 -> 5", r#"Instance.Properties.image: "v1" -> "v2""#]
        );
    }

    #[test]
    fn many_changes_are_counted_and_long_values_are_cut() {
        let many = json!({"properties": {"a": 1, "b": 2, "c": 3, "d": "x".repeat(99), "e": 5}});
        let none = json!({"properties": {}});
        let found = changes(&none, &many);
        assert_eq!(found, ["a: none -> 1", "b: none -> 2", "c: none -> 3", "2 more"]);
        let long = changes(&none, &json!({"properties": {"d": "x".repeat(99)}}));
        assert!(long[0].chars().count() < 40, "{long:?}");
    }
}
