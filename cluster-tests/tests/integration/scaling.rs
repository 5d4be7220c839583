//! Scaling through the command line, and what plugins are told when members go.

use cluster_tests::{Cluster, group, until};

fn exit_code(cluster: &Cluster, command: &str) -> Option<i32> {
    cluster.run(&command.split(' ').collect::<Vec<_>>(), b"").status.code()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spec_without_a_size_keeps_the_size_within_its_limits() {
    let cluster = Cluster::of(1).await;
    let spec = |image: &str, limits: &str| group("web", 0, image).replace("Size: 0", limits);
    cluster.commit(&spec("v1", "Min: 2, Max: 5")).await.expect("it is accepted");
    cluster.settles("web", 2).await;
    for size in [1, 6] {
        assert_eq!(exit_code(&cluster, &format!("group scale web {size}")), Some(6), "size {size}");
    }
    assert_eq!(exit_code(&cluster, "group resize web 4 --wait"), Some(0));
    assert_eq!(cluster.settles("web", 4).await.revision, 1);
    cluster.commit(&spec("v2", "Min: 2, Max: 5")).await.expect("it is accepted");
    assert_eq!(cluster.settles("web", 4).await.revision, 2);
    cluster.commit(&spec("v2", "Min: 2, Max: 3")).await.expect("it is accepted");
    cluster.settles("web", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_can_tell_a_replaced_member_from_a_removed_one() {
    let cluster = Cluster::of(1).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is accepted");
    let member = cluster.settles("web", 3).await.slots[0].instance.clone();
    let reasons = || ["rolling_update", "terminate"].map(|it| cluster.history().destroyed("web", it));
    assert_eq!(exit_code(&cluster, &format!("instance replace {member}")), Some(0));
    until("the member is destroyed", async || (reasons() != [0, 0]).then_some(())).await;
    assert_eq!(reasons(), [1, 0]);
    assert_eq!(exit_code(&cluster, "group scale web 2 --wait"), Some(0));
    assert_eq!(reasons(), [1, 1]);
}
