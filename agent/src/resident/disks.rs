//! Measures the file systems that the system and the container runtime write to.

use api::proto as pb;

const DIRECTORIES: [&str; 5] =
    ["/", "/var/lib/docker", "/var/lib/containerd", "/var/lib/kubelet", "/var/lib/etcd"];
const DOCKER_CONFIG: &str = "/etc/docker/daemon.json";

/// Rounds up, and counts the blocks that are reserved for root as absent, as `df` does.
fn used_percent(total: u64, free: u64, available: u64) -> u32 {
    let used = u128::from(total.saturating_sub(free));
    (used * 100).div_ceil((used + u128::from(available)).max(1)) as u32
}

fn measure(path: &str) -> Option<pb::Disk> {
    let stats = rustix::fs::statvfs(path)
        .ok()
        .filter(|it| !it.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))?;
    let of_space = used_percent(stats.f_blocks, stats.f_bfree, stats.f_bavail);
    let of_inodes = used_percent(stats.f_files, stats.f_ffree, stats.f_favail);
    Some(pb::Disk {
        path: path.to_owned(),
        used_percent: of_space.max(of_inodes),
        size_bytes: stats.f_blocks.saturating_mul(stats.f_frsize),
    })
}

pub(super) fn fullest() -> Option<pb::Disk> {
    let config: serde_json::Value =
        serde_json::from_slice(&std::fs::read(DOCKER_CONFIG).unwrap_or_default()).unwrap_or_default();
    // Of equal ones, the last is chosen.
    config["data-root"]
        .as_str()
        .into_iter()
        .chain(DIRECTORIES.into_iter().rev())
        .filter_map(measure)
        .max_by_key(|it| it.used_percent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_with_only_reserved_blocks_left_is_full() {
        assert_eq!(used_percent(1000, 50, 0), 100);
        assert_eq!(used_percent(1000, 500, 450), 53);
        // btrfs reports no inodes.
        assert_eq!(used_percent(0, 0, 0), 0);
    }
}
