//! An idle cluster of 0.4.0 with every kind of object is unchanged after an upgrade. `fixtures/0.4.0/make` describes the data.

use std::path::Path;

use cluster_tests::{Cluster, History, Options, Process, until};
use serde_json::Value;
use spi::Instances;
use tempfile::TempDir;

use super::old_data::{fixtures, restore, unpack};

const RELEASE: &str = "0.4.0";

/// Whether `new` has everything that `old` has. A later release may add keys and list entries.
fn includes(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(key, old)| new.get(key).is_some_and(|new| includes(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            old.iter().all(|old| new.iter().any(|new| includes(new, old)))
        }
        _ => new == old,
    }
}

fn read(dir: &Path, name: &str) -> String {
    std::fs::read_to_string(dir.join(name)).expect(name)
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

/// The current program on the data of a fixture.
struct UpgradedCluster {
    _kubernetes: Process,
    cluster: Cluster,
    /// The length of the simulator's history in the fixture.
    old_calls: usize,
}

impl UpgradedCluster {
    async fn start(dir: TempDir) -> Self {
        let old_calls = History::read(&dir.path().join("lab")).0.len();
        let plugins = dir.path().join("plugins").display().to_string();
        let args = ["plugin", "start", "kubernetes", "--plugins-dir", &plugins];
        let kubernetes = Process::start(&args, &dir.path().join("kubernetes.log"));
        let store = format!("dir={}", dir.path().join("instances").display());
        let options = Options { simulator: vec!["--set".into(), store], ..Options::default() };
        Self { _kubernetes: kubernetes, cluster: Cluster::on(dir, options).await, old_calls }
    }

    #[track_caller]
    fn run(&self, line: &str, input: &str) -> String {
        let output = self.cluster.run(&Vec::from_iter(line.split(' ')), input.as_bytes());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn json(&self, line: &str) -> Value {
        parse(&self.run(&format!("-o json {line}"), ""))
    }

    /// What the simulator has done since the upgrade, as `CALL GROUP`.
    fn changes(&self) -> Vec<String> {
        let calls = self.cluster.history().0.into_iter().skip(self.old_calls);
        calls
            .filter(|it| it.call != "provision-asked")
            .map(|it| format!("{} {}", it.call, it.group))
            .collect()
    }

    async fn until_idle(&self) {
        // A simulated machine never runs kubeadm, so the control plane cannot converge.
        let is_idle = |it: &Value| it["state"] == "Converged" || it["name"] == "group/control-plane";
        until("all objects converge", async || {
            self.json("get")["items"].as_array()?.iter().all(is_idle).then_some(())
        })
        .await;
        until("the Kubernetes flavor checks its machine", async || {
            self.json("group describe control-plane").to_string().contains("kubeadm init").then_some(())
        })
        .await;
    }

    fn assert_state_is_unchanged(&self) {
        let outputs = read(self.cluster.path(), "outputs");
        let mut lines = outputs.lines();
        while let Some(command) = lines.next() {
            let (old, new) = (parse(lines.next().expect("the command's output")), self.json(command));
            assert!(includes(&new, &old), "{command}\nbefore: {old}\nafter: {new}");
        }
        let stack = read(&fixtures(RELEASE), "objects/stack.yaml");
        self.run("plan - --applyset prod --prune --detailed-exitcode", &stack);
        // The flavor can read the certificate authority and the record that it stored.
        let old = parse(&read(self.cluster.path(), "kubeconfig"));
        let new = parse(&self.run("kubeconfig control-plane", ""));
        assert!(includes(&new["clusters"], &old["clusters"]), "before: {old}\nafter: {new}");
    }

    /// Each member of the group `keys` has the values of all secrets. The old release created one of the two members.
    async fn assert_secrets_are_unchanged(&self) {
        let tags = [(model::tags::GROUP.to_owned(), "keys".to_owned())].into_iter().collect();
        let members = self.cluster.simulator().describe(&tags, true).await.expect("a listing");
        let values: Vec<Value> = members
            .iter()
            .map(|it| parse(it.properties.as_ref().expect("properties").as_json())["Properties"].take())
            .collect();
        assert_eq!(values.len(), 2);
        for key in ["image", "ca", "etcd-ca", "front-proxy-ca", "service-account", "state"] {
            assert!(values[0][key].is_string(), "{key}: {values:?}");
            assert_eq!(values[0][key], values[1][key], "{key}");
        }
    }
}

/// `grow` is the command that adds a member to the group `keys`, given `file` as its input.
async fn survives_the_upgrade(dir: TempDir, grow: &str, file: &str) {
    let mut upgraded = UpgradedCluster::start(dir).await;
    until("the feature level rises", async || {
        (upgraded.json("status")["featureLevel"] == model::command::LEVEL).then_some(())
    })
    .await;
    upgraded.until_idle().await;
    upgraded.assert_state_is_unchanged();
    assert_eq!(upgraded.changes(), Vec::<String>::new());

    upgraded.run(grow, &read(upgraded.cluster.path(), file));
    upgraded.cluster.settles("keys", 2).await;
    upgraded.assert_secrets_are_unchanged().await;

    // The data directory now has entries of both releases.
    upgraded.cluster.kill(0);
    upgraded.cluster.start(0);
    upgraded.cluster.settles("keys", 2).await;

    // The autoscaler starts the two instances of its warm pool, and creates none.
    let autoscaler = "kind: autoscaler\nmetadata: {name: batch}\nproperties: {Groups: [batch], Min: 3, Max: 3, WarmPool: 2}\n";
    upgraded.run("apply - --applyset prod", autoscaler);
    upgraded.cluster.settles("batch", 3).await;
    upgraded.until_idle().await;
    assert_eq!(upgraded.changes(), ["provision keys", "start batch", "start batch"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_0_4_0_keeps_all_objects_and_accepts_a_saved_plan() {
    survives_the_upgrade(unpack(RELEASE, "objects/log"), "apply --plan -", "grow.plan").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_0_4_0_keeps_all_objects_and_accepts_a_saved_plan() {
    survives_the_upgrade(unpack(RELEASE, "objects/snapshot"), "apply --plan -", "grow.plan").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_0_4_0_keeps_all_objects() {
    let dir = unpack(RELEASE, "objects/backup");
    restore(dir.path());
    // A restore starts a new lineage, in which earlier plans are invalid.
    survives_the_upgrade(dir, "apply -", "grow.yaml").await;
}
