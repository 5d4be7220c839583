//! What Terraform's state has: what was made, and is there as far as is known.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::machine::TERRAFORM_DATA;

/// The resources in Terraform's state, by their addresses.
#[derive(Debug, Default)]
pub(crate) struct State(BTreeMap<String, Made>);

/// One resource.
#[derive(Debug)]
pub(crate) struct Made {
    address: String,
    r#type: String,
    pub(crate) values: Value,
    /// It exists, and its creation has failed.
    pub(crate) tainted: bool,
}

/// The format of Terraform 0.12 and later, and of OpenTofu.
const FORMAT: u32 = 4;

#[derive(Deserialize)]
struct StateFile {
    version: u32,
    resources: Vec<Resource>,
}

#[derive(Deserialize)]
struct Resource {
    #[serde(default)]
    module: Option<String>,
    mode: String,
    r#type: String,
    name: String,
    instances: Vec<Instance>,
}

#[derive(Deserialize)]
struct Instance {
    #[serde(default)]
    index_key: Option<Value>,
    #[serde(default)]
    deposed: Option<String>,
    #[serde(default)]
    status: Option<String>,
    #[serde(default)]
    attributes: Value,
}

impl State {
    /// Reads a state file, or the output of `terraform state pull`. Unlike `show -json`, neither needs the schemas of the
    /// providers, which no longer match the state after an upgrade.
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let file: StateFile =
            serde_json::from_str(text).map_err(|error| format!("the state is not valid JSON: {error}"))?;
        if file.version != FORMAT {
            return Err(format!(
                "the Terraform state has format version {}, but only version {FORMAT} is supported",
                file.version
            ));
        }
        let mut all = BTreeMap::new();
        for it in file.resources.into_iter().filter(|it| it.mode == "managed") {
            let module = it.module.map(|module| format!("{module}.")).unwrap_or_default();
            for instance in it.instances.into_iter().filter(|it| it.deposed.is_none()) {
                let Instance { index_key, mut attributes, status, .. } = instance;
                let index = index_key.map(|key| format!("[{key}]")).unwrap_or_default();
                let address = format!("{module}{}.{}{index}", it.r#type, it.name);
                if it.r#type == TERRAFORM_DATA {
                    // These may have any type, which is stored beside the value.
                    for key in ["input", "output", "triggers_replace"] {
                        if let Some(value) = attributes.get_mut(key).filter(|it| it.get("type").is_some()) {
                            *value = value["value"].take();
                        }
                    }
                }
                let (r#type, tainted) = (it.r#type.clone(), status.as_deref() == Some("tainted"));
                all.insert(address.clone(), Made { address, r#type, values: attributes, tainted });
            }
        }
        Ok(State(all))
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(crate) fn get(&self, address: &str) -> Option<&Made> {
        self.0.get(address)
    }

    /// The address of a resource with this type and id, beside the one at this address.
    pub(crate) fn other(&self, address: &str, id: &str) -> Option<&String> {
        let kind = address.split('.').next();
        let is_it = |it: &&Made| Some(&*it.r#type) == kind && it.values["id"] == id && it.address != address;
        self.0.values().find(is_it).map(|it| &it.address)
    }

    pub(crate) fn has(&self, address: &str) -> bool {
        self.0.contains_key(address)
    }

    /// The addresses of the resources that have this name, whatever their type is.
    pub(crate) fn named(&self, name: &str) -> impl Iterator<Item = &String> {
        self.0.keys().filter(move |it| it.split_once('.').is_some_and(|(_, it)| it == name))
    }

    /// Whether it was made to its end.
    pub(crate) fn is_made(&self, address: &str) -> bool {
        self.get(address).is_some_and(|it| !it.tainted)
    }

    /// Whether there is anything whose provider can be asked how it is.
    pub(crate) fn can_be_refreshed(&self) -> bool {
        self.0.values().any(|it| it.r#type != TERRAFORM_DATA)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_current_resource_is_read_with_its_address() {
        let input = json!({"value": {"a": "b"}, "type": ["object", {"a": "string"}]});
        let resources = json!([
            {"mode": "managed", "type": "terraform_data", "name": "m", "instances": [
                {"status": "tainted", "attributes": {"input": input}}, {"deposed": "0123"}]},
            {"mode": "managed", "module": "module.a", "type": "x", "name": "y", "instances": [
                {"index_key": 0}, {"index_key": "k"}]},
            {"mode": "data", "type": "x", "name": "z", "instances": [{}]},
        ]);
        let file =
            |version: u32| State::read(&json!({"version": version, "resources": resources}).to_string());
        let state = file(4).expect("it is known");
        assert!(state.addresses().eq(["module.a.x.y[\"k\"]", "module.a.x.y[0]", "terraform_data.m"]));
        let machine = state.get("terraform_data.m").expect("it is there");
        assert_eq!((machine.tainted, &machine.values), (true, &json!({"input": {"a": "b"}})));
        assert!(file(5).is_err() && State::read("{}").is_err());
    }
}
