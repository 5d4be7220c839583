//! The properties of an instance. The names are those of Docker's InfraKit, where it had them.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::tags::Tags;

/// The metadata item that holds the instance's tags.
pub(crate) const TAGS_KEY: &str = "infrakit-tags";

/// The Compute Engine instance to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct InstanceProperties {
    /// The machine type, such as `e2-small`.
    pub(crate) machine_type: String,
    /// The disks. Exactly one must have `Boot: true`.
    #[schemars(length(min = 1))]
    pub(crate) disks: Vec<Disk>,
    /// The beginning of the instance's name. Defaults to the name of the group.
    #[serde(default)]
    pub(crate) name_prefix: String,
    /// A description of the instance.
    #[serde(default)]
    pub(crate) description: String,
    /// The name or URL of the VPC network. Defaults to the network of `Subnetwork`, or to `default`.
    #[serde(default)]
    pub(crate) network: String,
    /// The name or URL of the subnetwork.
    #[serde(default)]
    pub(crate) subnetwork: String,
    /// A fixed internal address, for a group of one member. A logical ID that is an IP address takes precedence.
    #[serde(default, rename = "PrivateIP")]
    pub(crate) private_ip: String,
    /// Whether the instance gets an external address.
    #[serde(default = "yes", rename = "PublicIP")]
    pub(crate) public_ip: bool,
    /// Network tags, which firewall rules select. They are unrelated to InfraKit's tags.
    #[serde(default)]
    pub(crate) tags: Vec<String>,
    /// Labels, for billing and filtering in Google's tools.
    #[serde(default)]
    pub(crate) labels: Tags,
    /// The email address of the instance's service account. If only `Scopes` is set, the project's default account is used.
    #[serde(default)]
    pub(crate) service_account: String,
    /// The OAuth scopes of the service account. Defaults to `cloud-platform` if `ServiceAccount` is set.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
    /// Uses a Spot VM, which Google may delete at any time. The managers then replace the member.
    #[serde(default)]
    pub(crate) spot: bool,
    /// Uses a preemptible VM, the predecessor of Spot VMs, which runs for at most 24 hours.
    #[serde(default)]
    pub(crate) preemptible: bool,
    /// GPUs to add. A machine type with built-in GPUs, such as `g2-standard-4`, needs no entry.
    #[serde(default)]
    pub(crate) accelerators: Vec<Accelerator>,
    /// The names of target pools in the zone's region, to which the instance is added.
    #[serde(default)]
    pub(crate) target_pools: Vec<String>,
    /// Enables the interactive serial console.
    #[serde(default)]
    pub(crate) connect: bool,
    /// Metadata items. `startup-script` or `user-data` is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) meta_data: Tags,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Disk {
    /// Whether the instance boots from this disk.
    #[serde(default)]
    pub(crate) boot: bool,
    /// The image: a name in the plugin's project, or a path such as `projects/debian-cloud/global/images/family/debian-12`. A family is
    /// replaced with its latest image when the spec is applied. Without an image, the disk is empty.
    #[serde(default)]
    pub(crate) image: String,
    /// The disk type, such as `pd-balanced`. By default, Google chooses one that suits the machine type.
    #[serde(default, rename = "Type")]
    pub(crate) kind: String,
    /// The size in GiB. Defaults to the size of the image.
    #[serde(default)]
    pub(crate) size_gb: u32,
    /// The disk's access mode: `READ_WRITE` or `READ_ONLY`.
    #[serde(default)]
    #[schemars(extend("enum" = ["READ_WRITE", "READ_ONLY", ""]))]
    pub(crate) mode: String,
    /// Whether the disk is deleted with the instance. Defaults to `true`, unless `ReuseExisting` is set.
    pub(crate) auto_delete: Option<bool>,
    /// Names the disk after the member's logical ID, so that the member's replacement gets the same disk.
    #[serde(default)]
    pub(crate) reuse_existing: bool,
    /// The end of the disk's name, such as `-data`. Defaults to the disk's position for all but the first disk.
    #[serde(default)]
    pub(crate) name_suffix: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Accelerator {
    /// The GPU type, such as `nvidia-tesla-t4`.
    #[serde(rename = "Type")]
    pub(crate) kind: String,
    /// How many GPUs of this type.
    #[schemars(range(min = 1))]
    pub(crate) count: u32,
}

fn yes() -> bool {
    true
}

impl InstanceProperties {
    /// Empty if the network follows from the subnetwork.
    pub(crate) fn network_or_default(&self) -> &str {
        if self.network.is_empty() && self.subnetwork.is_empty() { "default" } else { &self.network }
    }
}

impl Properties for InstanceProperties {
    const KIND: &'static str = "google";

    fn check(&self) -> Result<(), Error> {
        require(&[("MachineType", &self.machine_type)])?;
        if self.disks.iter().filter(|it| it.boot).count() != 1 {
            return Err(refused(
                "Disks",
                "there must be exactly one boot disk",
                "set `Boot: true` on one disk",
            ));
        }
        for (at, disk) in self.disks.iter().enumerate() {
            let refuse =
                |field: &str, what: &str, remedy| Err(refused(&format!("Disks[{at}].{field}"), what, remedy));
            match disk {
                Disk { boot: true, image, .. } if image.is_empty() => {
                    return refuse("Image", "the boot disk has no image", "set this field");
                }
                Disk { size_gb: 0, image, .. } if image.is_empty() => {
                    return refuse("SizeGb", "an empty disk needs a size", "set this field");
                }
                Disk { reuse_existing: true, auto_delete: Some(true), .. } => {
                    return refuse(
                        "AutoDelete",
                        "a disk with `ReuseExisting` cannot be deleted with its instance",
                        "remove this field",
                    );
                }
                Disk { mode, .. } if !["", "READ_WRITE", "READ_ONLY"].contains(&mode.as_str()) => {
                    return refuse("Mode", "the mode is unknown", "write READ_WRITE or READ_ONLY");
                }
                _ => {}
            }
        }
        if let Some(at) = self.accelerators.iter().position(|it| it.count == 0) {
            return Err(refused(&format!("Accelerators[{at}].Count"), "the count is 0", "write at least 1"));
        }
        if self.spot && self.preemptible {
            return Err(refused(
                "Preemptible",
                "an instance cannot be both spot and preemptible",
                "keep only `Spot`",
            ));
        }
        match self.meta_data.contains_key(TAGS_KEY) {
            true => {
                Err(refused("MetaData", format!("the plugin stores tags in `{TAGS_KEY}`"), "use another key"))
            }
            false => Ok(()),
        }
    }
}
