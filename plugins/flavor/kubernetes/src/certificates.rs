//! Renews the certificates of the control plane in place, so that no machine has to be replaced for them.

use std::net::IpAddr;

use futures_util::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use spi::Finding;

use crate::api::ApiServer;
use crate::cluster::Cluster;
use crate::host_pod::{ATTEMPT_TIMEOUT, HostPod};
use crate::keys::{self, DAY, KeyKind};
use crate::kubeadm;
use crate::machine::MIRROR_POD;
use crate::membership::{Member, Membership};
use crate::properties::Properties;

const POD: &str = "infrakit-renew-certificates";
const SCRIPT: &str = include_str!("certificates.sh");
/// The static pods that the script restarts, in the order of its arguments.
const COMPONENTS: [&str; 3] = ["kube-controller-manager", "kube-scheduler", "kube-apiserver"];
const AUTHORITY_WARNING: std::time::Duration = DAY.saturating_mul(180);
const REMEDY: &str = "InfraKit renews them unless the group is paused or only observed. If this lasts, run `kubeadm certs renew all` on the \
    machine, and restart its API server, scheduler and controller manager";

/// A control-plane machine with a working etcd member.
pub(crate) struct Server {
    pub(crate) node: String,
    pub(crate) address: IpAddr,
    /// The validity of its API server's certificate. kubeadm issues all certificates of a machine together.
    pub(crate) issued: Timestamp,
    pub(crate) expiry: Timestamp,
    pub(crate) is_ready: bool,
}

impl Server {
    /// Certificates are renewed in the last quarter of their validity, which is 91 days with kubeadm's default.
    pub(crate) fn is_due(&self, now: Timestamp) -> bool {
        self.expiry.duration_since(now) < self.expiry.duration_since(self.issued) / 4
    }
}

/// Removes the pod of an attempt that is over, or starts an attempt if there is no pod. An error says what is wrong with the attempt.
pub(crate) async fn renew(
    api: &ApiServer,
    servers: &[Server],
    properties: &Properties,
    now: Timestamp,
    is_read_only: bool,
) -> Result<(), String> {
    let attempt = HostPod { api, name: POD, is_read_only };
    let due: Vec<&Server> = servers.iter().filter(|server| server.is_due(now)).collect();
    let is_renewed = |node: &str| servers.iter().any(|it| it.node == node && it.is_ready && !it.is_due(now));
    if attempt.follow(now, is_renewed).await? || due.is_empty() {
        return Ok(());
    }
    // The choice changes between attempts, so that a machine that keeps failing does not hold up the others.
    let turn = (now.as_second() / ATTEMPT_TIMEOUT.as_secs()).unsigned_abs() as usize;
    let server = due[turn % due.len()];
    let name = &server.node;
    let node = api.node(name).await?.ok_or_else(|| format!("the Node {name} does not exist"))?;
    let static_pods = api.static_pods_on(name).await?;
    let static_pod = |component: &str| {
        let pod = static_pods.iter().find(|pod| pod.name_any() == format!("{component}-{name}"));
        // The annotation has the ID under which the kubelet runs the pod.
        let id = pod.and_then(|pod| pod.annotations().get(MIRROR_POD)).filter(|id| !id.is_empty());
        pod.zip(id).ok_or_else(|| format!("the Node {name} has no pod of {component}"))
    };
    let machine = node.status.as_ref().and_then(|status| status.node_info.clone()).unwrap_or_default();
    let mut arguments = vec![kubeadm::renewal(properties, name, server.address, &machine.kubelet_version)];
    for component in COMPONENTS {
        arguments.push(static_pod(component)?.1.clone());
    }
    attempt.start(&node, static_pod("kube-apiserver")?.0, SCRIPT, &arguments).await?;
    if !is_read_only {
        tracing::info!(node = server.node, expiry = %server.expiry, "renewing the certificates of a control-plane machine");
    }
    Ok(())
}

impl Cluster<'_> {
    pub(crate) async fn review_certificates(&self, membership: &Membership) -> Vec<Finding> {
        let now = Timestamp::now();
        let servers = self.servers(membership).await;
        let renewal = async {
            renew(&self.api().await?, &servers, &self.properties, now, self.context.read_only).await
        };
        let trouble = renewal.await.err().map(|why| format!("; {why}")).unwrap_or_default();
        self.expiring(servers.iter().filter(|it| it.is_due(now)), &trouble, now)
    }

    /// The certificates whose renewal is overdue: half of the time for it has passed. This changes nothing.
    pub(crate) async fn overdue_certificates(&self) -> Vec<Finding> {
        let check = async {
            let now = Timestamp::now();
            let servers = self.servers(&self.membership().await?).await;
            let is_overdue =
                |it: &&Server| it.expiry.duration_since(now) < it.expiry.duration_since(it.issued) / 8;
            Ok::<_, String>(self.expiring(servers.iter().filter(is_overdue), "", now))
        };
        // The health checks report an etcd that does not answer.
        self.shared.overdue.get_or_fetch(&self.properties.cluster, check).await.unwrap_or_default()
    }

    async fn servers(&self, membership: &Membership) -> Vec<Server> {
        let servers = join_all(Vec::from_iter(membership.healthy().map(|member| self.server(member)))).await;
        servers.into_iter().flatten().collect()
    }

    fn expiring<'s>(
        &self,
        due: impl Iterator<Item = &'s Server>,
        trouble: &str,
        now: Timestamp,
    ) -> Vec<Finding> {
        let first_due = due.min_by_key(|it| it.expiry);
        let mut findings = Vec::from_iter(first_due.map(|Server { node, expiry, .. }| {
            Finding::bad(format!("the certificates of the Node {node} expire at {expiry}{trouble}"), REMEDY)
        }));
        for kind in KeyKind::ALL {
            let expiry =
                self.key(kind).ok().and_then(|key| keys::validity(&key.der())).map(|(_, until)| until);
            if let Some(expiry) = expiry.filter(|expiry| *expiry < now + AUTHORITY_WARNING) {
                let secret = self
                    .secret_name(&keys::of_generation(kind.secret(), self.properties.key_stage().signer()));
                findings.push(Finding::bad(
                    format!("the certificate authority in `{secret}` expires at {expiry}"),
                    "run `infrakit cluster rotate FILE`; groups without a cluster's file need a new cluster",
                ));
            }
        }
        findings
    }

    async fn server(&self, member: &Member) -> Option<Server> {
        let address = member.address?;
        let clients = self.clients().ok()?;
        let (validity, ready) = tokio::join!(clients.api.certificate(address), clients.api.at(address));
        let (issued, expiry) = validity?;
        Some(Server { node: member.name.clone(), address, issued, expiry, is_ready: ready.is_ok() })
    }
}
