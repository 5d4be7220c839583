//! Load balancers for `ingress` objects. `aws/NAME` is an application or network load balancer, or else a classic one.

mod classic;
mod target_groups;

use std::sync::Arc;

use async_trait::async_trait;
use spi::{Backend, BalancerState, Balancers, Error, HealthCheck, Route};

use crate::account::Account;
use classic::Classic;
use target_groups::TargetGroups;
pub(crate) use target_groups::remove_all_routes;

pub(crate) struct LoadBalancers(pub(crate) Arc<Account>);

impl LoadBalancers {
    async fn find(&self, name: &str) -> Result<Box<dyn Balancers>, Error> {
        if name.is_empty()
            || name.len() > 32
            || !name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
        {
            return Err(Error::invalid("L4Plugin must be PLUGIN/NAME, with the name of a load balancer"));
        }
        Ok(match TargetGroups::find(&self.0, name).await? {
            Some(found) => Box::new(found),
            None => Box::new(Classic(self.0.clone())),
        })
    }
}

#[async_trait]
impl Balancers for LoadBalancers {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        self.find(name).await?.validate(name, route).await
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        self.find(name).await?.describe(name).await
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        self.find(name).await?.put_route(name, route, check).await
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        self.find(name).await?.remove_route(name, port).await
    }

    async fn register(&self, name: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        self.find(name).await?.register(name, port, backends).await
    }

    async fn deregister(&self, name: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        self.find(name).await?.deregister(name, port, ids).await
    }
}
