//! The properties of a Droplet. The names are those of the API, and of Docker's InfraKit.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;

/// The Droplet to create for each member.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct DropletProperties {
    /// The region, such as `fra1`.
    pub(crate) region: String,
    /// The size, such as `s-1vcpu-1gb`, or `gpu-h100x1-80gb` for a GPU Droplet.
    pub(crate) size: String,
    /// The slug or ID of the image.
    pub(crate) image: Reference,
    /// The beginning of the Droplet's name. Defaults to the name of the group.
    #[serde(default, rename = "NamePrefix", alias = "name")]
    pub(crate) name_prefix: String,
    /// The names of SSH keys of the account.
    #[serde(default, rename = "SSHKeyNames")]
    pub(crate) ssh_key_names: Vec<String>,
    /// The IDs or fingerprints of SSH keys of the account.
    #[serde(default)]
    pub(crate) ssh_keys: Vec<Reference>,
    /// Enables automatic backups.
    #[serde(default)]
    pub(crate) backups: bool,
    /// Gives the Droplet an IPv6 address.
    #[serde(default)]
    pub(crate) ipv6: bool,
    /// Has no effect any more, because every Droplet is in a VPC.
    #[serde(default)]
    pub(crate) private_networking: bool,
    /// The ID of the VPC. Defaults to the region's default VPC.
    #[serde(default)]
    pub(crate) vpc_uuid: String,
    /// Installs DigitalOcean's monitoring agent.
    #[serde(default)]
    pub(crate) monitoring: bool,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) user_data: String,
    /// The IDs of volumes to attach. For a volume that follows a logical ID, use the flavor's `Attachments`.
    #[serde(default)]
    pub(crate) volumes: Vec<Reference>,
    /// DigitalOcean tags, which firewalls and load balancers select.
    #[serde(default)]
    pub(crate) tags: Vec<String>,
}

/// A slug, fingerprint or ID, either alone or as Docker's InfraKit wrote it.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "write a slug or an ID")]
pub(crate) enum Reference {
    Text(String),
    Number(u64),
    Slug {
        /// The slug or fingerprint.
        #[serde(rename = "Slug", alias = "slug", alias = "Fingerprint")]
        slug: String,
    },
    Id {
        /// The ID.
        #[serde(rename = "ID", alias = "id")]
        id: Value,
    },
}

impl Reference {
    pub(crate) fn value(&self) -> Value {
        match self {
            Self::Text(text) | Self::Slug { slug: text } => json!(text),
            Self::Number(number) => json!(number),
            Self::Id { id } => id.clone(),
        }
    }
}

impl Properties for DropletProperties {
    const KIND: &'static str = "digitalocean";

    fn check(&self) -> Result<(), Error> {
        require(&[
            ("region", &self.region),
            ("size", &self.size),
            ("image", &cloud::json::text(&self.image.value())),
        ])?;
        let is_valid = |tag: &String| {
            (1..256).contains(&tag.len())
                && tag.chars().all(|c| c.is_ascii_alphanumeric() || ":_-".contains(c))
        };
        match self.tags.iter().position(|it| !is_valid(it)) {
            Some(at) => Err(refused(
                &format!("tags[{at}]"),
                "the tag is not valid",
                "use at most 255 letters, digits, colons, hyphens and underscores",
            )),
            None => Ok(()),
        }
    }
}
