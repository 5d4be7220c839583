//! Terraform keeps its state with the managers, by its `http` backend: whoever dies, nothing of it is lost, and one changes it at a time.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use cluster_tests::{Cluster, Process, free_ports, until, until_listening};
use serde_json::{Value, json};

/// Three managers, each with a mux at one of these ports.
async fn managers() -> (Cluster, Vec<u16>) {
    let mut cluster = Cluster::of(3).await;
    let ports = free_ports(3);
    for (i, port) in ports.iter().enumerate() {
        cluster.set_manager_arguments(&["--mux", &format!("127.0.0.1:{port}")]);
        cluster.kill(i);
        cluster.start(i);
        cluster.until_back(i).await;
    }
    (cluster, ports)
}

/// What has Terraform keep its state there.
fn backend(port: u16) -> Value {
    let address = format!("http://127.0.0.1:{port}/state/web");
    json!({"terraform": {"backend": {"http": {
        "address": address, "lock_address": address, "unlock_address": address
    }}}})
}

fn terraform(dir: &Path, words: &[&str]) -> Command {
    let mut command = Command::new("terraform");
    command.args(words).current_dir(dir).env("CHECKPOINT_DISABLE", "1").env("TF_IN_AUTOMATION", "1");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[track_caller]
fn done(dir: &Path, words: &[&str]) -> String {
    let output = terraform(dir, words).output().expect("terraform runs");
    assert!(output.status.success(), "{words:?}: {}", text(&output));
    text(&output)
}

/// The only state, as `tfstate ls` shows it.
fn listed(cluster: &Cluster) -> Option<Value> {
    let output = cluster.run(&["tfstate", "ls", "-o", "json"], b"");
    let listed: Value = serde_json::from_slice(&output.stdout).ok()?;
    listed["items"].get(0).cloned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn a_state_outlives_the_leader_and_one_terraform_changes_it_at_a_time() {
    let (mut cluster, ports) = managers().await;
    let dir = cluster.path().join("terraform");
    std::fs::create_dir(&dir).expect("a directory");
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    let began = dir.join("began");
    let slow = |name: &str| {
        let command = format!("touch {} && sleep 4", began.display());
        json!({name: {"provisioner": [{"local-exec": {"command": command}}]}})
    };
    let write = |resources: Value| {
        let mut whole = backend(ports[other]);
        whole["resource"] = json!({"terraform_data": resources});
        std::fs::write(dir.join("main.tf.json"), whole.to_string()).expect("a file");
    };
    write(slow("one"));
    done(&dir, &["init"]);
    // The leader dies while Terraform is at work, and is no part of its way to the state.
    let applying = terraform(&dir, &["apply", "-auto-approve"]).spawn().expect("terraform runs");
    until("it is being made", async || began.exists().then_some(())).await;
    cluster.kill(leader);
    let applied = applying.wait_with_output().expect("it ends");
    assert!(applied.status.success(), "{}", text(&applied));
    let kept = until("somebody leads", async || listed(&cluster)).await;
    assert!(kept["lock"].is_null(), "{kept}");
    let got = cluster.run(&["tfstate", "get", "web"], b"");
    assert!(text(&got).contains("terraform_data"), "{}", text(&got));

    // One that is killed leaves its lock, and whoever comes is told whose that is.
    std::fs::remove_file(&began).expect("it was made");
    write(json!({"one": {}, "two": slow("two")["two"]}));
    let mut killed = terraform(&dir, &["apply", "-auto-approve"]).spawn().expect("terraform runs");
    until("it is being made", async || began.exists().then_some(())).await;
    killed.kill().expect("it runs");
    killed.wait().expect("it has ended");
    let refused = terraform(&dir, &["plan", "-no-color"]).output().expect("terraform runs");
    let kept = listed(&cluster).expect("it is there");
    assert_eq!(kept["lock"]["operation"], "OperationTypeApply", "{kept}");
    let id = kept["lock"]["id"].as_str().expect("it is locked");
    assert!(text(&refused).contains(id), "{}", text(&refused));
    let refused = terraform(&dir, &["force-unlock", "-force", id]).output().expect("terraform runs");
    assert!(!refused.status.success(), "it does not say whose lock it means");
    let unlocked = cluster.run(&["tfstate", "unlock", "web", id], b"");
    assert!(unlocked.status.success(), "{}", text(&unlocked));
    done(&dir, &["plan"]);
}

/// Whether a `terraform plan` runs in this directory.
fn is_planning(dir: &Path) -> bool {
    std::fs::read_dir("/proc").expect("Linux has it").flatten().any(|it| {
        let words = std::fs::read(it.path().join("cmdline")).unwrap_or_default();
        let plans = words.split(|byte| *byte == 0).nth(1) == Some(b"plan");
        plans && std::fs::read_link(it.path().join("cwd")).is_ok_and(|cwd| cwd == dir)
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn the_plugin_makes_machines_whose_state_the_managers_keep() {
    let (mut cluster, ports) = managers().await;
    let dir = cluster.path().join("terraform");
    std::fs::create_dir(&dir).expect("a directory");
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    std::fs::write(dir.join("backend.tf.json"), backend(ports[other]).to_string()).expect("a file");
    let (plugins, log) = (cluster.plugins_dir().display().to_string(), cluster.path().join("terraform.log"));
    let option = format!("dir={}", dir.display());
    let words = ["plugin", "start", "terraform", "--plugins-dir", &plugins, "--set", &option];
    let mut plugin = Process::start(&words, &log);
    until_listening(&cluster.plugins_dir().join("terraform")).await;
    let group = |size: u32| {
        format!(
            "kind: group\nmetadata: {{name: web}}\nproperties:\n  Allocation: {{Size: {size}}}\n  \
             Instance: {{Plugin: terraform, Properties: {{resource: {{terraform_data: {{machine: {{}}}}}}}}}}\n  \
             Flavor: {{Plugin: vanilla}}\n"
        )
    };
    until("it is accepted", async || cluster.commit(&group(2)).await.ok()).await;
    cluster.settles("web", 2).await;
    cluster.kill(leader);
    until("it is accepted", async || cluster.commit(&group(4)).await.ok()).await;
    cluster.settles("web", 4).await;
    let kept = listed(&cluster).expect("it is there");
    assert!(kept["versions"].as_array().is_some_and(|it| !it.is_empty()), "{kept}");
    assert!(!dir.join("terraform.tfstate").exists(), "nothing of it is here");
    // A plugin that dies takes a plan with it, which must leave no lock.
    cluster.commit(&group(5)).await.expect("it is accepted");
    until("Terraform plans", async || is_planning(&dir).then_some(())).await;
    plugin.kill();
    let _plugin = Process::start(&words, &log);
    cluster.settles("web", 5).await;
    tokio::time::timeout(Duration::from_secs(60), async {
        cluster.commit(&group(0)).await.expect("it is accepted");
        cluster.settles("web", 0).await;
    })
    .await
    .expect("they are gone");
}
