//! The health of one machine.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use model::Health;
use spi::Verdict;

use crate::cluster::Cluster;
use crate::gpus;
use crate::machine::{Machine, readiness};
use crate::properties::Role;

fn unhealthy(message: String) -> Result<Verdict, String> {
    Ok(Verdict::new(Health::Unhealthy, message))
}

/// A Node is Ready before its driver and its device plugin are, and stays Ready when a GPU fails.
pub(crate) fn gpu_health(node: &Node, declared: u64, is_new: bool) -> Verdict {
    let name = node.name_any();
    match gpus::allocatable(node) {
        Some(offered) if offered == declared => Verdict::healthy(),
        None if is_new => Verdict::new(
            Health::Unknown,
            format!("waiting for a device plugin to offer the GPUs of the Node {name}"),
        ),
        offered => {
            let offered = offered.unwrap_or(0);
            Verdict::new(Health::Unhealthy, format!("the Node {name} offers {offered} of {declared} GPUs"))
        }
    }
}

impl Cluster<'_> {
    /// When the cluster cannot be asked, nothing is known about the machine.
    pub(crate) async fn health(&self, machine: &Machine) -> Verdict {
        self.check(machine).await.unwrap_or_else(|why| Verdict::new(Health::Unknown, why))
    }

    async fn check(&self, machine: &Machine) -> Result<Verdict, String> {
        if !self.is_established() {
            return Err("waiting for `kubeadm init` to complete".into());
        }
        let name = &machine.node;
        let age = machine.created.map(|at| Timestamp::now().duration_since(at).unsigned_abs());
        let is_new = age.is_some_and(|it| it < self.properties.node_deadline);
        let Some(node) = self.api().await?.node(name).await? else {
            return match is_new {
                true => Err(format!("waiting for the Node {name} to register")),
                false => unhealthy(format!("the Node {name} does not exist")),
            };
        };
        let (status, message) = readiness(&node);
        if status != "True" {
            return unhealthy(format!("the Node {name} is not Ready: {message}"));
        }
        let Some(address) = machine.address.filter(|_| self.role == Role::ControlPlane) else {
            return Ok(self
                .properties
                .gpu_count()
                .map_or_else(Verdict::healthy, |it| gpu_health(&node, it, is_new)));
        };
        let clients = self.clients()?;
        let (server, membership) = tokio::join!(clients.api.at(address), self.membership());
        let membership = membership?;
        let Some(member) = membership.of(name, None) else {
            return unhealthy("the machine is not a member of etcd".into());
        };
        if let Some(trouble) = &member.trouble {
            return unhealthy(format!("{member} is unhealthy: {trouble}"));
        }
        match server {
            Ok(_) => Ok(Verdict { leads: member.is_leader, ..Verdict::healthy() }),
            Err(why) => unhealthy(format!("its API server is not ready: {why}")),
        }
    }
}
