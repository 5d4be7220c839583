//! Each guarded change gets the same answer through each entry point that can express it.

use api::{Code, PlanFile, proto as pb};
use model::draft::{self, Yaml};

use super::*;

/// The error of each RPC. A change with an apply set prunes it.
async fn errors(
    client: &api::Client,
    text: &str,
    apply_set: &str,
) -> Vec<(&'static str, Option<api::Error>)> {
    let draft = draft::read("", text.as_bytes(), Yaml::Unsaid).expect("a valid file");
    let item = |it| pb::CommitItem { spec: Some(api::spec(it, model::Revision(0))), if_revision: None };
    let commit = pb::CommitRequest { items: draft.specs.iter().map(item).collect(), ..Default::default() };
    let (apply_set, prune) = (apply_set.to_owned(), !apply_set.is_empty());
    let file = pb::ApplySpecFileRequest {
        text: text.to_owned(),
        apply_set: apply_set.clone(),
        prune,
        ..Default::default()
    };
    let objects = draft.objects.iter().map(api::object_spec).collect();
    let request = pb::ApplyObjectsRequest { objects, apply_set, prune, ..commit.clone().into() };
    let apply = async |it: &pb::ApplyObjectsRequest| {
        client.call(async |c| c.objects().apply(it.clone()).await).await.err()
    };
    let mut all = vec![
        ("Objects.Apply", apply(&request).await),
        ("SpecFiles.Apply", client.call(async |c| c.spec_files().apply(file.clone()).await).await.err()),
    ];
    if draft.objects.is_empty() && !prune {
        let wrapped = pb::ApplyRequest {
            what: Some(pb::apply_request::What::Specs(commit.clone())),
            ..Default::default()
        };
        all.push((
            "Groups.Commit",
            client.call(async |c| c.groups().commit(commit.clone()).await).await.err(),
        ));
        all.push((
            "Groups.Apply",
            client.call(async |c| c.groups().apply(wrapped.clone()).await).await.err(),
        ));
    } else {
        all.push(match client.call(async |c| c.objects().plan(request.clone()).await).await {
            Ok(plan) => {
                ("a saved plan", apply(&PlanFile::of_objects(request, plan).into_request(Vec::new())).await)
            }
            Err(error) => ("Objects.Plan", Some(error)),
        });
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn each_guard_holds_at_each_entry_point() {
    let cluster = Cluster::of(1).await;
    let volume = |name, size| {
        object("resource", name, &format!("{{v: {{plugin: simulator/disk, properties: {{size: {size}}}}}}}"))
    };
    let pool = |rest| object("pool", "disks", &format!("{{plugin: simulator/disk, {rest}}}"));
    let net = |name| object("resource", name, "{net: {plugin: simulator/net}}");
    let _store = serve_store(&cluster);
    let stores = |size, image| group("stores", size, image).replace("simulator/compute", "store");
    for (set, text) in [
        ("data", volume("data", 1)),
        ("vault", volume("vault", 1)),
        ("disks", pool("count: 2")),
        ("stores", stores(2, "v1")),
        ("declared", object("resource", "declared", "{v: {plugin: store}}")),
        ("net", net("base")),
        ("web", group("web", 1, r#""@depend('base/net/ID')@""#)),
    ] {
        run(&cluster, 0, &format!("apply - --wait --applyset {set}"), &text);
    }
    run(&cluster, 0, "protect resource/vault", "");
    run(&cluster, 0, "protect group/web", "");
    let (before, other) = (instances(&cluster, "disk").await, group("other", 0, "v1"));
    for (text, pruned, reason) in [
        (volume("data", 2), "", "destroys the data of v"),
        (net("data"), "", "destroys the data of v"),
        (volume("renamed", 1), "data", "destroys the data of v"),
        (pool("count: 1"), "", "destroys the data of 1 instance"),
        (pool("count: 2, HoldsData: false, tags: {a: b}"), "", "destroys the data of 2 instances"),
        (other.clone(), "disks", "destroys the data of its instances"),
        (stores(1, "v1"), "", "destroys the data of 1 of its instances"),
        (stores(2, "v2"), "", "destroys the data of 2 of its instances"),
        (other.clone(), "stores", "destroys the data of its instances"),
        (net("declared"), "", "destroys the data of v"),
        (other.clone(), "net", "is used by group/web"),
        (other.clone(), "web", "deletion protection"),
        (volume("vault", 2), "", "deletion protection"),
        (group("pool.disks", 0, "v1"), "", "belongs to pool/disks"),
    ] {
        for (entry, error) in errors(&cluster.client(), &text, pruned).await {
            assert!(
                error.as_ref().is_some_and(|it| it.code == Code::Guarded && it.what.contains(reason)),
                "{entry}: {text}{error:?}"
            );
        }
        let flags = if pruned.is_empty() { String::new() } else { format!(" --applyset {pruned} --prune") };
        assert_refused(&cluster, 6, &format!("apply - --yes{flags}"), &text, reason);
    }
    assert_refused(&cluster, 6, "group destroy web --yes", "", "deletion protection");
    assert_refused(&cluster, 6, "apply - --allow-data-loss", &volume("vault", 2), "deletion protection");
    assert_refused(&cluster, 6, "group scale stores 1", "", "destroys data");
    assert_refused(
        &cluster,
        65,
        "apply -",
        &volume("vault", 1).replace("plugin", "HoldsData: false, plugin"),
        "deletion protection",
    );
    for verb in ["promote", "abort"] {
        assert_refused(&cluster, 5, &format!("rollout {verb} web --if-revision 7"), "", "revision 7");
    }
    assert_eq!(instances(&cluster, "disk").await, before);
}
