//! Runs a script as root on a control-plane machine.
//!
//! The script runs in a privileged pod with a fixed name, so it runs on only one machine at a time, also across a leader change.

use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::api::{ApiServer, SYSTEM, timed};

/// An attempt that has not succeeded after this long makes way for the next. This also limits the restarts of a machine.
pub(crate) const ATTEMPT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

pub(crate) struct HostPod<'a> {
    pub(crate) api: &'a ApiServer,
    pub(crate) name: &'static str,
    pub(crate) is_read_only: bool,
}

impl HostPod<'_> {
    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.api.client.clone(), SYSTEM)
    }

    /// Returns whether there is an attempt, and removes its pod if the attempt is over. `has_effect` gets the name of the pod's Node.
    /// An error says what is wrong with the attempt.
    pub(crate) async fn follow(
        &self,
        now: Timestamp,
        has_effect: impl Fn(&str) -> bool,
    ) -> Result<bool, String> {
        let name = self.name;
        let Some(pod) = timed(self.pods().get_opt(name)).await? else { return Ok(false) };
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default();
        let is_expired =
            pod.creation_timestamp().is_some_and(|at| now.duration_since(at.0) > ATTEMPT_TIMEOUT);
        if !self.is_read_only && (is_expired || has_effect(node) && phase(&pod) == "Succeeded") {
            // A Node that is down would never confirm the end of a grace period.
            let this_pod = Preconditions { uid: pod.uid(), resource_version: None };
            let params = DeleteParams::default().grace_period(0).preconditions(this_pod);
            timed(self.pods().delete(name, &params)).await?;
        }
        failure(&pod)
            .map_or(Ok(true), |why| Err(format!("the pod {SYSTEM}/{name} on {node} has failed: {why}")))
    }

    /// The pod has the image of the Node's `api_server`, which the Node is sure to have. That image has no shell, so the script uses
    /// the machine's programs.
    pub(crate) async fn start(
        &self,
        node: &Node,
        api_server: &Pod,
        script: &str,
        arguments: &[String],
    ) -> Result<(), String> {
        let name = self.name;
        let machine = node.status.as_ref().and_then(|status| status.node_info.clone()).unwrap_or_default();
        let image = api_server.spec.as_ref().and_then(|spec| spec.containers.first()?.image.as_ref());
        let shell = ["chroot", "/proc/1/root", "/bin/sh", "-c", script, name];
        let command = shell.into_iter().chain(arguments.iter().map(String::as_str));
        // The kubelet would expand `$(NAME)`, and it turns `$$` into `$`.
        let command: Vec<String> = command.map(|argument| argument.replace('$', "$$")).collect();
        // The runtime would create a directory that is missing, and only amd64 has its dynamic loader in /lib64.
        let directories = ["usr", "lib", "lib64"]
            .into_iter()
            .filter(|it| *it != "lib64" || machine.architecture == "amd64");
        let volume = |name: &str| json!({"name": name, "hostPath": {"path": format!("/{name}")}});
        let mount = |name: &str| json!({"name": name, "mountPath": format!("/{name}"), "readOnly": true});
        let (volumes, mounts): (Vec<Value>, Vec<Value>) =
            directories.map(|name| (volume(name), mount(name))).unzip();
        let container = json!({
            "name": "script",
            "image": image,
            "imagePullPolicy": "Never",
            "command": command,
            "env": [{"name": "PATH", "value": "/usr/sbin:/usr/local/sbin:/usr/local/bin:/usr/bin:/sbin:/bin:/opt/bin"}],
            "securityContext": {"privileged": true, "runAsUser": 0},
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": mounts,
        });
        let spec = json!({
            "nodeName": node.name_any(),
            "hostPID": true,
            "hostNetwork": true,
            "restartPolicy": "Never",
            "priorityClassName": "system-node-critical",
            "tolerations": [{"operator": "Exists"}],
            "automountServiceAccountToken": false,
            "containers": [container],
            "volumes": volumes,
        });
        let pod: Pod = serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec}))
            .map_err(|error| error.to_string())?;
        let params = PostParams { dry_run: self.is_read_only, ..PostParams::default() };
        let created = timed(self.pods().create(&params, &pod)).await;
        created.map(drop).map_err(|why| format!("cannot create the pod {SYSTEM}/{name}: {why}"))
    }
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
