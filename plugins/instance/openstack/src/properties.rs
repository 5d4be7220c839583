//! The properties of a server, and its tags as Nova's metadata.

use cloud::Properties;
use kit::boot;
use kit::tags::Codec;
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::Problem;
use types::problem::excerpt;
use types::tags::Tags;

const KEYS: Codec =
    Codec { allows: |c| c.is_ascii_alphanumeric() || "-_:. ".contains(c), escape: ':', max_length: 255 };
/// Nova's database stores no character of four bytes.
const VALUES: Codec = Codec { allows: |c| c.len_utf8() < 4 && !c.is_control(), escape: '%', max_length: 255 };
/// Nova's default quota, and the room in it for the tags of the managers.
const MAX_TAGS: usize = 128;
const RESERVED_TAGS: usize = 8;
/// Nova's limit is 65,535 bytes after base64.
pub(crate) const MAX_USER_DATA: usize = 65_535 / 4 * 3;
const MAX_NETWORKS: usize = 16;

/// The Nova server to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServerProperties {
    /// The name or ID of the image to boot. A name is replaced with the image's ID when the spec is applied.
    pub(crate) image: String,
    /// The name or ID of the Nova flavor, which sets the server's processors, memory and disk. It is unrelated to InfraKit's
    /// flavor plugins.
    pub(crate) flavor: String,
    /// The names or IDs of the networks to connect the server to. If a member's logical ID is an IP address, the member gets that
    /// address in the first network. By default, Nova chooses the network.
    #[serde(default)]
    pub(crate) networks: Vec<String>,
    /// The names or IDs of the security groups. Defaults to the project's group `default`.
    #[serde(default)]
    pub(crate) security_groups: Vec<String>,
    /// The name of an SSH key pair to install on the server.
    pub(crate) key_name: Option<String>,
    /// The availability zone. By default, Nova chooses.
    pub(crate) availability_zone: Option<String>,
    /// The ID of a Nova server group, for example one that keeps members on different hosts.
    pub(crate) server_group: Option<String>,
    /// Boots from a new volume of this size in GiB, instead of a local disk. The volume is deleted with the server.
    #[schemars(range(min = 1))]
    pub(crate) boot_volume_size: Option<u32>,
    /// Passes the user data on a configuration drive, for clouds without a metadata service.
    #[serde(default)]
    pub(crate) config_drive: bool,
    /// User data as plain text. It is joined with the flavor plugin's boot script.
    #[serde(default)]
    pub(crate) user_data: String,
    /// Server metadata, in addition to the tags of the flavor plugin and InfraKit. At most 120 entries are allowed.
    #[serde(default)]
    pub(crate) tags: Tags,
}

pub(crate) fn refused(path: &str, what: impl Into<String>, remedy: &str) -> Error {
    Error::in_properties(
        "openstack",
        vec![Problem { place: None, path: excerpt(path), what: what.into(), remedy: remedy.into() }],
    )
}

impl Properties for ServerProperties {
    const KIND: &'static str = "openstack";

    fn check(&self) -> Result<(), Error> {
        let named = [("Image", &self.image), ("Flavor", &self.flavor)]
            .into_iter()
            .chain(self.networks.iter().map(|it| ("Networks", it)));
        if let Some((path, _)) = named.into_iter().find(|(_, name)| name.is_empty()) {
            return Err(refused(path, "the name is empty", "write a name or an ID"));
        }
        if self.networks.len() > MAX_NETWORKS {
            return Err(refused(
                "Networks",
                format!("the list has more than {MAX_NETWORKS} entries"),
                "shorten it",
            ));
        }
        if self.boot_volume_size == Some(0) {
            return Err(refused(
                "BootVolumeSize",
                "the size is 0",
                "write the size in GiB, or remove the field",
            ));
        }
        metadata(&self.tags, RESERVED_TAGS)?;
        let joined = boot::join(&[("UserData", &self.user_data)])
            .map_err(|it| refused("UserData", it.to_string(), ""))?;
        boot::base64_within(boot::user_data(&joined).as_bytes(), MAX_USER_DATA)
            .map(drop)
            .map_err(|it| refused("UserData", it.to_string(), "shorten the boot script"))
    }
}

/// Tags as metadata, with room for `reserved` more.
pub(crate) fn metadata(tags: &Tags, reserved: usize) -> Result<Tags, Error> {
    if tags.len() + reserved > MAX_TAGS {
        return Err(refused(
            "Tags",
            format!("there are {} tags, and the limit is {}", tags.len(), MAX_TAGS - reserved),
            "remove some",
        ));
    }
    let encode = |(key, value): (&String, &String)| {
        let too_long = |part: &str, error| {
            refused(&format!("Tags.{key}"), format!("the {part} is too long: {error}"), "shorten it")
        };
        if key.is_empty() {
            return Err(refused("Tags", "a key is empty", "remove that tag"));
        }
        Ok((
            KEYS.encode(key).map_err(|it| too_long("key", it))?,
            VALUES.encode(value).map_err(|it| too_long("value", it))?,
        ))
    };
    tags.iter().map(encode).collect()
}

pub(crate) fn tags(metadata: &serde_json::Value) -> Tags {
    let pairs = metadata.as_object().into_iter().flatten();
    pairs.map(|(key, value)| (KEYS.decode(key), VALUES.decode(value.as_str().unwrap_or_default()))).collect()
}
