//! A rolling upgrade of three managers from each release, while a client of that release keeps writing.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;

use cluster_tests::{group, program, until};

use super::deployment::{Cli, Deployment};

/// Sets the variables `key-1`, `key-2`, … one after the other, and panics at the first write that fails.
struct Writer {
    acknowledged: Arc<AtomicU32>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Writer {
    fn start(cli: Cli) -> Self {
        let (acknowledged, stop) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, stopped) = (acknowledged.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            for n in (1..).take_while(|_| !stopped.load(Ordering::SeqCst)) {
                cli.succeeds(&format!("var set key-{n} {n}"));
                count.store(n, Ordering::SeqCst);
            }
        });
        Self { acknowledged, stop, thread }
    }

    async fn makes_progress(&self) {
        let goal = self.acknowledged.load(Ordering::SeqCst) + 10;
        until("ten more writes are acknowledged", async || {
            assert!(!self.thread.is_finished(), "a write failed");
            (self.acknowledged.load(Ordering::SeqCst) >= goal).then_some(())
        })
        .await;
    }

    /// Returns the number of acknowledged writes.
    fn stop(self) -> u32 {
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().expect("no write failed");
        self.acknowledged.load(Ordering::SeqCst)
    }
}

/// The program of a release, built from its commit.
fn released(version: &str) -> PathBuf {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/build-old-release");
    let output =
        Command::new(script).arg(version).stderr(Stdio::inherit()).output().expect("the script starts");
    assert!(output.status.success(), "{version} cannot be built");
    String::from_utf8_lossy(&output.stdout).trim().into()
}

/// A cluster under writes. Each step also adds a member, so that every leader has to reconcile.
struct Upgrade {
    deployment: Deployment,
    writer: Writer,
    size: usize,
}

impl Upgrade {
    async fn replace(&mut self, i: usize, program: &Path, version: &str) {
        self.deployment.stop_manager(i).await;
        self.start(i, program, version).await;
    }

    async fn start(&mut self, i: usize, program: &Path, version: &str) {
        self.deployment.start_manager(i, program, &[]);
        let status = format!("-H 127.0.0.1:{} status", self.deployment.ports[i].api);
        until("it serves", async || self.deployment.cli.run(&status).status.success().then_some(())).await;
        let is_back = |it: &serde_json::Value| it["name"] == format!("m{i}") && it["version"] == version;
        until("it reports its version", async || self.deployment.nodes().iter().any(is_back).then_some(()))
            .await;
        self.deployment.until_voters(3).await;
        self.keeps_working().await;
    }

    /// A transfer is an election, which a manager loses if it is slow at that moment. The command then says so.
    async fn transfer_leadership(&mut self, i: usize) {
        until("the transfer succeeds", async || {
            let output = self.deployment.cli.run(&format!("node transfer-leadership m{i}"));
            output.status.success().then_some(())
        })
        .await;
        assert_eq!(self.deployment.leader().await, i);
        self.keeps_working().await;
    }

    /// Kills manager `i` while it leads, and restarts it after its successor has acknowledged writes.
    async fn kill_as_leader(&mut self, i: usize, program: &Path, version: &str) {
        if self.deployment.leader().await != i {
            self.transfer_leadership(i).await;
        }
        self.deployment.kill_manager(i);
        self.writer.makes_progress().await;
        assert_ne!(self.deployment.leader().await, i);
        self.start(i, program, version).await;
    }

    async fn keeps_working(&mut self) {
        self.writer.makes_progress().await;
        self.size += 1;
        self.deployment.cli.succeeds(&format!("group scale web {} --wait", self.size));
        // Every manager serves the old client, whichever version leads.
        for address in self.deployment.cli.hosts.split(',') {
            self.deployment.cli.succeeds(&format!("-H {address} status"));
        }
    }

    fn feature_level(&self) -> Option<u64> {
        self.deployment.cli.json("status")["featureLevel"].as_u64()
    }
}

async fn upgrade_from(version: &str, level: u64) {
    let (old, new, current) = (released(version), program(), env!("CARGO_PKG_VERSION"));
    let deployment = Deployment::start(&old, 3).await;
    deployment.write("value", "planted");
    deployment.cli.succeeds("secret set image --file value");
    deployment.write("web.yaml", &group("web", 2, "\"secret://image\""));
    deployment.cli.succeeds("group commit --wait web.yaml");
    assert_eq!(deployment.leader().await, 0);
    let writer = Writer::start(deployment.cli.clone());
    let mut upgrade = Upgrade { deployment, writer, size: 2 };

    upgrade.replace(1, &new, current).await;
    upgrade.transfer_leadership(1).await;
    upgrade.transfer_leadership(0).await;
    // One manager of each version survives, so the winner needs a vote from the other version.
    upgrade.kill_as_leader(0, &old, version).await;
    // Only old managers survive.
    upgrade.kill_as_leader(1, &new, current).await;
    // Until the last manager is upgraded, one can return to the old release.
    upgrade.replace(1, &old, version).await;
    upgrade.replace(1, &new, current).await;
    upgrade.replace(2, &new, current).await;
    // Only new managers survive.
    upgrade.kill_as_leader(0, &old, version).await;
    upgrade.transfer_leadership(0).await;
    assert_eq!(upgrade.feature_level(), Some(level));
    upgrade.deployment.cli.succeeds("backup before.backup");
    upgrade.deployment.start_plugins(&new).await;
    upgrade.replace(0, &new, current).await;
    let newest = Some(model::command::LEVEL.into());
    until("the feature level rises", async || (upgrade.feature_level() == newest).then_some(())).await;
    upgrade.keeps_working().await;

    let Upgrade { deployment, writer, size } = upgrade;
    let acknowledged = writer.stop();
    let cli = deployment.cli.with_program(&new);
    cli.succeeds("backup --check before.backup");
    // Clients from 0.4.0 on can back up a cluster at any feature level.
    if level >= 3 {
        deployment.cli.succeeds("backup after.backup");
        cli.succeeds("backup --check after.backup");
    }
    let variables = cli.json("var ls");
    let variables = variables["items"].as_array().expect("a list");
    for n in 1..=acknowledged {
        let (key, value) = (format!("key-{n}"), n.to_string());
        assert!(variables.iter().any(|it| it["key"] == key && it["value"] == value), "{key} is lost");
    }
    let history = deployment.history();
    history.shows_nothing_twice();
    assert_eq!(history.made("web"), size, "no member was replaced");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the release from git: ./deploy/test upgrade"]
async fn three_managers_upgrade_from_0_2_0_under_writes() {
    upgrade_from("0.2.0", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the release from git: ./deploy/test upgrade"]
async fn three_managers_upgrade_from_0_3_0_under_writes() {
    upgrade_from("0.3.0", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the release from git: ./deploy/test upgrade"]
async fn three_managers_upgrade_from_0_4_0_under_writes() {
    upgrade_from("0.4.0", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the release from git: ./deploy/test upgrade"]
async fn three_managers_upgrade_from_0_5_0_under_writes() {
    upgrade_from("0.5.0", 4).await;
}
