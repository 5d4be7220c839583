//! The properties of an instance.

use cloud::{Properties, require};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// The virtual server instance to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct InstanceProperties {
    /// The instance profile, such as `bx2-2x8`.
    pub(crate) profile: String,
    /// The ID of the image.
    pub(crate) image: String,
    /// The zone, such as `eu-de-1`.
    pub(crate) zone: String,
    /// The ID of a subnet in that zone.
    pub(crate) subnet: String,
    /// The IDs of SSH keys.
    #[serde(default)]
    pub(crate) keys: Vec<String>,
    /// The IDs of security groups. Defaults to the VPC's default group.
    #[serde(default)]
    pub(crate) security_groups: Vec<String>,
    /// The ID of the resource group. Defaults to the account's default group.
    #[serde(default)]
    pub(crate) resource_group: String,
    /// The beginning of the instance's name. Defaults to the name of the group.
    #[serde(default)]
    pub(crate) name_prefix: String,
    /// The size of the boot volume in GB. Defaults to the image's minimum.
    pub(crate) boot_volume_size: Option<u32>,
    /// Uses a spot instance, which IBM may delete at any time. The managers then replace the member.
    #[serde(default)]
    pub(crate) spot: bool,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) user_data: String,
}

impl Properties for InstanceProperties {
    const KIND: &'static str = "ibmcloud";

    fn check(&self) -> Result<(), Error> {
        require(&[
            ("Profile", &self.profile),
            ("Image", &self.image),
            ("Zone", &self.zone),
            ("Subnet", &self.subnet),
        ])
    }
}
