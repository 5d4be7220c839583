//! The names that flavors and the boot service share.

use serde_json::Value;

use crate::part::Opaque;

/// The flavor property that turns the boot service on. The managers read it themselves, also inside a `combo`.
pub const PROPERTY: &str = "BootService";

/// The name of a boot step that fails only if a download site refuses the machine's address, so that another machine may succeed.
pub const ADDRESS_CHECK: &str = "check the download sites";

/// The name of an empty boot step that stands for the step by which a machine joins. The machine fetches that step when it gets there.
pub const DEFERRED_STEP: &str = "wait for the cluster";

/// A variable that exists until the first machine of `cluster create` has finished its boot. Meanwhile the other machines are created
/// and install their software, but none joins.
pub const FOUNDING: &str = "infrakit.founding";

/// Every value of [`PROPERTY`] in a flavor's properties. A valid spec has at most one.
pub fn settings_in(properties: &Opaque) -> Vec<Value> {
    let mut found = Vec::new();
    if has_name(properties, PROPERTY) {
        collect(serde_json::from_str(properties.as_json()).unwrap_or_default(), &mut found);
    }
    found
}

/// Whether these flavor properties have `BootService.Manager`.
pub fn runs_manager(properties: &Opaque) -> bool {
    let is_manager =
        |(key, value): (&String, &Value)| key.eq_ignore_ascii_case("Manager") && value.is_object();
    has_name(properties, "Manager")
        && settings_in(properties).iter().filter_map(Value::as_object).flatten().any(is_manager)
}

/// Avoids parsing the properties of most groups. Plugins accept names in any case.
fn has_name(properties: &Opaque, name: &str) -> bool {
    properties.as_json().split('"').any(|it| it.eq_ignore_ascii_case(name))
}

fn collect(value: Value, found: &mut Vec<Value>) {
    match value {
        Value::Array(items) => items.into_iter().for_each(|it| collect(it, found)),
        Value::Object(fields) => {
            for (key, value) in fields {
                match key.eq_ignore_ascii_case(PROPERTY) && value.is_object() {
                    true => found.push(value),
                    false => collect(value, found),
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_property_counts_and_not_text_that_resembles_it() {
        for (json, settings, manager) in [
            (r#"{"BootService":{}}"#, 1, false),
            (r#"[{"Plugin":"vanilla","Properties":{"bootservice":{"MANAGER":{}}}}]"#, 1, true),
            (r#"{"BootService":{"Manager":null},"Manager":{}}"#, 1, false),
            (r#"{"Tags":{"BootService":"Manager"},"Init":["{\"BootService\":{\"Manager\":{}}}"]}"#, 0, false),
        ] {
            let properties = Opaque::from_json(json);
            assert_eq!(
                (settings_in(&properties).len(), runs_manager(&properties)),
                (settings, manager),
                "{json}"
            );
        }
    }
}
