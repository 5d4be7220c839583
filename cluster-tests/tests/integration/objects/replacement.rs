//! Resources whose replacements are created first.

use super::*;

/// The subnet's reference has a value only in version 1 and 3 of the network.
fn spec(version: u32) -> String {
    let tag = if version == 2 { "other" } else { "zone" };
    let subnet =
        r#"{plugin: simulator/net, properties: {in: "@depend('vpc/ID')@ @depend('vpc/Tags/zone')@"}}"#;
    object(
        "resource",
        "base",
        &format!("{{vpc: {{plugin: simulator/net, tags: {{{tag}: v{version}}}}}, subnet: {subnet}}}"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_predecessor_stays_until_its_dependents_have_moved_and_returns_with_an_undo() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &spec(1));
    let before = ids(&cluster).await;
    assert!(run(&cluster, 0, "apply -", &spec(2)).contains("creating the new one first"));
    until_shown(&cluster, "resource/base", "waiting for `subnet` to be replaced first").await;
    assert_eq!(ids(&cluster).await.len(), 3);
    let renamed = spec(2).replace("vpc", "lan").replace("lan: {", "lan: {RenamedFrom: vpc, ");
    assert_refused(&cluster, 5, "apply -", &renamed, "while it is being replaced");
    run(&cluster, 0, "rollout undo resource/base --wait --timeout 120s", "");
    assert_eq!(ids(&cluster).await, before);

    apply(&cluster, &spec(3));
    let after = ids(&cluster).await;
    assert!(after.len() == 2 && after.iter().all(|it| !before.contains(it)), "{before:?}, {after:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_creation_keeps_the_old_instance_until_the_spec_asks_to_destroy_it_first() {
    let cluster = Cluster::of(1).await;
    let spec = |rest| object("resource", "base", &format!("{{net: {{plugin: simulator/net, {rest}}}}}"));
    apply(&cluster, &spec("tags: {v: a}"));
    let before = ids(&cluster).await;
    cluster.fault("provision", "refuse");
    run(&cluster, 0, "apply -", &spec("tags: {v: b}"));
    until_shown(&cluster, "resource/base", "stays until the new `net` is ready").await;
    assert_eq!(ids(&cluster).await, before);
    run(&cluster, 0, "apply -", &spec("tags: {v: b}, CreateFirst: false"));
    until("the old one is gone", async || ids(&cluster).await.is_empty().then_some(())).await;
}
