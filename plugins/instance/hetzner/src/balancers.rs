//! Hetzner's load balancers for `ingress` objects. A route is a service, and all services share the targets.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cloud::json::{items, non_empty, text};
use cloud::{async_trait, with_timeout};
use kit::memo::Memo;
use kit::operations::CALL_TIMEOUT;
use serde_json::{Value, json};
use spi::{
    Backend, BackendState, BalancerState, Balancers, Error, HealthCheck, NotMade, Route, Setup, Turns,
};
use tokio::sync::OwnedMutexGuard;

use crate::pace::Pace;
use crate::project::{LOAD_BALANCERS, Project, SERVERS};
use crate::services::{self, Service};

/// An idle load balancer takes a thirtieth of the rate limit.
const IDLE_SHARE: f64 = 30.0;
const MEMORY: Duration = Duration::from_secs(3600);

pub(crate) struct LoadBalancers {
    project: Arc<Project>,
    pace: Pace,
    /// The latest reading of each load balancer since its last change. A busy ingress asks many times a second.
    readings: Memo<(Pace, Result<BalancerState, Error>)>,
    turns: Turns,
}

fn service(route: &Route) -> Result<Service<'_>, Error> {
    let protocols = [&route.load_balancer_protocol, &route.protocol].map(|it| it.to_ascii_lowercase());
    let protocol = match protocols.each_ref().map(String::as_str) {
        ["tcp", "tcp"] => "tcp",
        ["http", "http"] => "http",
        ["https", "http"] => "https",
        [front, back] => {
            return Err(Error::invalid(format!(
                "a Hetzner load balancer cannot route {front} to {back}; route tcp to tcp, or http or https to http"
            )));
        }
    };
    let certificate =
        match (protocol, route.certificate.as_deref().and_then(non_empty).map(str::parse::<u64>)) {
            ("https", Some(Ok(id))) => Some(id),
            ("https", _) => {
                return Err(Error::invalid(
                    "Certificate must be a numeric ID; see `hcloud certificate list`",
                ));
            }
            (_, Some(_)) => {
                return Err(Error::invalid("only an https route can have a Certificate; remove it"));
            }
            (_, None) => None,
        };
    Ok(Service {
        protocol,
        listen_port: route.load_balancer_port,
        destination_port: route.port,
        certificate,
        health_path: route.health_monitor_path.as_deref().and_then(non_empty),
        health_tls: false,
    })
}

fn route(service: &Value) -> Route {
    let port = |field: &str| text(&service[field]).parse().unwrap_or_default();
    let check = &service["health_check"];
    Route {
        port: port("destination_port"),
        protocol: if service["protocol"] == "tcp" { "TCP" } else { "HTTP" }.to_owned(),
        load_balancer_port: port("listen_port"),
        load_balancer_protocol: text(&service["protocol"]).to_ascii_uppercase(),
        certificate: (service["protocol"] == "https").then(|| text(&service["http"]["certificates"][0])),
        health_monitor_path: (check["protocol"] == "http").then(|| text(&check["http"]["path"])),
    }
}

/// The targets other than label selectors. A target serves when it passes the checks of all services.
fn backends(balancer: &Value) -> Vec<Backend> {
    let backend = |target: &Value| {
        let id = match target["type"].as_str()? {
            "server" => text(&target["server"]["id"]),
            "ip" => text(&target["ip"]["ip"]),
            _ => return None,
        };
        let state = match items(&target["health_status"]) {
            all if all.iter().any(|it| it["status"] == "unhealthy") => BackendState::Unhealthy,
            all if !all.is_empty() && all.iter().all(|it| it["status"] == "healthy") => BackendState::Serving,
            _ => BackendState::Starting,
        };
        Some(Backend { id, address: String::new(), state })
    };
    items(&balancer["targets"]).iter().filter_map(backend).collect()
}

fn has_backend(balancer: &Value, id: &str) -> bool {
    backends(balancer).iter().any(|it| it.id == id)
}

fn target(id: &str) -> Result<Value, Error> {
    match id.parse::<u64>() {
        Ok(id) => Ok(json!({"type": "server", "server": {"id": id}})),
        Err(_) if id.parse::<IpAddr>().is_ok() => Ok(json!({"type": "ip", "ip": {"ip": id}})),
        Err(_) => Err(Error::invalid(format!(
            "the backend `{id}` is neither the ID of a Hetzner server nor an IP address"
        ))),
    }
}

fn check_name(name: &str) -> Result<(), Error> {
    let missing = || Error::invalid("L4Plugin names no load balancer; write hetzner/NAME or hetzner/ID");
    non_empty(name).map(drop).ok_or_else(missing)
}

impl LoadBalancers {
    pub(crate) fn new(project: Arc<Project>, setup: &Setup) -> Result<Self, NotMade> {
        let pace = Pace::new(setup, IDLE_SHARE)?;
        Ok(Self { project, pace, readings: Memo::new(MEMORY), turns: Turns::default() })
    }

    async fn turn(&self, name: &str) -> Result<OwnedMutexGuard<()>, Error> {
        check_name(name)?;
        let turn = self.turns.turn(name, cloud::current_deadline()).await;
        turn.ok_or_else(|| {
            Error::internal(format!("an earlier change to the load balancer `{name}` has not finished"))
        })
    }

    async fn read(&self, name: &str) -> Result<Value, Error> {
        let missing = || Error::not_found(format!("there is no load balancer `{name}`"));
        self.project.find(LOAD_BALANCERS, name).await.map_err(cloud::retryable)?.ok_or_else(missing)
    }

    /// Passes the current state of a load balancer to `work`. No reading is stored until that has ended.
    async fn change<F>(&self, name: &str, work: impl FnOnce(Value) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        with_timeout(CALL_TIMEOUT, async {
            let _turn = self.turn(name).await?;
            self.readings.remove(name);
            work(self.read(name).await?).await
        })
        .await
    }

    async fn run(&self, balancer: &Value, command: &str, body: &Value) -> Result<(), Error> {
        self.project.run(&LOAD_BALANCERS.path_of(balancer), command, body).await
    }

    /// A server in the load balancer's network is reached there, where no firewall applies.
    async fn add_target(&self, balancer: &Value, id: &str) -> Result<(), Error> {
        let (mut target, network) = (target(id)?, &balancer["private_net"][0]["network"]);
        if !network.is_null()
            && let Some(server) = self.project.get(SERVERS, id).await?
        {
            let is_attached = items(&server["private_net"]).iter().any(|it| it["network"] == *network);
            target["use_private_ip"] = is_attached.into();
        }
        self.run(balancer, "add_target", &target).await
    }
}

#[async_trait]
impl Balancers for LoadBalancers {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        check_name(name)?;
        service(route).map(drop)
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        let (_turn, mut pace) = (self.turn(name).await?, self.pace);
        match self.readings.get(name) {
            Some((earlier, Ok(state))) if !earlier.is_due() => return Ok(state),
            Some((earlier, _)) => pace = earlier,
            None => pace.note_change(),
        }
        let state = self.read(name).await.map(|it| BalancerState {
            routes: items(&it["services"]).iter().map(route).collect(),
            backends: [(0, backends(&it))].into(),
            shared_backends: true,
            reports_draining: false,
        });
        pace.note_read();
        self.readings.insert(name, (pace, state.clone()));
        state
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        let service = service(route)?.request(check);
        self.change(name, |balancer| async move {
            let Some(command) = services::command_for(&balancer, &service) else { return Ok(()) };
            self.run(&balancer, command, &service).await
        })
        .await
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        self.change(name, |balancer| async move {
            if services::at(&balancer, &port.into()).is_none() {
                return Ok(());
            }
            self.run(&balancer, "delete_service", &json!({"listen_port": port})).await
        })
        .await
    }

    async fn register(&self, name: &str, _: u32, backends: &[Backend]) -> Result<(), Error> {
        self.change(name, |balancer| async move {
            // One server that no longer exists must not keep the others out.
            let mut result = Ok(());
            for backend in backends {
                if !has_backend(&balancer, &backend.id) {
                    result = result.and(self.add_target(&balancer, &backend.id).await);
                }
            }
            result
        })
        .await
    }

    async fn deregister(&self, name: &str, _: u32, ids: &[String]) -> Result<(), Error> {
        self.change(name, |balancer| async move {
            for id in ids {
                if has_backend(&balancer, id) {
                    self.run(&balancer, "remove_target", &target(id)?).await?;
                }
            }
            Ok(())
        })
        .await
    }
}
