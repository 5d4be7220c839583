//! `infrakit ssh` and `infrakit cluster tunnel`, which reach private nodes through a control-plane machine.

use api::{Client, proto as pb};
use blueprint::{KUBERNETES_PORT, MANAGER_PORT};
use clap::Args;
use model::Description;
use spi::Location;

use super::account::Account;
use super::session::{self, Session, forward, free_ports};
use super::source::Source;
use crate::commands::client;
use crate::commands::cluster_access::connection::cannot_start;
use crate::commands::cluster_access::home::Record;
use crate::commands::cluster_access::members;
use crate::commands::cluster_endpoint::host_and_port;
use crate::commands::cluster_spec::update::stored;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct SshArgs {
    /// The member, as GROUP/SLOT (such as prod-general/0) or by its instance ID
    member: String,
    /// The command to run instead of a shell; as with ssh, the machine's shell parses it
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

#[derive(Args)]
pub(crate) struct TunnelArgs {
    #[command(flatten)]
    source: Source,
    /// Forward a local port to a port of a member, instead of the APIs (repeatable)
    #[arg(short = 'L', long, value_name = "PORT:MEMBER:PORT", value_parser = read_forward)]
    forward: Vec<(u16, String, u16)>,
}

fn read_forward(text: &str) -> Result<(u16, String, u16), &'static str> {
    let read = || {
        let (local, rest) = text.split_once(':')?;
        let (member, port) = rest.rsplit_once(':')?;
        Some((local.parse().ok().filter(|it| *it > 0)?, member.to_owned(), port.parse().ok()?))
    };
    read().ok_or("expected LOCAL_PORT:MEMBER:PORT, like 8080:prod-general/0:80")
}

async fn describe(client: &Client, member: &str) -> Result<Description, Failure> {
    let request = pb::DescribeMemberRequest { member: member.to_owned() };
    let reply = client.call(async |it| it.members().describe(request.clone()).await).await?;
    Ok(spi::descriptions_from_json(&[reply.description])?.remove(0))
}

/// Returns the exit code of the command.
pub(crate) async fn ssh(args: SshArgs, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let (machine, clusters) =
        (describe(&client, &args.member).await?, diagnosis::reads::objects(&client, "cluster").await?);
    let name = clusters.first().and_then(|it| it.name.strip_prefix("cluster/")).ok_or_else(|| {
        Failure::new(
            "these managers were not created by `infrakit cluster create`, so `infrakit ssh` has no SSH user or key for their machines",
        )
        .remedy("write an SSH configuration with `infrakit inventory`")
        .exit(report::NOT_FOUND)
    })?;
    let (file, _) = stored(&client, name).await?;
    let saved = Record::load(name)?.identities;
    let logins = if saved.is_empty() { file.logins() } else { file.logins_with(saved) };
    let control_plane = members::of_group(&client, &file.control_plane()).await?;
    let is_direct = control_plane.iter().any(|it| it.id == machine.id)
        || file.blueprint.login(&file.cluster, &machine).is_some();
    let through = if is_direct { None } else { Some(logins.first_reachable(&control_plane).await?) };
    let remote = logins.remote(&machine, through)?;
    let status = remote.ssh(&[]).args(&args.command).status().await.map_err(cannot_start)?;
    Ok(status.code().map_or(report::FAILED, |it| it as u8))
}

pub(super) async fn tunnel(args: TunnelArgs) -> Result<(), Failure> {
    let file = args.source.read().await?;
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
    if args.forward.is_empty() {
        let [manager, kubernetes] = record.tunnel.map_or_else(free_ports, Ok)?;
        ports.push((manager, format!("localhost:{MANAGER_PORT}")));
        ports.extend(
            file.cluster.is_kubernetes().then(|| (kubernetes, format!("localhost:{KUBERNETES_PORT}"))),
        );
    } else {
        let session = Session::open(&file, &control_plane).await?;
        for (local, member, port) in &args.forward {
            let addresses = Location::of(&describe(&session.client, member).await?).addresses;
            let address =
                addresses.first().ok_or_else(|| Failure::new(format!("`{member}` has no address yet")))?;
            ports.push((*local, host_and_port(address, *port)));
        }
    }
    let logins = file.logins();
    let remote = logins.remote(logins.first_reachable(&control_plane).await?, None)?;
    let mut ssh = forward(&remote, &ports).await?;
    for (local, to) in &ports {
        output::line(&format!("127.0.0.1:{local} leads to {to} on {}", remote.login.address))?;
    }
    // Waiting would close the input.
    let _input = ssh.stdin.take();
    ssh.wait().await.map_err(cannot_start)?;
    Err(Failure::new("the tunnel has closed").remedy("run the command again").exit(report::UNREACHABLE))
}
