//! Lists the nodes and services of the managers' cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::last_backup::cluster_in;
use api::{Code, Error, proto as pb};
use model::{GroupState, InstanceRef, Millis, State};
use spi::workloads::{Node, Service as Workload};

use super::Service;
use crate::controllers::workload_view::{DISK_LIMIT_PERCENT, WorkloadView, name_of};

/// A reading that takes longer is not repeated for a request. The cluster's controller keeps it current.
const QUICK_READING: Millis = Millis(200);
/// Requests within this time share a reading.
const SHARED_AGE: Millis = Millis(500);
/// With a reading that is older than this, or than 20 times its duration, the controller's readings must be failing.
const MAX_AGE: Millis = Millis::seconds(15);

fn page<T>(all: Vec<T>, request: &pb::WorkloadsRequest) -> impl Iterator<Item = T> {
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    all.into_iter().skip(request.offset as usize).take(limit)
}

fn is_ready(node: &Node) -> bool {
    node.facts.as_ref().is_some_and(|it| it.state == "Ready")
}

impl Service {
    /// A small cluster is read now, and a large one within the last few seconds.
    pub(super) async fn workload_view(&self, state: &State) -> Result<Arc<WorkloadView>, Error> {
        let groups = cluster_in(state).map(|(_, it)| it.groups).unwrap_or_default();
        let control_plane = groups.first().and_then(|it| state.group(it)).ok_or_else(|| {
            Error::new(Code::NotFound, "these managers run no cluster, so they know no nodes or services")
                .remedy("`infrakit describe GROUP` lists a group's members, and `infrakit manager ls` the managers")
        })?;
        let is_usable = |view: &Arc<WorkloadView>| {
            let limit =
                if view.took <= QUICK_READING { SHARED_AGE } else { MAX_AGE.max(Millis(view.took.0 * 20)) };
            self.clock.now().since(view.read_at) <= limit
        };
        let _one_at_a_time = self.reading_workloads.lock().await;
        if let Some(view) = self.assessments.workloads().filter(is_usable) {
            return Ok(view);
        }
        let unknown = |why| {
            Error::new(Code::PluginUnavailable, "cannot read the cluster's nodes and services")
                .cause(why)
                .remedy("run `infrakit doctor`")
        };
        let members = self.assessments.listed_members(&groups);
        let view =
            WorkloadView::read(&*self.world, &self.clock, control_plane, members).await.map_err(unknown)?;
        let view = Arc::new(
            view.ok_or_else(|| unknown("the control plane's flavor does not report them".to_owned()))?,
        );
        self.assessments.put_workloads(view.clone());
        Ok(view)
    }

    pub(super) async fn cluster_nodes(
        &self,
        request: &pb::WorkloadsRequest,
    ) -> Result<pb::ClusterNodeList, Error> {
        let state = self.read().await?.state;
        let view = self.workload_view(&state).await?;
        let mut machines = BTreeMap::<&str, (&GroupState, &InstanceRef)>::new();
        for group in cluster_in(&state).iter().flat_map(|(_, it)| &it.groups).filter_map(|it| state.group(it))
        {
            machines.extend(
                group.members().chain(group.care.preserved.keys()).map(|it| (it.id.as_str(), (&**group, it))),
            );
        }
        let is_filling =
            |node: &Node| view.disk_of(node).is_some_and(|it| it.used_percent >= DISK_LIMIT_PERCENT);
        let mut selected =
            Vec::from_iter(view.nodes.iter().filter(|it| name_of(it).contains(&request.search)));
        selected.sort_by_cached_key(|it| (is_ready(it) && !is_filling(it), !it.manager, name_of(it)));
        let row = |node: &Node| {
            let facts = node.facts.clone().unwrap_or_default();
            let machine = machines.get(node.instance.as_str());
            let member = machine
                .and_then(|(group, it)| Some(format!("{}/{}", group.spec.id, group.roster.slot_of(it)?)));
            let holding = machine.and_then(|(group, it)| group.volumes.holders.get(*it));
            pb::ClusterNode {
                name: name_of(node).to_owned(),
                role: if node.manager { "control-plane" } else { "worker" }.to_owned(),
                leader: facts.is_leader,
                state: facts.state,
                availability: facts.availability,
                version: facts.version,
                address: facts.address,
                member: member.unwrap_or_default(),
                disk: view.disk_of(node).cloned(),
                labels: facts.labels.into_iter().collect(),
                volumes: holding.into_iter().flat_map(|it| it.volumes.keys().cloned()).collect(),
                workloads: node.workloads.len() as u32,
            }
        };
        Ok(pb::ClusterNodeList {
            matching: selected.len() as u64,
            nodes: page(selected, request).map(row).collect(),
            total: view.nodes.len() as u64,
            ready: view.nodes.iter().filter(|it| is_ready(it)).count() as u64,
            read_at_ms: view.read_at.0,
        })
    }

    pub(super) async fn cluster_services(
        &self,
        request: &pb::WorkloadsRequest,
    ) -> Result<pb::ClusterServiceList, Error> {
        let view = self.workload_view(&self.read().await?.state).await?;
        let mut selected =
            Vec::from_iter(view.services.iter().filter(|it| it.name.contains(&request.search)));
        selected.sort_by_key(|it| (!it.is_short(), &it.name));
        let row = |service: &Workload| {
            let Workload { name, kind, desired, running, image, problem, .. } = service.clone();
            pb::ClusterService { name, kind, desired, running, image, problem }
        };
        Ok(pb::ClusterServiceList {
            matching: selected.len() as u64,
            services: page(selected, request).map(row).collect(),
            total: view.services.len() as u64,
            short: view.services.iter().filter(|it| it.is_short()).count() as u64,
            read_at_ms: view.read_at.0,
        })
    }

    /// What the cluster's own conditions say about certificates, so that `doctor` does not repeat it.
    pub(super) fn reported_certificates(&self) -> BTreeSet<String> {
        self.assessments
            .workloads()
            .iter()
            .flat_map(|it| it.expiring.first())
            .map(|it| it.what.clone())
            .collect()
    }
}
