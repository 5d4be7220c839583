//! What it means that the managers begin to manage a cluster that they have only observed.

use std::collections::BTreeMap;

use api::Error;
use cluster_expand::release::release_of;
use model::State;
use model::objects::cluster::{Cluster, NodePool, Orchestrator};
use model::versions::numbers;

use crate::cluster_file::mistake;
use crate::controllers::workload_view::name_of;
use crate::service::Service;

/// The version that a new machine of the pool gets.
fn declared_version<'a>(cluster: &'a Cluster, pool: &'a NodePool) -> Option<&'a str> {
    match &cluster.orchestrator {
        Orchestrator::Swarm { version, .. } => version.as_deref(),
        Orchestrator::Kubernetes { .. } => pool.flavor["Version"].as_str().or(release_of(cluster)),
    }
}

fn what_begins(cluster: &Cluster) -> Vec<String> {
    let mut all = vec![
        "a machine that is lost or stays unhealthy is restarted or replaced, unless it holds volumes",
        "changes of this file reach the machines",
    ];
    all.extend(
        cluster
            .maintenance
            .as_ref()
            .map(|_| "the machines get security updates, and reboot, in Maintenance.Windows"),
    );
    all.push(match cluster.is_kubernetes() {
        true => "certificates are renewed, kube-proxy and CoreDNS follow Kubernetes.Version, and Nodes get a zone and InfraKit's labels",
        false => "each worker gets a service that reconnects it to the managers, and a nearly full disk loses its unused images",
    });
    all.iter().map(|it| format!("from now on, {it}")).collect()
}

impl Service {
    /// Returns the warnings for the plan. The machines may have changed by hand since their adoption.
    pub(super) async fn check_takeover(
        &self,
        state: &State,
        cluster: &Cluster,
    ) -> Result<Vec<String>, Error> {
        let view = self.workload_view(state).await?;
        let mut pools = BTreeMap::new();
        for (pool, group) in cluster.pools().zip(&cluster.groups) {
            pools.extend(
                state.group(group).into_iter().flat_map(|it| it.members()).map(|it| (it.id.as_str(), pool)),
            );
        }
        let mut warnings = what_begins(cluster);
        for (node, facts) in view.nodes.iter().filter_map(|it| Some((it, it.facts.as_ref()?))) {
            let name = name_of(node);
            let Some(pool) = pools.get(node.instance.as_str()) else {
                warnings
                    .push(format!("the node `{name}` is in no pool, so it is neither healed nor upgraded"));
                continue;
            };
            let Some(declared) = declared_version(cluster, pool) else { continue };
            let running = numbers(facts.version.split(['+', '-']).next().unwrap_or_default());
            if running.starts_with(&numbers(declared)) {
                continue;
            }
            let what = format!("the node `{name}` runs {}, and the file has {declared}", facts.version);
            // kube-proxy would be downgraded, and a new machine could not join.
            if cluster.is_kubernetes() && running > numbers(declared) {
                return Err(mistake(format!("Kubernetes.Version: {what}"))
                    .remedy("write the version that the cluster runs; nothing was changed"));
            }
            warnings.push(what);
        }
        Ok(warnings)
    }
}
