//! The cloud plugins, against clouds on loopback addresses. `cluster-tests/clouds` has those clouds.

mod aws;
mod openstack;

use std::time::Duration;

use cluster_tests::{Cloud, Cluster, within};
use model::Opaque;
use model::plugin::PluginClass;
use serde_json::Value;
use spi::conformance;

/// Nova on a busy machine needs more than the usual minute.
const DEADLINE: Duration = Duration::from_secs(180);

fn client(directory: &std::path::Path, plugin: &str) -> spi::Client {
    spi::Directory::new(directory).find(&plugin.into()).expect("it runs").client()
}

fn opaque(properties: &Value) -> Opaque {
    Opaque::from_json(properties.to_string())
}

async fn assert_conforms(client: &spi::Client, subtype: &str, properties: &Value, class: PluginClass) {
    let report = conformance::instances(client, subtype, &opaque(properties)).await;
    assert!(report.passed() && report.class == Some(class), "{subtype}:\n{report}");
}

/// Runs a command with a spec as its input. Returns whether it succeeded, and all its output.
fn run(cluster: &Cluster, line: &str, spec: &Value) -> (bool, String) {
    let output = cluster.run(&line.split(' ').collect::<Vec<_>>(), spec.to_string().as_bytes());
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn apply_and_wait(cluster: &Cluster, spec: &Value) {
    let (succeeded, output) = run(cluster, "apply --wait --timeout 3m -", spec);
    assert!(succeeded, "{output}");
}

/// Asserts that `plan` and `apply` refuse a spec with all these words.
#[track_caller]
fn assert_refused(cluster: &Cluster, spec: &Value, words: &[&str]) {
    for command in ["plan -", "apply -"] {
        let (succeeded, output) = run(cluster, command, spec);
        assert!(!succeeded && words.iter().all(|it| output.contains(it)), "{command}: {words:?}\n{output}");
    }
}

async fn until_why_says(cluster: &Cluster, group: &str, words: &str) {
    let says = async || run(cluster, &format!("why {group}"), &Value::Null).1.contains(words).then_some(());
    within(DEADLINE, &format!("`why {group}` says {words}"), says).await;
}

async fn until_living(cloud: &Cloud, count: usize) {
    let has_them = async || {
        tokio::time::sleep(Duration::from_millis(300)).await;
        (cloud.living().await.len() == count).then_some(())
    };
    within(DEADLINE, &format!("the cloud has {count} instances"), has_them).await;
}
