//! What is stored about each resource, from its creation until it is destroyed.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::reference;
use model::state::ObjectState;
use model::tags;
use serde_json::{Value, json};

/// The properties of a larger description are not stored, so references to them do not resolve.
const MAX_OUTPUT: usize = 64 << 10;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Record {
    /// A resource that has left the spec is still destroyed before these.
    pub(super) depends: BTreeSet<String>,
    pub(super) holds_data: bool,
    /// The description of its instance, or null before the instance is ready.
    pub(super) output: Value,
}

impl Record {
    pub(super) fn all(object: &ObjectState) -> BTreeMap<String, Self> {
        Self::named(object, object.records.keys())
    }

    pub(super) fn named<'a>(
        object: &ObjectState,
        names: impl Iterator<Item = &'a String>,
    ) -> BTreeMap<String, Self> {
        names.filter_map(|name| Some((name.clone(), Self::decode(object.records.get(name)?)))).collect()
    }

    fn decode(text: &str) -> Self {
        let mut it: Value = serde_json::from_str(text).unwrap_or_default();
        Self {
            depends: serde_json::from_value(it["Depends"].take()).unwrap_or_default(),
            holds_data: it["HoldsData"] != false,
            output: it["Output"].take(),
        }
    }

    pub(super) fn encode(&self) -> String {
        json!({"Depends": self.depends, "HoldsData": self.holds_data, "Output": self.output}).to_string()
    }

    /// Takes in a description. For the same instance, only missing values are added: a value that changed would replace the
    /// resources that refer to it.
    pub(super) fn observe(&mut self, description: Value) {
        // A resource with a fixed name has the same ID when it is created again.
        let tokens = (self.output["Tags"][tags::INTENT].as_str(), description["Tags"][tags::INTENT].as_str());
        if self.output["ID"] != description["ID"] || matches!(tokens, (Some(old), Some(new)) if old != new) {
            self.output = json!({"ID": description["ID"], "LogicalID": description["LogicalID"], "Tags": description["Tags"]});
        }
        let mut merged = self.output.clone();
        add_missing(&mut merged, description);
        // The record nests it one level deeper.
        let fits = |json: String| {
            json.len() <= MAX_OUTPUT && serde_json::from_str::<Value>(&format!("[{json}]")).is_ok()
        };
        if merged != self.output && fits(merged.to_string()) {
            self.output = merged;
        }
    }
}

fn add_missing(known: &mut Value, new: Value) {
    match (known, new) {
        (Value::Object(known), Value::Object(new)) => {
            new.into_iter().for_each(|(key, it)| add_missing(known.entry(key).or_insert(Value::Null), it));
        }
        (known, new) if reference::is_missing(known) => *known = new,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_until_the_instance_is_created_again() {
        let mut record = Record { depends: BTreeSet::new(), holds_data: false, output: Value::Null };
        for (token, subnet, recorded) in [("1", "", ""), ("1", "a", "a"), ("1", "b", "a"), ("2", "c", "c")] {
            record.observe(
                json!({"ID": "net", "Tags": {tags::INTENT: token}, "Properties": {"Subnet": subnet}}),
            );
            assert_eq!(record.output["Properties"]["Subnet"], recorded);
        }
    }
}
