//! The conditions of a cluster that works, but is at risk. They send no notification.

use std::time::Duration;

use api::last_backup::{LastBackup, Sighting, location};
use model::objects::cluster::{Backups, Cluster, MeshHost};
use model::versions::VERSIONS;
use model::{Millis, State, Timestamp};

use crate::cluster_backup::are_local;
use crate::controllers::status::Problem;

/// For how long a foreign or missing backup is reported. This is the longest `Backups.Interval`.
const SIGHTING_DURATION: Millis = Millis::seconds(24 * 3600);
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

pub(super) type Warning = (&'static str, Problem);

fn warning(condition: &'static str, message: impl Into<String>, next: &str) -> Warning {
    (condition, Problem { message: message.into(), next: next.to_owned() })
}

pub(super) fn of_backups(spec: Option<&Backups>, state: &State, now: Timestamp) -> Vec<Warning> {
    let no_external_backup = |why: &str| {
        let message =
            format!("no copy of the backups is outside the cluster: {why}; set Backups.To to a bucket");
        vec![warning("NoExternalBackup", message, "infrakit apply FILE")]
    };
    let Some(spec) = spec else { return no_external_backup("its file has `Backups: none`") };
    if are_local(spec, state) {
        return no_external_backup("they are lost with the control-plane machines");
    }
    let Some(last) = LastBackup::of(state).filter(|it| it.location == location(spec)) else {
        return Vec::new();
    };
    let is_recent = |it: &Sighting| now.0.abs_diff(it.at_ms) < SIGHTING_DURATION.0;
    let missing = last.missing.filter(is_recent).map(|it| {
        let message = format!(
            "the backup {} has disappeared from {}; find out what removes files there",
            it.name, last.location
        );
        warning("BackupMissing", message, "infrakit cluster backups FILE")
    });
    let foreign = last.foreign.filter(is_recent).map(|it| {
        let message = format!(
            "a restored copy of this cluster, or its original, has written {} to {}; give one of them another Backups.To",
            it.name, last.location
        );
        warning("BackupStorageShared", message, "infrakit cluster backups FILE")
    });
    missing.into_iter().chain(foreign).collect()
}

pub(super) fn of_hardening(cluster: &Cluster) -> Option<Warning> {
    let message = format!(
        "the cluster is not hardened; with `Hardened: true` in its file, {}",
        cluster.hardening().join(", ")
    );
    (!cluster.is_hardened() && cluster.adopted.is_none())
        .then(|| warning("NotHardened", message, "infrakit plan FILE"))
}

/// `Provider.Mesh: false` accepts the risk.
pub(super) fn of_plain_traffic(cluster: &Cluster) -> Option<Warning> {
    if cluster.has_mesh() || cluster.provider.mesh == Some(false) || cluster.adopted.is_some() {
        return None;
    }
    let host = cluster.mesh_hosts().into_iter().find(MeshHost::is_public)?;
    let message = format!(
        "the host `{}` has a public node address, and the traffic between nodes is not encrypted; use a private network, create a \
         new cluster, which gets a WireGuard mesh, or accept this with `Provider.Mesh: false`",
        host.name
    );
    Some(warning("TrafficNotEncrypted", message, "infrakit plan FILE"))
}

pub(super) fn of_version(kubernetes: &str, wall: Timestamp) -> Option<Warning> {
    let today = jiff::Timestamp::from_millisecond(wall.0.try_into().ok()?).ok()?.strftime("%F").to_string();
    Some(warning(
        "VersionUnsupported",
        VERSIONS.support_warning(kubernetes, &today)?,
        "infrakit cluster versions",
    ))
}

/// The cluster's time never goes back, so one leader whose clock was ahead moves it for good.
pub(super) fn of_clock(now: Timestamp, wall: Timestamp) -> Option<Warning> {
    let skew = Duration::from_millis(now.0.abs_diff(wall.0));
    if skew <= MAX_CLOCK_SKEW {
        return None;
    }
    let (direction, remedy) = match now > wall {
        true => (
            "ahead of",
            "check that clock; if it is right, stopping all managers for that long corrects the cluster's time",
        ),
        false => ("behind", "check that clock; if it is right, restart the leader"),
    };
    let message = format!(
        "the cluster's time is {} min {direction} the leader's clock, which shifts update windows and reported times; {remedy}",
        (skew.as_secs() + 30) / 60
    );
    Some(warning("ClusterTimeSkewed", message, "infrakit manager ls"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_hosts_without_the_mesh_are_reported() {
        let provider = serde_json::json!({"Plugin": "ssh", "Hosts": [{"name": "a", "address": "192.0.2.1"}]});
        let mut cluster = Cluster::from_properties(&serde_json::json!({"Swarm": {}, "Provider": provider}));
        assert_eq!(of_plain_traffic(&cluster).unwrap().0, "TrafficNotEncrypted");
        cluster.resolved.insert(Cluster::MESH.to_owned(), true.to_string());
        assert_eq!(of_plain_traffic(&cluster), None);
    }

    #[test]
    fn a_kubernetes_past_its_end_of_life_is_reported() {
        let first_of_2027 = Timestamp(1_798_761_600_000);
        assert_eq!(of_version("1.34.3", first_of_2027).unwrap().0, "VersionUnsupported");
        assert_eq!(of_version("1.35", first_of_2027), None);
    }

    #[test]
    fn a_cluster_time_that_has_left_the_wall_clock_is_reported() {
        let hours = |it: u64| Timestamp(it * 3_600_000);
        assert_eq!(of_clock(hours(9) + Millis::seconds(60), hours(9)), None);
        assert!(of_clock(hours(17), hours(9)).unwrap().1.message.contains("480 min ahead of"));
        assert!(of_clock(hours(8), hours(9)).unwrap().1.message.contains("60 min behind"));
    }
}
