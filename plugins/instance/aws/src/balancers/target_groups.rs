//! An application or network load balancer. A route is a listener whose default action forwards to a target group.

use std::collections::HashSet;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use spi::{Backend, BackendState, BalancerState, Balancers, Error, HealthCheck, Route};

use crate::account::Account;
use crate::tags;
use crate::wire::{items, text};

const PAGING: (&str, &str) = ("Marker", "NextMarker");

pub(super) struct TargetGroups {
    account: Arc<Account>,
    description: Value,
}

struct Listener {
    arn: String,
    route: Route,
    /// The ARN of its target group; empty if it has another default action.
    group: String,
    /// It does something before it forwards, such as authentication.
    has_other_actions: bool,
}

fn to_aws(protocol: &str) -> &str {
    if protocol == "SSL" { "TLS" } else { protocol }
}

fn from_aws(protocol: &Value) -> String {
    text(protocol).replace("TLS", "SSL")
}

fn targets<'a>(ids: impl Iterator<Item = &'a String>) -> Value {
    ids.map(|it| json!({"Id": it})).collect()
}

/// The start of the names of a route's target groups. By it, a repeated call finds what an interrupted one left.
fn name_prefix(balancer: &str, port: u32) -> String {
    let digest = Sha256::digest(format!("{balancer} {port}"));
    format!("ik-{}-", data_encoding::HEXLOWER.encode(&digest[..7]))
}

/// Deletes the listeners of the load balancer with this ARN, and the target groups that the plugin has created for it.
pub(crate) async fn remove_all_routes(account: &Account, balancer: &str) -> Result<(), Error> {
    let (api, of) = (&account.api, json!({"LoadBalancerArn": balancer}));
    for listener in api.pages("elbv2:DescribeListeners", of, "Listeners", PAGING).await? {
        api.call("elbv2:DeleteListener", json!({"ListenerArn": listener["ListenerArn"]})).await?;
    }
    // After an interruption, no listener tells the port of a target group.
    let prefixes: HashSet<String> = (1..=u16::MAX).map(|port| name_prefix(balancer, port.into())).collect();
    for group in api.pages("elbv2:DescribeTargetGroups", json!({}), "TargetGroups", PAGING).await? {
        let prefix = String::from_iter(text(&group["TargetGroupName"]).split_inclusive('-').take(2));
        if prefixes.contains(&prefix) {
            api.call("elbv2:DeleteTargetGroup", json!({"TargetGroupArn": group["TargetGroupArn"]})).await?;
        }
    }
    Ok(())
}

impl TargetGroups {
    pub(super) async fn find(account: &Arc<Account>, name: &str) -> Result<Option<Self>, Error> {
        match account.api.call("elbv2:DescribeLoadBalancers", json!({"Names": [name]})).await {
            Err(it) if it.code == "LoadBalancerNotFound" => Ok(None),
            other => {
                Ok(Some(Self { account: account.clone(), description: other?["LoadBalancers"][0].clone() }))
            }
        }
    }

    async fn call(&self, operation: &'static str, input: Value) -> Result<Value, Error> {
        Ok(self.account.api.call(operation, input).await?)
    }

    async fn listeners(&self) -> Result<Vec<Listener>, Error> {
        let (api, of) = (&self.account.api, json!({"LoadBalancerArn": self.description["LoadBalancerArn"]}));
        let listeners = api.pages("elbv2:DescribeListeners", of.clone(), "Listeners", PAGING).await?;
        let groups = if listeners.is_empty() {
            Vec::new()
        } else {
            api.pages("elbv2:DescribeTargetGroups", json!({}), "TargetGroups", PAGING).await?
        };
        let read = |it: &Value| {
            let arn =
                items(&it["DefaultActions"]).last().map(|it| text(&it["TargetGroupArn"])).unwrap_or_default();
            let group = groups.iter().find(|it| it["TargetGroupArn"] == arn).unwrap_or(&Value::Null);
            let route = Route {
                port: text(&group["Port"]).parse().unwrap_or_default(),
                protocol: from_aws(&group["Protocol"]),
                load_balancer_port: text(&it["Port"]).parse().unwrap_or_default(),
                load_balancer_protocol: from_aws(&it["Protocol"]),
                certificate: it["Certificates"][0]["CertificateArn"]
                    .as_str()
                    .filter(|it| !it.is_empty())
                    .map(str::to_owned),
                health_monitor_path: None,
            };
            Listener {
                arn: text(&it["ListenerArn"]).to_owned(),
                route,
                group: arn.to_owned(),
                has_other_actions: items(&it["DefaultActions"]).len() > 1,
            }
        };
        Ok(listeners.iter().map(read).collect())
    }

    async fn listener(&self, port: u32) -> Result<Option<Listener>, Error> {
        Ok(self.listeners().await?.into_iter().find(|it| it.route.load_balancer_port == port))
    }

    async fn group_of(&self, port: u32) -> Result<String, Error> {
        let group = self.listener(port).await?.map(|it| it.group).filter(|it| !it.is_empty());
        group.ok_or_else(|| {
            Error::not_found(format!(
                "the load balancer has no listener on port {port} that forwards to a target group"
            ))
        })
    }

    async fn backends(&self, group: &str) -> Result<Vec<Backend>, Error> {
        let backend = |it: &Value| {
            let state = match text(&it["TargetHealth"]["State"]) {
                // A target is unavailable if health checks are off.
                "healthy" | "unavailable" => BackendState::Serving,
                "initial" => BackendState::Starting,
                "draining" | "unhealthy.draining" => BackendState::Draining,
                _ if it["TargetHealth"]["Reason"] == "Target.NotRegistered" => return None,
                _ => BackendState::Unhealthy,
            };
            Some(Backend { id: text(&it["Target"]["Id"]).to_owned(), address: String::new(), state })
        };
        let health = self.call("elbv2:DescribeTargetHealth", json!({"TargetGroupArn": group})).await?;
        Ok(items(&health["TargetHealthDescriptions"]).iter().filter_map(backend).collect())
    }

    fn prefix(&self, port: u32) -> String {
        name_prefix(text(&self.description["LoadBalancerArn"]), port)
    }

    /// The role of a cluster may create only what has its tag. Other policies need not allow tagging.
    fn tagged(&self, mut input: Value) -> Value {
        if self.account.namespace.contains_key(blueprint::CLUSTER_TAG) {
            input["Tags"] = tags::list(&self.account.namespace);
        }
        input
    }

    async fn own_groups(&self, port: u32) -> Result<Vec<Value>, Error> {
        let mut groups =
            self.account.api.pages("elbv2:DescribeTargetGroups", json!({}), "TargetGroups", PAGING).await?;
        groups.retain(|it| text(&it["TargetGroupName"]).starts_with(&self.prefix(port)));
        Ok(groups)
    }

    async fn delete_own_groups(&self, port: u32, except: &str) -> Result<(), Error> {
        for group in self.own_groups(port).await?.iter().filter(|it| it["TargetGroupArn"] != except) {
            self.call("elbv2:DeleteTargetGroup", json!({"TargetGroupArn": group["TargetGroupArn"]})).await?;
        }
        Ok(())
    }

    /// The port and the protocol of a target group cannot change. A new one takes over the targets of the old one.
    async fn new_group(&self, route: &Route, old: Option<&Listener>) -> Result<String, Error> {
        let name = format!("{}{}-{}", self.prefix(route.load_balancer_port), route.port, route.protocol);
        let existing = self
            .own_groups(route.load_balancer_port)
            .await?
            .into_iter()
            .find(|it| it["TargetGroupName"] == name);
        let input = json!({"Name": name, "Protocol": to_aws(&route.protocol), "Port": route.port, "VpcId": self.description["VpcId"]});
        let group = match existing {
            Some(group) => group,
            None => {
                self.call("elbv2:CreateTargetGroup", self.tagged(input)).await?["TargetGroups"][0].clone()
            }
        };
        if let Some(old) = old.filter(|it| !it.group.is_empty()) {
            let backends = self.backends(&old.group).await?;
            let staying =
                targets(backends.iter().filter(|it| it.state == BackendState::Serving).map(|it| &it.id));
            if !items(&staying).is_empty() {
                self.call(
                    "elbv2:RegisterTargets",
                    json!({"TargetGroupArn": group["TargetGroupArn"], "Targets": staying}),
                )
                .await?;
            }
        }
        Ok(text(&group["TargetGroupArn"]).to_owned())
    }

    /// Values are moved into the ranges that AWS accepts.
    async fn configure_check(
        &self,
        group: &str,
        route: &Route,
        check: Option<&HealthCheck>,
    ) -> Result<(), Error> {
        let mut input = json!({"TargetGroupArn": group});
        if let Some(path) = &route.health_monitor_path {
            input["HealthCheckPath"] = path.as_str().into();
            input["HealthCheckProtocol"] =
                if matches!(route.protocol.as_str(), "HTTPS" | "SSL") { "HTTPS" } else { "HTTP" }.into();
        }
        if let Some(check) = check {
            let interval = check.interval.as_secs().clamp(5, 300);
            input["HealthCheckPort"] = check.port.to_string().into();
            input["HealthCheckIntervalSeconds"] = interval.into();
            input["HealthCheckTimeoutSeconds"] =
                check.timeout.as_secs().clamp(2, (interval - 1).min(120)).into();
            input["HealthyThresholdCount"] = check.healthy.clamp(2, 10).into();
            input["UnhealthyThresholdCount"] = check.unhealthy.clamp(2, 10).into();
        }
        if check.is_some() || route.health_monitor_path.is_some() {
            self.call("elbv2:ModifyTargetGroup", input).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Balancers for TargetGroups {
    async fn validate(&self, _: &str, route: &Route) -> Result<(), Error> {
        let kind = text(&self.description["Type"]);
        let allowed: &[&str] =
            if kind == "application" { &["HTTP", "HTTPS"] } else { &["TCP", "SSL", "UDP"] };
        match [&route.load_balancer_protocol, &route.protocol].iter().all(|it| allowed.contains(&it.as_str()))
        {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "a load balancer of type {kind} supports only {}",
                allowed.join(", ")
            ))),
        }
    }

    async fn describe(&self, _: &str) -> Result<BalancerState, Error> {
        let mut state = BalancerState { reports_draining: true, ..BalancerState::default() };
        for Listener { route, group, .. } in self.listeners().await? {
            if !group.is_empty() {
                state.backends.insert(route.load_balancer_port, self.backends(&group).await?);
            }
            state.routes.push(route);
        }
        Ok(state)
    }

    async fn put_route(&self, _: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        let old = self.listener(route.load_balancer_port).await?;
        let group = match old
            .as_ref()
            .filter(|it| (it.route.port, &it.route.protocol) == (route.port, &route.protocol))
        {
            Some(fitting) => fitting.group.clone(),
            None if old.as_ref().is_some_and(|it| it.has_other_actions) => {
                return Err(Error::invalid(
                    "cannot change the listener's target group, because the listener has other actions than forwarding, which would be lost; change the listener in AWS",
                ));
            }
            None => self.new_group(route, old.as_ref()).await?,
        };
        self.configure_check(&group, route, check).await?;
        let mut input = json!({
            "Port": route.load_balancer_port,
            "Protocol": to_aws(&route.load_balancer_protocol),
        });
        if old.as_ref().is_none_or(|it| !it.has_other_actions) {
            input["DefaultActions"] = json!([{"Type": "forward", "TargetGroupArn": group}]);
        }
        route.certificate.iter().for_each(|it| input["Certificates"] = json!([{"CertificateArn": it}]));
        match old {
            Some(old) if old.route == (Route { health_monitor_path: None, ..route.clone() }) => {}
            Some(old) => {
                input["ListenerArn"] = old.arn.into();
                self.call("elbv2:ModifyListener", input).await?;
            }
            None => {
                input["LoadBalancerArn"] = self.description["LoadBalancerArn"].clone();
                self.call("elbv2:CreateListener", self.tagged(input)).await?;
            }
        }
        self.delete_own_groups(route.load_balancer_port, &group).await
    }

    async fn remove_route(&self, _: &str, port: u32) -> Result<(), Error> {
        if let Some(listener) = self.listener(port).await? {
            self.call("elbv2:DeleteListener", json!({"ListenerArn": listener.arn})).await?;
        }
        self.delete_own_groups(port, "").await
    }

    async fn register(&self, _: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        let input = json!({"TargetGroupArn": self.group_of(port).await?, "Targets": targets(backends.iter().map(|it| &it.id))});
        self.call("elbv2:RegisterTargets", input).await.map(drop)
    }

    async fn deregister(&self, _: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        let group = self.group_of(port).await?;
        // One at a time, because an instance that no longer exists fails the whole request.
        for id in ids {
            match self
                .account
                .api
                .call("elbv2:DeregisterTargets", json!({"TargetGroupArn": group, "Targets": [{"Id": id}]}))
                .await
            {
                Err(it) if it.code != "InvalidTarget" => return Err(it.into()),
                _ => {}
            }
        }
        Ok(())
    }
}
