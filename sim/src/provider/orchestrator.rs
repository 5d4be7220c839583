//! The orchestrator of a `cluster`, as its flavor reports it to autoscalers.

use model::{Description, PluginName};
use spi::workloads::{CPU, Node, Snapshot, Workload};

pub(crate) struct Orchestrator {
    /// The instance plugin of all its machines.
    pub(crate) plugin: PluginName,
    /// How many workloads each pool has. Each workload fills a machine.
    pub(crate) demand: u32,
}

impl Orchestrator {
    pub(crate) fn snapshot(&self, members: &[Description]) -> Snapshot {
        let template =
            Node { schedulable: true, capacity: [(CPU.to_owned(), 1000)].into(), ..Node::default() };
        let mut workloads = (0..self.demand).map(|number| Workload {
            name: format!("workload-{number}"),
            requests: template.capacity.clone(),
            ..Workload::default()
        });
        let nodes = Vec::from_iter(members.iter().map(|member| Node {
            name: member.id.to_string(),
            instance: member.id.to_string(),
            workloads: Vec::from_iter(workloads.next()),
            ..template.clone()
        }));
        let pending = workloads.collect();
        Snapshot { template, nodes, pending, ..Snapshot::default() }
    }
}
