//! Translates between orders, Compute Engine's instance documents, and machines.

use cloud::json::{compact, items, non_empty, text};
use cloud::{Machine, Order, Phase, refused};
use serde_json::{Value, json};
use spi::Error;
use types::tags::{self, Tags};

use crate::properties::{Disk, InstanceProperties, TAGS_KEY};

const MAX_METADATA_VALUE: usize = 256 << 10;
const MAX_METADATA: usize = 512_000;
const MAX_NAME: usize = 63;
/// The metadata item with the names of the disks that were created with the instance, separated by spaces.
const DISKS_KEY: &str = "infrakit-disks";
/// Machine types with built-in GPUs, which cannot be migrated during host maintenance.
const GPU_SERIES: [&str; 6] = ["a2-", "a3-", "a4-", "a4x-", "g2-", "g4-"];

pub(crate) fn region_of(zone: &str) -> &str {
    zone.rsplit_once('-').map_or(zone, |it| it.0)
}

/// A name becomes a path in `collection`. A path or URL stays as it is.
pub(crate) fn link(collection: &str, name: &str) -> Option<String> {
    non_empty(name).map(|it| if it.contains('/') { it.to_owned() } else { format!("{collection}/{it}") })
}

pub(crate) fn last_segment(url: &Value) -> &str {
    url.as_str().unwrap_or_default().rsplit('/').next().unwrap_or_default()
}

pub(crate) fn disk_name(order: &Order, properties: &InstanceProperties, at: usize) -> Result<String, Error> {
    let disk = &properties.disks[at];
    let name = order.name(&properties.name_prefix);
    let stem = match order.logical_id().filter(|_| disk.reuse_existing) {
        None => name,
        Some(id) => {
            let prefix = name.rsplit_once('-').map_or("", |it| it.0);
            format!(
                "{prefix}-{}",
                if order.address().is_some() { id.replace(['.', ':'], "-") } else { id.to_owned() }
            )
        }
    };
    let name =
        if at > 0 && disk.name_suffix.is_empty() { format!("{stem}-{at}") } else { stem + &disk.name_suffix };
    let is_allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-');
    if name.len() > MAX_NAME || !name.chars().all(is_allowed) || name.ends_with('-') {
        let what = format!(
            "the disk's name `{name}` must be at most {MAX_NAME} lower-case letters, digits and hyphens, and not end with a hyphen"
        );
        return Err(refused(
            &format!("Disks[{at}]"),
            what,
            "change NamePrefix, NameSuffix or the logical ID",
        ));
    }
    Ok(name)
}

fn disk(disk: &Disk, name: &str, zone: &str, exists: bool) -> Value {
    let new = json!({
        "diskName": name,
        "sourceImage": link("global/images", &disk.image),
        "diskType": link(&format!("zones/{zone}/diskTypes"), &disk.kind),
        "diskSizeGb": (disk.size_gb > 0).then(|| disk.size_gb.to_string()),
    });
    json!({
        "boot": disk.boot,
        "autoDelete": disk.auto_delete.unwrap_or(!disk.reuse_existing),
        "mode": non_empty(&disk.mode),
        "deviceName": non_empty(disk.name_suffix.trim_start_matches('-')),
        "source": exists.then(|| format!("zones/{zone}/disks/{name}")),
        "initializeParams": (!exists).then_some(new),
    })
}

/// Metadata items, if they are within Google's limits.
pub(crate) fn metadata_items(all: &Tags) -> Result<Vec<Value>, Error> {
    let size: usize = all.iter().map(|(key, value)| key.len() + value.len()).sum();
    if let Some((key, _)) = all.iter().find(|(_, value)| value.len() > MAX_METADATA_VALUE) {
        let path = if key == TAGS_KEY { "Tags".to_owned() } else { format!("MetaData.{key}") };
        return Err(refused(&path, "the text is too long: the provider's limit is 256 KiB", "shorten it"));
    }
    if size > MAX_METADATA {
        return Err(refused(
            "MetaData",
            format!("the metadata has {size} bytes, and the provider's limit is {MAX_METADATA}"),
            "shorten it",
        ));
    }
    Ok(all.iter().map(|(key, value)| json!({"key": key, "value": value})).collect())
}

fn metadata(order: &Order, properties: &InstanceProperties, disks: &[Value]) -> Result<Vec<Value>, Error> {
    let mut all = properties.meta_data.clone();
    let own_key = if all.contains_key("user-data") { "user-data" } else { "startup-script" };
    let own = all.remove(own_key).unwrap_or_default();
    if let Some(data) = order.user_data(&format!("MetaData.{own_key}"), &own, MAX_METADATA_VALUE)? {
        // Google's guest agent, which every public image has, runs only scripts. Other formats need cloud-init.
        all.insert(if kit::boot::format(&data).is_script() { own_key } else { "user-data" }.into(), data);
    }
    all.extend(properties.connect.then(|| ("serial-port-enable".into(), "true".into())));
    all.insert(TAGS_KEY.into(), json!(order.tags).to_string());
    let created: Vec<&str> =
        disks.iter().filter_map(|it| it["initializeParams"]["diskName"].as_str()).collect();
    all.insert(DISKS_KEY.into(), created.join(" "));
    metadata_items(&all)
}

fn scheduling(properties: &InstanceProperties) -> Value {
    let has_gpus = !properties.accelerators.is_empty()
        || GPU_SERIES.iter().any(|it| properties.machine_type.starts_with(it));
    let is_interruptible = properties.spot || properties.preemptible;
    json!({
        "provisioningModel": properties.spot.then_some("SPOT"),
        // A stopped Spot VM would keep its slot and its disks until healing removes it.
        "instanceTerminationAction": properties.spot.then_some("DELETE"),
        "preemptible": properties.preemptible.then_some(true),
        "automaticRestart": !is_interruptible,
        "onHostMaintenance": (is_interruptible || has_gpus).then_some("TERMINATE"),
    })
}

/// The body of `instances.insert`. `existing` has the positions of the disks that are there already.
pub(crate) fn request(
    order: &Order,
    properties: &InstanceProperties,
    zone: &str,
    existing: &[usize],
) -> Result<Value, Error> {
    let mut disks = Vec::new();
    for (at, it) in properties.disks.iter().enumerate() {
        disks.push(disk(it, &disk_name(order, properties, at)?, zone, existing.contains(&at)));
    }
    disks.sort_by_key(|it| it["boot"] != true);
    let attached = |name: &String| json!({"source": link(&format!("zones/{zone}/disks"), name), "deviceName": name.rsplit('/').next(), "autoDelete": false});
    disks.extend(order.attachments.iter().map(attached));
    let accelerators: Vec<Value> = (properties.accelerators.iter())
        .map(|it| json!({"acceleratorType": link(&format!("zones/{zone}/acceleratorTypes"), &it.kind), "acceleratorCount": it.count}))
        .collect();
    let scopes = non_empty_or(&properties.scopes, "cloud-platform")
        .map(|it| link("https://www.googleapis.com/auth", it));
    let account = json!([{"email": non_empty(&properties.service_account).unwrap_or("default"), "scopes": scopes.collect::<Vec<_>>()}]);
    let name = order.name(&properties.name_prefix);
    let mut labels = properties.labels.clone();
    labels.insert("infrakit-group".into(), order.name("").rsplit_once('-').map_or("", |it| it.0).into());
    Ok(compact(json!({
        "name": name,
        "description": non_empty(&properties.description),
        "machineType": link(&format!("zones/{zone}/machineTypes"), &properties.machine_type),
        "disks": disks,
        "guestAccelerators": accelerators,
        "networkInterfaces": [{
            "network": link("global/networks", properties.network_or_default()),
            "subnetwork": link(&format!("regions/{}/subnetworks", region_of(zone)), &properties.subnetwork),
            "networkIP": order.address().map(|it| it.to_string()).as_deref().or(non_empty(&properties.private_ip)),
            "accessConfigs": properties.public_ip.then(|| json!([{"type": "ONE_TO_ONE_NAT", "name": "External NAT"}])),
        }],
        "tags": {"items": properties.tags},
        "labels": labels,
        "serviceAccounts": (!properties.service_account.is_empty() || !properties.scopes.is_empty()).then_some(account),
        "scheduling": scheduling(properties),
        "metadata": {"items": metadata(order, properties, &disks)?},
    })))
}

fn non_empty_or<'a>(list: &'a [String], default: &'a str) -> impl Iterator<Item = &'a str> {
    list.iter().map(String::as_str).chain(list.is_empty().then_some(default))
}

/// Whether a disk has the name and the device name that [`request`] gives to a new disk of this instance.
fn has_own_names(instance: &str, disk: &Value) -> bool {
    let Some(suffix) = last_segment(&disk["source"]).strip_prefix(instance) else { return false };
    let (suffix, device) = (suffix.trim_start_matches('-'), text(&disk["deviceName"]));
    device == suffix || device.starts_with("persistent-disk-") && suffix.chars().all(|c| c.is_ascii_digit())
}

/// The device name of a disk that was not created with the instance, and that Google would delete with the instance.
pub(crate) fn endangered_disk(machine: &Machine) -> Option<String> {
    let created = metadata_of(&machine.raw).remove(DISKS_KEY);
    let is_foreign = |disk: &Value| match (last_segment(&disk["source"]), &created) {
        // A Local SSD cannot outlive its instance.
        ("", _) => false,
        (name, Some(created)) => !created.split(' ').any(|it| it == name),
        // Releases before 0.5.0 did not record the disks.
        (_, None) => disk["boot"] != true && !has_own_names(&machine.id, disk),
    };
    let disk = items(&machine.raw["disks"]).iter().find(|it| it["autoDelete"] == true && is_foreign(it))?;
    Some(text(&disk["deviceName"]))
}

pub(crate) fn metadata_of(instance: &Value) -> Tags {
    items(&instance["metadata"]["items"]).iter().map(|it| (text(&it["key"]), text(&it["value"]))).collect()
}

fn tags_of(instance: &Value) -> Tags {
    let metadata = metadata_of(instance);
    match metadata.get(TAGS_KEY) {
        Some(json) => serde_json::from_str(json).unwrap_or_default(),
        // Docker's InfraKit stored each tag as an item, with `--` for a dot. The other items may be secret.
        None => (metadata.into_iter())
            .filter(|(key, _)| key.starts_with("infrakit-"))
            .map(|(key, value)| {
                (
                    if key == "infrakit-logical-id" {
                        tags::LOGICAL_ID.into()
                    } else {
                        key.replace("--", ".")
                    },
                    value,
                )
            })
            .collect(),
    }
}

pub(crate) fn machine(instance: Value) -> Machine {
    let phase = match text(&instance["status"]).as_str() {
        "PENDING" | "PROVISIONING" | "STAGING" => Phase::Starting,
        "RUNNING" => Phase::Running,
        "PENDING_STOP" | "STOPPING" | "DEPROVISIONING" => Phase::Stopping,
        // A terminated instance is only stopped.
        "STOPPED" | "TERMINATED" => Phase::Stopped,
        "SUSPENDING" | "SUSPENDED" => Phase::Paused,
        other => Phase::Unknown(other.into()),
    };
    let interfaces = items(&instance["networkInterfaces"]);
    let external = interfaces.iter().flat_map(|it| items(&it["accessConfigs"])).map(|it| text(&it["natIP"]));
    Machine {
        id: text(&instance["name"]),
        tags: tags_of(&instance),
        phase,
        addresses: interfaces.iter().map(|it| text(&it["networkIP"])).chain(external).collect(),
        zone: last_segment(&instance["zone"]).into(),
        details: json!({
            "MachineType": last_segment(&instance["machineType"]), "Status": instance["status"], "Created": instance["creationTimestamp"],
            "Spot": instance["scheduling"]["provisioningModel"] == "SPOT",
        }),
        raw: instance,
    }
}
