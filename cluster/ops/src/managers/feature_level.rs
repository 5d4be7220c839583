//! Refuses to send a request of which older managers would silently ignore a part.
//!
//! Other requests need no check: a manager that does not know a call refuses it.

use api::{Client, Code, proto as pb};

/// A feature level, and the first release that has it.
struct Release {
    level: u32,
    version: &'static str,
}

/// The oldest release that this client supports.
const OLDEST: Release = Release { level: 4, version: "0.5.0" };
/// From this release on, the leader expands a cluster and reports what its change needs.
const EXPANDS_CLUSTERS: Release = Release { level: 5, version: "0.6.0" };

async fn status(client: &Client) -> Result<pb::ClusterStatus, api::Error> {
    client.call(async |c| c.cluster().status(api::managers_request()).await).await
}

/// Fails unless the managers are new enough. `feature` names what the user has asked for.
pub async fn require(client: &Client, feature: &str) -> Result<(), api::Error> {
    check(&status(client).await?, feature, OLDEST)
}

pub(crate) async fn require_for_clusters(client: &Client) -> Result<(), api::Error> {
    check(&status(client).await?, "a change of the cluster", EXPANDS_CLUSTERS).map_err(|error| {
        error.remedy("run `infrakit cluster upgrade FILE` first, or use the `infrakit` of their release; nothing was changed")
    })
}

fn check(status: &pb::ClusterStatus, feature: &str, needed: Release) -> Result<(), api::Error> {
    // A leader of this release understands every request, and refuses what the level does not allow. Its level is also low for a
    // moment after it has opened an old data directory.
    if status.level >= needed.level || status.version == env!("CARGO_PKG_VERSION") {
        return Ok(());
    }
    Err(api::Error::new(Code::Conflict, format!("the managers are too old for {feature}"))
        .cause(format!(
            "the cluster is at feature level {}, and this client needs level {} (InfraKit {})",
            status.level, needed.level, needed.version
        ))
        .remedy(
            "upgrade all managers (`infrakit manager ls` shows versions), or use the `infrakit` of their \
             release; nothing was changed",
        ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(level: u32, leader_version: &str) -> pb::ClusterStatus {
        pb::ClusterStatus { level, version: leader_version.to_owned(), ..Default::default() }
    }

    #[test]
    fn a_cluster_of_0_4_0_is_refused_with_a_remedy() {
        let error = check(&status(3, "0.4.0"), "--prune", OLDEST).expect_err("0.4.0 ignores it");
        assert_eq!(error.code, Code::Conflict);
        assert_eq!(error.what, "the managers are too old for --prune");
        assert!(error.cause.contains("level 3") && error.remedy.contains("upgrade"), "{error:?}");
    }

    #[test]
    fn a_cluster_of_0_5_0_and_a_current_leader_on_old_data_are_accepted() {
        assert_eq!(check(&status(4, "0.5.0"), "--prune", OLDEST), Ok(()));
        assert_eq!(check(&status(1, env!("CARGO_PKG_VERSION")), "--prune", OLDEST), Ok(()));
    }
}
