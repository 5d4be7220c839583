//! The replicated record of the data on members' own disks. Since feature level 5.
//!
//! The record is replicated because a node that is down cannot be asked. The rules that use it are in `state/volumes.rs`.

use std::collections::{BTreeMap, BTreeSet};

use imbl::{OrdMap, OrdSet};

use crate::ids::{Generation, GroupId, InstanceRef, Revision, Slot};
use crate::problem::counted;

/// The name that stands for the data of an instance without a report.
pub const UNREPORTED: &str = "unreported";
/// The name that stands for the volumes beyond [`MAX_VOLUMES`].
pub const FURTHER: &str = "further";
/// The name that stands for what a worker may have stored after the backup from which its cluster was restored. No flavor releases
/// it, because the restored orchestrator does not know that data.
pub const SINCE_BACKUP: &str = "since-backup";
/// The most volumes that are recorded by name for one instance.
pub const MAX_VOLUMES: usize = 128;
/// A sentence names at most this many volumes.
const MAX_NAMED: usize = 3;

/// The workloads that use each volume, by the volume's name.
pub type VolumeUsers = BTreeMap<String, Vec<String>>;

/// What the instances of one group hold.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Volumes {
    /// The templates whose flavor reports volumes. None is removed while it is in use, because another manager may run an older
    /// version of the plugin.
    pub reporting: OrdSet<Revision>,
    /// The instances with at least one volume. A lost member stays for a while, because it may be listed again as a stray.
    pub holders: OrdMap<InstanceRef, Holding>,
    /// The instances that have served or were adopted, and have had no report since.
    pub presumed: OrdSet<InstanceRef>,
    /// The volumes whose loss a user has accepted. An entry ends with the change that it was given for.
    pub expendable: OrdMap<InstanceRef, Consent>,
    /// The preserved instances that healing has taken out of their slots.
    pub set_aside: OrdMap<InstanceRef, SetAside>,
}

/// A user's consent to the loss of some volumes of one instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Consent {
    pub volumes: BTreeSet<String>,
    /// The target template of the rollout that it was given for. None if it was given for a smaller size or an order.
    pub rollout_to: Option<Revision>,
}

/// The volumes of one instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Holding {
    pub volumes: VolumeUsers,
    /// The instance plugin leaves the volumes in place when it destroys the instance, as `ssh` does with a host.
    pub survives_destroy: bool,
}

/// What an instance was before healing took it out of its slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAside {
    pub slot: Slot,
    pub generation: Generation,
    pub template: Revision,
    /// It was not drained, so it becomes a member again when it is healthy.
    pub may_return: bool,
}

/// What a flavor has reported about one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeReport {
    pub instance: InstanceRef,
    pub holding: Holding,
    /// The recorded volumes that no longer count. [`UNREPORTED`] ends the presumption.
    pub released: BTreeSet<String>,
    /// A user has drained the node with the orchestrator's own tools.
    pub in_maintenance: bool,
}

/// What the flavors of a group have reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupVolumes {
    pub group: GroupId,
    /// The templates whose flavor has turned out to report volumes.
    pub reporting: Vec<Revision>,
    pub reports: Vec<VolumeReport>,
}

/// One volume of one instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeRef {
    pub instance: InstanceRef,
    pub name: String,
}

impl Volumes {
    /// Whether the instance has a volume, or is presumed to.
    pub fn exist_on(&self, instance: &InstanceRef) -> bool {
        self.holders.contains_key(instance) || self.presumed.contains(instance)
    }

    /// Every instance for which [`Volumes::exist_on`] is true.
    pub fn instances(&self) -> impl Iterator<Item = &InstanceRef> {
        self.holders.keys().chain(self.presumed.iter().filter(|it| !self.holders.contains_key(*it)))
    }

    /// The name and the users of each volume of the instance, with [`UNREPORTED`] for a presumption.
    pub fn on(&self, instance: &InstanceRef) -> impl Iterator<Item = (&str, &[String])> + use<'_> {
        let reported = self.holders.get(instance).into_iter().flat_map(|it| &it.volumes);
        let presumed = self.presumed.contains(instance).then_some((UNREPORTED, &[][..]));
        reported.map(|(name, users)| (name.as_str(), users.as_slice())).chain(presumed)
    }

    pub fn is_expendable(&self, instance: &InstanceRef, name: &str) -> bool {
        self.expendable.get(instance).is_some_and(|it| it.volumes.contains(name))
    }

    /// Adds a volume to the consent for its instance.
    pub fn accept_loss(&mut self, volume: &VolumeRef) {
        self.expendable.entry(volume.instance.clone()).or_default().volumes.insert(volume.name.clone());
    }

    /// The same volumes, as a consent names them.
    pub fn refs_on<'a>(&'a self, instance: &'a InstanceRef) -> impl Iterator<Item = VolumeRef> {
        self.on(instance).map(|(name, _)| VolumeRef { instance: instance.clone(), name: name.to_owned() })
    }

    /// The instance's volumes, for a sentence such as "it holds …".
    pub fn describe(&self, instance: &InstanceRef) -> String {
        let mut parts = Vec::from_iter(self.on(instance).map(|(name, users)| describe(name, users)));
        let others = parts.len().saturating_sub(MAX_NAMED);
        parts.truncate(MAX_NAMED);
        parts.extend((others > 0).then(|| format!("and {}", counted(others, "other volume"))));
        parts.join(", ")
    }

    /// Removes one volume from the record. Returns whether it was there.
    pub(crate) fn release(&mut self, instance: &InstanceRef, name: &str) -> bool {
        if name == UNREPORTED {
            return self.presumed.remove(instance).is_some();
        }
        let Some(holding) = self.holders.get_mut(instance) else { return false };
        let was_recorded = holding.volumes.remove(name).is_some();
        if holding.volumes.is_empty() {
            self.holders.remove(instance);
        }
        was_recorded
    }

    /// Adds the reported volumes to those on record.
    pub(crate) fn add(&mut self, instance: &InstanceRef, reported: &Holding) {
        if reported.volumes.is_empty() {
            return;
        }
        let holding = self.holders.entry(instance.clone()).or_default();
        holding.survives_destroy = reported.survives_destroy;
        for (name, users) in &reported.volumes {
            if holding.volumes.len() < MAX_VOLUMES || holding.volumes.contains_key(name) {
                holding.volumes.insert(name.clone(), users.clone());
            } else {
                holding.volumes.insert(FURTHER.to_owned(), Vec::new());
            }
        }
    }

    /// Removes everything about an instance that no longer exists.
    pub(crate) fn forget(&mut self, instance: &InstanceRef) {
        self.holders.remove(instance);
        self.presumed.remove(instance);
        self.expendable.remove(instance);
        self.set_aside.remove(instance);
    }
}

/// One volume with its users, for a sentence.
pub fn describe(name: &str, users: &[String]) -> String {
    match (name, users) {
        (UNREPORTED, _) => "data that its flavor has not reported".to_owned(),
        (SINCE_BACKUP, _) => format!("data that may be newer than the restored backup (`{SINCE_BACKUP}`)"),
        (FURTHER, _) => format!("more than {MAX_VOLUMES} volumes"),
        (_, []) => name.to_owned(),
        _ => format!("{name} (used by {})", users.join(", ")),
    }
}
