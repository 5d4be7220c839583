//! Tags in the requests and responses of AWS, and their limits.

use serde_json::{Value, json};
use types::Problem;
use types::problem::excerpt;
use types::tags::Tags;

use crate::shapes::problem;
use crate::wire::{items, text};

const MAX_TAGS: usize = 50;
const MAX_KEY: usize = 127;
const MAX_VALUE: usize = 256;
/// The room for the tags that the managers and the plugin add.
pub(crate) const RESERVED: usize = 12;

/// Reads a list of `{Key, Value}`, or a map. The tags that AWS itself sets are left out, because they cannot be written back.
pub(crate) fn read(tags: &Value) -> Tags {
    let listed = items(tags).iter().map(|it| (text(&it["Key"]), text(&it["Value"])));
    let mapped = tags.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), text(value)));
    listed
        .chain(mapped)
        .filter(|(key, _)| !key.starts_with("aws:"))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// A list of `{Key, Value}`.
pub(crate) fn list(tags: &Tags) -> Value {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

/// Removes the `TagSpecifications` of one resource type from an EC2 request, and returns their tags.
pub(crate) fn take_specified(input: &mut Value, resource_type: &str) -> Tags {
    let Some(all) = input.get_mut("TagSpecifications").and_then(Value::as_array_mut) else {
        return Tags::new();
    };
    all.extract_if(.., |it| it["ResourceType"] == resource_type).flat_map(|it| read(&it["Tags"])).collect()
}

/// Makes an EC2 request set these tags at creation.
pub(crate) fn specify(input: &mut Value, resource_type: &str, tags: &Tags) {
    let mut merged = take_specified(input, resource_type);
    merged.extend(tags.clone());
    let own = json!({"ResourceType": resource_type, "Tags": list(&merged)});
    input["TagSpecifications"] = items(&input["TagSpecifications"]).iter().cloned().chain([own]).collect();
}

/// The EC2 filters for these tags. `*` and `?` in a value match more, so the result must be compared again.
pub(crate) fn filters(tags: &Tags) -> Vec<Value> {
    tags.iter()
        .map(|(key, value)| json!({"Name": format!("tag:{key}"), "Values": [value.replace('\\', "*")]}))
        .collect()
}

/// Checks tags against the limits of AWS, with room for `reserved` more.
pub(crate) fn check(tags: &Tags, reserved: usize, problems: &mut Vec<Problem>) {
    if tags.len() + reserved > MAX_TAGS {
        let own = if reserved > 0 {
            format!(", of which InfraKit needs {reserved}")
        } else {
            " with those of the flavor and InfraKit".into()
        };
        let what = format!("there are {} tags, and AWS allows {MAX_TAGS}{own}", tags.len());
        problems.push(problem("Tags", what, format!("remove {} tags", tags.len() + reserved - MAX_TAGS)));
    }
    for (key, value) in tags.iter().take(MAX_TAGS) {
        let path = format!("Tags.{}", excerpt(key));
        if !(1..=MAX_KEY).contains(&key.chars().count()) || key.to_lowercase().starts_with("aws:") {
            problems.push(problem(
                &path,
                "AWS does not accept this key",
                format!("use 1 to {MAX_KEY} characters, without the prefix `aws:`"),
            ));
        } else if value.chars().count() > MAX_VALUE {
            problems.push(problem(
                &path,
                format!("the value has {} characters, and the limit is {MAX_VALUE}", value.chars().count()),
                "shorten it",
            ));
        } else if [key, value].iter().any(|it| it.contains(char::is_control)) {
            // One such tag could make the XML of every listing unreadable.
            problems.push(problem(
                &path,
                "the tag contains a control character, such as a line break",
                "remove that character",
            ));
        }
    }
}

/// The same for the complete tags of a call.
pub(crate) fn checked(tags: &Tags) -> Result<(), spi::Error> {
    let mut problems = Vec::new();
    check(tags, 0, &mut problems);
    crate::shapes::none_of(problems)
}
