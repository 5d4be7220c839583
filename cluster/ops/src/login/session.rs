//! Logs in to a cluster's managers with the SSH key, and keeps this machine's contexts.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

use agent::boot::manager::SOCKET;
use api::proto::member_request::Order;
use api::{Client, JoinToken, proto as pb};
use blueprint::{MANAGER_PORT, api_ports};
use model::Description;
use tokio::process::Child;

use super::endpoint::{host_and_port, is_blocked, is_listening};
use super::saved::{self, free_ports};
use crate::access::connection::cannot_start;
use crate::access::docker;
use crate::access::home::{self, Record, StoredPhase};
use crate::access::kubeconfig::Kubeconfigs;
use crate::access::ssh::Remote;
use crate::failure::Failure;
use crate::managers::connect::addresses;
use crate::managers::contexts::{self, Context};
use crate::managers::requests::request_id;
use crate::managers::token_login;
use crate::provider::account::{Asset, summary};
use crate::spec::file::ClusterFile;
use crate::{console, exit};

const TUNNEL_TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Forwards local ports to `HOST:PORT` as the machine sees them. `ssh` ends when its input closes, even if this program is killed.
pub(crate) async fn forward(remote: &Remote, ports: &[(u16, String)]) -> Result<Child, Failure> {
    let failure =
        |why: String| Failure::new(format!("cannot open a tunnel to {}", remote.login.address)).cause(why);
    for (port, _) in ports {
        TcpListener::bind(("127.0.0.1", *port)).map_err(|it| failure(format!("local port {port}: {it}")))?;
    }
    let rules = Vec::from_iter(ports.iter().map(|(port, to)| format!("-L127.0.0.1:{port}:{to}")));
    let options = ["-T", "-oBatchMode=yes", "-oExitOnForwardFailure=yes"]
        .into_iter()
        .chain(rules.iter().map(String::as_str));
    let mut ssh = remote.ssh(&Vec::from_iter(options));
    let mut child =
        ssh.arg("cat").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().map_err(cannot_start)?;
    let began = Instant::now();
    for (port, _) in ports {
        while !is_listening(&format!("127.0.0.1:{port}")).await {
            if child.try_wait().map_err(cannot_start)?.is_some() || began.elapsed() > TUNNEL_TIMEOUT {
                return Err(failure("ssh did not open the forwarded port".to_owned()).exit(exit::UNREACHABLE));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(child)
}

/// Whether a program on the machine listens on this port. The kernel's table has no peer and the state 0A for such a socket.
async fn has_server(remote: &Remote, port: u16) -> Result<bool, Failure> {
    let script =
        format!("if grep -qs ':{port:04X} 0*:0000 0A' /proc/net/tcp /proc/net/tcp6; then echo listens; fi");
    Ok(remote.run(&script).await?.lines().last() == Some("listens"))
}

/// A new admin login.
pub(crate) struct Session {
    pub(crate) client: Client,
    pub(crate) remote: Remote,
    pub(crate) context: Context,
    tunnel: Option<Child>,
}

impl Session {
    /// Uses the first machine whose manager works.
    pub(crate) async fn open(file: &ClusterFile, control_plane: &[Description]) -> Result<Self, Failure> {
        let mut last = Failure::new(format!(
            "the provider lists no control-plane machine of cluster `{}`",
            file.name
        ))
        .remedy(format!(
            "check that the credentials and the location are those of the cluster; if its machines are \
             lost and it has backups, run `infrakit cluster restore {}`",
            file.argument()
        ))
        .exit(exit::NOT_FOUND);
        for machine in control_plane {
            match Self::on(file, machine).await {
                Ok(session) => return Ok(session),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    async fn on(file: &ClusterFile, machine: &Description) -> Result<Self, Failure> {
        let remote = file.logins().remote(machine, None)?;
        let name = file.own_user().map(|it| format!(" --name={it}")).unwrap_or_default();
        let output = remote
            .run(&format!(
                "/usr/bin/infrakit -H {SOCKET} token create --role admin --once --expires 10m{name} -o name"
            ))
            .await?;
        let token: JoinToken =
            output.lines().last().unwrap_or_default().parse().map_err(|why: String| Failure::new(why))?;
        let mut is_direct = remote.login.jump.is_none();
        // If a probe cannot tell, the choice of the last login stands.
        let had_tunnel = Record::load(&file.name).is_ok_and(|it| it.tunnel.is_some());
        // In InfraKit's own network, the firewall opens the ports together, and an API server may only be restarting.
        let has = file.blueprint.features();
        for port in api_ports(&file.cluster).iter().filter(|it| {
            **it == MANAGER_PORT || !(has.firewall && has.network && file.cluster.adopted.is_none())
        }) {
            let address = host_and_port(&remote.login.address, *port);
            is_direct =
                is_direct && !is_blocked(&address, has_server(&remote, *port)).await?.unwrap_or(had_tunnel);
        }
        let (address, tunnel) = if is_direct {
            (host_and_port(&remote.login.address, MANAGER_PORT), None)
        } else {
            let [port, _] = free_ports()?;
            (
                format!("127.0.0.1:{port}"),
                Some(forward(&remote, &[(port, format!("localhost:{MANAGER_PORT}"))]).await?),
            )
        };
        let user = token_login::user_name("admin");
        let context = token_login::log_in(&addresses(&address)?, &token, &user).await?;
        Ok(Self { client: context.client()?, remote, context, tunnel })
    }

    pub(crate) async fn order(&self, member: &str, order: Order) -> Result<(), api::Error> {
        let request = pb::MemberRequest {
            request_id: request_id(),
            member: member.to_owned(),
            order: order.into(),
            ..Default::default()
        };
        self.client.call(async |it| it.members().order(request.clone()).await).await.map(drop)
    }

    /// Saves the InfraKit context. Returns the command that uses it.
    pub(crate) async fn save_context(
        &self,
        file: &ClusterFile,
        record: &mut Record,
    ) -> Result<String, Failure> {
        saved::save_context(&self.client, &self.context, self.tunnel.is_some(), file, record).await
    }

    /// Also saves the kubeconfig entry or the Docker context. Returns the commands to try, as indented lines.
    pub(crate) async fn save_all(&self, file: &ClusterFile, record: &mut Record) -> Result<String, Failure> {
        let status = self.save_context(file, record).await?;
        if !file.cluster.is_kubernetes() {
            docker::warn_of_login_output(&self.remote).await;
        }
        let tools = saved::save_tools(&self.client, file, record).await?;
        let tunnel = record
            .tunnel
            .map(|_| format!("  infrakit cluster tunnel {} &    # only SSH is reachable\n", file.argument()));
        Ok(format!("{}  {tools}\n  {}", tunnel.unwrap_or_default(), saved::with_hint(status, record)))
    }
}

/// The managers of the saved context, if one answers.
pub(crate) async fn saved_client(record: &Record) -> Option<Client> {
    let client = contexts::load(record.context.as_ref()?).ok()??.client().ok()?.with_deadline(ANSWER_TIMEOUT);
    (client.status().await.ok()?.cluster == record.id).then_some(client)
}

/// A cluster in another location is another cluster, although some providers list it. An unfinished creation may move.
fn check_location(file: &ClusterFile, record: &Record, assets: &[Asset]) -> Result<(), Failure> {
    let Some(location) = &file.cluster.provider.location else { return Ok(()) };
    let is_unfinished = record.context.is_none() && record.restores.is_none();
    let machines = assets.iter().filter(|it| it.plugin.as_str() == file.plugin.types[0]);
    let machines = machines.filter(|it| !(is_unfinished && it.owner() == record.id));
    let zones = BTreeSet::from_iter(machines.map(Asset::zone).filter(|it| !it.is_empty()));
    if zones.is_empty() || zones.iter().any(|it| it.starts_with(location.as_str())) {
        return Ok(());
    }
    let zones = Vec::from_iter(zones).join(", ");
    Err(Failure::new(format!("a cluster named `{}` exists in {zones}, and this file is for {location}", file.name))
        .cause(format!("it has {}", summary(assets)))
        .remedy("if you mean that cluster, correct Provider.Location; otherwise use another name; nothing was changed")
        .exit(exit::CONFLICT))
}

/// Fails if the provider lists a cluster of this name in another location, or if this machine knows a running cluster of this name that
/// the provider does not list.
pub(crate) async fn check_account(
    file: &ClusterFile,
    record: &Record,
    assets: &[Asset],
) -> Result<(), Failure> {
    check_location(file, record, assets)?;
    if assets.iter().any(|it| it.owner() == record.id) {
        return Ok(());
    }
    if saved_client(record).await.is_none() {
        if record.phase.has_created_seed() {
            console::warn(&format!(
                "the provider does not list your earlier cluster `{}`; if it is in another account or region, it still exists there",
                file.name
            ));
        }
        return Ok(());
    }
    Err(Failure::new(format!("your cluster `{}` is running, but `{}` does not list it", file.name, file.kind()))
        .cause("the credentials or the location may be those of another account")
        .remedy("correct the credentials or Provider.Location; for a second cluster, use another name, or another XDG_CONFIG_HOME; nothing was changed")
        .exit(exit::CONFLICT))
}

/// Removes everything that this machine stores about the cluster.
pub(crate) fn forget(name: &str, record: &mut Record) -> Result<(), Failure> {
    for context in contexts::names()? {
        if contexts::load(&context)
            .ok()
            .flatten()
            .and_then(|it| it.cluster)
            .is_some_and(|it| it.id == record.id)
        {
            contexts::remove(&context)?;
        }
    }
    let written = record.kubeconfig.take().map_or(Ok(()), |it| Kubeconfigs::of(vec![it], name)?.remove());
    let results = [written, Kubeconfigs::open(name).and_then(Kubeconfigs::remove), docker::remove(name)];
    for failure in results.into_iter().filter_map(Result::err).filter(|_| record.context.is_some()) {
        console::warn(&format!(
            "cannot remove the cluster's kubeconfig entry or Docker context: {}",
            failure.what
        ));
    }
    *record = Record::default();
    record.enter(name, StoredPhase::Absent)?;
    home::remove_directory(&home::directory(name)?)
}
