//! The agent. Its machine is a directory, and the spec's files are in another.

use std::os::unix::fs::MetadataExt;

use super::*;

/// A cluster whose group `web` has one member with a running agent.
struct Scene {
    cluster: Cluster,
    agent: Machine,
    root: tempfile::TempDir,
}

fn spec_with_files(root: &std::path::Path, files: &[(&str, &str)]) -> String {
    let files =
        files.iter().map(|(name, text)| (root.join(name).display().to_string(), json!({"Content": text})));
    spec(&json!({"BootService": {"Agent": true, "Files": serde_json::Map::from_iter(files)}}))
}

fn start_agent(cluster: &Cluster) -> Machine {
    Machine::boot(cluster, "prepared", r#"exec "$INFRAKIT_BIN" agent run --state-dir "$INFRAKIT_BOOT_DIR""#)
}

impl Scene {
    async fn new(managers: usize, files: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let (cluster, user_data) = with_member_of(managers, &spec_with_files(root.path(), files)).await;
        assert!(Machine::boot(&cluster, "prepared", &user_data).succeeds().await);
        cluster.settles("web", 1).await;
        Self { agent: start_agent(&cluster), cluster, root }
    }

    async fn declare(&self, files: &[(&str, &str)]) {
        self.cluster.commit(&spec_with_files(self.root.path(), files)).await.expect("the spec is valid");
    }

    fn read(&self, name: &str) -> Option<String> {
        std::fs::read_to_string(self.root.path().join(name)).ok()
    }

    async fn gets(&self, name: &str, text: &str) {
        until(&format!("{name} has its text"), async || (self.read(name)? == text).then_some(())).await;
    }

    async fn members(&self) -> Vec<String> {
        let group = until("the group is described", async || self.cluster.describe("web").await).await;
        group.slots.into_iter().map(|slot| slot.instance).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_change_on_the_running_machine_also_after_a_leader_kill_and_a_new_authority() {
    let mut scene = Scene::new(3, &[("motd", "one"), ("password", "secret://db")]).await;
    assert_eq!(scene.read("password").as_deref(), Some(PASSWORD));
    assert_eq!(scene.root.path().join("password").metadata().unwrap().mode() & 0o777, 0o600);
    let members = scene.members().await;

    assert!(scene.cluster.run(&["secret", "set", "db"], b"another-password").status.success());
    scene.gets("password", "another-password").await;

    // The agent has to see the next authority, which is announced for a few seconds only. Its long poll is open by now.
    scene.cluster.expect(0, "ca rotate");
    scene.declare(&[("motd", "two")]).await;
    scene.gets("motd", "two").await;
    scene.cluster.settles("web", 1).await;
    assert_eq!(scene.read("password"), None);

    let leader = scene.cluster.leader().await;
    scene.cluster.kill(leader);
    scene.declare(&[("motd", "three")]).await;
    scene.gets("motd", "three").await;
    scene.cluster.settles("web", 1).await;
    assert_eq!(scene.members().await, members);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_step_is_rolled_back_and_stops_the_rollout_without_replacing_the_machine() {
    let scene = Scene::new(1, &[("motd", "one")]).await;
    let members = scene.members().await;
    std::fs::create_dir(scene.root.path().join("directory")).unwrap();
    scene.declare(&[("motd", "two"), ("directory", "text")]).await;
    shows(&scene.cluster, "events", "it is not a regular file").await;
    // The agent may be in a second attempt, which it rolls back too.
    scene.gets("motd", "one").await;

    std::fs::remove_dir(scene.root.path().join("directory")).unwrap();
    scene.cluster.expect(0, "rollout resume web");
    scene.gets("motd", "two").await;
    scene.cluster.settles("web", 1).await;
    assert_eq!(scene.members().await, members);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_waits_for_a_stopped_agent() {
    let mut scene = Scene::new(1, &[("motd", "one")]).await;
    let members = scene.members().await;
    drop(scene.agent);
    scene.agent = Machine::boot(&scene.cluster, "prepared", ":");
    scene.declare(&[("motd", "two")]).await;
    shows(&scene.cluster, "why web", "its agent").await;
    assert_eq!(scene.read("motd").as_deref(), Some("one"));

    scene.agent = start_agent(&scene.cluster);
    scene.gets("motd", "two").await;
    scene.cluster.settles("web", 1).await;
    assert_eq!(scene.members().await, members);
}
