//! The properties of a server. The names are those of the API.

use std::borrow::Cow;

use cloud::json::text;
use cloud::{Properties, refused, require};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use spi::Error;

/// The server to create for each member.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ServerProperties {
    /// The server type, such as `cpx22`.
    pub(crate) server_type: String,
    /// The server types to order, in this order, when Hetzner refuses `server_type`. They need its architecture. Changing them
    /// replaces no server.
    #[serde(default, rename = "FallbackTypes")]
    pub(crate) fallback_types: Vec<String>,
    /// The name of an image, or the ID of a snapshot as a string.
    pub(crate) image: String,
    /// The location, such as `fsn1`. By default, Hetzner chooses one.
    #[serde(default)]
    pub(crate) location: String,
    /// The beginning of the server's name. Defaults to the name of the group.
    #[serde(default)]
    pub(crate) name_prefix: String,
    /// A tag whose value is the server's whole name, such as `infrakit.kubernetes.node`. The value must be unique, and the same in every
    /// attempt to create one server. A server without the tag is named by `name_prefix`.
    #[serde(default)]
    pub(crate) name_tag: String,
    /// The names of SSH keys of the project.
    #[serde(default)]
    pub(crate) ssh_keys: Vec<String>,
    /// The IDs of private networks.
    #[serde(default)]
    pub(crate) networks: Vec<Id>,
    /// List no address until the server has a private one. Otherwise a new server's first address is briefly its public one.
    #[serde(default)]
    pub(crate) require_private_address: bool,
    /// The IDs of firewalls.
    #[serde(default)]
    pub(crate) firewalls: Vec<Id>,
    /// The ID of a placement group.
    pub(crate) placement_group: Option<Id>,
    /// The public addresses. By default, the server has both an IPv4 and an IPv6 address.
    pub(crate) public_net: Option<PublicNet>,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) user_data: String,
}

#[derive(Deserialize, Serialize, JsonSchema)]
pub(crate) struct PublicNet {
    /// Whether the server has a public IPv4 address.
    enable_ipv4: Option<bool>,
    /// Whether the server has a public IPv6 address.
    enable_ipv6: Option<bool>,
}

/// The ID of a resource. It may be written as a string, which is what `@depend` gives.
#[derive(Deserialize, Serialize)]
#[serde(try_from = "Value")]
pub(crate) struct Id(pub(crate) u64);

impl TryFrom<Value> for Id {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        text(&value).parse().map(Self).map_err(|_| format!("{value} is not a numeric ID"))
    }
}

impl JsonSchema for Id {
    fn schema_name() -> Cow<'static, str> {
        "Id".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": ["integer", "string"], "minimum": 0})
    }
}

impl ServerProperties {
    /// In order of preference.
    pub(crate) fn types(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.server_type).chain(&self.fallback_types)
    }
}

impl Properties for ServerProperties {
    const KIND: &'static str = "hetzner";

    fn check(&self) -> Result<(), Error> {
        require(&[("server_type", &self.server_type), ("image", &self.image)])?;
        if self.require_private_address && self.networks.is_empty() {
            return Err(refused(
                "require_private_address",
                "the server has no private network",
                "add one to `networks`",
            ));
        }
        match self.public_net {
            Some(PublicNet { enable_ipv4: Some(false), enable_ipv6: Some(false) })
                if self.networks.is_empty() =>
            {
                Err(refused(
                    "public_net",
                    "a server without any network cannot start",
                    "add a private network to `networks`",
                ))
            }
            _ => Ok(()),
        }
    }
}
