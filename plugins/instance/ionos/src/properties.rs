//! The properties of a server. They include those of 1&1's plugin for Docker's InfraKit.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// 1&1's sizes: cores, memory in MiB, and disk in GB.
const SIZES: [(&str, [u32; 3]); 8] = [
    ("S", [1, 512, 30]),
    ("M", [1, 1024, 50]),
    ("L", [2, 2048, 80]),
    ("XL", [2, 4096, 120]),
    ("XXL", [4, 8192, 160]),
    ("3XL", [8, 16384, 240]),
    ("4XL", [12, 32768, 360]),
    ("5XL", [16, 49152, 500]),
];

/// The server to create for each member.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ServerProperties {
    /// An image alias, such as `debian:12`, or the ID of an image. It is required. `Appliance` is another name of this field.
    #[serde(alias = "Appliance")]
    pub(crate) image: String,
    /// One of 1&1's sizes, from `S` to `5XL`, which sets the defaults of `Cores`, `Memory` and `DiskSize`. Defaults to `M`.
    fixed_server_size: String,
    /// The number of cores.
    cores: Option<u32>,
    /// The memory in MiB, a multiple of 256.
    memory: Option<u32>,
    /// The size of the boot volume in GB.
    disk_size: Option<u32>,
    /// The type of the boot volume, such as `HDD`. Defaults to `SSD Standard`.
    pub(crate) disk_type: String,
    /// `ZONE_1` or `ZONE_2`. By default, IONOS chooses.
    pub(crate) availability_zone: String,
    /// The number of the data center's LAN that the server is connected to. Defaults to 1.
    #[serde(rename = "LAN")]
    pub(crate) lan: Option<u32>,
    /// The root password. A public image needs this field or `SSHKey`.
    pub(crate) password: String,
    /// A public SSH key for root.
    #[serde(rename = "SSHKey")]
    pub(crate) ssh_key: String,
    /// The beginning of the server's name. Defaults to the name of the group.
    pub(crate) name_prefix: String,
    /// User data, which is joined with the flavor plugin's boot data.
    pub(crate) user_data: String,
    /// Not supported. Use the option `datacenter`.
    datacenter: String,
    /// Not supported. Use `SSHKey`.
    #[serde(rename = "SSHKeyPath")]
    ssh_key_path: String,
    /// Not supported, because IONOS Cloud does not have 1&1's firewall policies.
    #[serde(rename = "FirewallID")]
    firewall: String,
    /// Not supported, because IONOS Cloud does not have 1&1's load balancers.
    #[serde(rename = "LoadBalancerID")]
    load_balancer: String,
    /// Not supported, because IONOS Cloud does not have 1&1's monitoring policies.
    #[serde(rename = "MonitorPolicyID")]
    monitor_policy: String,
}

impl ServerProperties {
    /// Cores, memory and disk.
    pub(crate) fn size(&self) -> Result<[u32; 3], Error> {
        let name = cloud::json::non_empty(&self.fixed_server_size).unwrap_or("M");
        let unknown =
            || refused("FixedServerSize", "the size is unknown", "write S, M, L, XL, XXL, 3XL, 4XL or 5XL");
        let [cores, memory, disk] =
            SIZES.iter().find(|it| it.0.eq_ignore_ascii_case(name)).ok_or_else(unknown)?.1;
        Ok([self.cores.unwrap_or(cores), self.memory.unwrap_or(memory), self.disk_size.unwrap_or(disk)])
    }
}

impl Properties for ServerProperties {
    const KIND: &'static str = "ionos";

    fn check(&self) -> Result<(), Error> {
        require(&[("Image", &self.image)])?;
        let gone = [
            (
                "Datacenter",
                &self.datacenter,
                "remove this field, and start the plugin with --set datacenter=ID",
            ),
            ("SSHKeyPath", &self.ssh_key_path, "remove this field, and put the public key into SSHKey"),
            (
                "FirewallID",
                &self.firewall,
                "remove this field, and use the data center's default security group",
            ),
            ("LoadBalancerID", &self.load_balancer, "remove this field, and use an `ingress` object"),
            ("MonitorPolicyID", &self.monitor_policy, "remove this field, and use the flavor's health check"),
        ];
        if let Some((field, _, remedy)) = gone.iter().find(|it| !it.1.is_empty()) {
            return Err(refused(field, "this setting of 1&1's cloud does not exist in IONOS Cloud", remedy));
        }
        match self.size()? {
            [_, memory, _] if !memory.is_multiple_of(256) => {
                Err(refused("Memory", "the size is not a multiple of 256", "round it up"))
            }
            _ => Ok(()),
        }
    }
}
