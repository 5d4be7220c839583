//! Groups that refer to the resources of another object.

use super::*;

fn base(tag: &str) -> String {
    object("resource", "base", &format!("{{net: {{plugin: simulator/net, tags: {{{tag}: a}}}}}}"))
}

fn web(tag: &str) -> String {
    group("web", 1, "v1").replace("Init: [echo hi]", &format!("Init: [\"@depend('base/net/Tags/{tag}')@\"]"))
}

async fn assert_points_to_base(cluster: &Cluster, tag: &str) {
    let reference = format!("base/net/Tags/{tag}");
    let wait = until("a wait names the reference", async || {
        cluster.describe("web").await?.waits.into_iter().find(|it| it.message.contains(&reference))
    })
    .await;
    assert_eq!(wait.next, "infrakit why resource/base");
    assert!(!wait.message.contains("unavailable"), "the plugins are running: {}", wait.message);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_reference_has_no_value_points_to_the_resource() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &base("zone"));
    run(&cluster, 0, "apply -", &web("region"));
    assert_points_to_base(&cluster, "region").await;

    // The same holds for a change to a running group.
    apply(&cluster, &web("zone"));
    run(&cluster, 0, "apply -", &web("rack"));
    assert_points_to_base(&cluster, "rack").await;
}
