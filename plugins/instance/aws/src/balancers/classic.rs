//! A classic load balancer. Its listeners share the instances and one health check.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::{Backend, BackendState, BalancerState, Balancers, Error, HealthCheck, Route};

use crate::account::Account;
use crate::wire::{items, text};

pub(super) struct Classic(pub(super) Arc<Account>);

fn route_of(listener: &Value) -> Route {
    let port = |name: &str| text(&listener[name]).parse().unwrap_or_default();
    Route {
        port: port("InstancePort"),
        protocol: text(&listener["InstanceProtocol"]).to_uppercase(),
        load_balancer_port: port("LoadBalancerPort"),
        load_balancer_protocol: text(&listener["Protocol"]).to_uppercase(),
        certificate: listener["SSLCertificateId"]
            .as_str()
            .filter(|it| it.starts_with("arn:"))
            .map(str::to_owned),
        health_monitor_path: None,
    }
}

fn instances<'a>(ids: impl Iterator<Item = &'a String>) -> Value {
    ids.map(|it| json!({"InstanceId": it})).collect()
}

impl Classic {
    async fn call(&self, operation: &'static str, name: &str, mut input: Value) -> Result<Value, Error> {
        input["LoadBalancerName"] = name.into();
        Ok(self.0.api.call(operation, input).await?)
    }

    async fn description(&self, name: &str) -> Result<Value, Error> {
        match self
            .0
            .api
            .call("elasticloadbalancing:DescribeLoadBalancers", json!({"LoadBalancerNames": [name]}))
            .await
        {
            Err(it) if it.code == "LoadBalancerNotFound" => {
                Err(Error::not_found(format!("the load balancer `{name}` does not exist")))
            }
            other => Ok(other?["LoadBalancerDescriptions"][0].clone()),
        }
    }

    async fn routes(&self, name: &str) -> Result<Vec<Route>, Error> {
        Ok(items(&self.description(name).await?["ListenerDescriptions"])
            .iter()
            .map(|it| route_of(&it["Listener"]))
            .collect())
    }
}

#[async_trait]
impl Balancers for Classic {
    async fn validate(&self, _: &str, route: &Route) -> Result<(), Error> {
        let is_http = |it: &str| it.starts_with("HTTP");
        if [&route.protocol, &route.load_balancer_protocol].iter().any(|it| *it == "UDP")
            || is_http(&route.protocol) != is_http(&route.load_balancer_protocol)
        {
            return Err(Error::invalid(
                "a classic load balancer routes HTTP or HTTPS to HTTP or HTTPS, and TCP or SSL to TCP or SSL",
            ));
        }
        Ok(())
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        let routes = self.routes(name).await?;
        let backend = |it: &Value| {
            let state = match (text(&it["State"]), text(&it["Description"])) {
                (_, why) if why.contains("deregistration") => BackendState::Draining,
                ("InService", _) => BackendState::Serving,
                (_, why) if why.contains("failed") => BackendState::Unhealthy,
                _ => BackendState::Starting,
            };
            Backend { id: text(&it["InstanceId"]).to_owned(), address: String::new(), state }
        };
        let health = self.call("elasticloadbalancing:DescribeInstanceHealth", name, json!({})).await?;
        let backends = [(0, items(&health["InstanceStates"]).iter().map(backend).collect())].into();
        // AWS does not promise that this list includes draining instances.
        Ok(BalancerState { routes, backends, shared_backends: true, reports_draining: false })
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        if !self.routes(name).await?.contains(&Route { health_monitor_path: None, ..route.clone() }) {
            self.remove_route(name, route.load_balancer_port).await?;
            let mut listener = json!({
                "Protocol": route.load_balancer_protocol, "LoadBalancerPort": route.load_balancer_port,
                "InstanceProtocol": route.protocol, "InstancePort": route.port,
            });
            route.certificate.iter().for_each(|it| listener["SSLCertificateId"] = it.as_str().into());
            self.call(
                "elasticloadbalancing:CreateLoadBalancerListeners",
                name,
                json!({"Listeners": [listener]}),
            )
            .await?;
        }
        if check.is_none() && route.health_monitor_path.is_none() {
            return Ok(());
        }
        let port = check.map_or(route.port, |it| it.port);
        let target = match &route.health_monitor_path {
            Some(path) => format!(
                "{}:{port}{path}",
                if matches!(route.protocol.as_str(), "HTTPS" | "SSL") { "HTTPS" } else { "HTTP" }
            ),
            None => format!("TCP:{port}"),
        };
        // Within the ranges that AWS accepts.
        let interval = check.map_or(10, |it| it.interval.as_secs()).clamp(5, 300);
        let check = json!({
            "Target": target,
            "Interval": interval,
            "Timeout": check.map_or(5, |it| it.timeout.as_secs()).clamp(2, (interval - 1).min(60)),
            "HealthyThreshold": check.map_or(2, |it| it.healthy).clamp(2, 10),
            "UnhealthyThreshold": check.map_or(2, |it| it.unhealthy).clamp(2, 10),
        });
        self.call("elasticloadbalancing:ConfigureHealthCheck", name, json!({"HealthCheck": check}))
            .await
            .map(drop)
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        self.call(
            "elasticloadbalancing:DeleteLoadBalancerListeners",
            name,
            json!({"LoadBalancerPorts": [port]}),
        )
        .await
        .map(drop)
    }

    async fn register(&self, name: &str, _: u32, backends: &[Backend]) -> Result<(), Error> {
        let input = json!({"Instances": instances(backends.iter().map(|it| &it.id))});
        self.call("elasticloadbalancing:RegisterInstancesWithLoadBalancer", name, input).await.map(drop)
    }

    async fn deregister(&self, name: &str, _: u32, ids: &[String]) -> Result<(), Error> {
        // One instance that no longer exists would fail the request for all.
        let description = self.description(name).await?;
        let registered = instances(
            ids.iter()
                .filter(|id| items(&description["Instances"]).iter().any(|it| it["InstanceId"] == **id)),
        );
        if items(&registered).is_empty() {
            return Ok(());
        }
        self.call(
            "elasticloadbalancing:DeregisterInstancesFromLoadBalancer",
            name,
            json!({"Instances": registered}),
        )
        .await
        .map(drop)
    }
}
