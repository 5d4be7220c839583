//! Refuses to send a request of which older managers would silently ignore a part.
//!
//! Other requests need no check: a manager that does not know a call refuses it.

use api::{Client, Code, proto as pb};

/// The feature level of 0.5.0, the oldest release that this client supports.
const MIN_LEVEL: u32 = 4;

/// Fails unless the managers are new enough. `feature` names what the user has asked for.
pub async fn require(client: &Client, feature: &str) -> Result<(), api::Error> {
    let status = client.call(async |c| c.cluster().status(api::managers_request()).await).await?;
    check(&status, feature)
}

fn check(status: &pb::ClusterStatus, feature: &str) -> Result<(), api::Error> {
    // A leader of this release understands every request, and refuses what the level does not allow. Its level is also low for a
    // moment after it has opened an old data directory.
    if status.level >= MIN_LEVEL || status.version == env!("CARGO_PKG_VERSION") {
        return Ok(());
    }
    Err(api::Error::new(Code::Conflict, format!("the managers are too old for {feature}"))
        .cause(format!(
            "the cluster is at feature level {}, and this client needs level {MIN_LEVEL} (InfraKit 0.5.0)",
            status.level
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
        let error = check(&status(3, "0.4.0"), "--prune").expect_err("0.4.0 ignores it");
        assert_eq!(error.code, Code::Conflict);
        assert_eq!(error.what, "the managers are too old for --prune");
        assert!(error.cause.contains("level 3") && error.remedy.contains("upgrade"), "{error:?}");
    }

    #[test]
    fn a_cluster_of_0_5_0_and_a_current_leader_on_old_data_are_accepted() {
        assert_eq!(check(&status(4, "0.5.0"), "--prune"), Ok(()));
        assert_eq!(check(&status(1, env!("CARGO_PKG_VERSION")), "--prune"), Ok(()));
    }
}
