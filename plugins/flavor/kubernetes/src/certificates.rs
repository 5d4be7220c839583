//! Renews the certificates of the control plane in place, so that no machine has to be replaced for them.
//!
//! A privileged pod runs the machine's own kubeadm. The pod has a fixed name, so only one machine is renewed at a time, also across
//! a leader change.

use std::net::IpAddr;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use spi::Finding;

use crate::api::{ApiServer, SYSTEM, timed};
use crate::cluster::Cluster;
use crate::keys::{self, DAY, KeyKind};
use crate::kubeadm;
use crate::machine::MIRROR_POD;
use crate::membership::{Member, Membership};
use crate::properties::Properties;

const POD: &str = "infrakit-renew-certificates";
const SCRIPT: &str = include_str!("certificates.sh");
/// The static pods that the script restarts, in the order of its arguments.
const COMPONENTS: [&str; 3] = ["kube-controller-manager", "kube-scheduler", "kube-apiserver"];
/// An attempt that has not succeeded after this long makes way for the next. This also limits the restarts of a machine.
const ATTEMPT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const AUTHORITY_WARNING: std::time::Duration = DAY.saturating_mul(180);
const REMEDY: &str = "InfraKit renews them unless the group is paused. If this lasts, run `kubeadm certs renew all` on the \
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
    let pods = Api::<Pod>::namespaced(api.client.clone(), SYSTEM);
    let due: Vec<&Server> = servers.iter().filter(|server| server.is_due(now)).collect();
    if let Some(pod) = timed(pods.get_opt(POD)).await? {
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default();
        let is_renewed = servers.iter().any(|it| it.node == node && it.is_ready && !it.is_due(now));
        let is_expired =
            pod.creation_timestamp().is_some_and(|at| now.duration_since(at.0) > ATTEMPT_TIMEOUT);
        if !is_read_only && (is_expired || is_renewed && phase(&pod) == "Succeeded") {
            // A Node that is down would never confirm the end of a grace period.
            let this_pod = Preconditions { uid: pod.uid(), resource_version: None };
            timed(pods.delete(POD, &DeleteParams::default().grace_period(0).preconditions(this_pod))).await?;
        }
        return failure(&pod)
            .map_or(Ok(()), |why| Err(format!("the pod {SYSTEM}/{POD} on {node} has failed: {why}")));
    }
    if due.is_empty() {
        return Ok(());
    }
    // The choice changes between attempts, so that a machine that keeps failing does not hold up the others.
    let turn = (now.as_second() / ATTEMPT_TIMEOUT.as_secs()).unsigned_abs() as usize;
    let server = due[turn % due.len()];
    let node =
        api.node(&server.node).await?.ok_or_else(|| format!("the Node {} does not exist", server.node))?;
    let pod = renewal_pod(&node, server.address, &api.static_pods_on(&server.node).await?, properties)?;
    let created =
        timed(pods.create(&PostParams { dry_run: is_read_only, ..PostParams::default() }, &pod)).await;
    created.map_err(|why| format!("cannot create the pod {SYSTEM}/{POD}: {why}"))?;
    if !is_read_only {
        tracing::info!(node = server.node, expiry = %server.expiry, "renewing the certificates of a control-plane machine");
    }
    Ok(())
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

/// The last line of the script's output, or why the script could not start.
fn failure(pod: &Pod) -> Option<&str> {
    let status = pod.status.as_ref()?;
    let state = status.container_statuses.iter().flatten().find_map(|container| container.state.as_ref());
    let waiting = state.and_then(|state| state.waiting.as_ref()?.message.as_deref());
    if phase(pod) != "Failed" {
        return waiting;
    }
    let output =
        state.and_then(|state| state.terminated.as_ref()?.message.as_deref()).or(status.message.as_deref());
    // kubeadm ends each error with a hint about its `--v` flag.
    let last_line =
        output.unwrap_or_default().lines().rfind(|line| !line.is_empty() && !line.contains("--v="));
    Some(last_line.unwrap_or("it has no output"))
}

/// The pod has the API server's image, which the Node is sure to have. That image has no shell, so it runs the machine's programs.
fn renewal_pod(
    node: &Node,
    address: IpAddr,
    static_pods: &[Pod],
    properties: &Properties,
) -> Result<Pod, String> {
    let name = node.name_any();
    let machine = node.status.as_ref().and_then(|status| status.node_info.clone()).unwrap_or_default();
    let mut command = Vec::from(["chroot", "/proc/1/root", "/bin/sh", "-c", SCRIPT, POD].map(str::to_owned));
    command.push(kubeadm::renewal(properties, &name, address, &machine.kubelet_version));
    let mut image = None;
    for component in COMPONENTS {
        let pod = static_pods.iter().find(|pod| pod.name_any() == format!("{component}-{name}"));
        // The annotation has the ID under which the kubelet runs the pod.
        let id = pod.and_then(|pod| pod.annotations().get(MIRROR_POD)).filter(|id| !id.is_empty());
        command.push(id.ok_or_else(|| format!("the Node {name} has no pod of {component}"))?.clone());
        image = pod.and_then(|pod| pod.spec.as_ref()?.containers.first()?.image.as_ref());
    }
    // The kubelet would expand `$(NAME)`, and it turns `$$` into `$`.
    let command: Vec<String> = command.iter().map(|argument| argument.replace('$', "$$")).collect();
    // The runtime would create a directory that is missing, and only amd64 has its dynamic loader in /lib64.
    let directories =
        ["usr", "lib", "lib64"].into_iter().filter(|it| *it != "lib64" || machine.architecture == "amd64");
    let volume = |name: &str| json!({"name": name, "hostPath": {"path": format!("/{name}")}});
    let mount = |name: &str| json!({"name": name, "mountPath": format!("/{name}"), "readOnly": true});
    let (volumes, mounts): (Vec<Value>, Vec<Value>) =
        directories.map(|name| (volume(name), mount(name))).unzip();
    let container = json!({
        "name": "renew",
        "image": image,
        "imagePullPolicy": "Never",
        "command": command,
        "env": [{"name": "PATH", "value": "/usr/sbin:/usr/local/sbin:/usr/local/bin:/usr/bin:/sbin:/bin:/opt/bin"}],
        "securityContext": {"privileged": true, "runAsUser": 0},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": mounts,
    });
    let spec = json!({
        "nodeName": name,
        "hostPID": true,
        "hostNetwork": true,
        "restartPolicy": "Never",
        "priorityClassName": "system-node-critical",
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": false,
        "containers": [container],
        "volumes": volumes,
    });
    serde_json::from_value(json!({"metadata": {"name": POD}, "spec": spec}))
        .map_err(|error| error.to_string())
}

impl Cluster<'_> {
    pub(crate) async fn review_certificates(&self, membership: &Membership) -> Vec<Finding> {
        let now = Timestamp::now();
        let servers = join_all(Vec::from_iter(membership.healthy().map(|member| self.server(member)))).await;
        let servers: Vec<Server> = servers.into_iter().flatten().collect();
        let renewal = async {
            renew(&self.api().await?, &servers, &self.properties, now, self.context.read_only).await
        };
        let trouble = renewal.await.err().map(|why| format!("; {why}")).unwrap_or_default();
        let first_due = servers.iter().filter(|it| it.is_due(now)).min_by_key(|it| it.expiry);
        let mut findings = Vec::from_iter(first_due.map(|Server { node, expiry, .. }| {
            Finding::bad(format!("the certificates of the Node {node} expire at {expiry}{trouble}"), REMEDY)
        }));
        for kind in KeyKind::ALL {
            let expiry =
                self.key(kind).ok().and_then(|key| keys::validity(&key.der())).map(|(_, until)| until);
            if let Some(expiry) = expiry.filter(|expiry| *expiry < now + AUTHORITY_WARNING) {
                let secret = self.secret_name(kind.secret());
                findings.push(Finding::bad(
                    format!("the certificate authority in `{secret}` expires at {expiry}"),
                    "move the workloads to a new cluster; the plugin cannot rotate a CA",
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
