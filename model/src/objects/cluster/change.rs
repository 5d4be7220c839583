//! The rules for changing a cluster that exists. Every replica applies them from feature level 5, so their results and their messages
//! must stay the same in later releases.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{BackupLocation, Cluster, KeyStage, Orchestrator};
use crate::part::Opaque;

/// The options of a provider that do not decide which machines it lists.
const TUNING_OPTIONS: [&str; 4] = ["rate-limit", "listing-lag", "listing-interval", "abandon-after"];

/// A change that would cut the new machines off from the old ones.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} cannot change from `{was}` to `{is}`")]
pub struct FixedField {
    pub field: &'static str,
    pub was: String,
    pub is: String,
}

/// What must have happened before a change of a cluster is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requirement {
    /// The user accepts a control plane of one machine.
    SingleControlPlane,
    /// The user accepts that no backup leaves the cluster any more.
    RemoveBackupStorage,
    /// The client has checked that the user holds the new SSH key.
    SshKeyChecked,
    /// The client has checked that the new `Backups.To` works, and outlives the machines.
    BackupStorageChecked,
    /// The secrets have the bucket's access key.
    AccessKeyStored,
    /// The backup key has been exported.
    BackupKeySaved,
    /// The user accepts that a service stops while its machine is updated. It depends on the members, so the leader checks it.
    Downtime,
}

/// Who can tell that a [`Requirement`] is met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfirmedBy {
    User,
    /// The command line, which has the user's keys and can log in to the machines.
    Client,
    /// The replicated state, so no request can confirm it.
    State,
}

impl Requirement {
    pub const ALL: [Self; 7] = [
        Self::SingleControlPlane,
        Self::RemoveBackupStorage,
        Self::SshKeyChecked,
        Self::BackupStorageChecked,
        Self::AccessKeyStored,
        Self::BackupKeySaved,
        Self::Downtime,
    ];

    /// Its name in the API and in the log.
    pub fn code(self) -> &'static str {
        match self {
            Self::SingleControlPlane => "single-control-plane",
            Self::RemoveBackupStorage => "remove-backup-storage",
            Self::SshKeyChecked => "ssh-key-checked",
            Self::BackupStorageChecked => "backup-storage-checked",
            Self::AccessKeyStored => "access-key-stored",
            Self::BackupKeySaved => "backup-key-saved",
            Self::Downtime => "downtime",
        }
    }

    pub fn from_code(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.code() == code)
    }

    pub fn confirmed_by(self) -> ConfirmedBy {
        match self {
            Self::SingleControlPlane | Self::RemoveBackupStorage | Self::Downtime => ConfirmedBy::User,
            Self::SshKeyChecked | Self::BackupStorageChecked => ConfirmedBy::Client,
            Self::AccessKeyStored | Self::BackupKeySaved => ConfirmedBy::State,
        }
    }

    /// Why the change needs it.
    pub fn reason(self) -> &'static str {
        match self {
            Self::SingleControlPlane => {
                "with one control-plane machine, the loss of that machine is the loss of the cluster"
            }
            Self::RemoveBackupStorage => {
                "without Backups.To, no backup survives the loss of the control plane"
            }
            Self::SshKeyChecked => "a wrong Access.SSHKey would lock you out of every machine",
            Self::BackupStorageChecked => "the new Backups.To has to be checked",
            Self::AccessKeyStored => "the bucket in Backups.To needs an access key, and none is stored",
            Self::BackupKeySaved => "no backup can be read without the backup key, which has not been saved",
            Self::Downtime => "the change stops a service that cannot move to another machine",
        }
    }
}

/// Checks that `new` can follow `old`. Returns what the change requires, which is nothing if the two are equal.
pub fn check_change(old: &Cluster, new: &Cluster) -> Result<BTreeSet<Requirement>, FixedField> {
    let mut fields = fixed_fields(old).into_iter().zip(fixed_fields(new));
    // With a firewall on the machines, the range only says which addresses are nodes.
    let is_free = |field: &str| field == "Provider.Network" && new.has_host_firewall();
    if let Some(((field, was), (_, is))) = fields.find(|(was, is)| was != is && !is_free(was.0)) {
        return Err(FixedField { field, was, is });
    }
    if old.is_hardened() && !new.is_hardened() {
        return Err(FixedField { field: "Hardened", was: "true".to_owned(), is: "false".to_owned() });
    }
    let shrinks_to_one = new.control_plane.size.min() == 1 && old.control_plane.size.min() > 1;
    let changes_key = new.access.ssh_keys != old.access.ssh_keys
        || new.resolved.get(Cluster::SSH_KEY) != old.resolved.get(Cluster::SSH_KEY);
    // A mistyped key may be all that is left.
    let keeps_a_key = !new.access.ssh_keys.is_empty()
        || new
            .access
            .people
            .permanent_keys()
            .any(|key| old.access.people.permanent_keys().any(|it| it == key));
    let moves_backups = backup_place(new) != backup_place(old);
    let has_bucket = matches!(backup_place(new), Some((BackupLocation::Bucket { .. }, _)));
    let applies = |requirement: &Requirement| match requirement {
        Requirement::SingleControlPlane => shrinks_to_one,
        Requirement::RemoveBackupStorage => old.backup_storage().is_some() && new.backup_storage().is_none(),
        Requirement::SshKeyChecked => changes_key || !keeps_a_key && new.access.people != old.access.people,
        Requirement::BackupStorageChecked => moves_backups && new.backup_storage().is_some(),
        Requirement::AccessKeyStored => moves_backups && has_bucket,
        Requirement::BackupKeySaved => moves_backups && new.backups.is_some(),
        Requirement::Downtime => false,
    };
    Ok(Requirement::ALL.into_iter().filter(applies).collect())
}

/// Checks new flavor properties of the control plane's group, which can be edited without the cluster.
///
/// A return to the cluster's own range is allowed, because feature level 4 has let a group depart from it.
pub fn check_flavor_change(cluster: &Cluster, old: &Opaque, new: &Opaque) -> Result<(), FixedField> {
    for (field, declared) in cluster.orchestrator.ranges() {
        let property = field.rsplit('.').next().unwrap_or(field);
        let text =
            |it| flavor_property(it, property, |it| it.as_str().map(str::to_owned)).unwrap_or_default();
        let was = text(old);
        let is = text(new);
        if is != was && is != declared.to_string() {
            return Err(FixedField { field, was, is });
        }
    }
    Ok(())
}

/// The stage of the keys that a machine with these flavor properties has.
pub fn key_stage_of(properties: &Opaque) -> KeyStage {
    KeyStage(
        flavor_property(properties, KeyStage::KEY, |it| it.as_u64()?.try_into().ok()).unwrap_or_default(),
    )
}

/// A property of the flavor itself or of a part of a `combo`.
fn flavor_property<T>(properties: &Opaque, name: &str, read: impl Fn(&Value) -> Option<T>) -> Option<T> {
    fn get<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
        map.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
    let properties: Value = serde_json::from_str(properties.as_json()).unwrap_or_default();
    let parts = properties.as_array().into_iter().flatten().filter_map(|part| get(part, "Properties"));
    parts.chain([&properties]).find_map(|it| read(get(it, name)?))
}

fn backup_place(cluster: &Cluster) -> Option<(&BackupLocation, Option<&str>)> {
    cluster.backups.as_ref().map(|it| (&it.to, it.endpoint.as_deref()))
}

fn fixed_fields(cluster: &Cluster) -> Vec<(&'static str, String)> {
    let provider = &cluster.provider;
    let options = provider
        .options
        .iter()
        .filter(|(key, _)| !TUNING_OPTIONS.contains(&key.as_str()))
        .map(|(key, value)| format!("{key}={value}"));
    let mut fields = vec![
        ("the orchestrator", if cluster.is_kubernetes() { "Kubernetes" } else { "Swarm" }.to_owned()),
        ("Provider.Plugin", provider.plugin.to_string()),
        ("Provider.Location", provider.location.clone().unwrap_or_default()),
        ("Provider.Options", Vec::from_iter(options).join(", ")),
        ("Provider.Network", provider.network().to_string()),
        ("Provider.Mesh", provider.mesh.unwrap_or(cluster.has_mesh()).to_string()),
    ];
    fields.push(("Adopted", if cluster.adopted.is_some() { "set" } else { "unset" }.to_owned()));
    fields.extend(cluster.orchestrator.ranges().into_iter().map(|(name, it)| (name, it.to_string())));
    if let Orchestrator::Kubernetes { has_cni, .. } = cluster.orchestrator {
        let was_created_with_one = cluster.resolved.contains_key(Cluster::CLOUD_CONTROLLER);
        let has_controller = cluster.cloud_controller.unwrap_or(was_created_with_one);
        fields.push(("Kubernetes.CNI", if has_cni { "flannel" } else { "none" }.to_owned()));
        fields.push(("Kubernetes.CloudController", has_controller.to_string()));
    }
    fields
}
