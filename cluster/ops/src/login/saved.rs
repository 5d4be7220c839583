//! Saves a login on this machine: as an InfraKit context, and for kubectl or Docker.

use std::net::TcpListener;

use api::Client;
use blueprint::MANAGER_PORT;

use super::endpoint::{self, host_and_port};
use crate::access::docker;
use crate::access::home::{self, Record, StoredPhase, is_drill};
use crate::access::kubeconfig::Kubeconfigs;
use crate::failure::Failure;
use crate::managers::contexts::{self, Context, ManagedCluster};
use crate::managers::following;
use crate::spec::file::ClusterFile;

const STATUS_COMMAND: &str = "infrakit status";

pub(crate) fn free_ports() -> Result<[u16; 2], Failure> {
    let both = || {
        let one = TcpListener::bind("127.0.0.1:0")?;
        let other = TcpListener::bind("127.0.0.1:0")?;
        Ok([one.local_addr()?.port(), other.local_addr()?.port()])
    };
    both().map_err(|it: std::io::Error| Failure::new("cannot listen on a local port").cause(it.to_string()))
}

/// Saves the InfraKit context. Returns the command that uses it.
pub(super) async fn save_context(
    client: &Client,
    context: &Context,
    has_tunnel: bool,
    file: &ClusterFile,
    record: &mut Record,
) -> Result<String, Failure> {
    record.id = client.status().await?.cluster;
    // These managers are not those of the restore, which has not got as far as to replace them.
    if record.phase.is_before_hand_over() {
        record.restores = None;
    }
    record.identities =
        if context.role == model::Role::Admin.as_str() { file.identities() } else { Vec::new() };
    record.tunnel = has_tunnel.then(|| record.tunnel.map_or_else(free_ports, Ok)).transpose()?;
    let cluster = Some(ManagedCluster { id: record.id.clone(), control_plane: file.control_plane() });
    let stable = endpoint::stable_hosts(client, file).await;
    let stable = Vec::from_iter(stable.iter().map(|it| host_and_port(it, MANAGER_PORT)));
    let managers = match record.tunnel {
        Some([port, _]) => format!("127.0.0.1:{port}"),
        None => contexts::join(context.managers.split(',').chain(stable.iter().map(String::as_str))),
    };
    let context = Context { managers, cluster, ..context.clone() };
    let is_usable =
        |name: &str| contexts::load(name).is_ok_and(|old| old.is_none_or(|it| it.cluster == context.cluster));
    let name = home::first_name(&file.name, is_usable);
    // A default context would redirect the commands that are meant for a manager on this machine.
    let has_manager =
        crate::managers::connect::local_managers().split(',').any(|it| api::local::socket_of(it).is_some());
    let is_default = is_usable(contexts::DEFAULT) && !has_manager && !is_drill(&file.name);
    for name in [name.as_str()].into_iter().chain(is_default.then_some(contexts::DEFAULT)) {
        contexts::save(name, &context)?;
        if !has_tunnel {
            following::discover(name).await;
        }
    }
    let command = match is_default && contexts::is_current(contexts::DEFAULT) || contexts::is_current(&name) {
        true => STATUS_COMMAND.to_owned(),
        false => format!("infrakit --host {name} status"),
    };
    record.context = Some(name);
    record.enter(&file.name, StoredPhase::Running)?;
    home::remove_directory(&home::directory(&file.name)?.join("manager")).map(|()| command)
}

/// The result of [`save_context`], and how to make that context the current one.
pub(super) fn with_hint(command: String, record: &Record) -> String {
    match record.context.as_ref().filter(|_| command != STATUS_COMMAND) {
        Some(name) => format!("{command}    # or select it with `infrakit context use {name}`"),
        None => command,
    }
}

/// Saves the kubeconfig entry or the Docker context. Returns a command that uses it.
pub(super) async fn save_tools(
    client: &Client,
    file: &ClusterFile,
    record: &mut Record,
) -> Result<String, Failure> {
    let endpoint = endpoint::renew(client, &file.name, record).await?;
    if !file.cluster.is_kubernetes() {
        return Ok(format!("docker --context {} node ls", docker::add(&file.name)?));
    }
    let configs = Kubeconfigs::open(&file.name)?;
    record.kubeconfig = Some(configs.path());
    record.enter(&file.name, StoredPhase::Running)?;
    endpoint.save_kubeconfig(&file.name, configs)
}
