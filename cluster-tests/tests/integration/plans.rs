//! A plan that is kept: what is committed is what was shown, or nothing.

use api::{Code, PlanFile, proto as pb};
use cluster_tests::{Cluster, group, until};
use model::InstanceId;
use model::draft::{self, Yaml};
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

/// The command line uses `Objects.Plan` and `Objects.Apply`. Other clients may use these calls.
#[tokio::test(flavor = "multi_thread")]
async fn the_groups_service_commits_a_saved_plan_unless_it_is_out_of_date() {
    let cluster = Cluster::of(1).await;
    let client = cluster.client();
    let plan = async |version: &str| {
        let draft = draft::read("", group("web", 0, version).as_bytes(), Yaml::Unsaid).expect("a valid file");
        let spec = Some(api::spec(&draft.specs[0], model::Revision(0)));
        let items = vec![pb::CommitItem { spec, if_revision: None }];
        let request = pb::CommitRequest { items, ..Default::default() };
        let reply = client.call(async |c| c.groups().plan(request.clone()).await).await.expect("a plan");
        let PlanFile { cluster, lineage, plans, .. } = PlanFile::of(request, reply);
        pb::CommitPlanRequest { cluster, lineage, plans, ..Default::default() }
    };

    let first = plan("v1").await;
    let commit_first = async || client.call(async |c| c.groups().commit_plan(first.clone()).await).await;
    assert_eq!(commit_first().await.expect("the plan is current").committed[0].revision, 1);
    assert_eq!(commit_first().await.expect_err("the group exists now").code, Code::Conflict);

    let second = pb::ApplyRequest {
        what: Some(pb::apply_request::What::Plan(plan("v2").await)),
        note: "a newer image".to_owned(),
        apply_set: "prod".to_owned(),
    };
    client.call(async |c| c.groups().apply(second.clone()).await).await.expect("the plan is current");
    let web = cluster.describe("web").await.expect("it is stored");
    assert_eq!(web.revision, 2);
    assert_eq!(web.apply_set, "prod");
    let (history, _) = cluster.expect(0, "rollout history web");
    assert!(history.contains("a newer image"), "{history}");
}
