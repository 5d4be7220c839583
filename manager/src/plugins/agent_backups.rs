//! Orders a backup of the `cluster` from the agent on a control-plane machine.

use std::time::Duration;

use api::last_backup::cluster_in;
use model::InstanceRef;

use super::Plugins;
use super::agent_steps::silent_agent;
use crate::cluster_backup::runs_on;

/// The agents call a new leader within seconds, but `cluster upgrade` installs the first ones after it has upgraded the leader.
const FIRST_CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// A backup may wait for a check, and each may take an hour.
const BACKUP_TIMEOUT: Duration = Duration::from_mins(125);
/// Nothing signals that an agent has become silent, or that the state has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Plugins {
    pub(super) async fn back_up_by_agent(&self) -> Result<(), String> {
        let member = self.until(FIRST_CALL_TIMEOUT, || self.backup_machine()).await;
        let member =
            member.ok_or_else(|| format!("no control-plane machine can take it: {}", silent_agent()))?;
        let order = rand::random_range(1..=u64::MAX);
        self.agents.permit(&member, |it| it.backup = order);
        let failure = || match self.agents.get(&member) {
            Some(report) => (report.backup.order == order).then_some(report.backup.failure),
            None => Some(format!("member {}: {}", member.id, silent_agent())),
        };
        let failure = self.until(BACKUP_TIMEOUT, failure).await;
        self.agents.permit(&member, |it| it.backup = 0);
        match failure {
            Some(why) if why.is_empty() => Ok(()),
            Some(why) => Err(why),
            None => Err("it timed out".to_owned()),
        }
    }

    /// The leader's machine is replaced last, so a local backup lasts longest there. Another machine stands in if its agent is silent.
    fn backup_machine(&self) -> Option<InstanceRef> {
        let state = self.state();
        let control_plane = state.group(cluster_in(&state)?.1.groups.first()?)?;
        let leader = self.agents.leader()?;
        let is_able = |member: &&InstanceRef| {
            state.managers.keys().any(|node| runs_on(&state, *node, member))
                && self.agents.get(member).is_some()
        };
        let is_own = |member: &InstanceRef| runs_on(&state, leader, member);
        if control_plane.members().any(|it| is_own(it) && !is_able(&it) && !self.agents.is_silent(it)) {
            return None;
        }
        control_plane.members().filter(is_able).max_by_key(|member| is_own(member)).cloned()
    }

    async fn until<T>(&self, timeout: Duration, found: impl Fn() -> Option<T>) -> Option<T> {
        let wait = async {
            loop {
                let changed = self.agents.changed.notified();
                if let Some(value) = found() {
                    return value;
                }
                let _ = tokio::time::timeout(POLL_INTERVAL, changed).await;
            }
        };
        tokio::time::timeout(timeout, wait).await.ok()
    }
}
