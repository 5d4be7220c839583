//! Bootstraps from a machine that will not be part of the cluster. A temporary manager runs on it until a manager of the group
//! has joined and replicated the state, and then leaves.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use agent::boot::address;
use api::{Client, proto as pb};
use manager::{Config, Start};
use model::Allocation;
use model::joining::Joining;
use model::text::Form;
use serde::{Deserialize, Serialize};

use super::boot::Boot;
use super::follow::{FIRST_MANAGER, STATUS_TIMEOUT, answered, declare, grown};
use super::plugins::Plugins;
use super::seat::{self, Seat};
use super::{secrets, seed};
use crate::console::{self, Steps};
use crate::exit;
use crate::failure::Failure;
use crate::managers::connect::{manager_address, saved_client};
use crate::managers::contexts::{self, Context};
use crate::managers::requests::request_id;
use crate::managers::{temporary, token_login};
use crate::spec::declared::Declared;

/// The name of the temporary manager.
const NAME: &str = "outside";
/// How long the temporary manager may take to exit after it has left.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The files of the temporary manager on this machine.
struct LocalFiles {
    /// The log and the state of the manager, until it has left.
    data: PathBuf,
    /// The file with the [`Login`].
    login: PathBuf,
}

/// How this user reaches the cluster.
#[derive(Serialize, Deserialize)]
struct Login {
    cluster: String,
    /// The name of a saved context.
    context: String,
}

/// The flags that apply to `--outside`.
pub(crate) struct Outside {
    pub(crate) state_dir: PathBuf,
    /// Where managers may answer already.
    pub(crate) peers: Vec<String>,
    /// Options of the built-in flavors.
    pub(crate) options: Vec<String>,
    /// Where the members reach this machine.
    pub(crate) advertise: Option<String>,
    pub(crate) secrets: spi::SecretValues,
    pub(crate) plugins_dir: Option<PathBuf>,
    pub(crate) unlock_key: Option<model::access::Secret>,
}

impl Outside {
    pub(crate) async fn run(&self, declared: &Declared, until: Instant) -> Result<String, Failure> {
        let seat = Seat::outside(&declared.specs)?;
        let mut steps = console::steps();
        // Another command may be running.
        let _held = Boot::open(&self.state_dir, &mut steps).await?;
        let kept =
            LocalFiles { data: self.state_dir.join("manager"), login: self.state_dir.join("login.json") };
        // Only the cluster can tell whether the manager has left: an interrupted call may have deleted part of its data.
        let (client, context) = match kept.without_us(&seat).await {
            Some(there) => there,
            None => run_temporary_manager(self, declared, &seat, &kept, until, &mut steps).await?,
        };
        let _ = std::fs::remove_dir_all(&kept.data);
        let status = client.status().await?;
        let there: BTreeSet<&str> = status.groups.iter().map(|group| group.id.as_str()).collect();
        secrets::store(&self.secrets, &client).await?;
        declare(&declared.without(&there), &client, &mut steps).await?;
        let grown = grown(&client, &seat, until, &mut steps).await?;
        crate::managers::following::discover(&context).await;
        steps.done(&grown);
        drop(steps);
        let host = if contexts::is_current(&context) { String::new() } else { format!("--host {context} ") };
        Ok(format!(
            "the cluster is self-managing and no longer needs this machine; check it with `infrakit \
                 {host}status`"
        ))
    }
}

impl LocalFiles {
    fn read(&self) -> Option<Login> {
        serde_json::from_slice(&std::fs::read(&self.login).ok()?).ok()
    }

    /// The cluster that has this group, if the temporary manager has left it.
    async fn without_us(&self, seat: &Seat<'_>) -> Option<(Client, String)> {
        let login = self.read()?;
        let client = contexts::load(&login.context).ok()??.client().ok()?;
        let status = client.clone().with_deadline(STATUS_TIMEOUT).status().await.ok()?;
        let has_group = status.groups.iter().any(|group| group.id == seat.group.id.as_str());
        let has_left = status.nodes.iter().all(|node| node.id != FIRST_MANAGER);
        let is_it = status.cluster == login.cluster && has_group && !status.nodes.is_empty() && has_left;
        is_it.then_some((client, login.context))
    }

    /// Logs this user in to the temporary manager's cluster, unless an earlier run has done that. The context becomes the default
    /// if there is none.
    async fn log_in(&self, cluster: &str, here: &Client, at: &str) -> Result<(String, Context), Failure> {
        if let Some(login) = self.read().filter(|it| it.cluster == cluster)
            && let Some(context) = contexts::load(&login.context)?
        {
            return Ok((login.context, context));
        }
        let name = match contexts::load(contexts::DEFAULT)? {
            None => contexts::DEFAULT.to_owned(),
            Some(_) => format!("{cluster:.8}"),
        };
        let request = pb::CreateTokenRequest {
            role: model::Role::Admin.to_string(),
            lasts_ms: Some(TOKEN_LIFETIME.as_millis() as u64),
            once: true,
            ..Default::default()
        };
        let token = token_login::create_token(request, here).await?;
        let user = token_login::user_name("bootstrap");
        let (context, _) = token_login::log_in_and_save(at, &token, &user, &name).await?;
        let login = Login { cluster: cluster.to_owned(), context: name.clone() };
        let written = serde_json::to_vec(&login)
            .map_err(std::io::Error::from)
            .and_then(|text| spi::write_atomically(&self.login, text, 0o600));
        written.map_err(|error| {
            Failure::new(format!("cannot write {}", self.login.display())).cause(error.to_string())
        })?;
        Ok((name, context))
    }
}

/// Runs the temporary manager until a manager of the group has replaced it. Returns a client and the name of its context.
async fn run_temporary_manager(
    of: &Outside,
    declared: &Declared,
    seat: &Seat<'_>,
    kept: &LocalFiles,
    until: Instant,
    steps: &mut Steps,
) -> Result<(Client, String), Failure> {
    for spec in &declared.specs {
        for part in [&spec.template.instance, &spec.template.flavor] {
            secrets::fill(spec, part, &of.secrets, Form::Plain, &Joining::written())?;
        }
    }
    let templates = declared.specs.iter().map(|spec| &spec.template);
    let of_objects = Vec::from_iter(declared.objects.iter().flat_map(model::objects::plugins));
    let named: BTreeSet<&str> = templates
        .flat_map(|it| [&it.instance.plugin, &it.flavor.plugin])
        .chain(&of_objects)
        .map(|it| it.lookup())
        .collect();
    let first = match &seat.group.allocation {
        Allocation::LogicalIds(ids) => ids.first(),
        Allocation::Size(_) => None,
    };
    let named: Vec<&str> = named.into_iter().collect();
    let data = seed::boot_data(seat.group, &of.secrets)?;
    let plugins =
        Plugins::serve(&named, &of.options, first, data.as_ref(), of.plugins_dir.as_deref()).await?;
    let (listen, advertise) = place(of.advertise.as_deref(), seat)?;
    let peers = seat.peers(&of.peers, &advertise);
    let config = Config {
        advertise: Some(manager_address(&advertise)?),
        peers: peers.split(',').map(manager_address).collect::<Result<_, _>>()?,
        start: Start::Bootstrap { adopt: None },
        unlock: of.unlock_key.clone(),
        ..temporary::config(NAME, &manager_address(&listen)?, &kept.data, plugins.directory())
    };
    let (stop, is_stopped) = tokio::sync::oneshot::channel::<()>();
    let manager = manager::start(config, async { drop(is_stopped.await) }).await.map_err(Failure::from)?;
    let mut finished = std::pin::pin!(manager.finished());
    let host = listen.replace("0.0.0.0:", "127.0.0.1:");
    let here = saved_client(Some(&host))?;
    let is_leaving = std::cell::Cell::new(false);
    let gives_way = async {
        let no_manager =
            || "pass --advertise if the manager's address does not belong to this machine".to_owned();
        let status = answered(&here, no_manager, until, steps).await?;
        steps.done(&format!(
            "a temporary manager at {advertise} is the leader of cluster {:.8}",
            status.cluster
        ));
        let (name, mut context) = kept.log_in(&status.cluster, &here, &host).await?;
        let there: BTreeSet<&str> = status.groups.iter().map(|group| group.id.as_str()).collect();
        secrets::store(&of.secrets, &here).await?;
        declare(&declared.without(&there), &here, steps).await?;
        let save = |managers: &str| {
            // From now on, the context reaches the cluster without the temporary manager.
            context.managers = managers.to_owned();
            contexts::save(&name, &context)
        };
        joined(&here, seat, save, until, steps).await?;
        let client = context.client()?;
        is_leaving.set(true);
        leave(&client, until, steps).await?;
        steps.done("the temporary manager has left the cluster");
        Ok::<_, Failure>((client, name.clone()))
    };
    let mut gives_way = std::pin::pin!(gives_way);
    tokio::select! {
        biased;
        result = &mut gives_way => {
            let _ = stop.send(());
            let _ = tokio::time::timeout(EXIT_TIMEOUT, finished).await;
            result
        }
        // A manager that has left exits by itself, possibly before the others have elected a leader that confirms its removal.
        ended = &mut finished => match ended {
            _ if is_leaving.get() => gives_way.await,
            Ok(()) => Err(Failure::new("the temporary manager on this machine stopped unexpectedly")),
            // The manager had already left before an interruption, or the others have removed it since.
            Err(error) => kept.without_us(seat).await.ok_or_else(|| Failure::from(error)),
        },
    }
}

/// How long the token for this user is valid.
const TOKEN_LIFETIME: Duration = Duration::from_secs(600);

/// Where the manager listens, and where others reach it.
fn place(given: Option<&str>, seat: &Seat<'_>) -> Result<(String, String), Failure> {
    if let Some(given) = given {
        let port = given.rsplit_once(':').map_or(given, |(_, port)| port);
        let is_own = given.parse::<SocketAddr>().is_ok_and(|it| seat::is_of_this_machine(it.ip()));
        // Behind NAT, the advertised address is not a local one.
        let listen = if is_own { given.to_owned() } else { format!("0.0.0.0:{port}") };
        return Ok((listen, given.to_owned()));
    }
    let towards = seat.addresses().next().unwrap_or(address::ELSEWHERE);
    let own = address::towards(towards).ok_or_else(|| {
        Failure::usage("cannot determine the address at which the new managers can reach this machine")
            .cause(format!("this machine has no route to {towards}"))
            .remedy("pass --advertise HOST:PORT; nothing was changed")
    })?;
    let own = SocketAddr::new(own, seat::PORT).to_string();
    Ok((own.clone(), own))
}

/// Waits until at least one manager of the group votes, and every provisioned one has joined. `keep` gets the voters' addresses
/// whenever they change.
async fn joined(
    client: &Client,
    seat: &Seat<'_>,
    mut keep: impl FnMut(&str) -> Result<PathBuf, Failure>,
    until: Instant,
    steps: &mut Steps,
) -> Result<(), Failure> {
    let request = pb::GroupRequest { group: seat.group.id.to_string(), ..Default::default() };
    let ask = async || {
        let status = client.status().await?;
        let group = client.call(async |c| c.groups().describe(request.clone()).await).await?;
        Ok::<_, api::Error>((status, group))
    };
    let mut kept = String::new();
    again_until(until, async || {
        let (status, group) = ask().await?;
        let votes =
            |it: &&pb::Node| it.id != FIRST_MANAGER && it.role != "Learner" && it.status == "Reachable";
        let voters: Vec<&str> = status.nodes.iter().filter(votes).map(|node| node.address.as_str()).collect();
        let made =
            group.slots.iter().filter(|slot| !matches!(slot.state.as_str(), "Pending" | "Gone")).count();
        let addresses = voters.join(",");
        if !voters.is_empty() && addresses != kept {
            if let Err(failure) = keep(&addresses) {
                return Ok(Err((failure.what, failure.cause)));
            }
            kept = addresses;
        }
        if !voters.is_empty() && voters.len() >= made {
            return Ok(Ok(()));
        }
        let waits = group.waits.first().map_or(String::new(), |it| it.message.clone());
        // The other slots wait until the first machine has initialized the orchestrator.
        let there = group.slots.iter().filter(|slot| !slot.instance.is_empty()).count();
        let text = format!("{there} of {} managers are provisioned, {} voting", group.desired, voters.len());
        steps.waits(&text, &waits);
        Ok(Err((text, waits)))
    })
    .await
}

/// Takes the manager on this machine out of the cluster.
async fn leave(client: &Client, until: Instant, steps: &mut Steps) -> Result<(), Failure> {
    again_until(until, async || {
        steps.waits("removing the temporary manager from the cluster", "");
        let managers = vec![NAME.to_owned()];
        let role = pb::MemberRole::Removed.into();
        let request = pb::SetMemberRoleRequest { request_id: request_id(), managers, role, force: false };
        let nodes = client.status().await?.nodes;
        if !nodes.is_empty() && nodes.iter().all(|node| node.id != FIRST_MANAGER) {
            return Ok(Ok(()));
        }
        let asked = client.call(async |c| c.nodes().set_role(request.clone()).await).await;
        Ok(Err((
            "cannot remove the temporary manager from the cluster".to_owned(),
            asked.err().map_or(String::new(), |it| it.what),
        )))
    })
    .await
}

/// Repeats `ask` until it has a result, also while no leader is reachable.
async fn again_until<T>(
    until: Instant,
    mut ask: impl AsyncFnMut() -> Result<Result<T, (String, String)>, api::Error>,
) -> Result<T, Failure> {
    let mut last = ("no manager is responding".to_owned(), String::new());
    while Instant::now() < until {
        match ask().await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(why)) => last = why,
            Err(error) if error.code == api::Code::Unavailable => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(Failure::new(last.0).cause(last.1).remedy("run this command again to continue").exit(exit::DEADLINE))
}
