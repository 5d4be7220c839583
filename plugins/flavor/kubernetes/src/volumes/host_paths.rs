//! Which paths of a machine belong to the system, and so hold no data of a user.

/// Agents mount these directories to see the whole machine. A directory below them may hold data.
const SYSTEM_DIRECTORIES: &[&str] = &["/", "/usr", "/usr/local", "/usr/share", "/var", "/var/lib"];

/// These directories belong to the system with all that they contain.
#[rustfmt::skip]
const SYSTEM_TREES: &[&str] = &[
    // The operating system.
    "/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/tmp",
    "/usr/bin", "/usr/lib", "/usr/lib64", "/usr/libexec", "/usr/sbin", "/usr/src",
    "/usr/local/bin", "/usr/local/lib", "/usr/local/sbin", "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates", "/usr/share/zoneinfo",
    "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/tmp", "/var/lib/dbus", "/var/lib/systemd",
    // Kubernetes, container runtimes and devices.
    "/var/lib/kubelet", "/var/lib/etcd", "/var/lib/containerd", "/var/lib/containers", "/var/lib/docker",
    "/var/lib/csi", "/var/lib/iscsi", "/opt/nri", "/usr/local/nvidia",
    // Pod networks.
    "/opt/cni", "/var/lib/cni", "/var/lib/calico", "/var/lib/cilium", "/var/lib/kube-router", "/var/lib/weave",
    // The read positions and buffers of log shippers and exporters.
    "/opt/datadog-agent", "/var/fluent-bit", "/var/lib/alloy", "/var/lib/datadog-agent", "/var/lib/filebeat-data",
    "/var/lib/fluent-bit", "/var/lib/fluentd", "/var/lib/metricbeat-data", "/var/lib/node_exporter",
    "/var/lib/otelcol", "/var/lib/promtail", "/var/lib/vector",
    // The agents of these storage systems run on every Node. Their replicas and PersistentVolumes are reported instead.
    "/var/lib/longhorn", "/var/lib/rook", "/var/local/openebs", "/var/openebs",
];

/// The path without empty components and `.`. Kubernetes refuses `..`.
pub(super) fn normalize(path: &str) -> String {
    let components: Vec<&str> = path.split('/').filter(|component| !matches!(*component, "" | ".")).collect();
    format!("/{}", components.join("/"))
}

/// The path must be [normalized](normalize).
pub(super) fn is_system_path(path: &str) -> bool {
    let contains_path = |tree: &&str| std::path::Path::new(path).starts_with(tree);
    SYSTEM_DIRECTORIES.contains(&path) || SYSTEM_TREES.iter().any(contains_path)
}
