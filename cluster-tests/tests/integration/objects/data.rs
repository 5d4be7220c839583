//! Instances that hold data.

use super::*;

const VOLUME: &str =
    "kind: resource\nmetadata: {name: base}\nproperties: {volume: {plugin: simulator/disk}}\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_volume_stalls_its_users_until_its_loss_is_confirmed() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &format!("{}---\n{VOLUME}", group("db", 1, r#""@depend('base/volume/ID')@""#)));
    let volume = instances(&cluster, "disk").await.remove(0);
    let confirm = format!("instance confirm-loss {} --yes", volume.id);
    assert_refused(&cluster, 5, &confirm, "", "not known to be a missing");
    assert_refused(&cluster, 6, &format!("instance replace {}", volume.id), "", "holds data");
    assert_refused(
        &cluster,
        6,
        &format!("instance destroy {} --keep-size --yes", volume.id),
        "",
        "holds data",
    );

    lose(&cluster, "disk", &volume).await;
    until_shown(&cluster, "resource/base", "no longer lists it").await;
    for name in ["resource/base", "group/db"] {
        until("it stalls", async || {
            run(&cluster, 0, &format!("get {name}"), "").contains("Stalled").then_some(())
        })
        .await;
    }
    assert!(run(&cluster, 0, "events resource/base", "").contains("`volume` holds data and is missing"));
    run(&cluster, 0, "group scale db 2", "");
    until("the group waits", async || {
        describe(&cluster, "group/db").to_string().contains("ResourceMissing").then_some(())
    })
    .await;
    assert_eq!((instances(&cluster, "disk").await.len(), instances(&cluster, "compute").await.len()), (0, 1));

    run(&cluster, 0, &confirm, "");
    run(&cluster, 0, "group scale db 2 --wait", "");
    let empty = instances(&cluster, "disk").await.remove(0);
    assert_eq!(
        instances(&cluster, "compute").await.iter().filter(|it| has(it, empty.id.as_str())).count(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_of_disks_changes_after_a_confirmation() {
    let cluster = Cluster::of(1).await;
    let pool =
        |rest| format!("kind: pool\nmetadata: {{name: d}}\nproperties: {{plugin: simulator/disk, {rest}}}\n");
    apply(&cluster, &pool("count: 3"));
    run(&cluster, 0, "apply - --allow-data-loss --wait --timeout 120s", &pool("count: 2, tags: {team: b}"));
    assert_eq!(
        Vec::from_iter(instances(&cluster, "disk").await.iter().map(|it| &it.tags["team"])),
        ["b", "b"]
    );
    assert_refused(&cluster, 6, "apply -", &pool("count: 1, tags: {team: b}"), "--allow-data-loss");
}
