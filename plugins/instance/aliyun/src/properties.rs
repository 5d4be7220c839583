//! The properties of an instance. The names are those of the API, and of Alibaba's plugin for Docker's InfraKit.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use spi::Error;
use types::tags::Tags;

/// The ECS instance to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct InstanceProperties {
    /// The parameters of `RunInstances`.
    #[serde(rename = "CreateInstanceArgs")]
    pub(crate) arguments: Arguments,
    /// Further tags of the instance.
    #[serde(default)]
    pub(crate) tags: Tags,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Arguments {
    /// The ID of the image.
    image_id: String,
    /// The instance type, such as `ecs.e-c1m1.large`.
    instance_type: String,
    /// The ID of the vSwitch, which also determines the zone.
    v_switch_id: String,
    /// The ID of the security group.
    security_group_id: String,
    /// The region. If set, it must match the plugin's option `region`.
    #[serde(skip_serializing)]
    pub(crate) region_id: Option<String>,
    /// The zone. It must be that of the vSwitch.
    zone_id: Option<String>,
    /// The beginning of the instance's name. Defaults to the name of the group.
    #[serde(skip_serializing)]
    pub(crate) instance_name: Option<String>,
    /// The host name. Defaults to the instance's name.
    pub(crate) host_name: Option<String>,
    /// A description of the instance.
    description: Option<String>,
    /// The name of an SSH key pair.
    key_pair_name: Option<String>,
    /// The root password. Prefer `KeyPairName`.
    password: Option<String>,
    /// The name of the instance's RAM role.
    ram_role_name: Option<String>,
    /// The ID of the resource group.
    resource_group_id: Option<String>,
    /// A fixed private address, for a group of one member. A logical ID that is an IP address takes precedence.
    pub(crate) private_ip_address: Option<String>,
    /// How internet traffic is billed: `PayByTraffic` or `PayByBandwidth`.
    internet_charge_type: Option<String>,
    /// The inbound bandwidth from the internet, in Mbit/s.
    internet_max_bandwidth_in: Option<u32>,
    /// The outbound bandwidth to the internet, in Mbit/s. With more than 0, the instance gets a public address.
    internet_max_bandwidth_out: Option<u32>,
    /// Whether the instance is I/O optimized: `optimized` or `none`.
    io_optimized: Option<String>,
    /// Only `PostPaid` is supported, because a subscription cannot be deleted before it ends.
    instance_charge_type: Option<String>,
    /// `SpotAsPriceGo` or `SpotWithPriceLimit` for a preemptible instance.
    spot_strategy: Option<String>,
    /// The highest price per hour, with `SpotWithPriceLimit`.
    spot_price_limit: Option<f64>,
    /// The disk with the operating system.
    system_disk: Option<Disk>,
    /// Data disks. By default, they are deleted with the instance.
    #[serde(default)]
    data_disk: Vec<Disk>,
    /// User data in plain text, which is joined with the flavor plugin's boot data.
    #[serde(default, skip_serializing)]
    pub(crate) user_data: String,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Disk {
    /// The size in GiB.
    size: Option<u32>,
    /// The category, such as `cloud_essd`.
    category: Option<String>,
    /// The name of the disk.
    disk_name: Option<String>,
    /// A description of the disk.
    description: Option<String>,
    /// The ID of the snapshot from which the disk is created. Applies only to `DataDisk`.
    snapshot_id: Option<String>,
    /// Whether the disk is deleted with the instance. Defaults to `true`. Applies only to `DataDisk`.
    delete_with_instance: Option<bool>,
}

impl Properties for InstanceProperties {
    const KIND: &'static str = "aliyun";

    fn check(&self) -> Result<(), Error> {
        let it = &self.arguments;
        require(&[
            ("CreateInstanceArgs.ImageId", &it.image_id),
            ("CreateInstanceArgs.InstanceType", &it.instance_type),
            ("CreateInstanceArgs.VSwitchId", &it.v_switch_id),
            ("CreateInstanceArgs.SecurityGroupId", &it.security_group_id),
        ])?;
        match it.instance_charge_type.as_deref() {
            None | Some("" | "PostPaid") => Ok(()),
            Some(_) => Err(refused(
                "CreateInstanceArgs.InstanceChargeType",
                "a subscription cannot be deleted before it ends",
                "use PostPaid",
            )),
        }
    }
}
