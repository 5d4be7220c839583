//! Load balancers that remember what they are told, in memory.

use std::collections::BTreeSet;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use spi::{Class, Error, HealthCheck, LoadBalancer, Route};
use types::InstanceId;

/// Their names, as in Docker's InfraKit.
pub(crate) const NAMES: [&str; 3] = ["lb1", "lb2", "lb3"];

pub(crate) struct Balancer {
    name: &'static str,
    has: Mutex<Has>,
}

#[derive(Default)]
struct Has {
    routes: Vec<Route>,
    backends: BTreeSet<InstanceId>,
}

impl Balancer {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, has: Mutex::default() }
    }

    fn has(&self) -> MutexGuard<'_, Has> {
        self.has.lock()
    }
}

#[async_trait]
impl LoadBalancer for Balancer {
    async fn name(&self) -> Result<String, Error> {
        Ok(self.name.to_owned())
    }

    async fn routes(&self) -> Result<Vec<Route>, Error> {
        Ok(self.has().routes.clone())
    }

    async fn publish(&self, route: &Route) -> Result<String, Error> {
        let routes = &mut self.has().routes;
        let port = route.load_balancer_port;
        if route.protocol.is_empty() || route.load_balancer_protocol.is_empty() {
            return Err(Error::invalid(
                "a route needs a protocol for both the load balancer port and the backend port",
            ));
        }
        if routes.iter().any(|it| it.load_balancer_port == port) {
            return Err(Error::new(Class::Conflict, format!("duplicate port {port}")));
        }
        routes.push(route.clone());
        Ok(format!("port {port} is routed to port {}", route.port))
    }

    async fn unpublish(&self, port: u32) -> Result<String, Error> {
        let routes = &mut self.has().routes;
        let before = routes.len();
        routes.retain(|it| it.load_balancer_port != port);
        match routes.len() < before {
            true => Ok(format!("the route for port {port} was removed")),
            false => Err(Error::not_found(format!("port {port} has no route"))),
        }
    }

    async fn configure_health_check(&self, check: &HealthCheck) -> Result<String, Error> {
        Ok(format!("a health check is configured for port {}", check.port))
    }

    async fn backends(&self) -> Result<Vec<InstanceId>, Error> {
        Ok(self.has().backends.iter().cloned().collect())
    }

    async fn register(&self, instances: &[InstanceId]) -> Result<String, Error> {
        self.has().backends.extend(instances.iter().cloned());
        Ok("registered".to_owned())
    }

    async fn deregister(&self, instances: &[InstanceId]) -> Result<String, Error> {
        self.has().backends.retain(|it| !instances.contains(it));
        Ok("deregistered".to_owned())
    }
}
