//! The boot service. A machine is a directory in which the real user data runs, with curl and `infrakit boot`.

mod agent;

use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};

use cluster_tests::{Cluster, Options, program, until, until_listening};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

const PASSWORD: &str = "planted-password";
/// The managers serve a script that starts the program. A busy host needs more than a minute to copy and hash a development build.
const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/programs");

struct Machine {
    dir: PathBuf,
    process: Child,
}

impl Machine {
    /// Runs the user data. The image has the program already, unless the machine is called `stock`.
    fn boot(cluster: &Cluster, name: &str, user_data: &str) -> Self {
        let dir = cluster.path().join(name);
        let bin = dir.join("bin");
        if !bin.exists() {
            std::fs::create_dir_all(&bin).unwrap();
            // The real one would wait for the writes of every other test.
            symlink("/bin/true", bin.join("sync")).unwrap();
            if name != "stock" {
                symlink(format!("{PROGRAMS}/infrakit-amd64"), bin.join("infrakit")).unwrap();
            }
        }
        let mut command = Command::new("/bin/sh");
        command.args(["-c", user_data]).env_clear().env("PATH", format!("{}:/usr/bin:/bin", bin.display()));
        command.env("INFRAKIT_BIN", program());
        command.env("INFRAKIT_BOOT_DIR", &dir).env("INFRAKIT_RUNTIME_DIR", &bin).process_group(0);
        Self { process: command.spawn().unwrap(), dir }
    }

    async fn succeeds(&mut self) -> bool {
        until("the boot ends", async || self.process.try_wait().unwrap()).await.success()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            let _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
            let _ = self.process.wait();
        }
    }
}

fn spec(flavor: &Value) -> String {
    let properties = json!({"Allocation": {"Size": 1}, "Instance": {"Plugin": "file", "Properties": {}}, "Flavor": {"Plugin": "vanilla", "Properties": flavor}});
    json!({"kind": "group", "metadata": {"name": "web"}, "properties": properties}).to_string()
}

fn spec_with(script: &str) -> String {
    spec(&json!({"BootService": {"Environment": {"PASSWORD": "secret://db"}}, "Init": [script]}))
}

async fn with_files(managers: usize, options: Options) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::with(managers, options).await;
    let files = cluster.start_files();
    until_listening(&cluster.plugins_dir().join("file")).await;
    (cluster, files)
}

/// A cluster with one member that has this script, and the member's user data.
async fn with_member(managers: usize, script: &str) -> (Cluster, String) {
    with_member_of(managers, &spec_with(script)).await
}

async fn with_member_of(managers: usize, spec: &str) -> (Cluster, String) {
    let environment = vec![("INFRAKIT_PROGRAMS_DIR".to_owned(), PROGRAMS.to_owned())];
    let (cluster, files) = with_files(managers, Options { environment, ..Options::default() }).await;
    assert!(cluster.run(&["secret", "set", "db"], PASSWORD.as_bytes()).status.success());
    assert!(cluster.run(&["secret", "set", "other"], b"0123456789abcdefghijklmnop").status.success());
    cluster.commit(spec).await.expect("the spec is valid");
    shows(&cluster, "why web", "has not contacted a manager yet").await;
    let mut paths = std::fs::read_dir(files).unwrap().map(|it| it.unwrap().path());
    let stored =
        std::fs::read_to_string(paths.find(|it| it.extension().is_some_and(|it| it == "json")).unwrap())
            .unwrap();
    let user_data = spi::instance_spec_from_json(&stored).unwrap().init;
    assert!(user_data.len() < 4096 && !stored.contains(PASSWORD), "{stored}");
    assert!(user_data.starts_with("#!/bin/sh\n# infrakit stub\n"), "`kit::boot::join` relies on these lines");
    (cluster, user_data)
}

async fn shows(cluster: &Cluster, command: &str, expected: &str) {
    until(&format!("`{command}` shows: {expected}"), async || {
        let output = cluster.run(&Vec::from_iter(command.split(' ')), b"").stdout;
        let text = Vec::from_iter(String::from_utf8_lossy(&output).split_whitespace()).join(" ");
        assert!(!text.contains(PASSWORD), "{text}");
        text.contains(expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_boot_survives_a_reboot_and_a_leader_kill_and_its_token_serves_no_second_machine() {
    let script = r#"cd "$INFRAKIT_BOOT_DIR"; echo "using $PASSWORD 0123456789abcdefghij"; until [ -e go ]; do sleep 0.1; done; echo secret://db >>result"#;
    let (mut cluster, user_data) = with_member(3, script).await;
    let machine = Machine::boot(&cluster, "stock", &user_data);
    shows(&cluster, "why web", "its boot step `script 1` is running").await;
    // A right guess at a secret that the machine was not given looks like any other text.
    shows(&cluster, "instance logs web/0", "using [secret db] 0123456789abcdefghij").await;

    let mut copy = Machine::boot(&cluster, "copy", &user_data);
    assert!(!copy.succeeds().await && !copy.dir.join("data").exists());

    drop(machine);
    cluster.kill(cluster.leader().await);
    let mut machine = Machine::boot(&cluster, "stock", &user_data);
    shows(&cluster, "why web", "its boot step `script 1` is running").await;
    std::fs::write(machine.dir.join("go"), "").unwrap();
    assert!(machine.succeeds().await);
    cluster.settles("web", 1).await;

    assert!(Machine::boot(&cluster, "stock", &user_data).succeeds().await);
    assert_eq!(std::fs::read_to_string(machine.dir.join("result")).unwrap(), format!("{PASSWORD}\n"));
    assert!(!machine.dir.join("data").exists() && !machine.dir.join("step-script").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_step_is_named_with_its_last_lines_also_by_the_next_leader() {
    let script = "#!/bin/sh\n# infrakit step: install\necho >>\"$INFRAKIT_BOOT_DIR/runs\"; printf \"$PASSWORD is wrong\"; exit 7";
    let (mut cluster, user_data) = with_member(1, script).await;
    let mut machine = Machine::boot(&cluster, "prepared", &user_data);
    assert!(!machine.succeeds().await);
    assert_eq!(std::fs::read(machine.dir.join("runs")).unwrap().len(), 3);
    cluster.kill(0);
    cluster.start(0);
    shows(&cluster, "why web", "its boot step `install` failed; its log ends with: [secret db] is wrong")
        .await;
    shows(&cluster, "instance logs web/0", "exit status: 7").await;
    let step = until("the slot has the step", async || {
        cluster.describe("web").await?.slots.first()?.boot_step.clone()
    })
    .await;
    assert_eq!((step.name.as_str(), step.failed), ("install", true));

    shows(&cluster, "why web", "`infrakit logs INSTANCE`").await;
    cluster.expect(0, "group free web --yes");
    until("the group is released", async || cluster.describe("web").await.is_none().then_some(())).await;
    cluster.commit(&spec_with(script)).await.expect("the spec is valid");
    shows(&cluster, "why web", "its boot step `install` failed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spec_that_cannot_boot_is_refused() {
    let (cluster, _) = with_files(1, Options::default()).await;
    let other = if cfg!(target_arch = "aarch64") { "amd64" } else { "arm64" };
    for (flavor, expected) in [
        (json!({"BootService": {"Architecture": other}}), "has no program for"),
        (json!({"BootService": {"Environment": {"a=b": ""}}}), "not a valid name"),
        (json!({"BootService": {"Manager": {"Files": {"../x": ""}}}}), "not a valid name"),
        (json!({"BootService": {}, "Init": ["#cloud-config", "a: 1"]}), "runs only scripts"),
        (json!({"BootService": {}, "Init": [":".repeat(300_000)]}), "the limit is"),
    ] {
        let error = format!("{:?}", cluster.commit(&spec(&flavor)).await.expect_err(expected));
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plugins_and_options_of_a_manager_are_checked_before_a_machine_is_created() {
    let (cluster, _) = with_files(1, Options::default()).await;
    let run = |command: &str, manager: &Value, code: i32, expected: &str| {
        let output =
            cluster.run(&[command, "-"], spec(&json!({"BootService": {"Manager": manager}})).as_bytes());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && error.contains(expected),
            "{command} {manager}: {output:?}"
        );
    };
    for command in ["validate", "plan", "apply"] {
        run(command, &json!({"Options": {"file.typo": "x"}}), 65, "Manager.Options.file.typo");
        run(command, &json!({"Plugins": ["simulator/compute"]}), 65, "Manager.Plugins");
    }
    assert!(cluster.describe("web").await.is_none());
    run("validate", &json!({"Plugins": ["file:east"], "Options": {"east.dir": "x", "dir": "y"}}), 0, "");
    run("validate", &json!({"Plugins": ["own"], "Options": {"own.any": "x"}}), 0, "infrakit-plugin-own");
    run("validate", &json!({"Options": {"dir": "secret://db"}}), 0, "can read this secret");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_gets_no_health_check_before_its_boot_has_finished() {
    let (cluster, _) = with_files(1, Options::default()).await;
    let service = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    service.set_nonblocking(true).unwrap();
    let flavor = json!({"BootService": {}, "Health": {"TCP": service.local_addr().unwrap().to_string()}});
    cluster.commit(&spec(&flavor)).await.expect("the spec is valid");
    shows(&cluster, "why web", "has not contacted a manager yet").await;
    assert!(service.accept().is_err());
}
