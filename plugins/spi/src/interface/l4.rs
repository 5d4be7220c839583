//! `L4/0.6.1`: load balancers, which pass what arrives at their ports on to instances. The contract, its
//! messages, and both ends of the wire.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::InstanceId;

use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::Error;
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request};

/// Its name and version.
pub const ID: &str = "L4/0.6.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[
        Method::plain("Name"),
        Method::plain("Routes"),
        Method::plain("Publish"),
        Method::plain("Unpublish"),
        Method::plain("ConfigureHealthCheck"),
        Method::plain("RegisterBackends"),
        Method::plain("DeregisterBackends"),
        Method::plain("Backends"),
    ],
};

/// What arrives at a port of the load balancer goes to a port of its backends. The clients of Docker's InfraKit know the
/// protocols `HTTP`, `HTTPS`, `TCP` and `SSL`, and can read no list that has a route without one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Route {
    /// The port of the backends.
    pub port: u32,
    /// What is spoken there.
    pub protocol: String,
    /// The port of the load balancer.
    pub load_balancer_port: u32,
    /// What is spoken there.
    pub load_balancer_protocol: String,
    /// The certificate that the load balancer shows, by the name that its provider has for it.
    pub certificate: Option<String>,
    /// The path that a backend has to answer to count as healthy.
    pub health_monitor_path: Option<String>,
}

/// How a load balancer finds out which backends are healthy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HealthCheck {
    /// The port of the backends that is asked.
    pub port: u32,
    /// How many good answers in a row make a backend healthy.
    pub healthy: u32,
    /// How many bad ones make it unhealthy.
    pub unhealthy: u32,
    /// The time from one question to the next.
    pub interval: Duration,
    /// How long an answer may take.
    pub timeout: Duration,
}

/// A load balancer. What its changes return says in a few words what was done.
#[async_trait]
pub trait LoadBalancer: Send + Sync + 'static {
    /// Its name.
    async fn name(&self) -> Result<String, Error>;

    /// All its routes.
    async fn routes(&self) -> Result<Vec<Route>, Error>;

    /// Adds a route.
    async fn publish(&self, route: &Route) -> Result<String, Error>;

    /// Removes the route of this port of the load balancer.
    async fn unpublish(&self, port: u32) -> Result<String, Error>;

    /// Changes how backends are checked.
    async fn configure_health_check(&self, check: &HealthCheck) -> Result<String, Error>;

    /// The instances that it passes requests on to.
    async fn backends(&self) -> Result<Vec<InstanceId>, Error>;

    /// Adds backends.
    async fn register(&self, instances: &[InstanceId]) -> Result<String, Error>;

    /// Removes backends.
    async fn deregister(&self, instances: &[InstanceId]) -> Result<String, Error>;
}

/// A load balancer, as it is served.
pub(crate) struct Served(pub(crate) Arc<dyn LoadBalancer>);

#[async_trait]
impl Object for Served {
    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let ids = || -> rpc::Result<Vec<InstanceId>> {
            let asked: Backends = request.params()?;
            Ok(asked.ids.into_iter().flatten().map(InstanceId::new).collect())
        };
        let result = match method {
            "Name" => return rpc::done(&Named { name: self.0.name().await? }),
            "Routes" => return rpc::done(&Routes { routes: Some(self.0.routes().await?) }),
            "Backends" => return rpc::done(&Backends::of(String::new(), &self.0.backends().await?)),
            "Publish" => self.0.publish(&request.params::<Publish>()?.route).await,
            "Unpublish" => self.0.unpublish(request.params::<Unpublish>()?.ext_port).await,
            "ConfigureHealthCheck" => self.0.configure_health_check(&request.params::<Check>()?.into()).await,
            "RegisterBackends" => self.0.register(&ids()?).await,
            "DeregisterBackends" => self.0.deregister(&ids()?).await,
            _ => return Err(request.no_method()),
        };
        rpc::done(&Done { result: result? })
    }
}

impl Client {
    /// The load balancer at `subtype`.
    pub fn load_balancer(&self, subtype: &str) -> impl LoadBalancer + use<> {
        Remote { client: self.clone(), subtype: subtype.to_owned() }
    }
}

#[async_trait]
impl LoadBalancer for Remote {
    async fn name(&self) -> Result<String, Error> {
        let reply: Named = self.ask("L4.Name", &Meant { r#type: self.subtype.clone() }).await?;
        Ok(reply.name)
    }

    async fn routes(&self) -> Result<Vec<Route>, Error> {
        let reply: Routes = self.ask("L4.Routes", &Meant { r#type: self.subtype.clone() }).await?;
        Ok(reply.routes.unwrap_or_default())
    }

    async fn publish(&self, route: &Route) -> Result<String, Error> {
        self.told("L4.Publish", &Publish { r#type: self.subtype.clone(), route: route.clone() }).await
    }

    async fn unpublish(&self, port: u32) -> Result<String, Error> {
        self.told("L4.Unpublish", &Unpublish { r#type: self.subtype.clone(), ext_port: port }).await
    }

    async fn configure_health_check(&self, check: &HealthCheck) -> Result<String, Error> {
        self.told("L4.ConfigureHealthCheck", &Check::of(self.subtype.clone(), check)).await
    }

    async fn backends(&self) -> Result<Vec<InstanceId>, Error> {
        let reply: Backends = self.ask("L4.Backends", &Meant { r#type: self.subtype.clone() }).await?;
        Ok(reply.ids.into_iter().flatten().map(InstanceId::new).collect())
    }

    async fn register(&self, instances: &[InstanceId]) -> Result<String, Error> {
        self.told("L4.RegisterBackends", &Backends::of(self.subtype.clone(), instances)).await
    }

    async fn deregister(&self, instances: &[InstanceId]) -> Result<String, Error> {
        self.told("L4.DeregisterBackends", &Backends::of(self.subtype.clone(), instances)).await
    }
}

impl Remote {
    async fn told<P: Serialize>(&self, method: &str, params: &P) -> Result<String, Error> {
        let reply: Done = self.ask(method, params).await?;
        Ok(reply.result)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Meant {
    r#type: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Named {
    name: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Routes {
    routes: Option<Vec<Route>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Done {
    result: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Publish {
    r#type: String,
    route: Route,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Unpublish {
    r#type: String,
    ext_port: u32,
}

/// A [`HealthCheck`], whose times are in nanoseconds.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Check {
    r#type: String,
    backend_port: u32,
    healthy: u32,
    unhealthy: u32,
    interval: i64,
    timeout: i64,
}

impl Check {
    pub(super) fn of(r#type: String, check: &HealthCheck) -> Self {
        let HealthCheck { port: backend_port, healthy, unhealthy, interval, timeout } = *check;
        let [interval, timeout] =
            [interval, timeout].map(|it| i64::try_from(it.as_nanos()).unwrap_or(i64::MAX));
        Self { r#type, backend_port, healthy, unhealthy, interval, timeout }
    }
}

impl From<Check> for HealthCheck {
    fn from(Check { backend_port: port, healthy, unhealthy, interval, timeout, .. }: Check) -> Self {
        let [interval, timeout] =
            [interval, timeout].map(|it| Duration::from_nanos(u64::try_from(it).unwrap_or_default()));
        Self { port, healthy, unhealthy, interval, timeout }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Backends {
    r#type: String,
    #[serde(rename = "IDs")]
    ids: Option<Vec<String>>,
}

impl Backends {
    fn of(r#type: String, instances: &[InstanceId]) -> Self {
        Self { r#type, ids: Some(instances.iter().map(ToString::to_string).collect()) }
    }
}
