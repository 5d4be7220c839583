//! What the managers know about the backups of a `cluster`.
//!
//! A backup needs root, so a socket-activated service on each control-plane machine takes it. That service records a verified backup in
//! a variable, from which every leader computes the same schedule.

use std::collections::BTreeMap;
use std::time::Duration;

use model::objects::cluster::{BackupLocation, Backups, Cluster, is_cluster};
use model::rollout::Phase;
use model::state::ObjectState;
use model::{GroupState, State, Timestamp};
use raft::{Replica, Role};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

/// The variable with the [`LastBackup`].
pub const VARIABLE: &str = "infrakit.last-backup";
/// Asks the service to check the storage. An empty request asks for a backup.
pub const CHECK_REQUEST: &[u8] = b"check";
const SOCKET: &str = "/run/infrakit-backup.sock";
/// Longer than the service's `RuntimeMaxSec`.
const TIMEOUT: Duration = Duration::from_secs(3700);
const MAX_OUTPUT_BYTES: u64 = 16 << 10;
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The time before a manager's first check, and after one that has failed or was not needed.
const CHECK_DELAY: Duration = Duration::from_secs(20);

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
        let control_plane = cluster_in(state).and_then(|(_, it)| state.group(it.groups.first()?));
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

    pub(crate) fn is_missing(&self) -> bool {
        self.missing.as_ref().is_some_and(|it| it.name == self.name)
    }

    /// A time far in the future comes from a wrong clock, and must not suspend the backups.
    pub(crate) fn is_current(&self, spec: &Backups, now: Timestamp) -> bool {
        self.location == location(spec) && now.0.abs_diff(self.at_ms) < spec.interval.0 && !self.is_missing()
    }
}

/// Where the backups go, for people.
pub fn location(spec: &Backups) -> String {
    spec.endpoint.as_ref().map_or_else(|| spec.to.to_string(), |it| format!("{} at {it}", spec.to))
}

/// The object that `cluster create` has stored.
pub fn cluster_in(state: &State) -> Option<(&ObjectState, Cluster)> {
    let (_, object) = state.objects.iter().find(|(key, it)| is_cluster(key) && !it.deleting)?;
    Some((object, object.spec.read(Cluster::read)))
}

/// Whether the backups are lost with the control-plane machines. Only a machine can tell that of a directory.
pub(crate) fn are_local(spec: &Backups, state: &State) -> bool {
    spec.to == BackupLocation::Machines
        || LastBackup::of(state)
            .is_some_and(|it| it.location == location(spec) && it.local_directory.is_some())
}

/// Whether this is a control plane whose rollout has to wait for a backup. A rollback never waits.
pub(crate) fn holds_rollout(state: &State, group: &GroupState) -> bool {
    matches!(group.phase, Phase::Running { .. })
        && group.roster.other_than(group.target) > 0
        && cluster_in(state).is_some_and(|(_, it)| {
            it.groups.first() == Some(&group.spec.id) && it.backups.is_some_and(|it| it.before_rollout)
        })
        && LastBackup::of(state).is_none_or(|it| it.revision < group.target.0 || it.is_missing())
}

/// Runs on every manager. Each machine keeps its own local backups current, and the leader checks any other storage.
pub(crate) async fn check_periodically(replica: Replica, error: watch::Sender<String>) {
    let mut pause = CHECK_DELAY;
    loop {
        tokio::time::sleep(pause).await;
        pause = CHECK_DELAY;
        let Some(spec) = backups_to_check(&replica) else {
            error.send_replace(String::new());
            continue;
        };
        let result = call::<IgnoredAny>(CHECK_REQUEST).await;
        match &result {
            Ok(_) => pause = MAX_CHECK_INTERVAL.min(Duration::from_millis(spec.interval.0 / 2)),
            Err(why) => tracing::warn!(%why, "the check of the cluster's backups has failed"),
        }
        error.send_replace(result.err().unwrap_or_default());
    }
}

fn backups_to_check(replica: &Replica) -> Option<Backups> {
    let state = replica.published().state;
    // The temporary manager of a creation runs on no member.
    state.managers.get(&replica.identity().node)?.instance.as_ref()?;
    let spec = cluster_in(&state)?.1.backups?;
    let is_leader = matches!(replica.metrics().role, Role::Leader { .. });
    (is_leader || are_local(&spec, &state)).then_some(spec)
}

/// Has this machine's service take a backup, and waits for its end.
pub async fn request() -> Result<LastBackup, String> {
    call(b"").await
}

async fn call<T: DeserializeOwned>(request: &[u8]) -> Result<T, String> {
    let exchange = async {
        let mut socket = tokio::net::UnixStream::connect(SOCKET).await?;
        socket.write_all(request).await?;
        socket.shutdown().await?;
        let mut output = Vec::new();
        socket.take(MAX_OUTPUT_BYTES).read_to_end(&mut output).await?;
        Ok::<_, std::io::Error>(output)
    };
    let output = tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| "it timed out after an hour")?;
    let output = output.map_err(|it| format!("cannot reach infrakit-backup.socket: {it}"))?;
    serde_json::from_slice(&output).unwrap_or_else(|_| {
        Err("its process exited without a result; see `journalctl -u 'infrakit-backup@*'`".to_owned())
    })
}
