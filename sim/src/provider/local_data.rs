//! The volumes on machines' own disks, and the orchestrator that reports them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use manager::{Volume, VolumeQuery, VolumeReport};
use model::InstanceRef;
use tokio::time::Instant;

/// How long a workload takes from being scheduled to its first acknowledged write.
const START_TIME: Duration = Duration::from_secs(3);

pub(crate) struct LocalVolume {
    pub(crate) machine: InstanceRef,
    pub(crate) name: String,
    written_at: Instant,
    /// As with Swarm, the orchestrator shows only the volumes that a workload uses.
    pub(crate) is_in_use: bool,
    pub(crate) is_deleted: bool,
    /// The operator has accepted its loss.
    pub(crate) is_expendable: bool,
}

#[derive(Default)]
pub(crate) struct LocalData {
    /// The machines vote, as those of a control plane do.
    pub(crate) is_quorum: bool,
    pub(crate) volumes: Vec<LocalVolume>,
    pub(crate) is_api_down: bool,
    /// The machines whose drain has begun, so that they get no new workloads.
    cordoned: BTreeSet<InstanceRef>,
    /// The machines that the orchestrator no longer knows.
    pub(crate) removed: BTreeSet<InstanceRef>,
    /// The unhealthy machines, each with whether a restart cures it.
    pub(crate) unhealthy: BTreeMap<InstanceRef, bool>,
}

impl LocalData {
    /// Schedules a workload with a new volume, unless the machine takes none.
    pub(crate) fn schedule_on(&mut self, machine: &InstanceRef) {
        if self.cordoned.contains(machine) || !self.is_healthy(machine) {
            return;
        }
        self.volumes.push(LocalVolume {
            machine: machine.clone(),
            name: format!("volume/{}", self.volumes.len()),
            written_at: Instant::now() + START_TIME,
            is_in_use: true,
            is_deleted: false,
            is_expendable: false,
        });
    }

    /// The first step of a drain. A workload that has not started yet never writes.
    pub(crate) fn cordon(&mut self, machine: &InstanceRef) {
        self.cordoned.insert(machine.clone());
        let now = Instant::now();
        self.on(machine).filter(|it| now < it.written_at).for_each(|it| it.is_deleted = true);
    }

    pub(crate) fn is_healthy(&self, machine: &InstanceRef) -> bool {
        !self.unhealthy.contains_key(machine) && !self.removed.contains(machine)
    }

    pub(crate) fn restart(&mut self, machine: &InstanceRef) {
        self.unhealthy.retain(|it, is_cured| it != machine || !*is_cured);
    }

    /// The volumes that exist on the machine.
    pub(crate) fn on(&mut self, machine: &InstanceRef) -> impl Iterator<Item = &mut LocalVolume> {
        self.volumes.iter_mut().filter(move |it| it.machine == *machine && !it.is_deleted)
    }

    pub(crate) fn report(&self, queries: &[VolumeQuery]) -> Result<Vec<VolumeReport>, String> {
        if self.is_api_down && !queries.is_empty() {
            return Err("simulated: the orchestrator does not answer".to_owned());
        }
        let has_node = |query: &&VolumeQuery| self.removed.iter().all(|it| it.id != query.instance.id);
        let report = |query: &VolumeQuery| {
            let own = || self.volumes.iter().filter(|it| it.machine.id == query.instance.id);
            let in_use = own().filter(|it| it.is_in_use && !it.is_deleted);
            VolumeReport {
                instance: query.instance.id.to_string(),
                volumes: in_use.map(|it| Volume { name: it.name.clone(), users: Vec::new() }).collect(),
                released: own().filter(|it| it.is_deleted).map(|it| it.name.clone()).collect(),
                in_maintenance: false,
            }
        };
        Ok(queries.iter().filter(has_node).map(report).collect())
    }
}
