//! `Flavor.Volumes`: what the members hold on their own disks.
//!
//! A Swarm does not know its nodes' volumes, so they are derived from the tasks that it remembers. Only the engine that the plugin
//! is connected to can list its volumes, so only that engine can show a volume to be deleted.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bollard::models::{Task, TaskState};
use spi::volumes::{Volume, VolumeQuery, VolumeReport};

use crate::engine::{Engine, EngineVolumes, Node, Schedule, Trouble};
use crate::verdict::{NodeIndex, is_booting};
use crate::{convert, drain, storage};

/// Reads the Swarm anew, with at most five calls.
pub(crate) async fn report(
    engine: &dyn Engine,
    members: &[VolumeQuery],
) -> Result<Vec<VolumeReport>, Trouble> {
    let (history, about) = tokio::try_join!(engine.history(), engine.about())?;
    let index = NodeIndex::new(&history.nodes);
    let mut usage_by_node = usage_by_node(&history);
    // Many Swarms keep their managers drained, so that they run no tasks. Those must still be healed, also beside an active successor.
    let managers = Vec::from_iter(history.nodes.iter().filter(|it| it.manager.is_some() && !is_booting(it)));
    let drained = managers.iter().filter(|it| drain::is_drained_by_user(it)).count();
    let has_dedicated_managers = drained * 2 > managers.len();
    let mut reports = Vec::new();
    for member in members {
        // A machine that has joined again also has the volumes of its earlier nodes.
        let nodes = index.nodes_of(&member.instance);
        let Some(current) = index.current_node(&member.instance) else { continue };
        let mut usage = Usage::new();
        for (name, used) in nodes.iter().filter_map(|it| usage_by_node.remove(it.id.as_str())).flatten() {
            usage.entry(name).or_default().merge(used);
        }
        if nodes.iter().any(|it| it.id == about.node) {
            // After the tasks, so that the volume of a task that has ended is missing only if it was deleted.
            correct(&mut usage, &member.known, &engine.volumes().await?);
        }
        let mut report = member_report(member, current, usage);
        report.in_maintenance &= !(has_dedicated_managers && current.manager.is_some());
        reports.push(report);
    }
    Ok(reports)
}

/// By the names of the volumes.
type Usage = BTreeMap<String, VolumeUse>;

#[derive(Default)]
struct VolumeUse {
    /// False for a cache, and for a volume that was deleted.
    holds_data: bool,
    /// A task with this volume has not ended, so the engine may be about to create the volume.
    has_live_task: bool,
    users: BTreeSet<String>,
}

impl VolumeUse {
    fn merge(&mut self, other: Self) {
        self.holds_data |= other.holds_data;
        self.has_live_task |= other.has_live_task;
        self.users.extend(other.users);
    }
}

fn usage_by_node(history: &Schedule) -> HashMap<&str, Usage> {
    let nodes: HashMap<&str, &Node> = history.nodes.iter().map(|it| (it.id.as_str(), it)).collect();
    let services = history.services_by_id();
    let mut all = HashMap::<&str, Usage>::new();
    for task in history.tasks.iter().filter(|it| may_have_started(it)) {
        let Some(node) = task.node_id.as_deref().and_then(|id| nodes.get(id)) else { continue };
        // The labels of a removed service are gone, so its caches would look like data. Its volumes stay on record.
        let Some(service) = task.service_id.as_deref().and_then(|id| services.get(id)) else { continue };
        let has_live_task = !convert::has_ended(task);
        for mount in storage::local_mounts(task, Some(service), Some(node)) {
            let user =
                (has_live_task || mount.is_current).then(|| format!("service/{}", convert::name(service)));
            let used =
                VolumeUse { holds_data: !mount.is_cache, has_live_task, users: user.into_iter().collect() };
            all.entry(&node.id).or_default().entry(mount.name).or_default().merge(used);
        }
    }
    all
}

/// A node reports the state of its tasks late, or not at all if it is down, so an assigned task counts.
fn may_have_started(task: &Task) -> bool {
    // Swarm also rejects a running task whose node no longer meets its constraints.
    let container = task.status.as_ref().and_then(|it| it.container_status.as_ref()?.container_id.as_deref());
    let never_ran = convert::state(task) == Some(TaskState::REJECTED) && container.is_none_or(str::is_empty);
    convert::is_assigned(task) && !never_ran
}

/// Corrects what the tasks say by what the node's own engine lists.
fn correct(usage: &mut Usage, known: &[String], listed: &EngineVolumes) {
    let holds_data: HashMap<String, bool> =
        listed.volumes.iter().map(|it| (storage::volume_name(&it.name), storage::holds_data(it))).collect();
    for name in holds_data.keys().chain(known).filter(|it| storage::is_volume(it)) {
        usage.entry(name.clone()).or_insert_with(|| VolumeUse { holds_data: true, ..VolumeUse::default() });
    }
    for (name, used) in usage.iter_mut().filter(|(name, _)| storage::is_volume(name)) {
        let may_exist = used.has_live_task || !listed.is_complete;
        used.holds_data &= holds_data.get(name).copied().unwrap_or(may_exist);
    }
}

fn member_report(member: &VolumeQuery, node: &Node, usage: Usage) -> VolumeReport {
    let is_released = |name: &&String| usage.get(*name).is_some_and(|it| !it.holds_data);
    let released = member.known.iter().filter(is_released).cloned().collect();
    let volume = |(name, used): (String, VolumeUse)| {
        used.holds_data.then(|| Volume { name, users: used.users.into_iter().collect() })
    };
    VolumeReport {
        instance: member.instance.id.to_string(),
        volumes: usage.into_iter().filter_map(volume).collect(),
        released,
        in_maintenance: drain::is_drained_by_user(node) && !is_booting(node),
    }
}

#[cfg(test)]
mod tests;
