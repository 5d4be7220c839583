//! The record of the last backup of a `cluster`. The machine that has taken the backup writes it, and the managers read it.

use std::collections::BTreeMap;

use model::objects::cluster::{Backups, Cluster, is_cluster};
use model::state::ObjectState;
use model::{State, Timestamp};
use serde::{Deserialize, Serialize};

/// The variable with the [`LastBackup`].
pub const VARIABLE: &str = "infrakit.last-backup";

/// The latest verified backup. This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    /// Its file name.
    pub name: String,
    /// See [`location`].
    pub location: String,
    /// When it began, by the cluster's time.
    pub at_ms: u64,
    /// Its size.
    pub bytes: u64,
    /// The revision that the control plane's group had.
    pub revision: u64,
    /// Its directory, if that is lost with the machine.
    #[serde(default)]
    pub local_directory: Option<String>,
    /// The highest sequence number of each other history in the storage. `None` before the first listing.
    #[serde(default)]
    pub other_histories: Option<BTreeMap<String, u64>>,
    /// The latest backup that a copy of this cluster was seen to add to the storage.
    #[serde(default)]
    pub foreign: Option<Sighting>,
    /// The latest recorded backup that the storage no longer had.
    #[serde(default)]
    pub missing: Option<Sighting>,
}

/// A backup that a listing of the storage has shown to be foreign or missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sighting {
    /// Its file name.
    pub name: String,
    /// The cluster's time at that listing.
    pub at_ms: u64,
}

impl LastBackup {
    /// The record of a backup of `state`, which began at `at`.
    pub fn new(name: String, spec: &Backups, bytes: u64, at: Timestamp, state: &State) -> Self {
        let control_plane = cluster_in(state).and_then(|(_, cluster)| state.group(cluster.groups.first()?));
        Self {
            name,
            location: location(spec),
            at_ms: at.0,
            bytes,
            revision: control_plane.map_or(0, |it| it.revision.0),
            local_directory: None,
            other_histories: None,
            foreign: None,
            missing: None,
        }
    }

    /// The record in this state.
    pub fn of(state: &State) -> Option<Self> {
        serde_json::from_str(&state.variables.get(VARIABLE)?.value).ok()
    }

    /// Where the file is, for people.
    pub fn place(&self) -> String {
        match &self.local_directory {
            Some(directory) => format!("{directory} on the control plane"),
            None => self.location.clone(),
        }
    }

    /// Whether the storage no longer has this backup.
    pub fn is_missing(&self) -> bool {
        self.missing.as_ref().is_some_and(|it| it.name == self.name)
    }

    /// Whether the next backup is not due yet.
    ///
    /// A time far in the future comes from a wrong clock, and must not suspend the backups.
    pub fn is_current(&self, spec: &Backups, now: Timestamp) -> bool {
        self.location == location(spec) && now.0.abs_diff(self.at_ms) < spec.interval.0 && !self.is_missing()
    }
}

/// Where the backups go, for people.
pub fn location(spec: &Backups) -> String {
    spec.endpoint.as_ref().map_or_else(|| spec.to.to_string(), |it| format!("{} at {it}", spec.to))
}

/// The object that `cluster create` has stored.
pub fn cluster_in(state: &State) -> Option<(&ObjectState, Cluster)> {
    let (_, object) = state.objects.iter().find(|(key, object)| is_cluster(key) && !object.deleting)?;
    Some((object, object.spec.read(Cluster::read)))
}
