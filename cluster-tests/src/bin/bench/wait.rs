//! What is asked for, and what is waited for.

use std::time::Duration;

use api::{Client, proto as pb};
use cluster_tests::Cluster;

/// Many times what anything takes, with an older program too.
pub(crate) const LONGEST: Duration = Duration::from_secs(900);

/// Asks for so many members of the group `web`.
pub(crate) async fn scale_to(cluster: &Cluster, size: u32) {
    let request = pb::ScaleRequest { group: "web".into(), size, ..Default::default() };
    let client = cluster.client().with_deadline(LONGEST);
    client.call(async |c| c.groups().scale(request.clone()).await).await.expect("accepted");
}

/// Until every member of a group is there and ready, as the leader says.
pub(crate) async fn converged(cluster: &Cluster, name: &str, size: u64) {
    converged_for(&cluster.client().with_deadline(LONGEST), name, size).await;
}

/// The same, over a connection that is there.
pub(crate) async fn converged_for(client: &Client, name: &str, size: u64) {
    watch(client, name, &format!("has {size} members"), |it| it.converged && it.ready == size).await;
}

/// Waits for a look that came ten seconds after the one before it: the pauses have grown to their longest,
/// and the next look is as far away as it can be.
pub(crate) async fn until_looked_at_rest(cluster: &Cluster, name: &str) {
    let mut last: Option<u64> = None;
    let is_late = |group: &pb::Group| {
        group.observed_at_ms.is_some_and(|at| last.replace(at).is_some_and(|before| at >= before + 9_500))
    };
    watch(&cluster.client().with_deadline(LONGEST), name, "is looked at every ten seconds", is_late).await;
}

/// Follows a group, from one leader to the next, until something is true of it.
async fn watch(client: &Client, name: &str, what: &str, mut is_true: impl FnMut(&pb::Group) -> bool) {
    let brief = pb::GroupRequest { group: name.to_owned(), brief: true, ..Default::default() };
    let follow = async {
        loop {
            let stream = client.call(async |c| c.groups().watch(brief.clone()).await).await;
            let mut stream = stream.expect("a stream");
            while let Ok(Some(group)) = stream.message().await {
                if is_true(&group) {
                    return;
                }
            }
            eprintln!("the watch of {name} ended, and begins again");
        }
    };
    let ended = tokio::time::timeout(LONGEST, follow).await;
    assert!(ended.is_ok(), "waited {LONGEST:?} in vain until {name} {what}");
}
