//! A copy of a cluster's Nodes, pods and volumes, which watches keep current.
//!
//! An autoscaler reads all of these once a second. Listing them that often would overload the API servers of a large cluster.

use kube::runtime::watcher::Config;

use crate::watch::{Table, Tables, Watches};
use crate::workloads::{NodeSummary, Objects, PodSummary, VolumeSummary};

pub(crate) struct Inventory {
    nodes: Table<NodeSummary>,
    pods: Table<PodSummary>,
    volumes: Table<VolumeSummary>,
}

impl Tables for Inventory {
    type Content = Objects;

    fn new(watches: &mut Watches) -> Self {
        let unfinished = Config::default().fields("status.phase!=Succeeded,status.phase!=Failed");
        Self {
            nodes: watches.add(Config::default(), NodeSummary::of),
            pods: watches.add(unfinished, PodSummary::of),
            volumes: watches.add(Config::default(), |it| Ok(VolumeSummary::of(it))),
        }
    }

    async fn content(&self) -> Result<Objects, String> {
        // The pods take longest to list, and the others must not be older.
        Ok(Objects {
            pods: self.pods.all().await?,
            nodes: self.nodes.all().await?,
            volumes: self.volumes.all().await?,
        })
    }
}
