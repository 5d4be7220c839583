//! `infrakit ssh` and `infrakit cluster tunnel`, which reach private nodes through a control-plane machine.

use api::{Client, proto as pb};
use blueprint::{KUBERNETES_PORT, MANAGER_PORT};
use model::Description;
use spi::Location;

use super::endpoint::host_and_port;
use super::saved::free_ports;
use super::session::{self, Session, forward};
use crate::access::connection::cannot_start;
use crate::access::home::Record;
use crate::access::offline;
use crate::access::ssh::Remote;
use crate::failure::Failure;
use crate::managers::members;
use crate::provider::account::Account;
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;
use crate::{console, exit};

/// Longer than an election.
const OFFLINE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(4);

async fn describe(client: &Client, member: &str) -> Result<Description, Failure> {
    let request = pb::DescribeMemberRequest { member: member.to_owned() };
    let reply = client.call(async |it| it.members().describe(request.clone()).await).await?;
    Ok(spi::descriptions_from_json(&[reply.description])?.remove(0))
}

/// Returns the exit code of the command.
pub async fn ssh(client: Client, member: &str, command: &[String]) -> Result<u8, Failure> {
    let status = match offline::ssh(member) {
        Some(mut ssh)
            if describe(&client.clone().with_deadline(OFFLINE_TIMEOUT), member)
                .await
                .is_err_and(|it| it.exit == exit::UNREACHABLE) =>
        {
            console::warn("the managers do not answer, so this uses the machine's last known address");
            ssh.args(command).status().await
        }
        _ => remote_of(&client, member).await?.ssh(&[]).args(command).status().await,
    };
    Ok(status.map_err(cannot_start)?.code().map_or(exit::FAILED, |it| it as u8))
}

async fn remote_of(client: &Client, member: &str) -> Result<Remote, Failure> {
    let machine = describe(client, member).await?;
    let name = &members::cluster_name(client).await?.ok_or_else(|| {
        Failure::new(
            "these managers were not created by `infrakit cluster create`, so `infrakit ssh` has no SSH user or key for their machines",
        )
        .remedy("write an SSH configuration with `infrakit inventory`")
        .exit(exit::NOT_FOUND)
    })?;
    let (file, _) = stored(client, name).await?;
    let saved = Record::load(name)?.identities;
    let logins = if saved.is_empty() { file.logins() } else { file.logins_with(saved) };
    let control_plane = members::of_group(client, &file.control_plane()).await?;
    let is_direct = control_plane.iter().any(|it| it.id == machine.id)
        || file.blueprint.login(&file.cluster, &machine).is_some();
    let through = if is_direct { None } else { Some(logins.first_reachable(&control_plane).await?) };
    logins.remote(&machine, through)
}

pub struct Tunnel {
    /// A description of each forwarded port.
    pub routes: Vec<String>,
    ssh: tokio::process::Child,
}

/// Each of `forwards` is a local port, a member and its port. Without any, the tunnel leads to the cluster's APIs.
pub async fn open_tunnel(file: ClusterFile, forwards: &[(u16, String, u16)]) -> Result<Tunnel, Failure> {
    let record = Record::load(&file.name)?;
    let control_plane = match session::saved_client(&record).await {
        Some(client) => members::of_group(&client, &file.control_plane()).await.ok(),
        None => None,
    };
    let control_plane = match control_plane {
        Some(machines) => machines,
        None => {
            let account = Account::open(&file).await?;
            account.control_plane_in(&account.machines().await?)
        }
    };
    let mut ports = Vec::new();
    if forwards.is_empty() {
        let [manager, kubernetes] = record.tunnel.map_or_else(free_ports, Ok)?;
        ports.push((manager, format!("localhost:{MANAGER_PORT}")));
        ports.extend(
            file.cluster.is_kubernetes().then(|| (kubernetes, format!("localhost:{KUBERNETES_PORT}"))),
        );
    } else {
        let session = Session::open(&file, &control_plane).await?;
        for (local, member, port) in forwards {
            let addresses = Location::of(&describe(&session.client, member).await?).addresses;
            let address =
                addresses.first().ok_or_else(|| Failure::new(format!("`{member}` has no address yet")))?;
            ports.push((*local, host_and_port(address, *port)));
        }
    }
    let logins = file.logins();
    let remote = logins.remote(logins.first_reachable(&control_plane).await?, None)?;
    let ssh = forward(&remote, &ports).await?;
    let routes = ports
        .iter()
        .map(|(local, to)| format!("127.0.0.1:{local} leads to {to} on {}", remote.login.address));
    Ok(Tunnel { routes: routes.collect(), ssh })
}

impl Tunnel {
    /// Waits until the tunnel has closed, and returns the reason.
    pub async fn closed(mut self) -> Failure {
        // Waiting would close the input.
        let _input = self.ssh.stdin.take();
        match self.ssh.wait().await {
            Ok(_) => {
                Failure::new("the tunnel has closed").remedy("run the command again").exit(exit::UNREACHABLE)
            }
            Err(error) => cannot_start(error),
        }
    }
}
