//! Attaches EBS volumes, each to one machine at a time.
//!
//! A volume can be attached only once its instance runs, which is long after the call that created the instance. The wanted volumes
//! are therefore a tag of the instance. Every listing attaches those that are missing, also after a crash or on another manager, and
//! shows the instance as starting until then. A volume that is attached this way is not deleted with its instance.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use spi::{Error, InstanceSpec};
use tokio::time::Instant;
use types::tags::Tags;

use super::properties::devices;
use super::{Ec2, Launch};
use crate::tags;
use crate::wire::{items, text};

/// The tag by which an attachment names its volume, as in Docker's InfraKit.
pub(crate) const VOLUME_NAME_TAG: &str = "docker-infrakit-volume";
/// The volumes of an instance, as `VOLUME:DEVICE`, separated by spaces.
const WANTED_TAG: &str = "infrakit.aws.volumes";
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// EC2 attaches the volumes of a launch together, and accepts other volumes only once the instance runs.
const LAUNCH_SPREAD_SECONDS: i64 = 5;
/// How long after the first network interface EC2 may attach the volumes of a launch. It usually takes a few seconds.
const MAX_LAUNCH_SECONDS: i64 = 600;

pub(super) struct Volume {
    id: String,
    device: String,
    pub(super) zone: String,
    /// The instance that it is attached to.
    pub(super) user: Option<String>,
}

impl Volume {
    fn of(volume: &Value, device: &str) -> Self {
        let attached = items(&volume["AttachmentSet"]).iter().find(|it| it["Status"] != "detached");
        let user = attached.map(|it| text(&it["InstanceId"]).to_owned());
        Self {
            id: text(&volume["VolumeId"]).into(),
            device: device.into(),
            zone: text(&volume["AvailabilityZone"]).into(),
            user,
        }
    }

    pub(super) fn busy(&self) -> String {
        format!(
            "waiting for volume {} to be detached from {}",
            self.id,
            self.user.as_deref().unwrap_or_default()
        )
    }
}

/// Refuses the attachments that the plugin cannot provide.
pub(super) fn check(spec: &InstanceSpec) -> Result<(), Error> {
    if let Some(other) = spec.attachments.iter().find(|it| it.kind != "ebs") {
        return Err(Error::invalid(format!(
            "attachment `{}` has the type `{}`; the aws plugin supports only `ebs`",
            other.id, other.kind
        )));
    }
    if !spec.attachments.is_empty() && spec.tags.get(types::tags::EXCLUSIVE).is_some_and(|it| it == "false") {
        return Err(Error::invalid(
            "the members of a group cannot share an EBS volume; give the group LogicalIDs, and each its own volume",
        ));
    }
    Ok(())
}

/// The tags that record the volumes of an instance. The second makes the managers destroy it before they create its replacement.
pub(super) fn tag(volumes: &[Volume]) -> Tags {
    let pairs: Vec<String> = volumes.iter().map(|it| format!("{}:{}", it.id, it.device)).collect();
    let tags = [(WANTED_TAG, pairs.join(" ")), (types::tags::EXCLUSIVE, "true".to_owned())];
    tags.into_iter().filter(|_| !volumes.is_empty()).map(|(key, value)| (key.to_owned(), value)).collect()
}

/// The volumes that the plugin attaches to an instance with these tags, each with its device.
fn wanted(tags: &Tags) -> impl Iterator<Item = (&str, &str)> {
    tags.get(WANTED_TAG).into_iter().flat_map(|it| it.split(' ')).filter_map(|it| it.split_once(':'))
}

/// The volumes that a listed instance should have and lacks, each with its device.
pub(super) fn missing(instance: &Value, tags: &Tags) -> Vec<(String, String)> {
    let is_attached = |id: &str| {
        items(&instance["BlockDeviceMapping"])
            .iter()
            .any(|it| it["Ebs"]["VolumeId"] == id && it["Ebs"]["Status"] != "attaching")
    };
    wanted(tags)
        .filter(|(id, _)| !is_attached(id))
        .map(|(id, device)| (id.to_owned(), device.to_owned()))
        .collect()
}

/// The block devices that were attached after the launch, and that EC2 would delete with the instance.
fn endangered(instance: &Value) -> Vec<&Value> {
    let attached_at = |it: &Value| aws_session::epoch_seconds(text(&it["AttachTime"]));
    let (all, tags) = (items(&instance["BlockDeviceMapping"]), tags::read(&instance["TagSet"]));
    // `LaunchTime` changes with every start. The root volume can be replaced, but the first interface cannot.
    let interfaces = items(&instance["NetworkInterfaceSet"]).iter();
    let limits = interfaces.filter_map(|it| Some(attached_at(&it["Attachment"])? + MAX_LAUNCH_SECONDS));
    let launched_at = all.iter().filter_map(|it| attached_at(&it["Ebs"])).chain(limits).min();
    let is_foreign = |volume: &Value| {
        wanted(&tags).any(|(id, _)| volume["VolumeId"] == id)
            || attached_at(volume)
                .zip(launched_at)
                .is_some_and(|(at, first)| at > first + LAUNCH_SPREAD_SECONDS)
    };
    all.iter()
        .filter(|it| it["DeviceName"] != instance["RootDeviceName"])
        .filter(|it| it["Ebs"]["DeleteOnTermination"] == "true" && is_foreign(&it["Ebs"]))
        .collect()
}

impl Ec2 {
    /// Clears `DeleteOnTermination` of the volumes that were attached after the launch. Without such a volume, it sends no request.
    pub(super) async fn keep_foreign_volumes(&self, instance: &Value, until: Instant) -> Result<(), Error> {
        for device in endangered(instance) {
            let id = text(&device["Ebs"]["VolumeId"]);
            let mapping = json!({"DeviceName": device["DeviceName"], "Ebs": {"VolumeId": id, "DeleteOnTermination": false}});
            let input = json!({"InstanceId": instance["InstanceId"], "BlockDeviceMappings": [mapping]});
            let result = self.account.api.call_until("ec2:ModifyInstanceAttribute", &input, until).await;
            result.map_err(|mut it| {
                it.error.message = format!(
                    "the volume {id} would be deleted with the instance, because clearing its DeleteOnTermination failed; detach the volume, or fix the cause: {}",
                    it.error.message
                );
                it.error
            })?;
        }
        Ok(())
    }

    /// The volumes of the properties, and those of the flavor's attachments on the devices from `/dev/sdf` on.
    pub(super) async fn volumes_for(
        &self,
        launch: &Launch,
        spec: &InstanceSpec,
    ) -> Result<Vec<Volume>, Error> {
        check(spec)?;
        let is_free = |device: &String| {
            devices(&launch.input).chain(launch.volumes.iter().map(|it| &*it.1)).all(|it| it != device)
        };
        let free = ('f'..='z').map(|letter| format!("/dev/sd{letter}")).filter(is_free);
        let attached: Vec<(String, String)> =
            spec.attachments.iter().map(|it| it.id.clone()).zip(free).collect();
        if attached.len() < spec.attachments.len() {
            return Err(Error::invalid(
                "there are more attachments than free device names (/dev/sdf to /dev/sdz); remove some attachments",
            ));
        }
        let mut volumes: Vec<Volume> = Vec::new();
        for (name, device) in launch.volumes.iter().chain(&attached) {
            volumes.push(Volume::of(&self.volume(name).await?, device));
        }
        if let Some(other) = volumes.iter().find(|it| it.zone != volumes[0].zone) {
            return Err(Error::invalid(format!(
                "the volumes {} and {} are in different zones; all volumes of an instance must be in the same zone",
                volumes[0].id, other.id
            )));
        }
        Ok(volumes)
    }

    /// A volume by its ID or its name. Another group may be about to create it, so its absence is retried.
    async fn volume(&self, name: &str) -> Result<Value, Error> {
        let mut wanted = self.account.namespace.clone();
        let input = if name.starts_with("vol-") {
            json!({"VolumeIds": [name]})
        } else {
            wanted.insert(VOLUME_NAME_TAG.to_owned(), name.to_owned());
            json!({"Filters": tags::filters(&wanted)})
        };
        let mut found = self
            .account
            .api
            .pages("ec2:DescribeVolumes", input, "VolumeSet", ("NextToken", "NextToken"))
            .await?;
        found.retain(|it| {
            kit::tags::has_all(&tags::read(&it["TagSet"]), &wanted)
                && !text(&it["Status"]).starts_with("delet")
        });
        match found.len() {
            // Listings lag, so only EC2's own refusal can keep a volume from a second machine.
            1 if found[0]["MultiAttachEnabled"] == "true" => Err(Error::invalid(format!(
                "the volume `{name}` has Multi-Attach enabled, so two machines could write to it; disable Multi-Attach"
            ))),
            1 => Ok(found.remove(0)),
            count => Err(Error::internal(format!(
                "the attachment `{name}` matches {count} volumes; exactly one EBS volume must have that ID or the tag {VOLUME_NAME_TAG}={name}, and also the tags of the plugin's option `namespace`"
            ))),
        }
    }

    /// Attaches a volume in the background, unless that is under way or has just failed.
    pub(super) fn attach_soon(self: &Arc<Self>, instance: &str, (volume, device): (String, String)) {
        if self.attach_errors.get(instance).is_some_and(|(at, _)| at.elapsed() < RETRY_INTERVAL) {
            return;
        }
        let (ec2, instance) = (self.clone(), instance.to_owned());
        tokio::spawn(async move {
            let Some(_turn) = ec2.attaching.turn(&volume, Instant::now()).await else { return };
            match ec2.attach(&instance, &volume, &device).await {
                Ok(()) => ec2.attach_errors.remove(&instance),
                Err(error) => ec2.attach_errors.insert(&instance, (Instant::now(), error.message)),
            }
        });
    }

    async fn attach(&self, instance: &str, id: &str, device: &str) -> Result<(), Error> {
        let volume = Volume::of(&self.volume(id).await?, device);
        match &volume.user {
            Some(user) if user == instance => Ok(()),
            Some(_) => Err(Error::internal(volume.busy())),
            None => {
                let result = self
                    .account
                    .api
                    .call(
                        "ec2:AttachVolume",
                        json!({"InstanceId": instance, "VolumeId": id, "Device": device}),
                    )
                    .await;
                self.inventory.listing.invalidate();
                Ok(result.map(drop)?)
            }
        }
    }
}
