//! Keeps the machines' local proxies current while the addresses of the control plane change.
//!
//! The plugin publishes the addresses of etcd's voters in a ConfigMap. `follow.sh` reads it on every machine, and confirms the version
//! that it has in a label of the Node.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;
use spi::{Finding, Review};

use crate::api::ApiServer;
use crate::cluster::Cluster;
use crate::machine::{PROXY_LABEL, proxy_version, readiness, short_hash};
use crate::membership::Membership;

/// The name of the ConfigMap, and of the Role and the RoleBinding that let the Nodes read it.
const NAME: &str = "infrakit-api-servers";
const REMEDY: &str =
    "if this lasts, read `journalctl -u kubernetes-proxy-update` on that machine, or replace it";
const MAX_CONTACTED_PER_REVIEW: usize = 32;
/// Only the connection matters. A kubelet without an API server cannot authorize the request.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

async fn publish(api: &ApiServer, addresses: &[IpAddr], port: u16) -> Result<(), String> {
    let rule =
        json!({"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME], "verbs": ["get"]});
    let named =
        |kind: &str, name: &str| json!({"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": name});
    let binding = json!({"roleRef": named("Role", NAME), "subjects": [named("Group", "system:nodes")]});
    let servers: Vec<String> = addresses.iter().map(|it| SocketAddr::new(*it, port).to_string()).collect();
    let data = json!({"servers": servers.join(" "), "version": proxy_version(addresses)});
    tokio::try_join!(
        api.apply::<Role>(NAME, json!({"rules": [rule]})),
        api.apply::<RoleBinding>(NAME, binding),
        api.apply::<ConfigMap>(NAME, json!({"data": data})),
    )
    .map(drop)
    .map_err(|why| format!("cannot publish the ConfigMap {NAME}: {why}"))
}

/// The Nodes whose proxies have other addresses than these: those that are Ready, and the others.
async fn outdated(api: &ApiServer, addresses: &[IpAddr]) -> Result<(Vec<Node>, Vec<Node>), String> {
    let nodes = api.nodes_with(&format!("{PROXY_LABEL},{PROXY_LABEL}!={}", proxy_version(addresses))).await?;
    Ok(nodes.into_iter().partition(|it| readiness(it).0 == "True"))
}

fn lags(node: &Node) -> String {
    format!(
        "the local API server proxy of the Node {} does not have the control plane's current addresses",
        node.name_any()
    )
}

/// A machine that was off may know no current address. It learns one when an API server connects to its kubelet.
async fn contact(api: &ApiServer, nodes: &[Node]) {
    let mut names: Vec<String> = nodes.iter().map(|it| it.name_any()).collect();
    // The order changes, so that the stopped machines of a warm pool do not hide a running one.
    let now = Timestamp::now();
    names.sort_by_cached_key(|it| short_hash(&format!("{now}{it}")));
    let mut calls = Vec::new();
    for name in names.iter().take(MAX_CONTACTED_PER_REVIEW) {
        if let Ok(request) =
            http::Request::get(format!("/api/v1/nodes/{name}/proxy/healthz")).body(Vec::new())
        {
            calls.push(tokio::time::timeout(CONTACT_TIMEOUT, api.client.request_text(request)));
        }
    }
    join_all(calls).await;
}

impl Cluster<'_> {
    pub(crate) fn proxies_follow(&self) -> bool {
        self.roster().is_some() && self.network().endpoint.is_none()
    }

    pub(crate) async fn review_proxies(
        &self,
        membership: &Membership,
        review: &mut Review,
    ) -> Result<(), String> {
        let (api, addresses) = (self.api().await?, membership.voter_addresses());
        let (ready, absent) = outdated(&api, &addresses).await?;
        review.stage += &format!(" {}", ready.is_empty());
        review.findings.extend(ready.first().map(|it| Finding::bad(lags(it), REMEDY)));
        let (cluster, version) = (&self.properties.cluster, proxy_version(&addresses));
        if !self.context.read_only && self.shared.published.get(cluster).as_ref() != Some(&version) {
            publish(&api, &addresses, self.network().port).await?;
            self.shared.published.insert(cluster, version);
            contact(&api, &absent).await;
        }
        Ok(())
    }

    /// A working API server may leave only when all working Nodes know the others.
    pub(crate) async fn check_proxies_know(
        &self,
        membership: &Membership,
        leaving: &str,
    ) -> Result<(), String> {
        let (ready, _) = outdated(&self.api().await?, &membership.voter_addresses()).await?;
        let lagging = ready.iter().find(|it| it.name_any() != leaving);
        lagging.map_or(Ok(()), |it| Err(format!("{}; {REMEDY}", lags(it))))
    }
}
