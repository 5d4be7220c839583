//! The properties of a server. The names are those of Sakura's plugin for Docker's InfraKit.

use cloud::{Properties, refused};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// The server to create for each member. An ID of 0 means none.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ServerProperties {
    /// The beginning of the server's name. Defaults to the name of the group. `Name` is another name of this field.
    #[serde(alias = "Name")]
    pub(crate) name_prefix: String,
    /// The number of cores. Defaults to 1.
    pub(crate) core: Option<u32>,
    /// The memory in GB. Defaults to 1.
    pub(crate) memory: Option<u32>,
    /// Whether the server gets a new disk, the existing disk `DiskID`, or none.
    pub(crate) disk_mode: DiskMode,
    /// The distribution, such as `ubuntu`, whose public archive is copied to the new disk.
    #[serde(rename = "OSType")]
    pub(crate) os_type: String,
    /// The archive that is copied to the new disk.
    #[serde(rename = "SourceArchiveID")]
    pub(crate) source_archive: u64,
    /// The disk that is copied to the new disk.
    #[serde(rename = "SourceDiskID")]
    pub(crate) source_disk: u64,
    /// The plan of the new disk.
    pub(crate) disk_plan: DiskPlan,
    /// The disk interface: `virtio`, which is the default, or `ide`.
    pub(crate) disk_connection: String,
    /// The size of the new disk in GB. Defaults to 20.
    pub(crate) disk_size: Option<u32>,
    /// The IDs of disks that must be on other storage than the new disk.
    pub(crate) distant_from: Vec<u64>,
    /// The existing disk, with `DiskMode: connect`. It is kept when the server is deleted.
    #[serde(rename = "DiskID")]
    pub(crate) disk: u64,
    /// The ISO image to insert.
    #[serde(rename = "ISOImageID")]
    pub(crate) iso_image: u64,
    /// What the network interface is connected to.
    pub(crate) network_mode: NetworkMode,
    /// The switch, with `NetworkMode: switch`.
    #[serde(rename = "SwitchID")]
    pub(crate) switch: u64,
    /// Whether the network interface uses virtio. Defaults to `true`.
    #[serde(rename = "UseNicVirtIO")]
    pub(crate) use_virtio: Option<bool>,
    /// The packet filter of the network interface.
    #[serde(rename = "PacketFilterID")]
    pub(crate) packet_filter: u64,
    /// The server's IP address on the switch, configured when its disk is created. A logical ID that is an IP address takes precedence.
    #[serde(rename = "IPAddress")]
    pub(crate) address: String,
    /// The length of the address's network prefix. Defaults to 24.
    pub(crate) nw_masklen: Option<u8>,
    /// The gateway on the switch.
    pub(crate) default_route: String,
    /// The host name, set when the server's disk is created.
    pub(crate) hostname: String,
    /// The administrator's password, set when the server's disk is created.
    pub(crate) password: String,
    /// Turns off SSH logins by password. The provider applies this setting when it creates the server's disk.
    pub(crate) disable_password_auth: bool,
    /// The IDs of the account's SSH keys to install when the server's disk is created.
    #[serde(rename = "SSHKeyIDs")]
    pub(crate) key_ids: Vec<u64>,
    /// Public SSH keys to install when the server's disk is created.
    #[serde(rename = "SSHKeyPublicKeys")]
    pub(crate) public_keys: Vec<String>,
    /// The IDs of the account's startup scripts to install when the server's disk is created.
    #[serde(rename = "StartupScriptIDs")]
    pub(crate) script_ids: Vec<u64>,
    /// Scripts that are joined with the flavor plugin's boot data, and passed to cloud-init.
    pub(crate) startup_scripts: Vec<String>,
    /// Sakura Cloud tags. They are unrelated to InfraKit's tags.
    pub(crate) tags: Vec<String>,
    /// The icon of the server.
    #[serde(rename = "IconID")]
    pub(crate) icon: u64,
    /// Gives the console a US keyboard.
    pub(crate) us_keyboard: bool,
    /// A description of the new disk. The server's own description holds InfraKit's tags.
    pub(crate) description: String,
    /// Not supported. Use `SSHKeyPublicKeys`.
    #[serde(rename = "SSHKeyPublicKeyFiles")]
    key_files: Vec<String>,
    /// Has no effect, because the plugin never stores keys in the account.
    #[serde(rename = "SSHKeyEphemeral")]
    _ephemeral_keys: bool,
    /// Has no effect, because the plugin never stores scripts in the account.
    #[serde(rename = "StartupScriptsEphemeral")]
    _ephemeral_scripts: bool,
}

#[derive(Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DiskMode {
    #[default]
    Create,
    Connect,
    Diskless,
}

#[derive(Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DiskPlan {
    #[default]
    Ssd,
    Hdd,
}

#[derive(Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NetworkMode {
    #[default]
    Shared,
    Switch,
    Disconnect,
    None,
}

impl Properties for ServerProperties {
    const KIND: &'static str = "sakuracloud";

    fn check(&self) -> Result<(), Error> {
        let sources = [!self.os_type.is_empty(), self.source_archive > 0, self.source_disk > 0]
            .into_iter()
            .filter(|it| *it)
            .count();
        if self.disk_mode == DiskMode::Create && sources != 1 && (sources, self.iso_image > 0) != (0, true) {
            return Err(refused(
                "OSType",
                "the new disk needs exactly one source",
                "set one of OSType, SourceArchiveID and SourceDiskID",
            ));
        }
        if (self.disk_mode == DiskMode::Connect) != (self.disk > 0) {
            return Err(refused(
                "DiskID",
                "an existing disk needs both DiskID and `DiskMode: connect`",
                "set both, or neither",
            ));
        }
        if (self.network_mode == NetworkMode::Switch) != (self.switch > 0) {
            return Err(refused(
                "SwitchID",
                "a switch needs both SwitchID and `NetworkMode: switch`",
                "set both, or neither",
            ));
        }
        match self.key_files.is_empty() {
            true => Ok(()),
            false => Err(refused(
                "SSHKeyPublicKeyFiles",
                "a spec cannot read key files on the plugin's host",
                "put the keys into SSHKeyPublicKeys",
            )),
        }
    }
}
