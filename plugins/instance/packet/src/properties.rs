//! The properties of a device. The names are those of the API, and of Docker's InfraKit.

use cloud::{Properties, refused, require};
use images::Boot;
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// The device to create for each member.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct DeviceProperties {
    /// The plan, such as `c3.small.x86`.
    pub(crate) plan: String,
    /// The metro, such as `fr`. Either this field or `facility` is required.
    #[serde(default)]
    pub(crate) metro: String,
    /// The facility, such as `fr2`.
    #[serde(default)]
    pub(crate) facility: String,
    /// The operating system, such as `ubuntu_24_04`. Either this field or `boot` is required.
    #[serde(default)]
    pub(crate) operating_system: String,
    /// The kernel and initrd that the device boots from the plugin's network boot server.
    pub(crate) boot: Option<Boot>,
    /// `hourly`, which is the default, `daily`, `monthly` or `yearly`.
    #[serde(default)]
    pub(crate) billing_cycle: String,
    /// The project ID. If set, it must match the plugin's option `project`.
    #[serde(default)]
    pub(crate) project_id: String,
    /// The beginning of the host name. Defaults to the name of the group. `hostname` is another name of this field.
    #[serde(default, alias = "hostname")]
    pub(crate) hostname_prefix: String,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) userdata: String,
    /// Further tags of the device.
    #[serde(default)]
    pub(crate) tags: Vec<String>,
    /// Any text. Changing it starts a rollout.
    #[serde(default, rename = "checksum")]
    _checksum: String,
}

impl Properties for DeviceProperties {
    const KIND: &'static str = "packet";

    fn check(&self) -> Result<(), Error> {
        require(&[("plan", &self.plan)])?;
        if self.metro.is_empty() == self.facility.is_empty() {
            return Err(refused(
                "metro",
                "the device needs exactly one location",
                "set either metro or facility",
            ));
        }
        match (&self.boot, self.operating_system.as_str()) {
            (Some(boot), "" | "custom_ipxe") => boot.check(Self::KIND),
            (Some(_), _) | (None, "") => Err(refused(
                "operating_system",
                "the device needs exactly one boot source",
                "set either operating_system or boot",
            )),
            (None, _) => Ok(()),
        }
    }
}
