//! What the managers know about the backups of a `cluster`.
//!
//! A backup needs root, so the agent on a control-plane machine takes it. A verified backup is recorded in a variable, from which every
//! leader computes the same schedule.

use std::time::Duration;

use api::last_backup::{LastBackup, cluster_in, location};
use model::objects::cluster::{BackupLocation, Backups, Cluster};
use model::rollout::Phase;
use model::{GroupState, InstanceRef, NodeId, State};

const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);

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

/// Whether the manager `node` runs on this member.
pub(crate) fn runs_on(state: &State, node: NodeId, member: &InstanceRef) -> bool {
    state
        .managers
        .get(&node)
        .and_then(|manager| manager.instance.as_ref())
        .is_some_and(|it| it.may_be(member))
}

/// How often the member's agent checks the backups. Each machine keeps its own local backups current, and the leader's machine checks
/// any other storage.
pub(crate) fn check_interval(
    state: &State,
    cluster: &Cluster,
    leader: NodeId,
    member: &InstanceRef,
) -> Option<Duration> {
    let spec = cluster.backups.as_ref()?;
    let mut managers = state.managers.keys().filter(|node| **node == leader || are_local(spec, state));
    let interval = MAX_CHECK_INTERVAL.min(Duration::from_millis(spec.interval.0 / 2));
    managers.any(|node| runs_on(state, *node, member)).then_some(interval)
}
