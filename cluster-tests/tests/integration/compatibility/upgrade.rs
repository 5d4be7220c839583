//! The upgrades of three managers that `docs/upgrading.md` promises. From 0.3.0 on, one manager is replaced at a time while a
//! client of the old release keeps writing. From 0.2.0, all managers are stopped first.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;

use cluster_tests::{group, program, until};
use model::command::{LEVEL, MIN_CONTROLLER_LEVEL};

use super::deployment::{Cli, Deployment};

const CURRENT: &str = env!("CARGO_PKG_VERSION");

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

fn write_spec(deployment: &Deployment, size: usize) {
    let size = size.try_into().expect("a small size");
    deployment.write("web.yaml", &group("web", size, "\"secret://image\""));
}

/// Three managers of a release, with a group of two members. `m0` leads.
async fn deploy(release: &Path) -> Deployment {
    let deployment = Deployment::start(release, 3).await;
    deployment.write("value", "planted");
    deployment.cli.succeeds("secret set image --file value");
    write_spec(&deployment, 2);
    deployment.cli.succeeds("group commit --wait web.yaml");
    assert_eq!(deployment.leader().await, 0);
    deployment
}

async fn feature_level(cli: &Cli) -> u64 {
    until("the status has a feature level", async || cli.json("status")["featureLevel"].as_u64()).await
}

async fn until_newest_level(cli: &Cli) {
    until("the feature level rises", async || (feature_level(cli).await == u64::from(LEVEL)).then_some(()))
        .await;
}

/// Checks that the leader refuses to scale, and that the group shows the remedy.
fn assert_awaits_upgrade(cli: &Cli) {
    let scaled = cli.run("group scale web 100");
    assert!(String::from_utf8_lossy(&scaled.stderr).contains("upgrade all managers"), "{scaled:?}");
    assert!(!scaled.status.success(), "{scaled:?}");
    let described = cli.run("group describe web");
    assert!(
        String::from_utf8_lossy(&described.stdout).contains("upgrade the other managers"),
        "{described:?}"
    );
}

/// Checks with the new client that every acknowledged write is there, and that each of `size` members was created once.
fn assert_nothing_lost(deployment: &Deployment, acknowledged: u32, size: usize) {
    let cli = deployment.cli.with_program(&program());
    cli.succeeds("backup --check before.backup");
    let variables = cli.json("var ls");
    let variables = variables["items"].as_array().expect("a list");
    for n in 1..=acknowledged {
        let key = format!("key-{n}");
        let value = n.to_string();
        assert!(variables.iter().any(|it| it["key"] == key && it["value"] == value), "{key} is lost");
    }
    let history = deployment.history();
    history.shows_nothing_twice();
    assert_eq!(history.made("web"), size, "no member was replaced");
    assert!(history.0.iter().all(|it| it.call != "destroy"), "no member was destroyed: {history:#?}");
}

/// A cluster under writes. Each step also adds a member, so that every leader has to reconcile, or to wait.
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
        let host = self.deployment.cli.hosts.split(',').nth(i).expect("each manager has an address");
        let status = format!("-H {host} status");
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
        if self.controllers_wait().await {
            self.accepts_a_spec_and_waits().await;
        } else {
            self.deployment.cli.succeeds(&format!("group scale web {} --wait", self.size));
        }
        // Every manager serves the old client, whichever version leads.
        for address in self.deployment.cli.hosts.split(',') {
            self.deployment.cli.succeeds(&format!("-H {address} status"));
        }
    }

    /// Whether the new release leads a cluster whose feature level is too low for its controllers.
    async fn controllers_wait(&self) -> bool {
        let leader = format!("m{}", self.deployment.leader().await);
        let is_new_leader = |it: &serde_json::Value| it["name"] == leader && it["version"] == CURRENT;
        feature_level(&self.deployment.cli).await < u64::from(MIN_CONTROLLER_LEVEL)
            && self.deployment.nodes().iter().any(is_new_leader)
    }

    /// The new member is created later: by an old leader, or after the last manager is upgraded.
    async fn accepts_a_spec_and_waits(&self) {
        let created = self.deployment.history().made("web");
        write_spec(&self.deployment, self.size);
        self.deployment.cli.succeeds("group commit web.yaml");
        assert_awaits_upgrade(&self.deployment.cli);
        self.writer.makes_progress().await;
        assert_eq!(self.deployment.history().made("web"), created);
    }
}

async fn upgrade_from(version: &str, level: u64) {
    let old = released(version);
    let new = program();
    let mut deployment = deploy(&old).await;
    // A client before 0.4.0 does not find an upgraded manager's socket by the manager's address.
    if level < 3 {
        deployment.cli.hosts = [0, 1, 2].map(|i| deployment.path(&format!("m{i}/manager.sock"))).join(",");
    }
    let writer = Writer::start(deployment.cli.clone());
    let mut upgrade = Upgrade { deployment, writer, size: 2 };

    upgrade.replace(1, &new, CURRENT).await;
    upgrade.transfer_leadership(1).await;
    upgrade.transfer_leadership(0).await;
    // One manager of each version survives, so the winner needs a vote from the other version.
    upgrade.kill_as_leader(0, &old, version).await;
    // Only old managers survive.
    upgrade.kill_as_leader(1, &new, CURRENT).await;
    // Until the last manager is upgraded, one can return to the old release.
    upgrade.replace(1, &old, version).await;
    upgrade.replace(1, &new, CURRENT).await;
    upgrade.replace(2, &new, CURRENT).await;
    // Only new managers survive.
    upgrade.kill_as_leader(0, &old, version).await;
    upgrade.transfer_leadership(0).await;
    assert_eq!(feature_level(&upgrade.deployment.cli).await, level);
    upgrade.deployment.cli.succeeds("backup before.backup");
    upgrade.deployment.start_plugins(&new).await;
    upgrade.replace(0, &new, CURRENT).await;
    until_newest_level(&upgrade.deployment.cli).await;
    upgrade.keeps_working().await;

    let Upgrade { deployment, writer, size } = upgrade;
    let acknowledged = writer.stop();
    // Clients from 0.4.0 on can back up a cluster at any feature level.
    if level >= 3 {
        deployment.cli.succeeds("backup after.backup");
        deployment.cli.with_program(&new).succeeds("backup --check after.backup");
    }
    assert_nothing_lost(&deployment, acknowledged, size);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the release from git: ./deploy/test upgrade"]
async fn three_managers_upgrade_from_0_2_0_after_all_are_stopped() {
    let new = program();
    let mut deployment = deploy(&released("0.2.0")).await;
    deployment.cli.succeeds("backup before.backup");
    let writer = Writer::start(deployment.cli.clone());
    writer.makes_progress().await;
    let acknowledged = writer.stop();
    for i in 0..3 {
        deployment.kill_manager(i);
    }
    deployment.start_plugins(&new).await;
    deployment.cli = deployment.cli.with_program(&new);

    // A majority serves, but the controllers wait for the last manager.
    deployment.start_manager(0, &new, &[]);
    deployment.start_manager(1, &new, &[]);
    deployment.until_voters(2).await;
    deployment.leader().await;
    assert_awaits_upgrade(&deployment.cli);
    assert_eq!(feature_level(&deployment.cli).await, 1);

    deployment.start_manager(2, &new, &[]);
    until_newest_level(&deployment.cli).await;
    deployment.cli.succeeds("group scale web 3 --wait");
    assert_nothing_lost(&deployment, acknowledged, 3);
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
