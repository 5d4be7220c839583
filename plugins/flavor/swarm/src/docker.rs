//! An engine by its real API.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::Future;
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker;
use bollard::errors::Error as Fault;
use bollard::models::{ConfigSpec, Service, Task};
use bollard::query_parameters::{
    DeleteNodeOptionsBuilder, InspectNetworkOptions, ListConfigsOptionsBuilder, ListServicesOptions,
    ListTasksOptionsBuilder, ListVolumesOptions, UpdateNodeOptionsBuilder, UpdateServiceOptionsBuilder,
    UpdateSwarmOptionsBuilder,
};
use parking_lot::Mutex;

use crate::address::Address;
use crate::convert::{self, Place};
use crate::engine::{
    About, Engine, EngineVolumes, Labels, Node, NodeSpec, Role, Schedule, Swarm, Tasks, Trouble,
};
use crate::script::PORT;
use crate::{tls, token};

/// How long an engine may take to answer. Swarm itself gives up after 5 s when it has no leader.
const ANSWERS: Duration = Duration::from_secs(6);
/// How long a manager may take to accept a connection.
const LISTENS: Duration = Duration::from_secs(1);
/// How far the clocks of two managers may be apart.
const SKEW: jiff::SignedDuration = jiff::SignedDuration::from_secs(60);
/// The oldest API with Swarm, that of Docker 1.12.
const OLDEST: (usize, usize) = (1, 24);

/// The engine at an address, which need not be there yet.
pub(crate) struct Remote {
    address: Address,
    connected: Mutex<Option<Docker>>,
}

impl Remote {
    /// Fails if the files of its TLS cannot be read.
    pub(crate) fn at(address: &Address) -> Result<Self, String> {
        // The socket of an engine that does not run yet may be missing.
        if let Address::Tcp(..) = address {
            connect(address)?;
        }
        Ok(Self { address: address.clone(), connected: Mutex::default() })
    }

    /// The client, once the engine has said which version it speaks.
    async fn docker(&self) -> Result<Docker, Trouble> {
        if let Some(docker) = self.connected.lock().clone() {
            return Ok(docker);
        }
        let docker = connect(&self.address).map_err(|why| match self.address {
            Address::Unix(_) => Trouble::Unreachable(why),
            Address::Tcp(..) => Trouble::Refused(why),
        })?;
        let docker = docker.negotiate_version().await.map_err(|fault| self.trouble(&fault))?;
        let spoken = docker.client_version();
        if (spoken.major_version, spoken.minor_version) < OLDEST {
            return Err(Trouble::Refused(format!(
                "Docker Engine at {} is too old: its API version is {}.{}, and Swarm requires {}.{}; \
                 upgrade Docker on that machine",
                self.address, spoken.major_version, spoken.minor_version, OLDEST.0, OLDEST.1
            )));
        }
        *self.connected.lock() = Some(docker.clone());
        Ok(docker)
    }

    /// One call, within its time.
    async fn ask<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        call: impl FnOnce(Docker) -> F,
    ) -> Result<T, Trouble> {
        let asked = async { call(self.docker().await?).await.map_err(|fault| self.trouble(&fault)) };
        let answer = tokio::time::timeout(ANSWERS, asked).await;
        let answer = answer.unwrap_or_else(|_| {
            Err(Trouble::Unreachable(format!("{}: no response within {ANSWERS:?}", self.address)))
        });
        if let Err(Trouble::Unreachable(_)) = answer {
            // Another version may be there when it is back.
            *self.connected.lock() = None;
        }
        answer
    }

    /// All services, as the API has them.
    pub(crate) async fn services(&self) -> Result<Vec<serde_json::Value>, Trouble> {
        Ok(self.list_services().await?.iter().filter_map(|it| serde_json::to_value(it).ok()).collect())
    }

    async fn list_tasks(&self, filters: HashMap<&str, Vec<&str>>) -> Result<Vec<Task>, Trouble> {
        let options = ListTasksOptionsBuilder::default().filters(&filters).build();
        self.ask(|docker| async move { docker.list_tasks(Some(options)).await }).await
    }

    async fn schedule_with(&self, task_filters: HashMap<&str, Vec<&str>>) -> Result<Schedule, Trouble> {
        let tasks = self.list_tasks(task_filters).await?;
        // After the tasks, so that a node or a service that a task names is missing only if it was removed.
        let (nodes, services) = tokio::try_join!(self.nodes(), self.list_services())?;
        Ok(Schedule { nodes, services, tasks })
    }

    fn trouble(&self, fault: &Fault) -> Trouble {
        match fault {
            Fault::DockerResponseServerError { status_code, message } => refused(*status_code, message),
            Fault::JsonDataError { .. } | Fault::JsonSerdeError { .. } => {
                Trouble::Refused(format!("{} returned an invalid response: {fault}", self.address))
            }
            other => Trouble::Unreachable(format!("{}: {}", self.address, cause(other))),
        }
    }
}

/// What an engine says that has refused a call.
fn refused(status: u16, message: &str) -> Trouble {
    let message = token::hide(message.trim());
    let says = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
    // The status of these is 500 or 400, as that of many others.
    if status == 404 || says(&["update out of sequence", "must be demoted"]) {
        return Trouble::Outdated;
    }
    let electing =
        ["does not have a leader", "eadline", "lost leader", "no leader", "code = Unavailable", "SubConns"];
    if status >= 500 && says(&electing) {
        return Trouble::NoLeader(message);
    }
    if says(&["not a swarm manager", "not part of a swarm"]) {
        let remedy = "this Docker Engine is not a Swarm manager; set Docker.Host to the address of a manager";
        return Trouble::Refused(remedy.to_owned());
    }
    if says(&["needs to be unlocked"]) {
        return Trouble::Refused(
            "the Swarm is locked on this Docker Engine; run `docker swarm unlock` on its machine".to_owned(),
        );
    }
    Trouble::Refused(message)
}

/// The first cause of an error: what is above it says only what was about to be done.
fn cause(fault: &Fault) -> String {
    let mut first: &dyn std::error::Error = fault;
    while let Some(inner) = first.source() {
        first = inner;
    }
    first.to_string()
}

fn connect(address: &Address) -> Result<Docker, String> {
    let (seconds, version) = (ANSWERS.as_secs(), bollard::API_DEFAULT_VERSION);
    let made = match address {
        Address::Unix(path) => Docker::connect_with_unix(path, seconds, version),
        Address::Tcp(place, None) => Docker::connect_with_http(&format!("tcp://{place}"), seconds, version),
        Address::Tcp(place, Some(its)) => return tls::connect(place, its, seconds),
    };
    made.map_err(|fault| cause(&fault))
}

#[async_trait]
impl Engine for Remote {
    async fn about(&self) -> Result<About, Trouble> {
        let info = self.ask(|docker| async move { docker.info().await }).await?;
        Ok(convert::about(info.swarm.unwrap_or_default()))
    }

    async fn swarm(&self) -> Result<Swarm, Trouble> {
        let found = self.ask(|docker| async move { docker.inspect_swarm().await }).await?;
        convert::swarm(found)
            .ok_or_else(|| Trouble::Refused("Docker Engine returned no join tokens".to_owned()))
    }

    async fn nodes(&self) -> Result<Vec<Node>, Trouble> {
        let found = self.ask(|docker| async move { docker.list_nodes(None).await }).await?;
        Ok(found.into_iter().filter_map(convert::node).collect())
    }

    async fn tasks(&self, node: &str, since: Option<jiff::Timestamp>) -> Result<Tasks, Trouble> {
        let own = self.list_tasks([("node", vec![node])].into()).await?;
        let (ended, here): (Vec<_>, Vec<_>) = own.iter().partition(|task| convert::has_ended(task));
        // The Swarm remembers those that went long before, whose services may be broken for other reasons.
        let from = since.map(|since| since.saturating_sub(SKEW).unwrap_or(since));
        let went =
            ended.into_iter().filter(|task| from.is_none_or(|from| convert::changed_after(task, from)));
        let left: BTreeSet<Place> = went.filter_map(convert::place).collect();
        let services: BTreeSet<&str> = left.iter().map(|(service, _)| service.as_str()).collect();
        let mut next = Vec::new();
        if !services.is_empty() {
            let wanted = vec!["ready", "running"];
            let filters = [("service", services.into_iter().collect()), ("desired-state", wanted)];
            next = self.list_tasks(filters.into()).await?;
        }
        let is_due = |task: &&Task| {
            task.node_id.as_deref() != Some(node)
                && !convert::is_running(task)
                && convert::place(task).is_some_and(|place| left.contains(&place))
        };
        Ok(Tasks {
            grace: here.iter().copied().filter_map(convert::stop_grace_period).max().unwrap_or_default(),
            here: here.into_iter().map(convert::told).collect(),
            nowhere: next.iter().filter(is_due).map(convert::told).collect(),
        })
    }

    async fn schedule(&self) -> Result<Schedule, Trouble> {
        // The filter leaves out the task history, which is five times as long by default. Jobs are meant to be `complete`.
        let wanted = vec!["accepted", "ready", "running", "complete"];
        self.schedule_with([("desired-state", wanted)].into()).await
    }

    async fn history(&self) -> Result<Schedule, Trouble> {
        self.schedule_with(HashMap::new()).await
    }

    async fn volumes(&self) -> Result<EngineVolumes, Trouble> {
        let listed =
            self.ask(|docker| async move { docker.list_volumes(None::<ListVolumesOptions>).await }).await?;
        let is_complete = listed.warnings.is_none_or(|it| it.is_empty());
        Ok(EngineVolumes { volumes: listed.volumes.unwrap_or_default(), is_complete })
    }

    async fn update(&self, node: &str, version: u64, spec: &NodeSpec) -> Result<(), Trouble> {
        let options = UpdateNodeOptionsBuilder::default().version(version as i64).build();
        let spec = convert::node_spec(spec);
        self.ask(|docker| async move { docker.update_node(node, spec, options).await }).await
    }

    async fn list_services(&self) -> Result<Vec<Service>, Trouble> {
        self.ask(|docker| async move { docker.list_services(None::<ListServicesOptions>).await }).await
    }

    async fn notes(&self, prefix: &str) -> Result<BTreeMap<String, Labels>, Trouble> {
        let options =
            ListConfigsOptionsBuilder::default().filters(&HashMap::from([("name", vec![prefix])])).build();
        let configs = self.ask(|docker| async move { docker.list_configs(Some(options)).await }).await?;
        let specs = configs.into_iter().filter_map(|it| it.spec);
        Ok(specs.filter_map(|it| Some((it.name?, it.labels?.into_iter().collect()))).collect())
    }

    async fn add_note(&self, name: &str, labels: &Labels) -> Result<(), Trouble> {
        let spec = ConfigSpec {
            name: Some(name.to_owned()),
            labels: Some(labels.clone().into_iter().collect()),
            // A config cannot be empty. This is a line feed in Base64.
            data: Some("Cg==".to_owned()),
            templating: None,
        };
        self.ask(|docker| async move { docker.create_config(spec).await.map(drop) }).await
    }

    async fn remove_note(&self, name: &str) -> Result<(), Trouble> {
        self.ask(|docker| async move { docker.delete_config(name).await }).await
    }

    async fn force_update(&self, service: &Service) -> Result<(), Trouble> {
        let id = service.id.as_deref().unwrap_or_default();
        let version = service.version.as_ref().and_then(|it| it.index).unwrap_or_default();
        let options = UpdateServiceOptionsBuilder::default().version(version as _).build();
        let mut spec = service.spec.clone().unwrap_or_default();
        spec.task_template.get_or_insert_default().force_update = Some(convert::forced_updates(service) + 1);
        // Without credentials, the service keeps its registry login.
        self.ask(|docker| async move { docker.update_service(id, spec, options, None).await.map(drop) }).await
    }

    async fn remove(&self, node: &str) -> Result<(), Trouble> {
        // Without force, only nodes that are down can be removed.
        let options = DeleteNodeOptionsBuilder::default().force(true).build();
        let removed = self.ask(|docker| async move {
            match docker.delete_node(node, Some(options)).await {
                Err(Fault::DockerResponseServerError { status_code: 404, .. }) => Ok(()),
                other => other,
            }
        });
        removed.await
    }

    async fn rotate(&self, role: Role) -> Result<(), Trouble> {
        let found = self.ask(|docker| async move { docker.inspect_swarm().await }).await?;
        let version = found.version.and_then(|it| it.index).unwrap_or_default();
        let options = UpdateSwarmOptionsBuilder::default()
            .version(version as i64)
            .rotate_worker_token(role == Role::Worker)
            .rotate_manager_token(role == Role::Manager)
            .build();
        let spec = found.spec.unwrap_or_default();
        self.ask(|docker| async move { docker.update_swarm(spec, options).await }).await
    }

    async fn overlay_peers(&self) -> Result<BTreeSet<IpAddr>, Trouble> {
        let options = None::<InspectNetworkOptions>;
        let network =
            self.ask(|docker| async move { docker.inspect_network("ingress", options).await }).await?;
        Ok(network.peers.into_iter().flatten().filter_map(|it| it.ip?.parse().ok()).collect())
    }

    async fn is_manager(&self, address: IpAddr) -> bool {
        let connected = tokio::net::TcpStream::connect((address, PORT));
        matches!(tokio::time::timeout(LISTENS, connected).await, Ok(Ok(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_engine_refuses_is_told_apart_by_its_words() {
        for (status, message, trouble) in [
            (500, "rpc error: code = Unknown desc = update out of sequence", "Outdated"),
            (404, "node x not found", "Outdated"),
            (
                400,
                "node x is a cluster manager and is a member of the raft cluster. It must be demoted to worker",
                "Outdated",
            ),
            (500, "rpc error: code = Unknown desc = The swarm does not have a leader.", "NoLeader"),
            (500, "rpc error: code = DeadlineExceeded desc = context deadline exceeded", "NoLeader"),
            (
                503,
                "This node is not a swarm manager. Use \"docker swarm init\"",
                "set Docker.Host to the address of a manager",
            ),
            (
                503,
                "Swarm is encrypted and needs to be unlocked before it can be used.",
                "docker swarm unlock",
            ),
            (400, "invalid token SWMTKN-1-abc", "Refused(\"invalid token SWMTKN-(hidden)\")"),
        ] {
            let said = format!("{:?}", refused(status, message));
            assert!(said.contains(trouble), "{message}: {said}");
        }
    }

    #[tokio::test]
    async fn an_engine_from_before_swarm_is_refused() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let place = listener.local_addr().expect("an address").to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a caller");
            let _ = stream.read(&mut [0; 1024]).await;
            let body = r#"{"Version":"1.9.1","ApiVersion":"1.21"}"#;
            let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length";
            let _ = stream.write_all(format!("{head}: {}\r\n\r\n{body}", body.len()).as_bytes()).await;
        });
        let remote = Remote::at(&Address::Tcp(place, None)).expect("it is an address");
        let trouble = remote.about().await.expect_err("it knows no Swarm");
        assert!(matches!(&trouble, Trouble::Refused(why) if why.contains("too old")), "{trouble}");
    }

    #[tokio::test]
    async fn an_engine_that_is_not_there_is_out_of_reach() {
        let place = tempfile::tempdir().expect("a directory");
        let path = place.path().join("docker.sock").display().to_string();
        let remote = Remote::at(&Address::Unix(path.clone())).expect("nothing is read yet");
        let trouble = remote.nodes().await.expect_err("nobody is there");
        assert!(matches!(&trouble, Trouble::Unreachable(why) if why.contains(&path)), "{trouble}");
        let tls = crate::address::Tls { ca_file: Some(path.clone()), ..Default::default() };
        let missing =
            Remote::at(&Address::Tcp("a:1".into(), Some(tls))).err().expect("there is no such file");
        assert!(missing.starts_with("TLS.CAFile: "), "{missing}");
    }
}
