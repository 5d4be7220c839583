//! The properties of an instance: what Incus takes to create one.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use spi::Error;
use types::{Opaque, Problem};

/// The container or virtual machine to create for each instance, in the format of the Incus API.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Written {
    /// Whether to create a system container (`container`) or a virtual machine (`virtual-machine`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["container", "virtual-machine", null], "default" = "container"))]
    r#type: Option<String>,
    /// The source of the root disk, as in the Incus API, such as `{type: image, alias: debian/12}`. The
    /// `type` key is required.
    #[schemars(extend("required" = ["type"]))]
    pub(crate) source: BTreeMap<String, Value>,
    /// The Incus profiles to apply, in order. Defaults to the profile named `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) profiles: Option<Vec<String>>,
    /// Incus instance options, such as `limits.memory`. Values must be strings. The boot script or cloud-init
    /// data from the plugin in `Flavor` is merged into `cloud-init.user-data`. The key `user.infrakit` is
    /// reserved.
    #[serde(default)]
    pub(crate) config: BTreeMap<String, String>,
    /// Devices by name, in addition to those from the profiles. If a member's fixed identity in
    /// `Allocation.LogicalIDs` is an IP address, the address is assigned to a `nic` device from this map. If
    /// the map has no `nic` device, one from a profile is used.
    #[serde(default)]
    pub(crate) devices: BTreeMap<String, BTreeMap<String, String>>,
}

/// Where this plugin keeps the tags of an instance, as JSON: Incus has no settings without a value.
pub(crate) const TAGS: &str = "user.infrakit";

pub(crate) fn read(properties: &Opaque) -> Result<Written, Error> {
    let written: Written = spi::properties::read_opaque("incus", properties)?;
    let problem = |path: &str, what: String, remedy: &str| {
        let (path, remedy) = (path.to_owned(), remedy.to_owned());
        Err(Error::in_properties("incus", vec![Problem { place: None, path, what, remedy }]))
    };
    match written.r#type.as_deref() {
        None | Some("container" | "virtual-machine") => {}
        Some(other) => {
            return problem(
                "type",
                format!("unknown instance type `{other}`"),
                "write container or virtual-machine",
            );
        }
    }
    if written.source.get("type").and_then(Value::as_str).is_none() {
        return problem(
            "source.type",
            "this field is required".to_owned(),
            "use `image` to create the instance from an image",
        );
    }
    if written.config.contains_key(TAGS) {
        return problem(
            &format!("config.{TAGS}"),
            "this key is reserved for the instance's tags".to_owned(),
            "remove it",
        );
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gpu_device_reaches_the_request_unchanged() {
        let devices =
            serde_json::json!({"card": {"type": "gpu", "gputype": "physical", "pci": "0000:01:00.0"}});
        let properties = serde_json::json!({"source": {"type": "image"}, "devices": devices});
        let request = read(&Opaque::from_json(properties.to_string())).expect("they are valid");
        assert_eq!(serde_json::to_value(request).expect("JSON")["devices"], devices);
    }

    #[test]
    fn what_is_wrong_is_said_with_its_place() {
        for (properties, said) in [
            ("{}", "missing field `source`"),
            (r#"{"source": {"alias": "x"}}"#, "source.type: this field is required; use `image`"),
            (r#"{"source": {"type": "image"}, "type": "vm"}"#, "type: unknown instance type `vm`"),
            (
                r#"{"source": {"type": "image"}, "config": {"limits.cpu": 2}}"#,
                "config.limits.cpu: invalid type",
            ),
            (r#"{"source": {"type": "image"}, "config": {"user.infrakit": ""}}"#, "this key is reserved"),
            (r#"{"source": {"type": "image"}, "confg": {}}"#, "did you mean `config`?"),
        ] {
            let error = read(&Opaque::from_json(properties)).expect_err(properties);
            assert!(error.message.contains(said), "{properties}: {error}");
        }
    }
}
