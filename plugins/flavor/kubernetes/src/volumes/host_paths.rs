//! Which paths of a machine belong to the system, and so hold no data of a user.

/// Agents mount these directories to see the whole machine. A directory below them may hold data.
const SYSTEM_DIRECTORIES: &[&str] =
    &["/", "/etc", "/etc/ssl", "/usr", "/usr/local", "/usr/share", "/var", "/var/lib"];

/// These directories belong to the system with all that they contain.
#[rustfmt::skip]
const SYSTEM_TREES: &[&str] = &[
    // The operating system.
    "/bin", "/boot", "/dev", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/tmp",
    "/usr/bin", "/usr/lib", "/usr/lib64", "/usr/libexec", "/usr/sbin", "/usr/src",
    "/usr/local/bin", "/usr/local/lib", "/usr/local/sbin", "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates", "/usr/share/zoneinfo",
    "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/tmp", "/var/lib/dbus", "/var/lib/systemd",
    // The settings that agents mount. Other directories in /etc may hold data, such as /etc/letsencrypt.
    "/etc/ca-certificates", "/etc/cdi", "/etc/ceph", "/etc/cni", "/etc/containerd", "/etc/docker", "/etc/group",
    "/etc/hostname", "/etc/hosts", "/etc/iscsi", "/etc/kubernetes", "/etc/localtime", "/etc/lvm", "/etc/machine-id",
    "/etc/modprobe.d", "/etc/multipath", "/etc/multipath.conf", "/etc/nri", "/etc/nvme", "/etc/os-release",
    "/etc/passwd", "/etc/pki", "/etc/resolv.conf", "/etc/selinux", "/etc/ssl/certs", "/etc/sysctl.d",
    "/etc/systemd", "/etc/timezone", "/etc/udev",
    // The CSI node plugins of EFS and of OpenEBS's ZFS.
    "/etc/amazon", "/var/amazon/efs", "/home/keys",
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_systems_own_settings_in_etc_are_no_data() {
        assert!(["/etc", "/etc/cni/net.d", "/etc/ssl/certs"].into_iter().all(is_system_path));
        assert!(!["/etc/letsencrypt", "/etc/pihole", "/etc/ssl/private"].into_iter().any(is_system_path));
    }
}
