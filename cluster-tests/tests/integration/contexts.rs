//! Saved contexts follow the managers' addresses.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;

use api::proto::MemberRole;
use cluster_tests::{Cluster, Process, Surroundings, group, program, until};
use model::Role;
use serde_json::{Value, json};

/// A user with the context `default`, who has none of the managers' local sockets.
struct Laptop(tempfile::TempDir);

impl Laptop {
    async fn log_in(cluster: &Cluster, address: &str) -> Self {
        let laptop = Self(tempfile::tempdir().unwrap());
        let token = cluster.token(Role::Viewer, true, None).await.unwrap().expose();
        laptop.expect(0, &format!("login {address} --name ann --token {token}"));
        laptop
    }

    fn environment(&self) -> Vec<(String, String)> {
        ["XDG_CONFIG_HOME", "INFRAKIT_PLUGINS_DIR", "INFRAKIT_RUNTIME_DIR"]
            .map(|it| (it.to_owned(), self.0.path().display().to_string()))
            .into()
    }

    /// Returns all output.
    #[track_caller]
    fn expect(&self, code: i32, line: &str) -> String {
        let output = Command::new(program())
            .args(line.split(' '))
            .envs(self.environment())
            .env_remove("INFRAKIT_HOST")
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}\n{text}");
        text
    }

    fn file(&self) -> PathBuf {
        self.0.path().join("infrakit/contexts/default.json")
    }

    fn saved(&self) -> Value {
        serde_json::from_slice(&std::fs::read(self.file()).unwrap()).unwrap()
    }

    fn edit(&self, change: impl FnOnce(&mut Value)) {
        let mut context = self.saved();
        change(&mut context);
        std::fs::write(self.file(), context.to_string()).unwrap();
    }

    fn knows(&self, addresses: &[String]) -> Option<()> {
        (self.saved()["discovered"]["managers"] == json!(addresses)).then_some(())
    }

    /// On a busy machine, one command may end before the addresses arrive.
    async fn runs_until_it_knows(&self, addresses: &[String]) {
        until("a command saves the addresses", async || {
            self.expect(0, "group ls");
            self.knows(addresses)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn contexts_and_running_commands_outlive_every_manager_that_they_began_with() {
    let mut cluster = Cluster::of(1).await;
    let name = cluster.address(0).replace("127.0.0.1", "localhost");
    let daily = Laptop::log_in(&cluster, &name).await;
    let watching = Laptop::log_in(&cluster, &name).await;
    let off = Laptop::log_in(&cluster, &name).await;
    let surroundings = Surroundings { environment: watching.environment(), ..Default::default() };
    let events = Process::start_in(&surroundings, &["events", "--follow"], &cluster.path().join("events"));
    until("the command has connected", async || events.log().contains("ann").then_some(())).await;

    cluster.add();
    cluster.add();
    cluster.until_voters(3).await;
    let all = Vec::from_iter(cluster.status().await.unwrap().nodes.into_iter().map(|it| it.address));
    daily.runs_until_it_knows(&all).await;
    until("the running command saves the addresses", async || watching.knows(&all)).await;
    until("the first manager is removed", async || {
        let _ = cluster.set_member_role(&["m1"], MemberRole::Removed, true).await;
        cluster.status().await.filter(|it| it.nodes.len() == 2)
    })
    .await;
    cluster.kill(0);

    daily.runs_until_it_knows(&all[1..]).await;
    assert_eq!(daily.saved()["managers"], name);
    assert!(!daily.expect(0, "ui --no-open").contains(&name));
    cluster.commit(&group("afterwards", 0, "a")).await.unwrap();
    until("the running command continues", async || events.log().contains("afterwards").then_some(())).await;

    assert!(off.expect(1, "doctor").contains("context update default"));
    let (error, before) = (off.expect(8, "group ls"), off.saved());
    assert!(
        error.contains("`infrakit context update default HOST:PORT`") && error.lines().count() == 3,
        "{error}"
    );
    off.expect(0, &format!("context update default {}", all[1]));
    assert!(off.knows(&all[1..]).is_some() && off.expect(0, "group ls").contains("afterwards"));
    assert_eq!(off.saved()["managers"], format!("{},{name}", all[1]));
    assert_eq!(off.saved()["credentials"], before["credentials"]);
    off.expect(0, &format!("context update default {} --replace", all[2]));
    assert_eq!(off.saved()["managers"], all[2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_at_an_old_address_is_neither_used_nor_saved() {
    let (ours, other) = tokio::join!(Cluster::of(1), Cluster::of(1));
    ours.commit(&group("ours", 0, "a")).await.unwrap();
    let (laptop, foreign) = (Laptop::log_in(&ours, &ours.address(0)).await, other.address(0));
    let outdated = json!({"managers": [foreign], "last_used": foreign});
    laptop.edit(|it| it["discovered"] = outdated.clone());
    assert!(laptop.expect(0, "group ls").contains("ours"));
    laptop.runs_until_it_knows(&[ours.address(0)]).await;

    // This user could reach the other cluster's local socket.
    laptop.edit(|it| it["discovered"] = outdated);
    laptop.edit(|it| it["managers"] = json!(format!("127.0.0.1:{}", cluster_tests::free_ports(1)[0])));
    let (before, config) = (laptop.saved(), laptop.0.path().to_str().unwrap());
    for args in [&["group", "ls"][..], &["context", "update", "default", &foreign]] {
        let output = other.run_in(&[("XDG_CONFIG_HOME", config), ("INFRAKIT_HOST", "")], args, b"");
        assert_eq!(output.status.code(), Some(7), "{output:?}");
    }
    assert!(laptop.expect(7, "group ls").contains("context update default"));
    laptop.expect(64, &format!("context update default {}/manager.sock", other.data(0).display()));
    laptop.expect(4, &format!("context update missing {foreign}"));
    assert_eq!(laptop.saved(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_is_written_only_if_it_is_writable_and_outdated() {
    let cluster = Cluster::of(1).await;
    let laptop = Laptop::log_in(&cluster, &cluster.address(0)).await;
    let (file, current) = (laptop.file(), laptop.saved());
    assert!(laptop.knows(&[cluster.address(0)]).is_some());
    let is_untouched = || {
        let before = file.metadata().unwrap().ino();
        !laptop.expect(0, "status").contains("warning") && file.metadata().unwrap().ino() == before
    };
    assert!(is_untouched());

    // As release 0.4.0 saved it.
    laptop.edit(|it| drop(it.as_object_mut().unwrap().remove("discovered")));
    let lock = std::fs::File::open(file.parent().unwrap()).unwrap();
    lock.lock().unwrap();
    assert!(is_untouched());
    drop(lock);
    std::fs::set_permissions(&file, Permissions::from_mode(0o400)).unwrap();
    assert!(is_untouched());
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();

    let target = laptop.0.path().join("elsewhere");
    std::fs::rename(&file, &target).unwrap();
    std::os::unix::fs::symlink(target, &file).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| laptop.expect(0, "status"));
        }
    });
    laptop.runs_until_it_knows(&[cluster.address(0)]).await;
    assert_eq!(
        (laptop.saved(), file.is_symlink(), file.metadata().unwrap().mode() & 0o777),
        (current, true, 0o600)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_manager_lists_the_managers_without_the_groups() {
    let cluster = Cluster::of(3).await;
    cluster.commit(&group("web", 0, "a")).await.unwrap();
    for client in [0, 1, 2].map(|it| Cluster::client_of(&cluster.address(it))) {
        let status =
            client.call(async |it| it.cluster().status(api::managers_request()).await).await.unwrap();
        assert_eq!((status.nodes.len(), status.groups.len()), (3, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selected_context_is_used_and_its_removal_selects_no_other() {
    let cluster = Cluster::of(1).await;
    let laptop = Laptop::log_in(&cluster, &cluster.address(0)).await;
    let token = cluster.token(Role::Operator, true, None).await.unwrap().expose();
    for (code, line, expected) in [
        (
            0,
            &*format!("login {} --name bob --as test --token {token}", cluster.address(0)),
            "context use test",
        ),
        (0, "whoami", "user:ann  viewer"),
        (4, "context use tset", "not found"),
        (0, "context use test", "selected"),
        (0, "context current", "test"),
        (0, "whoami", "user:bob  operator"),
        (0, "whoami --host default", "user:ann"),
        (64, "plugin stop vanilla", "remote host `test`"),
        (0, "context rm test", "removed"),
        (64, "whoami", "`test` no longer exists"),
        (0, "context use default", "selected"),
        (0, "whoami", "user:ann"),
    ] {
        let printed = laptop.expect(code, line);
        assert!(printed.contains(expected), "{line}: {printed}");
    }
}
