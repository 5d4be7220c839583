//! The properties of a virtual machine.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// The Linux virtual machine to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct MachineProperties {
    /// The region, such as `westeurope`.
    pub(crate) location: String,
    /// The VM size, such as `Standard_D2s_v5`.
    pub(crate) size: String,
    /// A marketplace image as `publisher:offer:sku:version`, the resource ID of an image, or an ID that begins with
    /// `/CommunityGalleries/` or `/SharedGalleries/`.
    pub(crate) image: String,
    /// The subnet, as `NETWORK/SUBNET` in the plugin's resource group, or as a resource ID.
    pub(crate) subnet: String,
    /// The administrator's public SSH keys. Azure requires at least one.
    #[serde(rename = "SSHPublicKeys")]
    #[schemars(length(min = 1))]
    pub(crate) ssh_public_keys: Vec<String>,
    /// The administrator's user name. Defaults to `azureuser`.
    #[serde(default)]
    pub(crate) admin_username: String,
    /// The beginning of the machine's name. Defaults to the name of the group.
    #[serde(default)]
    pub(crate) name_prefix: String,
    /// The availability zone, such as `"1"`.
    #[serde(default)]
    pub(crate) zone: String,
    /// Whether the machine gets a public address.
    #[serde(default, rename = "PublicIP")]
    pub(crate) public_ip: bool,
    /// The name or resource ID of a network security group.
    #[serde(default)]
    pub(crate) security_group: String,
    /// The names or resource IDs of user-assigned managed identities.
    #[serde(default)]
    pub(crate) identities: Vec<String>,
    /// Uses a Spot VM, which Azure may delete at any time. The managers then replace the member.
    #[serde(default)]
    pub(crate) spot: bool,
    /// The highest price of a Spot VM, in US dollars per hour. Defaults to the regular price.
    pub(crate) max_price: Option<f64>,
    /// Uses the security type Trusted Launch, with a virtual TPM. A gallery image of that type requires it.
    #[serde(default)]
    pub(crate) trusted_launch: bool,
    /// Boots only signed kernels and drivers. It requires `TrustedLaunch`.
    #[serde(default)]
    pub(crate) secure_boot: bool,
    /// The disk with the operating system.
    #[serde(default, rename = "OSDisk")]
    pub(crate) os_disk: Disk,
    /// Empty disks, which are deleted with the machine.
    #[serde(default)]
    pub(crate) data_disks: Vec<Disk>,
    /// Custom data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) custom_data: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Disk {
    /// The size in GiB. For `OSDisk`, it defaults to the size of the image.
    pub(crate) size_gb: Option<u32>,
    /// The storage type, such as `Premium_LRS`.
    #[serde(rename = "Type")]
    pub(crate) kind: Option<String>,
}

impl Properties for MachineProperties {
    const KIND: &'static str = "azure";

    fn check(&self) -> Result<(), Error> {
        let key = self.ssh_public_keys.first().map_or("", String::as_str);
        require(&[("Location", &self.location), ("Size", &self.size), ("SSHPublicKeys", key)])?;
        if !self.image.starts_with('/') && self.image.split(':').count() != 4 {
            return Err(refused(
                "Image",
                "this is neither a URN nor a resource ID",
                "write it like Debian:debian-12:12-gen2:latest",
            ));
        }
        if !self.subnet.starts_with('/') && self.subnet.split('/').count() != 2 {
            return Err(refused(
                "Subnet",
                "the name of the virtual network is missing",
                "write NETWORK/SUBNET, or the subnet's resource ID",
            ));
        }
        if self.max_price.is_some() && !self.spot {
            return Err(refused(
                "MaxPrice",
                "only a Spot VM has a price limit",
                "set `Spot: true`, or remove this field",
            ));
        }
        if self.secure_boot && !self.trusted_launch {
            return Err(refused(
                "SecureBoot",
                "Secure Boot is a feature of Trusted Launch",
                "set `TrustedLaunch: true`, or remove this field",
            ));
        }
        match self.data_disks.iter().position(|it| it.size_gb.is_none()) {
            Some(at) => Err(refused(
                &format!("DataDisks[{at}].SizeGb"),
                "an empty disk needs a size",
                "set this field",
            )),
            None => Ok(()),
        }
    }
}
