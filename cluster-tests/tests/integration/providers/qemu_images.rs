//! Boot images on QEMU. The Linux guests boot the image of the playbook `deploy/examples/linuxkit`: Debian's kernel with a busybox
//! initrd.

// The tests print their measurements.
#![allow(clippy::print_stdout)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Options, Process, free_ports, until_listening, within};
use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use spi::http::{self, Trust};
use tempfile::TempDir;

/// Under software emulation, a guest boots in ten seconds on an idle machine.
const BOOT_TIMEOUT: Duration = Duration::from_secs(400);

/// The playbook's directory. Dropping it kills the machines in it.
struct Lab(TempDir);

impl Lab {
    fn new() -> Self {
        let lab = Self(TempDir::new().expect("a directory"));
        lab.infrakit(
            None,
            &["playbook", "add", "os", concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/linuxkit")],
        );
        lab
    }

    fn dir(&self) -> &Path {
        self.0.path()
    }

    fn run(&self, command: &mut Command) -> String {
        let program = cluster_tests::program();
        let path = format!(
            "{}:{}",
            program.parent().expect("a directory").display(),
            std::env::var("PATH").expect("PATH")
        );
        let output =
            command.current_dir(self.dir()).env("INFRAKIT_HOME", self.dir()).env("PATH", path).output();
        let output = output.expect("it starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{command:?}\n{text}");
        text
    }

    fn infrakit(&self, cluster: Option<&Cluster>, words: &[&str]) -> String {
        self.run(
            Command::new(cluster_tests::program())
                .args(words)
                .envs(cluster.map(|it| ("INFRAKIT_HOST", it.addresses()))),
        )
    }

    fn play(&self, cluster: Option<&Cluster>, script: &str) -> String {
        let dir = self.dir().display().to_string();
        self.infrakit(
            cluster,
            &[vec!["playbook", "run", "os"], script.split(' ').collect(), vec!["--dir", &dir]].concat(),
        )
    }

    fn build(&self, key: &str) {
        self.play(None, &format!("build --builder busybox --key {key}"));
    }

    async fn start_cluster(&self) -> (Cluster, Process) {
        let options =
            Options { simulator: ["--set", "commands=true"].map(String::from).into(), ..Options::default() };
        let cluster = Cluster::with(1, options).await;
        let (plugins, dir) =
            (cluster.plugins_dir().display().to_string(), format!("dir={}/machines", self.dir().display()));
        let mut words = vec!["plugin", "start", "qemu", "--plugins-dir", &plugins];
        words.extend(["--set", &dir, "--set", "accel=tcg", "--set", "netboot-listen=127.0.0.1:0"]);
        let plugin = Process::start(&words, &cluster.path().join("qemu.log"));
        until_listening(&cluster.plugins_dir().join("qemu")).await;
        (cluster, plugin)
    }

    fn machines(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.dir().join("machines")).into_iter().flatten().flatten();
        entries
            .filter(|it| it.file_name().to_string_lossy().starts_with("instance-"))
            .map(|it| it.path())
            .collect()
    }

    /// A page of each guest that answers. The guests are asked directly, not through the managers.
    async fn pages(&self, page: &str) -> Vec<String> {
        let get = async |machine: PathBuf| {
            let stored: serde_json::Value =
                serde_json::from_slice(&std::fs::read(machine.join("machine.json")).ok()?).ok()?;
            let url = format!("http://127.0.0.1:{}/{page}", stored["ports"]["80"]);
            let response = http::get(&url, Trust::System, 1000, Duration::from_secs(3)).await.ok()?;
            (response.status == 200).then(|| String::from_utf8_lossy(&response.body).trim().to_owned())
        };
        // Requests to a guest that is still booting would only run into the timeout.
        let has_booted = |it: &PathBuf| {
            std::fs::read_to_string(it.join("console")).is_ok_and(|it| it.contains("ready with"))
        };
        join_all(self.machines().into_iter().filter(has_booted).map(get))
            .await
            .into_iter()
            .flatten()
            .collect()
    }
}

/// The process of a running machine, and its arguments.
fn process_of(machine: &Path) -> Option<(Pid, String)> {
    let pid = std::fs::read_to_string(machine.join("pid")).ok()?.trim().parse().ok()?;
    let arguments = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    Pid::from_raw(pid).filter(|_| arguments.contains(&*machine.to_string_lossy())).map(|pid| (pid, arguments))
}

impl Drop for Lab {
    fn drop(&mut self) {
        for (pid, _) in self.machines().iter().filter_map(|it| process_of(it)) {
            // It may have exited meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

async fn until_ready(cluster: &Cluster, size: u64) {
    let is_ready = async || cluster.describe("vms").await.filter(|it| it.converged && it.ready == size);
    within(BOOT_TIMEOUT, "the guests are ready", is_ready).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU and apt: ./deploy/test qemu"]
async fn three_guests_roll_to_a_rebuilt_image_without_a_command() {
    let lab = Lab::new();
    lab.build("old-key");
    let (cluster, _plugin) = lab.start_cluster().await;
    lab.play(Some(&cluster), "group --size 3");
    until_ready(&cluster, 3).await;
    assert_eq!(lab.pages("key").await, ["old-key"; 3]);
    assert_eq!(lab.pages("boot-data").await, ["the boot data ran"; 3]);

    lab.build("new-key");
    let (began, mut noticed) = (Instant::now(), None);
    let (mut least_ready, mut least_answering, mut samples) = (u64::MAX, usize::MAX, 0);
    let mut ticks = tokio::time::interval(Duration::from_millis(250));
    within(BOOT_TIMEOUT, "all guests show the new key", async || {
        ticks.tick().await;
        let (group, keys) = (cluster.describe("vms").await?, lab.pages("key").await);
        (least_ready, least_answering) = (least_ready.min(group.ready), least_answering.min(keys.len()));
        samples += 1;
        noticed = noticed.or((group.revision == 2).then(|| began.elapsed()));
        (group.converged && group.updated == 3 && keys == ["new-key"; 3]).then_some(())
    })
    .await;
    let noticed = noticed.expect("the group has a new revision");
    println!(
        "noticed after {noticed:.1?}, rolled after {:.1?}; in {samples} samples, at least {least_ready} members were ready and \
         {least_answering} guests answered",
        began.elapsed()
    );
    assert!(least_ready >= 2 && least_answering >= 2);
    assert_eq!(lab.machines().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU and apt: ./deploy/test qemu"]
async fn a_diskless_guest_boots_by_ipxe_and_becomes_a_ready_member() {
    let lab = Lab::new();
    lab.build("a-key");
    let (cluster, _plugin) = lab.start_cluster().await;
    let began = Instant::now();
    lab.play(Some(&cluster), "group --size 1 --network");
    until_ready(&cluster, 1).await;
    println!("ready after {:.1?}", began.elapsed());
    assert_eq!(lab.pages("key").await, ["a-key"]);
    assert_eq!(lab.pages("boot-data").await, ["the boot data ran"]);

    let (_, arguments) = process_of(&lab.machines()[0]).expect("it runs");
    assert!(["-kernel", "-initrd", "-drive"].iter().all(|it| !arguments.contains(it)), "{arguments}");
    let script = arguments.split([',', '\0']).find_map(|it| it.strip_prefix("bootfile=")).expect("a script");
    let url = script.replace("10.0.2.2", "127.0.0.1").replace(".ipxe", "/boot-data");
    let again = http::get(&url, Trust::System, 1000, Duration::from_secs(10)).await.expect("a response");
    assert_eq!(again.status, 403, "the boot data is delivered once");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn a_rebuild_plans_a_rolling_update_and_a_broken_image_is_tried_once() {
    let lab = Lab::new();
    let (cluster, _plugin) = lab.start_cluster().await;
    let (disk, file) = (lab.dir().join("disk"), lab.dir().join("vms.yaml"));
    // A boot sector that writes one byte to the serial port and halts. With `+`, the guest is healthy.
    let build = |output: u8, version: u8| {
        let mut sector = vec![0xba, 0xf8, 0x03, 0xb0, output, 0xee, 0xf4, 0xeb, 0xfd];
        sector.resize(510, version);
        sector.extend([0x55, 0xaa]);
        sector.resize(1 << 20, 0);
        std::fs::write(&disk, sector).expect("a file");
    };
    let run = |code, verb: &str, watch: bool| {
        let spec = format!(
            "kind: group\nmetadata: {{name: vms}}\nproperties:\n  Allocation: {{Size: 2}}\n  \
             Instance: {{Plugin: qemu, Properties: {{memory: 16, boot: {{disk: {}, watch: {watch}}}}}}}\n  \
             Flavor: {{Plugin: vanilla, Properties: {{Health: {{Command: [grep, -qF, +, '{}/machines/{{ID}}/console']}}}}}}\n  \
             Updating: {{OnFailure: Rollback, HealthyDeadline: 20s}}\n",
            disk.display(),
            lab.dir().display()
        );
        std::fs::write(&file, spec).expect("a file");
        cluster.expect(code, &format!("{verb} {}", file.display())).0
    };
    build(b'+', 1);
    run(0, "apply --wait", false);
    run(0, "plan --detailed-exitcode", false);
    build(b'+', 2);
    let plan = run(2, "plan --detailed-exitcode", false);
    assert!(plan.contains("update 2 members"), "{plan}");
    run(0, "apply --wait", true);

    build(b'-', 3);
    let has_refused = async || cluster.manager(0).log().contains("was rolled back; to use it").then_some(());
    within(BOOT_TIMEOUT, "the watch refuses the broken image", has_refused).await;
    until_ready(&cluster, 2).await;
    let group = cluster.describe("vms").await.expect("it exists");
    assert_eq!((group.revision, group.phase.as_str()), (4, "RolledBack"));
}

#[test]
#[ignore = "needs QEMU, dnsmasq and apt: ./deploy/test qemu"]
fn remoteboot_boots_a_guest_by_dhcp_and_its_mac_address() {
    let lab = Lab::new();
    lab.build("a-key");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/netboot/rack.sh");
    let console = lab.run(Command::new("unshare").args(["--map-root-user", "--net", "sh", script]));
    assert!(
        console.contains("hello from the boot data") && console.contains("ready with the key a-key"),
        "{console}"
    );
}

#[test]
#[ignore = "needs QEMU and apt: ./deploy/test qemu"]
fn the_demonstration_runs_and_leaves_no_machine() {
    let lab = Lab::new();
    let output = lab
        .play(None, &format!("demo --builder busybox --accel tcg --listen 127.0.0.1:{}", free_ports(1)[0]));
    assert!(output.contains("manager:image-watch") && output.contains("diskless 1/1 ready"), "{output}");
    assert_eq!(lab.machines(), [""; 0].map(PathBuf::from));
}
