//! The health of one machine.

use std::net::{IpAddr, SocketAddr};

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use spi::Verdict;
use types::Health;

use crate::cloud_controller::check_initialized;
use crate::cluster::Cluster;
use crate::machine::{BOOT_LABEL, CONTROL_PLANE_LABEL, Machine, readiness};
use crate::membership::Membership;
use crate::node_labels::missing_taint;
use crate::properties::{Properties, Role};
use crate::{connect, gpus};

/// The static pods that the managers cannot reach themselves.
const COMPONENTS: [&str; 2] = ["kube-scheduler", "kube-controller-manager"];
/// One machine can work with these ports closed, but a control plane of such machines cannot.
const PEER_PORTS: [(u16, &str); 2] = [(2380, "etcd's peer port"), (10250, "the kubelet's port")];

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

/// The verdict about a Node whose boot script has not succeeded.
pub(crate) fn unfinished_boot(node: &Node) -> Option<Verdict> {
    let (health, state) = match node.labels().get(BOOT_LABEL)?.as_str() {
        "finished" => return None,
        "failed" => (Health::Unhealthy, "failed"),
        _ => (Health::Unknown, "has not finished"),
    };
    Some(Verdict::new(health, format!("the boot script of the Node {} {state}", node.name_any())))
}

/// What a control-plane Node with these pods lacks.
pub(crate) fn control_plane_fault(node: &Node, pods: &[Pod], properties: &Properties) -> Option<String> {
    let name = node.name_any();
    for component in COMPONENTS {
        let pod = pods.iter().find(|it| it.name_any() == format!("{component}-{name}"));
        let containers = pod.and_then(|it| it.status.as_ref()?.container_statuses.as_ref());
        let container = containers.and_then(|all| all.iter().find(|it| it.name == component));
        if !container.is_some_and(|it| it.ready) {
            let reason = container.and_then(|it| it.state.as_ref()?.waiting.as_ref()?.reason.as_ref());
            return Some(format!(
                "{component} on the Node {name} is not ready{}",
                reason.map(|it| format!(" ({it})")).unwrap_or_default()
            ));
        }
    }
    if !node.labels().contains_key(CONTROL_PLANE_LABEL) {
        return Some(format!("the Node {name} lacks the label {CONTROL_PLANE_LABEL}"));
    }
    missing_taint(node, properties).map(|_| {
        format!("the Node {name} lacks the taint {CONTROL_PLANE_LABEL}; restore it, or allow pods on the control plane with `Taints: []`")
    })
}

/// A port that is closed on this machine only. The managers need no access to these ports, so a closed port is evidence only if it
/// is open on all other machines. One of those may be the manager's own, which proves nothing.
async fn closed_port(address: IpAddr, membership: &Membership) -> Option<String> {
    let others: Vec<IpAddr> =
        membership.healthy().filter_map(|it| it.address).filter(|it| *it != address).collect();
    let others = &others;
    let check = |(port, name): (u16, &'static str)| async move {
        let is_open = move |at| connect::is_listening(SocketAddr::new(at, port));
        let is_closed = others.len() >= 2
            && !is_open(address).await
            && !join_all(others.iter().copied().map(is_open)).await.contains(&false);
        is_closed.then(|| format!("{name} {port} is unreachable, unlike on the other control-plane machines"))
    };
    join_all(PEER_PORTS.map(check)).await.into_iter().flatten().next()
}

impl Cluster<'_> {
    /// When the cluster cannot be asked, nothing is known about the machine.
    pub(crate) async fn health(&self, machine: &Machine) -> Verdict {
        self.note_member(machine);
        self.check(machine).await.unwrap_or_else(|why| Verdict::new(Health::Unknown, why))
    }

    async fn check(&self, machine: &Machine) -> Result<Verdict, String> {
        if !self.is_established() {
            let is_hidden = self.roster().is_some_and(|it| it.addresses_of(&machine.node).is_empty());
            let note =
                if is_hidden { "; the instance plugin reports no IP address of the machine" } else { "" };
            return Err(format!("waiting for `kubeadm init` to complete{note}"));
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
        self.note_declared(&node);
        let has_cloud_controller = self.properties.fields.cloud_provider.is_some();
        self.note_missing_labels(machine, &node);
        let (status, message) = readiness(&node);
        if status != "True" {
            // Every Node begins like this, and the kubelet's text reads like a failure.
            if is_new && message.contains("cni plugin not initialized") {
                return unhealthy(format!("the Node {name} is waiting for the CNI add-on to start"));
            }
            return unhealthy(format!("the Node {name} is not Ready: {message}"));
        }
        if has_cloud_controller && unfinished_boot(&node).is_none() {
            check_initialized(&node)?;
        }
        if self.role == Role::Worker {
            let of_gpus = || self.properties.gpu_count().map(|it| gpu_health(&node, it, is_new));
            return Ok(unfinished_boot(&node).or_else(of_gpus).unwrap_or_else(Verdict::healthy));
        }
        let clients = self.clients()?;
        let fixed = machine.address.filter(|_| self.roster().is_none());
        let at_fixed = async { Some(clients.api.at(fixed?).await) };
        let (server, membership) = tokio::join!(at_fixed, self.membership());
        let membership = membership?;
        let Some(member) = membership.of(name, None) else {
            return unhealthy("the machine is not a member of etcd".into());
        };
        if let Some(trouble) = &member.trouble {
            return unhealthy(format!("{member} is unhealthy: {trouble}"));
        }
        let address = fixed.or(member.address).ok_or("its etcd member has no address")?;
        let server = match server {
            Some(server) => server,
            None => clients.api.at(address).await,
        };
        let server = match server {
            Ok(server) => server,
            Err(why) => {
                return unhealthy(format!(
                    "its API server on port {} is not ready: {why}",
                    self.properties.network.port
                ));
            }
        };
        // The machines of 0.4.0 are judged as they were then, so that upgrading InfraKit replaces none.
        if node.labels().contains_key(BOOT_LABEL) {
            let (pods, closed) = tokio::join!(server.static_pods_on(name), closed_port(address, &membership));
            if let Some(fault) = control_plane_fault(&node, &pods?, &self.properties).or(closed) {
                return unhealthy(fault);
            }
        }
        Ok(unfinished_boot(&node).unwrap_or(Verdict { leads: member.is_leader, ..Verdict::healthy() }))
    }
}
