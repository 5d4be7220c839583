//! The properties of a virtual machine. The names are those of Docker's InfraKit, where it had them.

use cloud::{Properties, refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use spi::Error;
use types::{Opaque, Problem};

/// The virtual machine to create for each member: a clone of `Template`, or a new machine that boots `isoPath`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct MachineProperties {
    /// The name of the datastore.
    pub(crate) datastore: String,
    /// The name of the ESXi host. Either this field or `Cluster` is required.
    #[serde(default)]
    pub(crate) hostname: String,
    /// The name of a cluster with DRS, which chooses the host.
    #[serde(default)]
    pub(crate) cluster: String,
    /// The name of the template or machine to clone, or its path below the datacenter's VM folder.
    #[serde(default)]
    pub(crate) template: String,
    /// The ISO image that a new machine boots, such as `[datastore1] linuxkit/os.iso`, or a path in `Datastore`.
    #[serde(default, rename = "isoPath")]
    pub(crate) iso_path: String,
    /// The standard port group of a new machine. A clone keeps the networks of its template.
    #[serde(default)]
    pub(crate) network: String,
    /// The size of a new machine's disk in MiB. By default, it has no disk. A clone keeps the disks of its template.
    #[serde(default, rename = "persistantSZ", alias = "DiskSize")]
    pub(crate) disk_size: u64,
    /// The number of CPUs. Defaults to that of the template, or 1.
    #[serde(rename = "CPUs")]
    pub(crate) cpus: Option<u32>,
    /// The memory in MiB. Defaults to that of the template, or 512.
    pub(crate) memory: Option<u32>,
    /// The beginning of the machine's name. Defaults to the name of the group.
    #[serde(default, rename = "vmPrefix")]
    pub(crate) prefix: String,
    /// The machine's notes.
    #[serde(default)]
    pub(crate) annotation: String,
    /// Whether the machine is started. Defaults to `true`.
    pub(crate) power_on: Option<bool>,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    pub(crate) user_data: String,
    /// The datacenter. If set, it must match the plugin's option `datacenter`.
    #[serde(default)]
    pub(crate) datacenter: String,
    /// Not supported, because a plugin serves one vCenter. Use the option `endpoint`.
    #[serde(default, rename = "vCenterURL")]
    vcenter_url: String,
}

impl Properties for MachineProperties {
    const KIND: &'static str = "vsphere";

    fn check(&self) -> Result<(), Error> {
        require(&[("Datastore", &self.datastore)])?;
        if !self.vcenter_url.is_empty() {
            return Err(refused(
                "vCenterURL",
                "the vCenter URL is a plugin option, and cannot be set in a spec",
                "remove this field, and start the plugin with GOVC_URL",
            ));
        }
        if self.hostname.is_empty() == self.cluster.is_empty() {
            return Err(refused(
                "Hostname",
                "the machine needs exactly one ESXi host or cluster",
                "set either Hostname or Cluster",
            ));
        }
        if self.template.is_empty() == self.iso_path.is_empty() {
            return Err(refused(
                "Template",
                "the machine needs exactly one source",
                "set either Template or isoPath",
            ));
        }
        match self.annotation.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()) {
            true => Err(refused("Annotation", "the text has a control character", "remove it")),
            false => Ok(()),
        }
    }
}

/// The fields that a clone ignores. Stored specs may have them, so they are not errors.
pub(crate) fn warnings(properties: &Opaque) -> Result<Vec<Problem>, Error> {
    let read = MachineProperties::read(properties)?;
    let fields =
        [("Network", "networks", !read.network.is_empty()), ("persistantSZ", "disks", read.disk_size > 0)];
    let ignored = fields.into_iter().filter(|(_, _, is_set)| *is_set && !read.template.is_empty());
    let warnings = ignored.map(|(field, parts, _)| Problem {
        place: None,
        path: field.into(),
        what: format!("this field is ignored, because a clone keeps the {parts} of its template"),
        remedy: format!("remove the field, and use a Template with the {parts} that you need"),
    });
    Ok(warnings.collect())
}
