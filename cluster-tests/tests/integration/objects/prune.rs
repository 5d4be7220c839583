//! Prunes, which the managers carry out.

use super::*;

const PRUNE: &str = "apply - --applyset prod --prune --yes";

fn names(cluster: &Cluster) -> String {
    run(cluster, 0, "get -o name", "").replace('\n', " ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prune_outlives_its_client_and_spares_what_is_applied_again() {
    let cluster = Cluster::of(1).await;
    run(
        &cluster,
        0,
        &format!("{PRUNE} --wait"),
        &format!("{}---\n{}", group("old", 1, "v1"), group("db", 1, "v1")),
    );
    run(&cluster, 0, PRUNE, &group("new", 1, "v1, simulator_state: starting"));
    assert!(run(&cluster, 0, "status", "").contains("pending deletion of group/db, group/old: group/new"));
    run(&cluster, 0, "apply - --applyset databases", &group("db", 1, "v1"));
    apply(&cluster, &group("new", 1, "v2"));
    until("it is pruned", async || (names(&cluster) == "group/db group/new ").then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prune_is_cancelled_with_its_successor() {
    let cluster = Cluster::of(1).await;
    run(&cluster, 0, &format!("{PRUNE} --wait"), &group("old", 1, "v1"));
    run(&cluster, 0, PRUNE, &group("new", 1, "v1, simulator_state: starting"));
    run(&cluster, 0, "delete new --yes --wait", "");
    until("it is cancelled", async || {
        run(&cluster, 0, "events", "").contains("PruneCancelled").then_some(())
    })
    .await;
    cluster.settles("old", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saved_plan_renames_a_whole_stack_at_its_size() {
    let cluster = Cluster::of(1).await;
    let stack = |name: &str| {
        let web =
            group(name, 1, &format!(r#""@depend('base/{name}/ID')@""#)).replace("Size: 1", "Min: 1, Max: 9");
        format!(
            "{web}---\n{}---\nkind: resource\nmetadata: {{name: base}}\nproperties: {{{name}: {{plugin: simulator/net}}}}\n",
            ingress::spec("web", "lb1", 80).replace("web", name)
        )
    };
    run(&cluster, 0, &format!("{PRUNE} --wait"), &stack("old"));
    run(&cluster, 0, "group scale old 3 --wait", "");
    let saved = run(&cluster, 0, "plan - --applyset prod --prune --out -", &stack("new"));
    assert!(
        run(&cluster, 0, "apply --plan - --wait --timeout 120s", &saved).contains("ingress/old: renamed")
    );
    assert_eq!(names(&cluster), "group/new ingress/new resource/base ");
    assert_eq!((instances(&cluster, "compute").await.len(), instances(&cluster, "net").await.len()), (3, 1));
    assert_refused(&cluster, 5, "apply --plan -", &saved, "out of date");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_deleted_together_with_its_warm_pool() {
    let cluster = Cluster::of(1).await;
    let autoscaler = "kind: autoscaler\nmetadata: {name: web}\nproperties: {Groups: [web], Min: 1, Max: 3, WarmPool: 1,\n  Schedules: [{Start: '0 8 * * *', End: '0 9 * * *', Min: 1}]}\n";
    let stack = format!("{}---\n{autoscaler}", group("web", 1, "v1").replace("Size: 1", "Min: 1, Max: 3"));
    apply(&cluster, &stack);
    until_shown(&cluster, "autoscaler/web", "1 stopped").await;
    run(&cluster, 0, "delete -f - --yes --wait --timeout 120s", &stack);
    assert_eq!(instances(&cluster, "compute").await, []);
}
