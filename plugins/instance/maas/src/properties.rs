//! The properties of a machine.

use cloud::Properties;
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;

/// Which machine to allocate for each member, and what to install on it.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct MachineProperties {
    /// The operating system's release, such as `noble`. Defaults to MAAS's setting.
    pub(crate) distro_series: String,
    /// The kernel, such as `hwe-24.04`.
    pub(crate) kernel: String,
    /// The availability zone that the machine must be in.
    pub(crate) zone: String,
    /// The resource pool that the machine must be in.
    pub(crate) pool: String,
    /// The architecture that the machine must have, such as `amd64`.
    pub(crate) architecture: String,
    /// The minimum number of CPU cores.
    #[serde(rename = "MinCPUs")]
    pub(crate) min_cpus: Option<u32>,
    /// The minimum memory, in MiB.
    pub(crate) min_memory: Option<u32>,
    /// MAAS tags that the machine must have. They are unrelated to InfraKit's tags.
    pub(crate) tags: Vec<String>,
    /// MAAS tags that the machine must not have.
    pub(crate) not_tags: Vec<String>,
    /// User data, which is joined with the flavor plugin's boot data.
    pub(crate) user_data: String,
}

impl Properties for MachineProperties {
    const KIND: &'static str = "maas";

    fn check(&self) -> Result<(), Error> {
        Ok(())
    }
}
