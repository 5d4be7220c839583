//! Objects other than groups, through the command line.

mod autoscaler;
mod budgets;
mod creators;
mod data;
mod every_kind;
mod guards;
mod habits;
mod ingress;
mod observers;
mod proxies;
mod prune;
mod references;
mod replacement;
mod routes;
mod slow_validation;
mod takeover;
mod values;
mod volumes;

use cluster_tests::{Cluster, group, until};
use model::Description;
use serde_json::Value;
use spi::Instances;

/// Runs a command with `text` as its standard input, and returns all that it printed.
pub(crate) fn run(cluster: &Cluster, code: i32, line: &str, text: &str) -> String {
    let output = cluster.run(&Vec::from_iter(line.split(' ')), text.as_bytes());
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {printed}");
    printed
}

pub(crate) fn apply(cluster: &Cluster, text: &str) -> String {
    run(cluster, 0, "apply - --wait --timeout 120s", text)
}

#[track_caller]
fn assert_refused(cluster: &Cluster, code: i32, line: &str, text: &str, reason: &str) {
    let printed = run(cluster, code, line, text);
    assert!(printed.contains(reason), "{line}: {printed}");
}

pub(crate) fn describe(cluster: &Cluster, name: &str) -> Value {
    serde_json::from_str(&run(cluster, 0, &format!("describe {name} -o json"), "")).expect("JSON")
}

async fn until_shown(cluster: &Cluster, name: &str, text: &str) {
    until(&format!("{name} shows `{text}`"), async || {
        describe(cluster, name)["items"].to_string().contains(text).then_some(())
    })
    .await;
}

fn object(kind: &str, name: &str, properties: &str) -> String {
    format!("kind: {kind}\nmetadata: {{name: {name}}}\nproperties: {properties}\n")
}

/// Serves the simulator's disks as the plugin `store`, which declares that they hold data.
fn serve_store(cluster: &Cluster) -> impl Sized + use<> {
    let disks = std::sync::Arc::new(simulator(cluster).instances("disk"));
    let plugin = spi::Plugin::default().with_instances("", disks).holding_data_in("");
    spi::serve(&cluster.plugins_dir(), "store", plugin).expect("it is served")
}

/// The IDs of all instances.
async fn ids(cluster: &Cluster) -> Vec<model::InstanceId> {
    let mut ids = Vec::new();
    for subtype in ["compute", "disk", "net"] {
        ids.extend(instances(cluster, subtype).await.into_iter().map(|it| it.id));
    }
    ids
}

fn simulator(cluster: &Cluster) -> spi::Client {
    spi::Directory::new(cluster.plugins_dir()).find(&"simulator".into()).expect("it runs").client()
}

async fn instances(cluster: &Cluster, subtype: &str) -> Vec<Description> {
    simulator(cluster).instances(subtype).describe(&Default::default(), true).await.expect("a listing")
}

/// Destroys an instance without the managers.
async fn lose(cluster: &Cluster, subtype: &str, instance: &Description) {
    simulator(cluster)
        .instances(subtype)
        .destroy(&instance.id, "terminate", &Default::default())
        .await
        .expect("it is destroyed");
}

fn has(instance: &Description, text: &str) -> bool {
    instance.properties.as_ref().is_some_and(|it| it.as_json().contains(text))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_socket_takes_other_kinds() {
    let cluster = Cluster::of(1).await;
    let spec = r#"{"kind": "pool", "metadata": {"name": "workers"}, "properties": {"plugin": "simulator/compute", "count": 2}}"#;
    let (spec, directory) = (model::Opaque::from_json(spec), spi::Directory::new(cluster.plugins_dir()));
    let controller = until("the socket is served", async || directory.find(&"group".into()).ok())
        .await
        .client()
        .controller("");
    assert_eq!(controller.change(&spec, false, true).await.expect("a plan").plan, ["create 2 instances"]);
    controller.change(&spec, false, false).await.expect("a commit");
    until("there are two", async || (instances(&cluster, "compute").await.len() == 2).then_some(())).await;
    let described = controller.describe(Some("pool/workers")).await.expect("a description");
    assert_eq!(described[0]["properties"]["count"], 2);
    controller.change(&spec, true, false).await.expect("a deletion");
    until("there is none", async || instances(&cluster, "compute").await.is_empty().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_apply_set_prunes_objects_together_with_the_groups_that_they_use() {
    let cluster = Cluster::of(1).await;
    let (old, new) =
        (format!("{}---\n{}", group("web", 1, "v1"), ingress::spec("web", "lb1", 80)), group("api", 1, "v1"));
    run(&cluster, 0, "apply - --applyset prod --wait", &old);
    assert!(
        run(&cluster, 2, "plan - --applyset prod --prune --detailed-exitcode", &new)
            .contains("ingress/web: Prune")
    );
    run(&cluster, 0, "apply - --applyset prod --prune --yes --wait", &new);
    assert_eq!(run(&cluster, 0, "get -o name", ""), "group/api\n");
}
