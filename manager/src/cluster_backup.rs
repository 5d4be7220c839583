//! What the managers know about the backups of a `cluster`.
//!
//! A backup needs root, so a socket-activated service on each control-plane machine takes it. That service records a verified backup in
//! a variable, from which every leader computes the same schedule.

use std::time::Duration;

use api::last_backup::{CHECK_REQUEST, LastBackup, cluster_in, location};
use model::objects::cluster::{BackupLocation, Backups};
use model::rollout::Phase;
use model::{GroupState, State};
use raft::{Replica, Role};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

const SOCKET: &str = "/run/infrakit-backup.sock";
/// Longer than the service's `RuntimeMaxSec`.
const TIMEOUT: Duration = Duration::from_secs(3700);
const MAX_OUTPUT_BYTES: u64 = 16 << 10;
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The time before a manager's first check, and after one that has failed or was not needed.
const CHECK_DELAY: Duration = Duration::from_secs(20);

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
