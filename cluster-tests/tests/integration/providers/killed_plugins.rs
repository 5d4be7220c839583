//! Real machines, while their plugins and the manager are killed at any moment: there is one for each member, and no other.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use cluster_tests::{Cluster, Process, until, until_listening, within};

/// How often somebody is killed. `INFRAKIT_TEST_ROUNDS=134` kills each plugin a hundred times.
const ROUNDS: u32 = 12;
/// How long it may take to make and destroy all machines that are under way: Vagrant needs ten seconds of a core for each.
const SETTLES: Duration = Duration::from_secs(600);

/// A group of three to five members, by the properties of its instances.
fn group(plugin: &str, size: u32, properties: &str) -> String {
    format!(
        "kind: group\nmetadata: {{name: web}}\nproperties:\n  Allocation: {{Size: {size}}}\n  \
         Instance: {{Plugin: {plugin}, Properties: {properties}}}\n  \
         Flavor: {{Plugin: vanilla}}\n  Updating: {{MaxSurge: 2}}\n"
    )
}

/// Changes the size and the properties of a group while plugin and manager are killed. `there` counts its machines, past both.
async fn whoever_is_killed(
    mut cluster: Cluster,
    plugin: &str,
    options: &[String],
    properties: impl Fn(u32) -> String,
    there: impl Fn() -> usize,
) {
    let rounds = std::env::var("INFRAKIT_TEST_ROUNDS").ok().map(|it| it.parse().expect("a number"));
    let (plugins, log) = (cluster.plugins_dir().display().to_string(), cluster.path().join("killed.log"));
    let mut words = vec!["plugin", "start", plugin, "--plugins-dir", &plugins];
    options.iter().for_each(|it| words.extend(["--set", it]));
    let mut process = Process::start(&words, &log);
    until_listening(&cluster.plugins_dir().join(plugin)).await;
    let (mut size, mut version) = (3, 0);
    cluster.commit(&group(plugin, size, &properties(version))).await.expect("it is accepted");
    for round in 0..rounds.unwrap_or(ROUNDS) {
        // The moment is the fault that is chosen: in the middle of whatever goes on.
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..2500))).await;
        if round % 4 == 3 {
            cluster.kill(0);
            cluster.start(0);
        } else {
            process.kill();
            process = Process::start(&words, &log);
        }
        if round % 3 == 2 {
            version += 1;
        } else {
            size = rand::random_range(1..6);
        }
        let text = group(plugin, size, &properties(version));
        until("the change is accepted", async || cluster.commit(&text).await.ok()).await;
    }
    for size in [size, 0] {
        cluster.commit(&group(plugin, size, &properties(version))).await.expect("it is accepted");
        let has_settled = |it: &api::proto::Group| {
            it.converged && it.ready == u64::from(size) && it.slots.len() == size as usize
        };
        within(SETTLES, "the group rests", async || cluster.describe("web").await.filter(has_settled)).await;
        until("no other machine is there", async || (there() == size as usize).then_some(())).await;
    }
}

/// A machine is a directory, which the provisioners of `terraform_data` make and remove.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Terraform: ./deploy/test terraform"]
async fn terraform_makes_no_machine_twice_and_forgets_none() {
    let cluster = Cluster::of(1).await;
    let world = cluster.path().join("world");
    std::fs::create_dir(&world).expect("a directory");
    let shown = world.display().to_string();
    let properties = |version| {
        format!(
            "{{resource: {{terraform_data: {{machine: {{input: {{version: \"{version}\"}}, provisioner: [\
             {{local-exec: {{command: \"mkdir {shown}/${{self.id}}\"}}}}, \
             {{local-exec: {{command: \"rmdir {shown}/${{self.id}}\", when: destroy}}}}]}}}}}}}}"
        )
    };
    let options = [format!("dir={}", cluster.path().join("terraform").display())];
    let there = || std::fs::read_dir(&world).expect("a directory").count();
    whoever_is_killed(cluster, "terraform", &options, properties, there).await;
}

/// The processes that have a directory in their command.
fn processes(dir: &Path) -> usize {
    let all = std::fs::read_dir("/proc").expect("Linux has it").flatten();
    let lines = all.filter_map(|it| std::fs::read(it.path().join("cmdline")).ok());
    let dir = dir.display().to_string();
    let lines = lines.map(|it| String::from_utf8_lossy(&it).into_owned());
    let is_qemu = |it: &String| it.split('\0').next().is_some_and(|it| it.contains("qemu-system"));
    lines.filter(|it| is_qemu(it) && it.contains(&dir)).count()
}

/// Machines with an empty disk, which run all the same.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs QEMU: ./deploy/test qemu"]
async fn qemu_makes_no_machine_twice_and_forgets_none() {
    let cluster = Cluster::of(1).await;
    let (image, dir) = (cluster.path().join("empty.img"), cluster.path().join("machines"));
    std::fs::File::create(&image).and_then(|it| it.set_len(1 << 20)).expect("an image");
    let properties = |version| format!("{{image: {}, memory: {}}}", image.display(), 16 + version);
    let options = [format!("dir={}", dir.display()), "accel=tcg".to_owned()];
    whoever_is_killed(cluster, "qemu", &options, properties, || processes(&dir)).await;
}

/// A libvirt that ends with its test.
struct Session(std::process::Child);

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// As `qemu`, with a libvirt of its own.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libvirt and QEMU: ./deploy/test libvirt"]
async fn libvirt_makes_no_machine_twice_and_forgets_none() {
    let cluster = Cluster::of(1).await;
    let dir = cluster.path().join("libvirt");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/libvirt-session");
    let quiet = std::process::Stdio::null;
    let session = std::process::Command::new(script).arg(&dir).stdout(quiet()).stderr(quiet()).spawn();
    let _session = Session(session.expect("the script is there"));
    let socket = dir.join("run/libvirt/libvirt-sock");
    until_listening(&socket).await;
    let properties = |version| {
        format!(
            "{{XML: \"<domain type='qemu'><memory unit='MiB'>{}</memory><os><type>hvm</type></os></domain>\"}}",
            16 + version
        )
    };
    let options = [format!("uris=qemu+unix:///session?socket={}", socket.display())];
    whoever_is_killed(cluster, "libvirt", &options, properties, || processes(&dir)).await;
}

/// With the provider `docker`, and an image of `deploy/vagrant-image`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Vagrant and a Docker engine: ./deploy/test vagrant"]
async fn vagrant_makes_no_machine_twice_and_forgets_none() {
    let image = std::env::var("INFRAKIT_TEST_VAGRANT").expect("INFRAKIT_TEST_VAGRANT names an image");
    let cluster = Cluster::of(1).await;
    let options =
        [format!("dir={}", cluster.path().join("machines").display()), "provider=docker".to_owned()];
    let properties = |version| format!("{{Box: \"{image}\", Memory: {}}}", 64 + version);
    let containers = || {
        let words = ["ps", "--all", "--quiet", "--filter", &format!("ancestor={image}")];
        let listed = std::process::Command::new("docker").args(words).output().expect("docker is there");
        String::from_utf8_lossy(&listed.stdout).lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let before = containers();
    whoever_is_killed(cluster, "vagrant", &options, properties, || containers().difference(&before).count())
        .await;
}

/// With the Incus of `deploy/incus-lab`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Incus: ./deploy/test incus"]
async fn incus_makes_no_machine_twice_and_forgets_none() {
    let socket = std::env::var("INFRAKIT_TEST_INCUS").expect("INFRAKIT_TEST_INCUS names the socket");
    let cluster = Cluster::of(1).await;
    let properties = |version| {
        format!("{{source: {{type: image, alias: busybox}}, config: {{user.version: \"{version}\"}}}}")
    };
    // Whatever is made is a directory of it.
    let made = Path::new(&socket).with_file_name("storage-pools").join("default/containers");
    let there = || std::fs::read_dir(&made).map_or(0, Iterator::count);
    whoever_is_killed(cluster, "incus", &[format!("socket={socket}")], properties, there).await;
}
