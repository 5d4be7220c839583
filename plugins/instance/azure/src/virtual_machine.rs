//! Translates between orders, Azure's documents of virtual machines, and machines.

use std::time::SystemTime;

use cloud::json::{compact, items, non_empty, text, texts};
use cloud::tags::{Codec, TagMap};
use cloud::{Machine, Order, Phase};
use serde_json::{Map, Value, json};
use spi::Error;
use types::tags::Tags;

use crate::properties::{Disk, MachineProperties};

const MAX_CUSTOM_DATA: usize = 65_535;
/// Azure compares keys without case, and trims spaces.
pub(crate) const TAGS: TagMap = TagMap {
    keys: Codec {
        allows: |c| matches!(c, 'a'..='z' | '0'..='9') || "-_.:~".contains(c),
        escape: '~',
        max_length: 512,
    },
    values: Codec { allows: |c| !c.is_control() && !c.is_whitespace(), escape: '~', max_length: 256 },
    max_count: 50,
    padding: None,
};

fn disk(disk: &Disk, origin: &str) -> Value {
    let managed = disk.kind.as_ref().map(|it| json!({"storageAccountType": it}));
    json!({"createOption": origin, "deleteOption": "Delete", "diskSizeGB": disk.size_gb, "managedDisk": managed})
}

/// A selector gives all its choices the same token. The name also depends on the namespace, so that the next choice in the
/// resource group need not wait until the machine of a failed choice is deleted.
pub(crate) fn name(order: &Order, prefix: &str, namespace: &Tags) -> String {
    let plain = order.name(prefix);
    if namespace.is_empty() {
        return plain;
    }
    let uuid = order.uuid(&format!(" {}", json!(namespace)));
    let hash = u128::from_str_radix(&uuid.replace('-', ""), 16).expect("a UUID has 128 bits");
    format!("{}{}", plain.trim_end_matches(|c: char| c.is_ascii_digit()), hash % 10_u128.pow(19))
}

fn os_disk_prefix(machine: &str) -> String {
    format!("{machine}-os-")
}

/// The time in the names of the machine's own disks. None for a machine from before 0.5.0, whose disks Azure has named.
pub(crate) fn disk_timestamp(document: &Value) -> Option<&str> {
    let disk = document["properties"]["storageProfile"]["osDisk"]["name"].as_str()?;
    disk.strip_prefix(os_disk_prefix(&text(&document["name"])).as_str())
}

/// The name shows that the disk was created with the machine. It is within Azure's limit of 80 characters.
pub(crate) fn data_disk_name(machine: &str, disk: &Value, timestamp: &str) -> String {
    format!("{machine}-data{}-{timestamp}", disk["lun"])
}

/// A name becomes an ID in the resource group. An ID stays as it is.
pub(crate) fn resource_id(group: &str, kind: &str, name: &str) -> String {
    if name.starts_with('/') { name.to_owned() } else { format!("{group}/providers/Microsoft.{kind}/{name}") }
}

pub(crate) fn subnet_id(group: &str, subnet: &str) -> String {
    if subnet.starts_with('/') {
        subnet.to_owned()
    } else {
        resource_id(group, "Network/virtualNetworks", &subnet.replace('/', "/subnets/"))
    }
}

/// The field of an image reference that takes this ID.
pub(crate) fn image_field(id: &str) -> &'static str {
    match id.to_lowercase().split('/').nth(1) {
        Some("communitygalleries") => "communityGalleryImageId",
        Some("sharedgalleries") => "sharedGalleryImageId",
        _ => "id",
    }
}

/// The body of the creation. `group` is the resource ID of the resource group.
pub(crate) fn request(
    order: &Order,
    properties: &MachineProperties,
    name: &str,
    group: &str,
) -> Result<Value, Error> {
    order.refuse_address()?;
    let id = |kind: &str, name: &str| resource_id(group, kind, name);
    let image = match properties.image.split(':').collect::<Vec<_>>()[..] {
        [publisher, offer, sku, version] => {
            json!({"publisher": publisher, "offer": offer, "sku": sku, "version": version})
        }
        _ => json!({(image_field(&properties.image)): properties.image}),
    };
    let attached = |it: &String| json!({"createOption": "Attach", "deleteOption": "Detach", "managedDisk": {"id": id("Compute/disks", it)}});
    let mut disks: Vec<Value> = properties
        .data_disks
        .iter()
        .map(|it| disk(it, "Empty"))
        .chain(order.attachments.iter().map(attached))
        .collect();
    disks.iter_mut().enumerate().for_each(|(at, it)| it["lun"] = json!(at));
    let mut os_disk = disk(&properties.os_disk, "FromImage");
    // The disk of a failed attempt with the same name may not be gone yet.
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string();
    os_disk["name"] = json!(format!("{}{now}", os_disk_prefix(name)));
    for it in &mut disks[..properties.data_disks.len()] {
        let own_name = data_disk_name(name, it, &now);
        it["name"] = json!(own_name);
    }
    let security = json!({"securityType": "TrustedLaunch", "uefiSettings": {"vTpmEnabled": true, "secureBootEnabled": properties.secure_boot}});
    let public = json!({"name": name, "sku": {"name": "Standard"}, "properties": {"deleteOption": "Delete", "publicIPAllocationMethod": "Static"}});
    let interface = json!({"name": name, "properties": {
        "primary": true,
        "deleteOption": "Delete",
        "networkSecurityGroup": non_empty(&properties.security_group).map(|it| json!({"id": id("Network/networkSecurityGroups", it)})),
        "ipConfigurations": [{"name": "primary", "properties": {
            "subnet": {"id": subnet_id(group, &properties.subnet)},
            "publicIPAddressConfiguration": properties.public_ip.then_some(public),
        }}],
    }});
    let user = non_empty(&properties.admin_username).unwrap_or("azureuser");
    let key = |it| json!({"path": format!("/home/{user}/.ssh/authorized_keys"), "keyData": it});
    let keys: Vec<Value> = properties.ssh_public_keys.iter().map(key).collect();
    let identities: Map<_, _> = properties
        .identities
        .iter()
        .map(|it| (id("ManagedIdentity/userAssignedIdentities", it), json!({})))
        .collect();
    Ok(compact(json!({
        "location": properties.location,
        "zones": non_empty(&properties.zone).map(|it| [it]),
        "tags": TAGS.encode(&order.tags)?,
        "identity": (!identities.is_empty()).then(|| json!({"type": "UserAssigned", "userAssignedIdentities": identities})),
        "properties": {
            "hardwareProfile": {"vmSize": properties.size},
            "storageProfile": {"imageReference": image, "osDisk": os_disk, "dataDisks": disks},
            "networkProfile": {"networkApiVersion": "2020-11-01", "networkInterfaceConfigurations": [interface]},
            "osProfile": {
                "computerName": name,
                "adminUsername": user,
                "customData": order.user_data_base64("CustomData", &properties.custom_data, MAX_CUSTOM_DATA)?,
                "linuxConfiguration": {"disablePasswordAuthentication": true, "ssh": {"publicKeys": keys}},
            },
            "securityProfile": properties.trusted_launch.then_some(security),
            "diagnosticsProfile": {"bootDiagnostics": {"enabled": true}},
            "priority": properties.spot.then_some("Spot"),
            "evictionPolicy": properties.spot.then_some("Delete"),
            "billingProfile": properties.max_price.map(|it| json!({"maxPrice": it})),
        },
    })))
}

/// The rest of the status code that begins with `prefix`, and the status's message.
fn status(view: &Value, prefix: &str) -> Option<(String, String)> {
    items(&view["statuses"])
        .iter()
        .find_map(|it| Some((it["code"].as_str()?.strip_prefix(prefix)?.to_owned(), text(&it["message"]))))
}

/// The code and message with which the machine's latest operation failed.
pub(crate) fn failure(view: &Value) -> Option<(String, String)> {
    status(view, "ProvisioningState/failed")
        .map(|(code, message)| (code.trim_start_matches('/').to_owned(), message))
}

/// Why the operating system was not set up. Azure leaves such a machine running, but it does not recover.
///
/// Releases before 0.5.0 accepted such machines as members, and an upgrade must not replace them. Those releases let Azure name
/// the disk.
fn boot_failure(document: &Value, view: &Value) -> Option<String> {
    let disk = document["properties"]["storageProfile"]["osDisk"]["name"].as_str();
    let is_older = disk.is_some_and(|it| !it.starts_with(&os_disk_prefix(&text(&document["name"]))));
    let (code, message) = failure(view)?;
    (code.starts_with("OSProvisioning") && !is_older).then(|| format!("{message} [{code}]"))
}

/// `view` is the machine's instance view, which has its power state.
pub(crate) fn machine(document: Value, view: &Value, addresses: Vec<String>) -> Machine {
    let properties = &document["properties"];
    let (state, power) =
        (text(&properties["provisioningState"]), status(view, "PowerState/").unwrap_or_default().0);
    let phase = match (state.as_str(), power.as_str()) {
        ("Deleting", _) => Phase::Deleting,
        ("Creating", _) | (_, "starting") => Phase::Starting,
        // `Failed` describes the latest operation, such as the update of an extension. Such a machine can be running.
        (_, "running") => boot_failure(&document, view).map_or(Phase::Running, Phase::Failed),
        ("Failed", "") => {
            failure(view).map_or_else(|| Phase::Unknown(state.clone()), |it| Phase::Failed(it.1))
        }
        (_, "stopping" | "deallocating") => Phase::Stopping,
        (_, "stopped" | "deallocated") => Phase::Stopped,
        _ => Phase::Unknown(state.clone()),
    };
    Machine {
        id: text(&document["name"]),
        tags: TAGS.decode(&texts(&document["tags"])),
        phase,
        addresses,
        zone: [text(&document["location"])]
            .into_iter()
            .chain(items(&document["zones"]).iter().map(text))
            .collect::<Vec<_>>()
            .join("-"),
        details: json!({
            "Size": properties["hardwareProfile"]["vmSize"], "ProvisioningState": state, "PowerState": power,
            "Spot": properties["priority"] == "Spot", "Created": properties["timeCreated"],
        }),
        raw: document,
    }
}
