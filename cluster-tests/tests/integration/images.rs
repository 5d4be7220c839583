//! Boot images with real managers and the qemu plugin. The groups are empty, so QEMU itself is not needed.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use cluster_tests::{Cluster, Process, Surroundings, free_ports, until, until_listening};
use spi::http::{self, Trust};
use tempfile::TempDir;

/// Writes the files of a build. They look old, so that the plugin does not wait for them to settle.
fn build(dir: &Path, version: &str) {
    for (name, content) in [("os-kernel", "kernel"), ("os-cmdline", "quiet"), ("os-initrd.img", version)] {
        if std::fs::read_to_string(dir.join(name)).is_ok_and(|it| it == content) {
            continue;
        }
        let next = dir.join("next");
        std::fs::write(&next, content).expect("a file");
        std::fs::File::open(&next).and_then(|it| it.set_modified(SystemTime::UNIX_EPOCH)).expect("it exists");
        std::fs::rename(next, dir.join(name)).expect("it exists");
    }
}

async fn start_qemu_plugin(cluster: &Cluster) -> Process {
    let (plugins, dir) =
        (cluster.plugins_dir().display().to_string(), format!("dir={}/machines", cluster.path().display()));
    let words = ["plugin", "start", "qemu", "--plugins-dir", &plugins, "--set", &dir];
    let process = Process::start(&words, &cluster.path().join("qemu.log"));
    until_listening(&cluster.plugins_dir().join("qemu")).await;
    process
}

/// Writes the spec of a group, and returns its path.
fn spec(cluster: &Cluster, name: &str, properties: &str) -> String {
    let (path, properties) =
        (cluster.path().join(name), properties.replace("DIR", &cluster.path().display().to_string()));
    let text = format!(
        "kind: group\nmetadata: {{name: {name}}}\nproperties:\n  Allocation: {{Size: 0}}\n  \
         Instance: {{Plugin: qemu, Properties: {properties}}}\n  Flavor: {{Plugin: vanilla}}\n"
    );
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

async fn revision(cluster: &Cluster, group: &str) -> u64 {
    until("the group is described", async || cluster.describe(group).await).await.revision
}

/// Waits for a revision, and returns its configuration hash.
async fn hash_at(cluster: &Cluster, group: &str, revision: u64) -> String {
    let has_it = async || cluster.describe(group).await.filter(|it| it.revision == revision);
    until(&format!("{group} has revision {revision}"), has_it).await.config_hash
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_is_a_new_revision_and_a_rollback_returns_to_its_own_image() {
    let cluster = Cluster::of(1).await;
    let _plugin = start_qemu_plugin(&cluster).await;
    let pinned = spec(&cluster, "pinned", "{boot: {prefix: DIR/os}}");
    let plain = spec(&cluster, "plain", "{kernel: DIR/os-kernel, initrd: DIR/os-initrd.img}");
    let (_, error) = cluster.expect(65, &format!("apply {pinned}"));
    assert!(
        error.contains("boot.prefix") && error.contains("os-kernel does not exist; build the image"),
        "{error}"
    );

    build(cluster.path(), "1");
    cluster.expect(0, &format!("apply {pinned} {plain}"));
    let first = hash_at(&cluster, "pinned", 1).await;
    cluster.expect(0, &format!("apply {pinned}"));
    build(cluster.path(), "2");
    cluster.expect(0, &format!("apply {plain}"));
    assert_eq!((revision(&cluster, "pinned").await, revision(&cluster, "plain").await), (1, 1));
    let (out, err) = cluster.expect(0, &format!("plan {pinned}"));
    assert!(format!("{out}{err}").contains("digest now resolves to \"sha256:"), "{out}{err}");
    cluster.expect(0, &format!("apply {pinned}"));
    assert_ne!(hash_at(&cluster, "pinned", 2).await, first);

    std::fs::remove_file(cluster.path().join("os-initrd.img")).expect("it exists");
    cluster.expect(0, "rollout undo pinned --to-revision 1");
    assert_eq!(hash_at(&cluster, "pinned", 3).await, first);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_watch_follows_rebuilds_but_no_leader_repeats_a_rolled_back_image() {
    let mut cluster = Cluster::of(3).await;
    let _plugin = start_qemu_plugin(&cluster).await;
    build(cluster.path(), "1");
    let watched = spec(&cluster, "watched", "{boot: {prefix: DIR/os, watch: true}}");
    let paused = spec(&cluster, "paused", "{boot: {prefix: DIR/os, watch: true}}");
    let manual = spec(&cluster, "manual", "{boot: {prefix: DIR/os}}");
    cluster.expect(0, &format!("apply {watched} {paused} {manual}"));
    cluster.expect(0, "group pause paused");
    let first = hash_at(&cluster, "watched", 1).await;

    build(cluster.path(), "2");
    assert_ne!(hash_at(&cluster, "watched", 2).await, first);
    cluster.expect(0, &format!("apply {watched}"));
    assert_eq!(revision(&cluster, "watched").await, 2, "the watch stores what a commit would store");
    cluster.expect(0, "rollout undo watched --to-revision 1");
    let variable = ["var", "get", "infrakit.rolled-back-images/watched"];
    until("the rollback is recorded", async || cluster.run(&variable, b"").status.success().then_some(()))
        .await;
    // These push the rolled-back revision out of the history.
    for _ in 0..10 {
        cluster.expect(0, "rollout restart watched");
    }

    let former = cluster.leader().await;
    cluster.kill(former);
    let has_refused = |i: usize| i != former && cluster.manager(i).log().contains("was rolled back");
    until("the next leader refuses the image", async || (0..3).any(has_refused).then_some(())).await;
    assert_eq!(hash_at(&cluster, "watched", 13).await, first);
    assert_eq!(hash_at(&cluster, "paused", 1).await, first);

    build(cluster.path(), "3");
    cluster.expect(0, "group resume paused");
    assert_eq!(hash_at(&cluster, "watched", 14).await, hash_at(&cluster, "paused", 2).await);
    assert_eq!(revision(&cluster, "manual").await, 1);
    cluster.expect(0, "group destroy watched --yes");
    until("the record is removed", async || {
        (cluster.run(&variable, b"").status.code() == Some(4)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn remoteboot_serves_an_image_to_any_machine() {
    let dir = TempDir::new().expect("a directory");
    build(dir.path(), "abcd");
    let [kernel, initrd] = ["os-kernel", "os-initrd.img"].map(|it| dir.path().join(it).display().to_string());
    let port = free_ports(1)[0].to_string();
    let words =
        ["x", "remoteboot", "--enableHTTP", "--addressHTTP", "127.0.0.1", "--port", &port, &kernel, &initrd];
    let mut refused =
        Process::start(&[&words[..], &["a || shell"]].concat(), &dir.path().join("refused.log"));
    assert_eq!(until("it exits", async || refused.ended()).await, 65, "{}", refused.log());

    // A killed server leaves its temporary directory behind.
    let environment = vec![("TMPDIR".to_owned(), dir.path().display().to_string())];
    let surroundings = Surroundings { environment, ..Surroundings::default() };
    let server = Process::start_in(
        &surroundings,
        &[&words[..], &["console=ttyS0"]].concat(),
        &dir.path().join("server.log"),
    );
    until("it serves", async || server.log().contains("/boot.ipxe").then_some(())).await;
    let get = async |path: &str| {
        let url = format!("http://127.0.0.1:{port}/{path}");
        let response =
            http::get(&url, Trust::System, 1000, Duration::from_secs(10)).await.expect("a response");
        String::from_utf8_lossy(&response.body).into_owned()
    };
    assert!(get("infrakit.ipxe").await.contains("chain ${netX/mac:hexhyp}.ipxe"));
    let script = get("52-54-00-00-00-07.ipxe").await;
    assert!(script.contains("/kernel initrd=initrd console=ttyS0\n"), "{script}");
    assert_eq!(
        get(script.lines().find_map(|it| it.strip_prefix("initrd ")).expect("an initrd")).await,
        "abcd"
    );
}

/// LinuxKit cannot be installed where the tests run, so this checks only how the playbook calls it.
#[test]
fn the_playbook_calls_linuxkit_if_it_is_installed() {
    let home = TempDir::new().expect("a directory");
    let linuxkit = home.path().join("linuxkit");
    std::fs::write(&linuxkit, "#!/bin/sh\necho \"$*\" > arguments\n").expect("a file");
    std::fs::set_permissions(&linuxkit, PermissionsExt::from_mode(0o755)).expect("it exists");
    let playbook = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/linuxkit");
    let key = "ssh-ed25519 AAAA it's \"$(mine)\"";
    for words in [&["add", "os", playbook][..], &["run", "os", "build", "--dir", "a b", "--key", key]] {
        let mut command = std::process::Command::new(cluster_tests::program());
        command.arg("playbook").args(words).current_dir(home.path()).env("INFRAKIT_HOME", home.path());
        let output = command
            .env("PATH", format!("{}:/usr/bin:/bin", home.path().display()))
            .output()
            .expect("it starts");
        assert!(output.status.success(), "{output:?}");
    }
    let read = |name: &str| std::fs::read_to_string(home.path().join("a b").join(name)).expect(name);
    assert_eq!(read("arguments"), "build --format kernel+initrd --name os --dir . os.yml\n");
    assert_eq!(read("key").trim_end(), key);
    assert!(read("os.yml").contains("source: key"));
}
