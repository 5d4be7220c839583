//! A copy of a cluster's Nodes, pods, controllers and volumes, which watches keep current.
//!
//! An autoscaler reads all of these once a second. Listing them that often would overload the API servers of a large cluster.

use kube::runtime::watcher::Config;

use crate::watch::{Table, Tables, Watches};
use crate::workloads::{BudgetSummary, ControllerSummary, NodeSummary, Objects, PodSummary, VolumeSummary};

pub(crate) struct Inventory {
    nodes: Table<NodeSummary>,
    pods: Table<PodSummary>,
    volumes: Table<VolumeSummary>,
    controllers: [Table<ControllerSummary>; 3],
    budgets: Table<BudgetSummary>,
}

impl Tables for Inventory {
    type Content = Objects;

    fn new(watches: &mut Watches) -> Self {
        let unfinished = Config::default().fields("status.phase!=Succeeded,status.phase!=Failed");
        Self {
            nodes: watches.add(Config::default(), NodeSummary::of),
            pods: watches.add(unfinished, PodSummary::of),
            volumes: watches.add(Config::default(), |it| Ok(VolumeSummary::of(it))),
            controllers: [
                watches.add(Config::default(), |it| Ok(ControllerSummary::of_deployment(it))),
                watches.add(Config::default(), |it| Ok(ControllerSummary::of_stateful_set(it))),
                watches.add(Config::default(), |it| Ok(ControllerSummary::of_daemon_set(it))),
            ],
            budgets: watches.add(Config::default(), |it| Ok(BudgetSummary::of(it))),
        }
    }

    async fn content(&self) -> Result<Objects, String> {
        // The pods take longest to list, and the others must not be older.
        let pods = self.pods.all().await?;
        let mut controllers = Vec::new();
        for table in &self.controllers {
            controllers.extend(table.all().await?.into_values());
        }
        Ok(Objects {
            pods,
            controllers,
            budgets: self.budgets.all().await?,
            nodes: self.nodes.all().await?,
            volumes: self.volumes.all().await?,
        })
    }
}
