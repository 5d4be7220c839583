//! A plan that is kept: what is committed is what was shown, or nothing.

use cluster_tests::{Cluster, group, until};
use model::InstanceId;
use spi::{Call, Instances};

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_committed_as_it_was_shown_or_not_at_all() {
    let cluster = Cluster::of(1).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is accepted");
    let web = cluster.settles("web", 3).await;
    let kept = cluster.path().join("web.plan").display().to_string();
    let plan = |version: &str, more: &[&str]| {
        let args = [&["group", "plan", "-", "--out", &kept], more].concat();
        cluster.run(&args, group("web", 3, version).as_bytes())
    };
    let commit = || cluster.run(&["group", "commit", "--plan", &kept], b"");
    let refused = |because: &str| {
        let output = commit();
        let told = text(&output.stderr);
        assert_eq!(output.status.code(), Some(5), "{told}");
        assert!(told.contains(because) && told.contains("nothing was changed"), "{because}: {told}");
    };

    let shown = plan("v2", &[]);
    assert_eq!(text(&shown.stdout).matches("outdated template").count(), 3, "{shown:?}");
    assert_eq!(plan("v2", &[]).status.code(), Some(6), "the file is there");

    // Somebody goes, and another takes the slot: the group would do something else.
    let lost = web.slots[0].instance.clone();
    cluster.simulator().destroy(&InstanceId::new(&lost), "test", &Call::default()).await.expect("it goes");
    until("another has its slot", async || {
        let group = cluster.describe("web").await?;
        (group.converged && group.slots.iter().all(|slot| slot.instance != lost)).then_some(())
    })
    .await;
    refused(&lost);
    assert_eq!(cluster.describe("web").await.expect("it is there").revision, 1, "nothing is stored");

    assert!(plan("v2", &["--force"]).status.success());
    let committed = commit();
    assert!(committed.status.success(), "{}", text(&committed.stderr));
    cluster.settles("web", 3).await;
    assert_eq!(cluster.history().destroyed("web", "rolling_update"), 3);
    refused("revision 2");

    let edited = std::fs::read_to_string(&kept).expect("a file").replace("\"size\": 3", "\"size\": 9");
    std::fs::write(&kept, edited).expect("it is written");
    let output = commit();
    assert_eq!(output.status.code(), Some(65), "{output:?}");
    assert!(text(&output.stderr).contains("damaged or edited"), "{output:?}");

    let other = Cluster::of(1).await;
    assert!(plan("v3", &["--force"]).status.success());
    let output = other.run(&["group", "commit", "--plan", &kept], b"");
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert!(text(&output.stderr).contains("the plan was created for cluster"), "{output:?}");

    let differs = cluster.run(&["group", "diff", "web", "--detailed-exitcode"], b"");
    let told = text(&differs.stdout);
    assert!(told.contains("-      image: v1") && told.contains("+      image: v2"), "{told}");
    assert_eq!(differs.status.code(), Some(2));
    let unknown = cluster.run(&["group", "diff", "web", "1", "7"], b"");
    assert_eq!(unknown.status.code(), Some(4));
    assert!(text(&unknown.stderr).contains("available revisions: 1, 2"), "{unknown:?}");
}
