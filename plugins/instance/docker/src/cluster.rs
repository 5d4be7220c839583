//! `kind: cluster` on the local engine. Each machine is a container that runs systemd and sshd.

mod host;
mod machine_image;
mod subnet;

use std::collections::BTreeSet;
use std::path::Path;

use async_trait::async_trait;
use blueprint::{Blueprint, Cluster, Features, Layout, Machines, NodePool, PluginSettings, wrong};
use serde_json::{Value, json};
use spi::{Error, Setup};
use types::cluster::BackupLocation;
use types::versions::numbers;

use host::Host;

// The keys in `Cluster::resolved`.
const IMAGE: &str = "docker.image";
const MTU: &str = "docker.mtu";
const SOCKET: &str = "docker.socket";
const SUBNET: &str = "docker.subnet";

const DEFAULT_IMAGE: &str = "debian:13";
/// The host engine's socket on a control-plane machine. The usual path belongs to the machine's own engine.
const MOUNTED_SOCKET: &str = "/run/provider.sock";
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// What systemd and a container runtime need besides Docker's defaults. `Privileged` would also give a machine the host's terminals,
/// clock and kernel modules.
const CAPABILITIES: [&str; 7] =
    ["DAC_READ_SEARCH", "IPC_LOCK", "NET_ADMIN", "SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_PTRACE"];

/// The part of a cluster that is particular to Docker.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features { image: Some(DEFAULT_IMAGE), network: true, ..Features::default() }
    }

    fn plugin(&self, _: &str, _: &Cluster) -> Result<PluginSettings, Error> {
        Ok(PluginSettings {
            types: ["docker", "docker/volume", "docker/network"].map(str::to_owned).into(),
            manager_options: [("host".to_owned(), format!("unix://{MOUNTED_SOCKET}"))].into(),
            ..PluginSettings::default()
        })
    }

    async fn resolve(&self, name: &str, cluster: &mut Cluster, setup: &Setup) -> Result<(), Error> {
        cluster.pools().try_for_each(check_pool)?;
        if [IMAGE, MTU, SOCKET, SUBNET].iter().all(|it| cluster.resolved.contains_key(*it)) {
            return Ok(());
        }
        let host = Host::connect(setup).await?;
        let networks = host.networks().await?;
        let subnet = subnet::choose(&network_name(name), cluster, &networks, &host::routes()?)?;
        // The engine's `mtu` setting applies only to its default network.
        let default_network = networks.iter().find(|it| it["Name"] == "bridge");
        let mtu = default_network.and_then(|it| it["Options"][MTU_OPTION].as_str()).unwrap_or("1500");
        let subnet = subnet.to_string();
        for (key, value) in
            [(IMAGE, DEFAULT_IMAGE), (MTU, mtu), (SOCKET, host.socket.as_str()), (SUBNET, subnet.as_str())]
        {
            cluster.resolved.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
        Ok(())
    }

    async fn prepare(&self, _: &str, cluster: &Cluster, setup: &Setup) -> Result<(), Error> {
        let bases: BTreeSet<&str> =
            cluster.pools().map(|it| base_image(cluster, it)).collect::<Result<_, _>>()?;
        let host = Host::connect(setup).await?;
        for base in bases {
            machine_image::build(&host, base, orchestrator(cluster)).await?;
        }
        Ok(())
    }

    fn layout(&self, name: &str, cluster: &Cluster) -> Result<Layout, Error> {
        let mut layout = Layout::default();
        let network = json!({
            "Name": network_name(name),
            "IPAM": {"Config": [{"Subnet": resolved(cluster, SUBNET)?}]},
            "Options": {MTU_OPTION: resolved(cluster, MTU)?},
        });
        layout
            .resources
            .insert("network".to_owned(), json!({"plugin": "docker/network", "properties": network}));
        for pool in cluster.pools() {
            let flavor =
                if cluster.is_kubernetes() { kubernetes_settings(cluster, pool) } else { Value::Null };
            let properties = container(name, cluster, pool)?;
            layout.machines.insert(pool.name.clone(), Machines { properties, flavor });
        }
        layout.warnings.push(
            "the cluster's machines are containers whose root user can become root on this host; run only workloads that you trust".to_owned(),
        );
        Ok(layout)
    }
}

fn network_name(cluster: &str) -> String {
    format!("infrakit-{cluster}")
}

fn orchestrator(cluster: &Cluster) -> &'static str {
    if cluster.is_kubernetes() { "kubernetes" } else { "swarm" }
}

fn resolved<'a>(cluster: &'a Cluster, key: &str) -> Result<&'a str, Error> {
    let value = cluster.resolved.get(key).map(String::as_str);
    value.ok_or_else(|| {
        Error::internal(format!(
            "the cluster's options.Resolved lacks `{key}`; apply the original cluster file again"
        ))
    })
}

fn base_image<'a>(cluster: &'a Cluster, pool: &'a NodePool) -> Result<&'a str, Error> {
    pool.image.as_deref().map_or_else(|| resolved(cluster, IMAGE), Ok)
}

fn check_pool(pool: &NodePool) -> Result<(), Error> {
    let native = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    if pool.architecture.is_some_and(|it| it != native) {
        let what = format!("containers have the architecture of this host, {native}");
        return Err(wrong(&pool.path("Architecture"), what, "remove the field"));
    }
    if let Some(image) = &pool.image
        && let Some(why) = crate::image::fault(image)
    {
        let what = format!("`{image}` is not a valid image name: {why}");
        return Err(wrong("Image", what, format!("write one such as {DEFAULT_IMAGE}")));
    }
    Ok(())
}

fn container(name: &str, cluster: &Cluster, pool: &NodePool) -> Result<Value, Error> {
    let socket = format!("{}:{MOUNTED_SOCKET}", resolved(cluster, SOCKET)?);
    let mut binds = vec![socket];
    // Backups in a container would be lost with it.
    if let Some(BackupLocation::Directory(path)) = cluster.backups.as_ref().map(|it| &it.to) {
        // The backup service has its own /tmp, and may not write to the system's directories.
        let is_unusable =
            ["/tmp", "/var/tmp", "/etc", "/usr", "/boot"].iter().any(|it| Path::new(path).starts_with(it));
        if is_unusable || path.contains(':') {
            let remedy = "create a directory such as /srv/backups on this host, outside /tmp and without `:` in its path";
            return Err(wrong("Backups.To", "the machines cannot mount this directory", remedy));
        }
        binds.push(format!("{path}:{path}"));
    }
    binds.retain(|_| pool.is_control_plane());
    Ok(json!({
        "PullPolicy": "Never",
        // Certificates and the peer lists of etcd and Swarm contain the address.
        "StaticAddress": true,
        "Config": {
            "Image": machine_image::name(base_image(cluster, pool)?, orchestrator(cluster)),
            // The machine's runtime cannot put overlay file systems on the container's own.
            "Volumes": {"/var": {}},
        },
        "HostConfig": {
            "NetworkMode": blueprint::reference(name, "network/ID"),
            "Binds": binds,
            "CapAdd": CAPABILITIES,
            "CgroupnsMode": "private",
            // A privileged pod, such as kube-proxy, starts only if its parent cgroup allows every device.
            "DeviceCgroupRules": ["a *:* rwm"],
            // systemd must be process 1, whatever the engine's default is.
            "Init": false,
            "RestartPolicy": {"Name": "unless-stopped"},
            "SecurityOpt": ["seccomp=unconfined", "apparmor=unconfined", "label=disable", "systempaths=unconfined"],
            "Tmpfs": {"/run": "exec,mode=755"},
        },
    }))
}

/// Keeps Kubernetes from managing the swap, the disk and the connection table, which are the host's.
fn kubernetes_settings(cluster: &Cluster, pool: &NodePool) -> Value {
    // That check reads the kernel's configuration from /boot, which a container lacks.
    let registration = json!({"nodeRegistration": {"ignorePreflightErrors": ["SystemVerification"]}});
    let mut kubeadm = json!({
        "JoinConfiguration": registration,
        "KubeletConfiguration": {
            "failSwapOn": false,
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
        },
    });
    // From 1.35, the kubelet refuses a host with cgroup v1. A version that 0.5.0 has installed keeps its template.
    if cluster.pinned_release().is_some_and(|it| numbers(it) >= vec![1, 35]) {
        kubeadm["KubeletConfiguration"]["failCgroupV1"] = false.into();
    }
    if pool.is_control_plane() {
        kubeadm["InitConfiguration"] = registration;
        kubeadm["KubeProxyConfiguration"] = json!({"conntrack": {"maxPerCore": 0}});
    }
    json!({"Kubeadm": kubeadm})
}
