//! The kinds that watch listings: `inventory` and `gc`.

use std::sync::Arc;

use model::tags::Tags;
use model::{InstanceId, Opaque};
use spi::{Call, Error, InstanceSpec};

use super::*;

/// Lists another plugin's instances as nodes that are down.
struct DownNodes<I>(I);

#[async_trait::async_trait]
impl<I: Instances> Instances for DownNodes<I> {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.0.validate(properties).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        self.0.provision(spec, call).await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        self.0.label(id, labels, call).await
    }

    async fn destroy(&self, id: &InstanceId, reason: &str, call: &Call) -> Result<(), Error> {
        self.0.destroy(id, reason, call).await
    }

    async fn describe(&self, tags: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let down = |it| Description {
            properties: Some(Opaque::from_json(r#"{"Status": {"State": "down"}}"#)),
            ..it
        };
        Ok(self.0.describe(tags, false).await?.into_iter().map(down).collect())
    }
}

async fn create(cluster: &Cluster, subtype: &str, tags: Value) -> Description {
    let spec = spi::instance_spec_from_json(&serde_json::json!({"Properties": {}, "Tags": tags}).to_string())
        .expect("a spec");
    let id = simulator(cluster)
        .instances(subtype)
        .provision(&spec, &Default::default())
        .await
        .expect("an instance");
    instances(cluster, subtype).await.into_iter().find(|it| it.id == id).expect("it is listed")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inventory_reports_each_instance_once_across_leaders() {
    let mut cluster = Cluster::of(3).await;
    let disk = create(&cluster, "disk", serde_json::json!({"team": "a"})).await;
    create(&cluster, "disk", serde_json::json!({"team": "b"})).await;
    let spec = "kind: inventory\nmetadata: {name: stock}\noptions: {ObserveInterval: 10s}\n\
                properties:\n  disks:\n    - plugin: simulator/disk\n      select: {team: a}\n";
    apply(&cluster, spec);
    let items = describe(&cluster, "inventory/stock")["items"].clone();
    assert!(
        items.as_array().is_some_and(|it| it.len() == 1) && items[0]["instance"]["Tags"]["team"] == "a",
        "{items}"
    );
    cluster.kill(cluster.leader().await);
    until_shown(&cluster, "inventory/stock", "found").await;
    lose(&cluster, "disk", &disk).await;
    until_shown(&cluster, "inventory/stock", "lost").await;
    let events = run(&cluster, 0, "events", "");
    for what in ["found", "lost"] {
        assert_eq!(
            events.matches(&format!("{what} disks/simulator/disk/{}", disk.id)).count(),
            1,
            "{events}"
        );
    }
    run(&cluster, 0, "delete inventory/stock --yes --wait", "");
    assert_eq!(instances(&cluster, "disk").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn gc_removes_only_the_nodes_of_a_few_of_the_clusters_own_machines() {
    let cluster = Cluster::of(1).await;
    let pool = |count: u32| {
        format!(
            "kind: pool\nmetadata: {{name: m}}\nproperties: {{plugin: simulator/compute, count: {count}, tags: {{link: '\\{{\\{{.Key\\}}\\}}'}}}}\n"
        )
    };
    apply(&cluster, &pool(5));
    let foreign = create(&cluster, "compute", serde_json::json!({"link": "foreign"})).await;
    for link in ["foreign", "m_0001", "m_0002", "m_0003", "m_0004"] {
        create(&cluster, "net", serde_json::json!({"link": link})).await;
    }
    let nodes = Arc::new(DownNodes(simulator(&cluster).instances("net")));
    let _served =
        spi::serve(&cluster.plugins_dir(), "nodes", spi::Plugin::default().with_instances("", nodes))
            .expect("a plugin");
    let observer = |plugin: &str| format!(r"{{plugin: {plugin}, KeySelector: '\{{\{{.Tags.link\}}\}}'}}");
    let (machines, nodes) = (observer("simulator/compute"), observer("nodes"));
    let spec = format!(
        "kind: gc\nmetadata: {{name: reaper}}\nproperties:\n  Model: swarm\n  InstanceObserver: {machines}\n  NodeObserver: {nodes}\n  \
         ModelProperties: {{TickUnit: 100ms}}\n"
    );
    run(&cluster, 0, "apply -", &spec);
    until_shown(&cluster, "gc/reaper", "has no node").await;

    lose(&cluster, "compute", &foreign).await;
    apply(&cluster, &pool(4));
    let links =
        async || Vec::from_iter(instances(&cluster, "net").await.iter().map(|it| it.tags["link"].clone()));
    until("the node is removed", async || (!links().await.contains(&"m_0004".to_owned())).then_some(()))
        .await;
    apply(&cluster, &pool(1));
    until_shown(&cluster, "gc/reaper", "the machines of 3 nodes are missing").await;
    assert_eq!((links().await.len(), instances(&cluster, "compute").await.len()), (4, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn gc_leaves_an_instance_that_is_no_node() {
    let cluster = Cluster::of(1).await;
    create(&cluster, "net", serde_json::json!({"link": "m_0000"})).await;
    let stack = "kind: pool\nmetadata: {name: m}\nproperties: {plugin: simulator/compute, count: 1}\n---\n\
                 kind: gc\nmetadata: {name: reaper}\nproperties:\n  Model: swarm\n  \
                 InstanceObserver: {plugin: simulator/compute, KeySelector: same}\n  \
                 NodeObserver: {plugin: simulator/net, KeySelector: same}\n";
    apply(&cluster, stack);
    until("the machine has its node", async || {
        (describe(&cluster, "gc/reaper")["summary"] == "1 machine with a node").then_some(())
    })
    .await;
    run(&cluster, 0, "apply -", &stack.replace("count: 1", "count: 0"));
    until_shown(&cluster, "gc/reaper", "not a node of an orchestrator").await;
    assert_eq!(instances(&cluster, "net").await.len(), 1);
}
