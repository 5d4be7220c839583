//! `Balancer/0.1.0`: load balancers for `ingress` objects.
//!
//! Unlike `L4`, it has backends for each route, gives them addresses, and reports whether they serve or drain. Every method is
//! idempotent. [`from_l4`] adapts a plugin that has only `L4`.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::InstanceId;

use super::l4::{Check, HealthCheck, LoadBalancer, Route};
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::object::{Interface, Method, Object};
use crate::reply::Fault;
use crate::rpc::{self, Request, Typed};

/// Its name and version.
pub const ID: &str = "Balancer/0.1.0";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[
        Method::plain("Validate"),
        Method::plain("Describe"),
        Method::plain("PutRoute"),
        Method::plain("RemoveRoute"),
        Method::plain("Register"),
        Method::plain("Deregister"),
        Method::plain("Features"),
    ],
};

/// A server behind a load balancer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Backend {
    /// Usually the ID of an instance.
    #[serde(rename = "ID")]
    pub id: String,
    /// An IP address or a DNS name. Empty if it is unknown, or if the load balancer finds backends by ID.
    pub address: String,
    /// Only in a description.
    pub state: BackendState,
}

/// What a load balancer does with a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum BackendState {
    /// It is registered, and gets no requests yet.
    #[default]
    Starting,
    /// It gets requests.
    Serving,
    /// It fails the load balancer's health check.
    Unhealthy,
    /// It is deregistered, and may still have open connections.
    Draining,
}

/// The routes and backends of a load balancer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct BalancerState {
    /// All routes.
    pub routes: Vec<Route>,
    /// By the port of their route on the load balancer.
    #[serde(deserialize_with = "by_port")]
    pub backends: BTreeMap<u32, Vec<Backend>>,
    /// All routes lead to the same backends, which then have the port 0 here and in all calls.
    pub shared_backends: bool,
    /// A deregistered backend stays listed until its connections have ended. Otherwise the managers wait for a fixed time.
    pub reports_draining: bool,
}

/// The optional abilities of a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct BalancerFeatures {
    /// The address of a backend may be `IP:PORT`. That port replaces the route's, and a description has the address as it was given.
    pub backend_ports: bool,
    /// The name `vhost:HOST` stands for the HTTP and HTTPS routes of one host name, which can share their ports with other routes.
    pub virtual_hosts: bool,
}

impl BalancerFeatures {
    /// The same with `backend_ports`.
    #[must_use]
    pub fn with_backend_ports(mut self) -> Self {
        self.backend_ports = true;
        self
    }

    /// The same with `virtual_hosts`.
    #[must_use]
    pub fn with_virtual_hosts(mut self) -> Self {
        self.virtual_hosts = true;
        self
    }
}

/// The keys of a JSON object are strings, and the reader of replies does not convert them.
fn by_port<'de, D: serde::Deserializer<'de>>(from: D) -> Result<BTreeMap<u32, Vec<Backend>>, D::Error> {
    let parsed =
        |(port, backends): (String, _)| Ok((port.parse().map_err(serde::de::Error::custom)?, backends));
    BTreeMap::<String, Vec<Backend>>::deserialize(from)?.into_iter().map(parsed).collect()
}

/// The load balancers of a plugin. `name` is what follows the slash in `L4Plugin`, and may be empty.
#[async_trait]
pub trait Balancers: Send + Sync + 'static {
    /// Fails with [`Class::InvalidSpec`] if the load balancer cannot have such a route. It changes nothing.
    async fn validate(&self, _name: &str, _route: &Route) -> Result<(), Error> {
        Ok(())
    }

    /// Fails with [`Class::NotFound`] only if the load balancer certainly does not exist.
    async fn describe(&self, name: &str) -> Result<BalancerState, Error>;

    /// Adds the route, or replaces the one on its port. Its backends stay.
    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error>;

    /// Removes the route on this port of the load balancer.
    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error>;

    /// Adds backends to a route, or changes their addresses.
    async fn register(&self, name: &str, port: u32, backends: &[Backend]) -> Result<(), Error>;

    /// Stops sending new requests to these backends. Requests in progress must be allowed to finish.
    async fn deregister(&self, name: &str, port: u32, ids: &[String]) -> Result<(), Error>;

    /// What the load balancer can do beyond the required methods.
    async fn features(&self, _name: &str) -> Result<BalancerFeatures, Error> {
        Ok(BalancerFeatures::default())
    }
}

/// The parameters of all methods.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Params {
    r#type: String,
    port: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    route: Option<Route>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<Check>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    backends: Vec<Backend>,
    #[serde(rename = "IDs", skip_serializing_if = "Vec::is_empty")]
    ids: Vec<String>,
}

impl Params {
    fn of(name: &str, port: u32) -> Self {
        Self { r#type: name.to_owned(), port, ..Self::default() }
    }
}

pub(crate) struct Served(pub(crate) Arc<dyn Balancers>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let Params { r#type: name, port, route, health_check, backends, ids } = request.params()?;
        let route = route
            .ok_or_else(|| Error::invalid("Route is missing from the request to the load balancer plugin"));
        match method {
            "Describe" => return rpc::done(&self.0.describe(&name).await?),
            "Features" => return rpc::done(&self.0.features(&name).await?),
            "Validate" => self.0.validate(&name, &route?).await?,
            "PutRoute" => {
                self.0.put_route(&name, &route?, health_check.map(HealthCheck::from).as_ref()).await?
            }
            "RemoveRoute" => self.0.remove_route(&name, port).await?,
            "Register" => self.0.register(&name, port, &backends).await?,
            "Deregister" => self.0.deregister(&name, port, &ids).await?,
            _ => return Err(request.no_method()),
        }
        rpc::done(&Typed { r#type: name, ok: true })
    }
}

impl Client {
    /// The load balancers of the plugin.
    pub fn balancers(&self) -> impl Balancers + use<> {
        RemoteBalancers(self.clone())
    }
}

struct RemoteBalancers(Client);

impl RemoteBalancers {
    async fn send(&self, method: &str, params: Params) -> Result<(), Error> {
        let reply: Result<Typed, _> = self.0.call(method, &params, &Call::default()).await;
        reply.map(drop).map_err(|fault| fault.into_error(Class::Internal))
    }
}

#[async_trait]
impl Balancers for RemoteBalancers {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        self.send("Balancer.Validate", Params { route: Some(route.clone()), ..Params::of(name, 0) }).await
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        let reply = self.0.call("Balancer.Describe", &Params::of(name, 0), &Call::default()).await;
        reply.map_err(|fault| fault.into_error(Class::Internal))
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        let (route, health_check) = (Some(route.clone()), check.map(|it| Check::of(String::new(), it)));
        self.send("Balancer.PutRoute", Params { route, health_check, ..Params::of(name, 0) }).await
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        self.send("Balancer.RemoveRoute", Params::of(name, port)).await
    }

    async fn register(&self, name: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        self.send("Balancer.Register", Params { backends: backends.to_vec(), ..Params::of(name, port) }).await
    }

    async fn deregister(&self, name: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        self.send("Balancer.Deregister", Params { ids: ids.to_vec(), ..Params::of(name, port) }).await
    }

    async fn features(&self, name: &str) -> Result<BalancerFeatures, Error> {
        match self.0.call("Balancer.Features", &Params::of(name, 0), &Call::default()).await {
            // The method is optional, and a plugin without it may report that in any words.
            Err(Fault::Said { class: None | Some(Class::InvalidSpec), .. }) => {
                Ok(BalancerFeatures::default())
            }
            reply => reply.map_err(|fault| fault.into_error(Class::Internal)),
        }
    }
}

/// One `L4` load balancer under any name. A registered backend counts as serving.
pub fn from_l4(balancer: impl LoadBalancer) -> impl Balancers {
    L4(balancer)
}

struct L4<B>(B);

#[async_trait]
impl<B: LoadBalancer> Balancers for L4<B> {
    async fn describe(&self, _: &str) -> Result<BalancerState, Error> {
        let serving = |id: InstanceId| Backend {
            id: id.to_string(),
            address: String::new(),
            state: BackendState::Serving,
        };
        let backends = [(0, self.0.backends().await?.into_iter().map(serving).collect())].into();
        Ok(BalancerState {
            routes: self.0.routes().await?,
            backends,
            shared_backends: true,
            reports_draining: false,
        })
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        if !self.0.routes().await?.contains(route) {
            // A second route on a port is refused.
            self.remove_route(name, route.load_balancer_port).await?;
            self.0.publish(route).await?;
        }
        match check {
            Some(check) => self.0.configure_health_check(check).await.map(drop),
            None => Ok(()),
        }
    }

    async fn remove_route(&self, _: &str, port: u32) -> Result<(), Error> {
        if self.0.routes().await?.iter().any(|it| it.load_balancer_port == port) {
            self.0.unpublish(port).await?;
        }
        Ok(())
    }

    async fn register(&self, _: &str, _: u32, backends: &[Backend]) -> Result<(), Error> {
        self.0.register(&Vec::from_iter(backends.iter().map(|it| InstanceId::new(&it.id)))).await.map(drop)
    }

    async fn deregister(&self, _: &str, _: u32, ids: &[String]) -> Result<(), Error> {
        let mut registered = self.0.backends().await?;
        registered.retain(|it| ids.iter().any(|id| id == it.as_str()));
        if registered.is_empty() { Ok(()) } else { self.0.deregister(&registered).await.map(drop) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_is_read_as_it_was_written() {
        let backend = Backend { id: "i-1".into(), address: "10.0.0.1".into(), state: BackendState::Draining };
        let state = BalancerState { backends: [(80, vec![backend])].into(), ..BalancerState::default() };
        let text = serde_json::to_string(&state).expect("JSON");
        assert_eq!(crate::json::read::<BalancerState>(&text).expect("it is read"), state);
    }
}
