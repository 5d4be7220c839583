//! Takes a Node out of the Services' load balancers before its pods are evicted.
//!
//! Otherwise a load balancer would send connections to the machine until its own health check fails.

use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::json;

use crate::api::{ApiServer, list};
use crate::cordon::EXCLUDED_UNTIL;
use crate::machine::{NO_LOAD_BALANCERS_LABEL, readiness};

/// The time for a controller to remove the target, and for short connections to end. Kubernetes reports neither.
const DEREGISTRATION_DELAY: SignedDuration = SignedDuration::from_secs(20);
/// A later end of the delay was computed by a leader whose clock is wrong.
const MAX_DELAY: SignedDuration = SignedDuration::from_mins(1);

/// Labels the Node, and returns when its load balancers will have stopped using it. That time may have passed.
pub(crate) async fn exclude(api: &ApiServer, node: &Node, now: Timestamp) -> Result<Timestamp, String> {
    if node.labels().contains_key(NO_LOAD_BALANCERS_LABEL) {
        let until = node.annotations().get(EXCLUDED_UNTIL).and_then(|until| until.parse().ok());
        return Ok(until.filter(|until| *until < now + MAX_DELAY).unwrap_or(now));
    }
    let name = node.name_any();
    let mut until = now;
    if readiness(node).0 == "True" && has_load_balancers(api).await? {
        // A drain can be blocked for long, and the pods that remain must stay reachable meanwhile.
        if !has_other_target(api, &name).await? {
            return Ok(now);
        }
        until += DEREGISTRATION_DELAY;
    }
    let metadata =
        json!({"labels": {NO_LOAD_BALANCERS_LABEL: ""}, "annotations": {EXCLUDED_UNTIL: until.to_string()}});
    api.patch_node(&name, json!({"metadata": metadata})).await?;
    Ok(until)
}

async fn has_load_balancers(api: &ApiServer) -> Result<bool, String> {
    let services = list(api.all::<Service>(), ListParams::default().fields("spec.type=LoadBalancer")).await?;
    let has_address = |service: &Service| {
        let ingress = service.status.as_ref().and_then(|it| it.load_balancer.as_ref()?.ingress.as_ref());
        ingress.is_some_and(|addresses| !addresses.is_empty())
    };
    Ok(services.iter().any(has_address))
}

async fn has_other_target(api: &ApiServer, leaving: &str) -> Result<bool, String> {
    let targets = api.nodes_with(&format!("!{NO_LOAD_BALANCERS_LABEL}")).await?;
    Ok(targets.iter().any(|node| node.name_any() != leaving && readiness(node).0 == "True"))
}
