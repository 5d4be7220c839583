//! What the managers know about the backups of a `cluster`.
//!
//! A backup needs root, so a socket-activated service on each control-plane machine takes it. That service records a verified backup in
//! a variable, from which every leader computes the same schedule.

use std::time::Duration;

use model::objects::cluster::{Backups, Cluster, is_cluster};
use model::rollout::Phase;
use model::state::ObjectState;
use model::{GroupState, State, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;

/// The variable with the [`LastBackup`].
pub const VARIABLE: &str = "infrakit.last-backup";
const SOCKET: &str = "/run/infrakit-backup.sock";
/// Longer than the service's `RuntimeMaxSec`.
const TIMEOUT: Duration = Duration::from_secs(3700);
const MAX_OUTPUT_BYTES: u64 = 4096;

/// The latest verified backup. This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    /// Its file name.
    pub name: String,
    /// See [`location`].
    pub location: String,
    /// When it began.
    pub at_ms: u64,
    /// Its size.
    pub bytes: u64,
    /// The revision that the control plane's group had.
    pub revision: u64,
}

impl LastBackup {
    /// The record of a backup of `state`, which began at `at`.
    pub fn new(name: String, spec: &Backups, bytes: u64, at: Timestamp, state: &State) -> Self {
        let control_plane = cluster_in(state).and_then(|(_, it)| state.group(it.groups.first()?));
        let revision = control_plane.map_or(0, |it| it.revision.0);
        Self { name, location: location(spec), at_ms: at.0, bytes, revision }
    }

    pub(crate) fn of(state: &State) -> Option<Self> {
        serde_json::from_str(&state.variables.get(VARIABLE)?.value).ok()
    }

    /// A time far in the future comes from a wrong clock, and must not suspend the backups.
    pub(crate) fn is_current(&self, spec: &Backups, now: Timestamp) -> bool {
        self.location == location(spec) && now.0.abs_diff(self.at_ms) < spec.interval.0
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

/// Whether this is a control plane whose rollout has to wait for a backup. A rollback never waits.
pub(crate) fn holds_rollout(state: &State, group: &GroupState) -> bool {
    matches!(group.phase, Phase::Running { .. })
        && group.roster.other_than(group.target) > 0
        && cluster_in(state).is_some_and(|(_, it)| {
            it.groups.first() == Some(&group.spec.id) && it.backups.is_some_and(|it| it.before_rollout)
        })
        && LastBackup::of(state).is_none_or(|it| it.revision < group.target.0)
}

/// Has this machine's service take a backup, and waits for its end.
pub async fn request() -> Result<LastBackup, String> {
    let call = async {
        let mut output = Vec::new();
        tokio::net::UnixStream::connect(SOCKET)
            .await?
            .take(MAX_OUTPUT_BYTES)
            .read_to_end(&mut output)
            .await?;
        Ok::<_, std::io::Error>(output)
    };
    let output = tokio::time::timeout(TIMEOUT, call).await.map_err(|_| "it timed out after an hour")?;
    let output = output.map_err(|it| format!("cannot reach infrakit-backup.socket: {it}"))?;
    serde_json::from_slice(&output).unwrap_or_else(|_| {
        Err("its process exited without a result; see `journalctl -u 'infrakit-backup@*'`".to_owned())
    })
}
