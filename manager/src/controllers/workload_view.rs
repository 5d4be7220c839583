//! The leader's latest reading of its cluster's nodes and services.

use std::collections::BTreeMap;

use api::proto::Disk;
use model::problem::excerpt;
use model::{Description, GroupState, InstanceId, InstanceRef, Millis, Timestamp};
use spi::workloads::{Node, Service, Snapshot};

use crate::clock::Clock;
use crate::world::World;

/// Docker and the kubelet need room to pull an image. The kubelet also begins to delete images here.
pub(crate) const DISK_LIMIT_PERCENT: u32 = 85;

pub(crate) struct WorkloadView {
    /// When the reading began. It shows everything that happened before.
    pub(crate) read_at: Timestamp,
    pub(crate) took: Millis,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) expiring: Vec<spi::Finding>,
    /// Of the members whose agents report.
    disks: BTreeMap<InstanceId, Disk>,
}

impl WorkloadView {
    /// `None` if the control plane's flavor reports no services.
    pub(crate) async fn read(
        world: &impl World,
        clock: &Clock,
        control_plane: &GroupState,
        members: Vec<(InstanceRef, Description)>,
    ) -> Result<Option<Self>, String> {
        let read_at = clock.now();
        let (instances, descriptions): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let spec = &control_plane.spec;
        let snapshot = world.workloads(&spec.id, &spec.template.flavor, &descriptions).await?;
        let Some(Snapshot { nodes, services: Some(mut services), expiring, .. }) = snapshot else {
            return Ok(None);
        };
        for service in services.iter_mut().filter(|it| !it.problem.is_empty()) {
            service.problem = excerpt(&world.redacted(&service.problem));
        }
        let disks = instances.iter().filter_map(|it| Some((it.id.clone(), world.disk(it)?))).collect();
        Ok(Some(Self { read_at, took: clock.now().since(read_at), nodes, services, expiring, disks }))
    }

    pub(crate) fn disk_of(&self, node: &Node) -> Option<&Disk> {
        self.disks.get(&InstanceId::new(&node.instance))
    }

    #[cfg(test)]
    pub(crate) fn of_services(read_at: Timestamp, services: Vec<Service>) -> Self {
        Self {
            read_at,
            took: Millis(0),
            nodes: Vec::new(),
            services,
            expiring: Vec::new(),
            disks: BTreeMap::new(),
        }
    }
}

/// The name that the orchestrator's commands show.
pub(crate) fn name_of(node: &Node) -> &str {
    node.facts.as_ref().map_or(&node.name, |it| &it.name)
}
