//! The configuration of a new virtual machine.

use cloud::Order;
use data_encoding::BASE64;
use serde_json::json;
use spi::Error;
use types::tags::Tags;

use crate::disks;
use crate::extra_config::setting;
use crate::properties::MachineProperties;
use crate::xml::{Xml, object, optional, value};

/// The setting that holds the tags. A guest can change only settings that begin with `guestinfo`.
pub(crate) const TAGS_KEY: &str = "infrakit.tags";
/// A value of `guestinfo` has at most 64 KiB.
const MAX_USER_DATA: usize = 48 << 10;
const MAX_TAGS: usize = 16 << 10;
/// The key of the IDE controller that every machine has.
const IDE: i32 = 200;
/// Negative keys stand for new devices.
const SCSI: i32 = -1;

pub(crate) fn tags_setting(tags: &Tags) -> Result<Xml, Error> {
    Ok(setting(TAGS_KEY, &cloud::tags::pack(tags, MAX_TAGS)?))
}

fn devices(properties: &MachineProperties) -> Vec<Xml> {
    let add = |kind: &str, key: i32, fields: Vec<Xml>| {
        let device = object("device", kind, [value("key", key)].into_iter().chain(fields));
        object(
            "deviceChange",
            "",
            [
                value("operation", "add"),
                optional("fileOperation", if kind == "VirtualDisk" { "create" } else { "" }),
                device,
            ],
        )
    };
    let connected = || {
        object(
            "connectable",
            "",
            [value("startConnected", true), value("allowGuestControl", true), value("connected", false)],
        )
    };
    let store = format!("[{}]", properties.datastore);
    let iso = if properties.iso_path.starts_with('[') {
        properties.iso_path.clone()
    } else {
        format!("{store} {}", properties.iso_path)
    };
    let medium = object("backing", "VirtualCdromIsoBackingInfo", [value("fileName", iso)]);
    let mut all = vec![add(
        "VirtualCdrom",
        -2,
        vec![medium, connected(), value("controllerKey", IDE), value("unitNumber", 0)],
    )];
    if properties.disk_size > 0 {
        let file = object(
            "backing",
            "VirtualDiskFlatVer2BackingInfo",
            [value("fileName", store), value("diskMode", "persistent"), value("thinProvisioned", true)],
        );
        let size = value("capacityInKB", properties.disk_size.saturating_mul(1024));
        all.push(add(
            "ParaVirtualSCSIController",
            SCSI,
            vec![value("busNumber", 0), value("sharedBus", "noSharing")],
        ));
        all.push(add(
            "VirtualDisk",
            -3,
            vec![file, value("controllerKey", SCSI), value("unitNumber", 0), size],
        ));
    }
    if !properties.network.is_empty() {
        let network = object(
            "backing",
            "VirtualEthernetCardNetworkBackingInfo",
            [value("deviceName", &properties.network)],
        );
        all.push(add("VirtualVmxnet3", -4, vec![network, connected(), value("addressType", "generated")]));
    }
    all
}

/// A `VirtualMachineConfigSpec`. `template` has the properties [`disks::STORAGE`], and is missing for a new machine.
pub(crate) fn config(order: &Order, properties: &MachineProperties, template: &Xml) -> Result<Xml, Error> {
    order.refuse_address()?;
    let (name, is_new) = (order.name(&properties.prefix), properties.template.is_empty());
    let if_new = |element: Xml| if is_new { element } else { Xml::default() };
    let number = |name, given: Option<u32>, default: u32| {
        given.map_or_else(|| if_new(value(name, default)), |it| value(name, it))
    };
    let mut all = vec![
        if_new(value("name", &name)),
        if_new(value("guestId", "otherLinux64Guest")),
        optional("annotation", &properties.annotation),
        if_new(object("files", "", [value("vmPathName", format!("[{}]", properties.datastore))])),
        number("numCPUs", properties.cpus, 1),
        number("memoryMB", properties.memory, 512),
    ];
    all.extend(devices(properties).into_iter().map(if_new));
    let user_data = order.user_data_base64("UserData", &properties.user_data, MAX_USER_DATA)?;
    // cloud-init's VMware data source reads these.
    let metadata = BASE64.encode(json!({"instance-id": name, "local-hostname": name}).to_string().as_bytes());
    for (key, data) in [("metadata", Some(&metadata)), ("userdata", user_data.as_ref())] {
        all.extend(data.into_iter().flat_map(|it| {
            [
                setting(&format!("guestinfo.{key}"), it),
                setting(&format!("guestinfo.{key}.encoding"), "base64"),
            ]
        }));
    }
    all.push(tags_setting(&order.tags)?);
    // The key of a new disk is not known yet. Without a record, the first disk counts as the machine's own.
    if template.exists() || is_new && properties.disk_size == 0 {
        all.push(disks::record(template));
    }
    // With the vApp options of an imported OVA, cloud-init before 25.1 would ignore `guestinfo`.
    if !is_new && user_data.is_some() {
        all.push(value("vAppConfigRemoved", true));
    }
    Ok(object("config", "", all))
}
