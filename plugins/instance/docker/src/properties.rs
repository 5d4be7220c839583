//! The properties of an instance, read so that nothing in them is dropped.

use std::collections::BTreeMap;

use bollard::models::{ContainerCreateBody, HostConfig};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::Opaque;
use types::tags::Tags;

/// The parsed properties of an instance.
pub(crate) struct Properties {
    pub(crate) tags: Tags,
    pub(crate) config: ContainerCreateBody,
    pub(crate) host_config: HostConfig,
    pub(crate) networks: Vec<Network>,
    pub(crate) pull_policy: PullPolicy,
    pub(crate) static_address: bool,
}

#[derive(Deserialize, JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PullPolicy {
    #[default]
    IfNotPresent,
    Always,
    Never,
}

/// A Docker network to connect the container to. The network is created if it does not exist.
#[derive(Deserialize, JsonSchema, Debug, Clone, Default)]
pub(crate) struct Network {
    /// The name of the network.
    #[serde(rename = "Name")]
    pub(crate) name: String,
    /// The network driver, used only if the plugin creates the network. Defaults to Docker Engine's default
    /// driver.
    #[serde(rename = "Driver", default)]
    pub(crate) driver: String,
    /// The subnet in CIDR notation, such as `10.0.0.0/24`, used only if the plugin creates the network. If
    /// the plugin creates the first network in the list and `Allocation.LogicalIDs` contains IP addresses,
    /// that network must have a `Subnet`. By default, Docker Engine chooses a subnet.
    #[serde(rename = "Subnet", default)]
    pub(crate) subnet: Option<String>,
    /// The part of `Subnet` from which dynamic addresses are assigned, in CIDR notation, used only if the
    /// plugin creates the network. IP addresses in `Allocation.LogicalIDs` must be outside this range.
    /// Defaults to the upper half of `Subnet`.
    #[serde(rename = "IPRange", default)]
    pub(crate) ip_range: Option<String>,
}

/// The container to create for each instance, in the format of the Docker Engine API.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Written {
    /// Labels to add to every container. If InfraKit or the plugin in `Flavor` sets a tag with the same key,
    /// that tag takes precedence.
    #[serde(rename = "Tags", default)]
    tags: Option<BTreeMap<String, String>>,
    /// The container configuration, with the fields of the Docker Engine API's create-container request, such
    /// as `Image`, `Cmd`, `Env` and `Labels`. `Image` is required.
    #[serde(rename = "Config")]
    #[schemars(schema_with = "crate::reflect::config")]
    config: ContainerCreateBody,
    /// The host configuration, with the fields of `HostConfig` in the Docker Engine API, such as `Memory`,
    /// `Binds`, `PortBindings` and `RestartPolicy`. Omitted fields have Docker Engine's defaults.
    #[serde(rename = "HostConfig", default)]
    #[schemars(schema_with = "crate::reflect::host_config")]
    host_config: Option<HostConfig>,
    /// Networks to connect the container to. Missing networks are created. If a member's fixed identity in
    /// `Allocation.LogicalIDs` is an IP address, the container gets that address on the first network in this
    /// list.
    #[serde(rename = "NetworkAttachments", default)]
    networks: Option<Vec<Network>>,
    /// When to pull `Config.Image`. `IfNotPresent` pulls it if the host does not have it. `Always` pulls it before each
    /// container is created, and fails if the registry is unreachable. `Never` uses only images that are on the host.
    #[serde(rename = "PullPolicy", default)]
    #[schemars(extend("default" = "IfNotPresent"))]
    pull_policy: Option<PullPolicy>,
    /// Give each container a free IPv4 address that it keeps until it is removed. The address is in the network that
    /// `HostConfig.NetworkMode` names, which must have been created with a subnet.
    #[serde(rename = "StaticAddress", default)]
    static_address: bool,
}

/// Whether every engine has this network. Such a network allows no fixed addresses.
pub(crate) fn is_predefined(name: &str) -> bool {
    matches!(name, "bridge" | "host" | "none" | "default")
}

pub(crate) fn read(properties: &Opaque) -> Result<Properties, Error> {
    let refused = |why: String| Error::invalid(format!("docker properties: {why}"));
    let value = serde_json::from_str(properties.as_json()).map_err(|error| refused(error.to_string()))?;
    let written: Written = spi::properties::read(value, &place)
        .map_err(|problems| Error::in_properties("docker properties", problems))?;
    if written.config.host_config.is_some() {
        return Err(refused(
            "Config.HostConfig: `HostConfig` would be ignored inside `Config`; move it to the top level, \
             next to `Config`"
                .to_owned(),
        ));
    }
    if written.config.image.as_deref().is_none_or(str::is_empty) {
        return Err(Error::invalid("docker: Config.Image is missing"));
    }
    let networks = written.networks.unwrap_or_default();
    if networks.iter().any(|network| network.name.is_empty()) {
        return Err(Error::invalid("docker: every entry of NetworkAttachments needs a Name"));
    }
    let mode = written.host_config.as_ref().and_then(|it| it.network_mode.as_deref()).unwrap_or_default();
    if written.static_address && (mode.is_empty() || is_predefined(mode) || mode.starts_with("container:")) {
        return Err(Error::invalid(
            "docker: StaticAddress requires a user-defined network; set HostConfig.NetworkMode to its name",
        ));
    }
    Ok(Properties {
        tags: written.tags.unwrap_or_default(),
        config: written.config,
        host_config: written.host_config.unwrap_or_default(),
        networks,
        pull_policy: written.pull_policy.unwrap_or_default(),
        static_address: written.static_address,
    })
}

/// Where a field belongs that stands at a wrong place.
fn place(path: &str, field: &str) -> Option<String> {
    let homes = [
        ("", spi::properties::fields_of::<Written>()),
        ("Config", spi::properties::fields_of::<ContainerCreateBody>()),
        ("HostConfig", spi::properties::fields_of::<HostConfig>()),
    ];
    if !homes.iter().any(|(home, _)| *home == path) {
        return None;
    }
    let (home, _) = homes.iter().find(|(home, fields)| *home != path && fields.contains(&field))?;
    Some(if home.is_empty() {
        format!("move it to the top level, next to `{path}`")
    } else {
        format!("move it into `{home}`")
    })
}

#[cfg(test)]
mod tests {
    use spi::Class;

    use super::*;

    #[test]
    fn what_is_wrong_with_properties_is_said_at_the_door() {
        for (properties, said) in [
            ("null", "docker properties"),
            ("{}", "missing field `Config`"),
            (r#"{"Config":{}}"#, "Config.Image is missing"),
            (
                r#"{"Config":{"Image":"x"},"HostConfigs":{}}"#,
                "unknown field `HostConfigs`; did you mean `HostConfig`?",
            ),
            (r#"{"Config":{"Image":"x"},"NetworkAttachments":[{"Name":""}]}"#, "needs a Name"),
            (r#"{"Config":{"Image":"x"},"StaticAddress":true}"#, "set HostConfig.NetworkMode"),
            (
                r#"{"Config":{"Image":"x","HostConfig":{"Memory":67108864}}}"#,
                "Config.HostConfig: `HostConfig` would be ignored inside `Config`",
            ),
            (
                r#"{"Config":{"Image":"x","Enviroment":["A=b"]}}"#,
                "Config.Enviroment: unknown field `Enviroment`; remove it; no known field has a similar name",
            ),
            (
                r#"{"Config":{"Image":"x","Enf":["A=b"]}}"#,
                "Config.Enf: unknown field `Enf`; did you mean `Env`?",
            ),
            (
                r#"{"Config":{"Image":"x","Memory":1}}"#,
                "Config.Memory: unknown field `Memory`; move it into `HostConfig`",
            ),
            (
                r#"{"Config":{"Image":"x"},"HostConfig":{"Env":[]}}"#,
                "HostConfig.Env: unknown field `Env`; move it into `Config`",
            ),
            (r#"{"Config":{"Image":"x"},"Env":[]}"#, "Env: unknown field `Env`; move it into `Config`"),
            (r#"{"Config":{"Image":"x"},"HostConfig":{"memry":1}}"#, "did you mean `Memory`?"),
            (
                r#"{"Config":{"Image":"x"},"HostConfig":{"RestartPolicy":{"Nam":"always"}}}"#,
                "HostConfig.RestartPolicy.Nam: unknown field `Nam`; did you mean `Name`?",
            ),
            (
                r#"{"Config":{"Image":"x"},"HostConfig":{"Mounts":[{"Target":"/a"},{"Sauce":"/b"}]}}"#,
                "HostConfig.Mounts[1].Sauce: unknown field `Sauce`; did you mean `Source`?",
            ),
            (
                r#"{"Config":{"Image":"x"},"NetworkAttachments":[{"Name":"n","Subnett":"10.0.0.0/8"}]}"#,
                "NetworkAttachments[0].Subnett: unknown field `Subnett`; did you mean `Subnet`?",
            ),
            (r#"{"Config":{"Image":"x","Env":"A=b"}}"#, "Config.Env: invalid type: string \"A=b\""),
            (r#"{"Config":{"Image":"x"},"HostConfig":{"Memory":"64m"}}"#, "HostConfig.Memory: invalid type"),
            (
                r#"{"Config":{"Image":"x"},"HostConfig":{"RestartPolicy":{"Name":"allways"}}}"#,
                "HostConfig.RestartPolicy.Name: unknown value `allways`",
            ),
            (r#"{"Config":["x"]}"#, "Config: invalid type: a list"),
        ] {
            let error = read(&Opaque::from_json(properties)).map(drop).expect_err(properties);
            assert!(error.message.contains(said), "{properties}: {error}");
            assert_eq!(error.class, Class::InvalidSpec);
        }
        let two = r#"{"Config":{"Image":"x","Enf":[]},"HostConfig":{"Memroy":1}}"#;
        let error = read(&Opaque::from_json(two)).map(drop).expect_err("two mistakes");
        assert!(error.message.contains("`Enf`") && error.message.contains("`Memroy`"), "{error}");
    }

    #[test]
    fn what_is_known_is_read_to_its_last_field() {
        let written = r#"{
            "Tags": {"any key": "v"},
            "Config": {"Image": "x", "Env": ["A=b"], "Labels": {"any.key": "v"}, "ExposedPorts": {"80/tcp": {}},
                "Healthcheck": {"Test": ["CMD", "x"], "Interval": 1000000000}, "Entrypoint": null,
                "Volumes": {"/v": {}}, "StopTimeout": 3},
            "HostConfig": {"Memory": 67108864, "PortBindings": {"80/tcp": [{"HostPort": "8080"}], "81/tcp": null},
                "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}, "Sysctls": {"net.x": "1"},
                "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}], "LogConfig": {"Type": "none", "Config": {"a": "b"}}},
            "NetworkAttachments": [{"Name": "n", "Driver": "bridge", "Subnet": "10.0.0.0/24"}]
        }"#;
        let read = read(&Opaque::from_json(written)).expect("all of it is known");
        let config = serde_json::to_value(&read.config).expect("JSON");
        assert_eq!(config["Labels"]["any.key"], "v");
        assert_eq!(config["ExposedPorts"]["80/tcp"], serde_json::json!({}));
        assert_eq!(config["Healthcheck"]["Interval"], 1_000_000_000);
        let host = serde_json::to_value(&read.host_config).expect("JSON");
        assert_eq!(host["Memory"], 67_108_864);
        assert_eq!(host["PortBindings"]["80/tcp"][0]["HostPort"], "8080");
        assert_eq!(host["RestartPolicy"]["MaximumRetryCount"], 3);
        assert_eq!(host["LogConfig"]["Config"]["a"], "b");
        assert_eq!(read.networks[0].subnet.as_deref(), Some("10.0.0.0/24"));
    }
}
