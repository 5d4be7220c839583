//! The properties of a virtual machine.

use images::Boot;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};
use spi::Error;
use types::{Opaque, Problem};
use xmltree::Element;

use crate::converted;

/// The libvirt domain to create for each instance. Exactly one of `XML` and `Domain` is required.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Written {
    /// The domain definition in libvirt's XML format. The plugin sets the domain's name and adds its own
    /// metadata and disks. Cannot be combined with `Domain`.
    #[serde(rename = "XML", default)]
    xml: Option<String>,
    /// The domain definition as an object with the field names of libvirt-go-xml, for compatibility with
    /// Docker's InfraKit. Cannot be combined with `XML`.
    #[serde(rename = "Domain", default)]
    domain: Option<Map<String, Value>>,
    /// A boot image whose content is part of the group's revision. Each machine gets its own copy in
    /// `MetadataStoragePool`. Requires the plugin's option `image-dir`.
    #[serde(rename = "Boot", default)]
    boot: Option<Boot>,
    /// A qcow2 disk to create for each machine. If the member has a fixed identity (`Allocation.LogicalIDs`),
    /// the disk is retained when the machine is destroyed and is reused by its replacement. By default, no
    /// disk is created.
    #[serde(rename = "Disk", default)]
    disk: Option<Disk>,
    /// The storage pool for the volumes that pass the boot script or cloud-init data to the machines.
    #[serde(rename = "MetadataStoragePool", default)]
    #[schemars(extend("default" = "default"))]
    pool: Option<String>,
    /// Whether to record the first serial port for `infrakit logs`. The log is a volume in `MetadataStoragePool`, which
    /// must be a directory that virtlogd can write to.
    #[serde(rename = "ConsoleLog", default)]
    console_log: bool,
}

/// A qcow2 disk that is created for each machine. At least one of `Image` and `Size` is required.
#[derive(Deserialize, JsonSchema, Debug, Clone)]
pub(crate) struct Disk {
    /// The path, on the libvirt host, of a qcow2 image to use as the disk's backing file. The image must stay
    /// in place for as long as the disk exists. By default, the disk is empty.
    #[serde(rename = "Image", default)]
    pub(crate) image: Option<String>,
    /// The size of the disk in MiB. Defaults to the size of `Image` and cannot be smaller. Required if
    /// `Image` is not set.
    #[serde(rename = "Size", default)]
    #[schemars(range(min = 1))]
    pub(crate) size: Option<u64>,
    /// The storage pool in which the disk is created.
    #[serde(rename = "StoragePool", default = "default_pool")]
    pub(crate) pool: String,
}

fn default_pool() -> String {
    "default".to_owned()
}

/// Properties that are right by themselves.
#[derive(Debug)]
pub(crate) struct Properties {
    pub(crate) domain: Element,
    pub(crate) boot: Option<Boot>,
    pub(crate) disk: Option<Disk>,
    /// The storage pool for boot scripts.
    pub(crate) pool: String,
    pub(crate) console_log: bool,
}

impl Properties {
    /// The host's files that the machine boots from or gets as disks, apart from `Boot`.
    pub(crate) fn image_paths(&self) -> Vec<String> {
        let mut paths = Vec::from_iter(self.disk.iter().filter_map(|it| it.image.clone()));
        let mut open =
            Vec::from_iter(self.domain.children.iter().filter_map(|it| Some((it.as_element()?, false))));
        while let Some((element, is_in_disk)) = open.pop() {
            match element.name.as_str() {
                "metadata" => continue,
                "kernel" | "initrd" | "dtb" | "loader" => paths.extend(element.get_text().map(Into::into)),
                "source" if is_in_disk => {
                    paths.extend(
                        ["file", "dev", "dir"].iter().filter_map(|it| element.attributes.get(*it).cloned()),
                    );
                }
                _ => {}
            }
            let is_in_disk = is_in_disk || element.name == "disk";
            open.extend(element.children.iter().filter_map(|it| Some((it.as_element()?, is_in_disk))));
        }
        paths
    }
}

pub(crate) fn read(properties: &Opaque) -> Result<Properties, Error> {
    let written: Written = spi::properties::read_opaque("libvirt", properties)?;
    let refused = |path: &str, what: String, remedy: &str| {
        let problem = Problem { place: None, path: path.to_owned(), what, remedy: remedy.to_owned() };
        Error::in_properties("libvirt", vec![problem])
    };
    let domain = match (&written.xml, &written.domain) {
        (Some(text), None) => Element::parse(text.as_bytes()).map_err(|error| {
            refused("XML", error.to_string(), "provide a single well-formed libvirt `domain` element")
        })?,
        (None, Some(object)) => converted::domain(object),
        (Some(_), Some(_)) => {
            return Err(refused(
                "Domain",
                "`Domain` and `XML` cannot both be set".to_owned(),
                "keep one of them",
            ));
        }
        (None, None) => {
            return Err(refused(
                "",
                "no domain is defined".to_owned(),
                "set `XML` to a libvirt domain definition",
            ));
        }
    };
    if let Some(disk) = &written.disk
        && (disk.size == Some(0) || disk.image.is_none() && disk.size.is_none())
    {
        return Err(refused(
            "Disk.Size",
            "an empty disk needs a size".to_owned(),
            "write at least 1, in MiB",
        ));
    }
    if domain.name != "domain" {
        let what = format!("the root element is `{}`, not `domain`", domain.name);
        return Err(refused("XML", what, "begin it with <domain type='kvm'>"));
    }
    Ok(Properties {
        domain,
        boot: written.boot,
        disk: written.disk,
        pool: written.pool.unwrap_or_else(default_pool),
        console_log: written.console_log,
    })
}
