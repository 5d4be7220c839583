//! The plugins for machines: beside the tools that they drive, and at rest.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Process, Surroundings, program, until_listening};
use model::tags::Tags;
use spi::{Directory, Instances};
use tempfile::TempDir;

use crate::load::{cpu_seconds, resident_mib};
use crate::table::{Row, median, row};
use crate::wait::converged;

const TIMES: usize = 3;
const MACHINES: u32 = 10;
const DOMAINS: usize = 100;
/// How long plugins are watched that have nothing to do.
const AT_REST: Duration = Duration::from_secs(10);

pub(crate) async fn run() -> Vec<Row> {
    vec![
        terraform().await,
        libvirt().await,
        at_rest("as programs of their own", alone).await,
        at_rest("by `infrakit plugin start`", served).await,
    ]
}

fn done(program: &str, words: &[&str], dir: &Path) {
    let mut command = Command::new(program);
    command.args(words).current_dir(dir).env("CHECKPOINT_DISABLE", "1").stdin(Stdio::null());
    let output = command.output().unwrap_or_else(|error| panic!("{program}: {error}"));
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
}

async fn served(plugins: &Path, words: &[&str]) -> Process {
    let shown = plugins.display().to_string();
    let all = [&["plugin", "start", "--plugins-dir", &shown], words].concat();
    let process = Process::start(&all, &plugins.join(format!("{}.log", words[0])));
    until_listening(&plugins.join(words[0])).await;
    process
}

/// As `served`, by the program `infrakit-plugin-KIND`.
async fn alone(plugins: &Path, words: &[&str]) -> Process {
    let surroundings = Surroundings {
        before: vec!["env".to_owned(), format!("INFRAKIT_PLUGINS_DIR={}", plugins.display())],
        program: Some(program().with_file_name(format!("infrakit-plugin-{}", words[0]))),
        ..Surroundings::default()
    };
    let process = Process::start_in(&surroundings, words, &plugins.join(format!("{}.log", words[0])));
    until_listening(&plugins.join(words[0])).await;
    process
}

/// Ten machines of Terraform, and as many by hand: a file and an `apply` for each.
async fn terraform() -> Row {
    let (mut ours, mut by_hand) = (Vec::new(), Vec::new());
    for _ in 0..TIMES {
        let cluster = Cluster::without_history(1).await;
        let option = format!("dir={}", cluster.path().join("terraform").display());
        let _plugin = served(&cluster.plugins_dir(), &["terraform", "--set", &option]).await;
        let group = format!(
            "kind: group\nmetadata: {{name: web}}\nproperties:\n  Allocation: {{Size: {MACHINES}}}\n  \
             Instance: {{Plugin: terraform, Properties: {{resource: {{terraform_data: {{machine: {{}}}}}}}}}}\n  \
             Flavor: {{Plugin: vanilla}}\n"
        );
        let began = Instant::now();
        cluster.commit(&group).await.expect("accepted");
        converged(&cluster, "web", MACHINES.into()).await;
        ours.push(began.elapsed().as_secs_f64());

        let dir = TempDir::new().expect("a directory");
        let began = Instant::now();
        for n in 0..MACHINES {
            let text = format!("{{\"resource\": {{\"terraform_data\": {{\"m{n}\": {{}}}}}}}}");
            std::fs::write(dir.path().join(format!("m{n}.tf.json")), text).expect("a file");
            done("terraform", &["apply", "-auto-approve"], dir.path());
        }
        by_hand.push(began.elapsed().as_secs_f64());
    }
    let (ours, by_hand) = (median(&mut ours), median(&mut by_hand));
    let measured = format!("{ours:.2} s; by hand {by_hand:.2} s; {:.2} ×", ours / by_hand);
    row("ten machines of Terraform, beside as many `terraform apply`", "≤ 0.5 ×", measured)
}

/// A hundred domains of the driver that libvirt has for tests, described by the plugin and by `virsh`.
async fn libvirt() -> Row {
    let dir = TempDir::new().expect("a directory");
    let domain = |n: usize| {
        format!(
            "<domain type='test'><name>m{n}</name><memory>65536</memory><os><type>hvm</type></os><metadata>\
             <infrakit xmlns='https://github.com/docker/infrakit'><tag><key>n</key><value>{n}</value></tag>\
             </infrakit></metadata></domain>"
        )
    };
    let host = dir.path().join("host.xml");
    let text = format!("<node>{}</node>", (0..DOMAINS).map(domain).collect::<String>());
    std::fs::write(&host, text).expect("a file");
    let uri = format!("test://{}", host.display());
    let _plugin = served(dir.path(), &["libvirt", "--set", &format!("uris={uri}")]).await;
    let plugin = Directory::new(dir.path()).find(&"libvirt".into()).expect("it is served").client();
    let (mut ours, mut by_virsh) = (Vec::new(), Vec::new());
    for _ in 0..TIMES {
        let began = Instant::now();
        let all = plugin.instances("").describe(&Tags::new(), true).await.expect("a listing");
        ours.push(began.elapsed().as_secs_f64());
        assert_eq!(all.len(), DOMAINS);
        let began = Instant::now();
        for n in 0..DOMAINS {
            done("virsh", &["-c", &uri, "dumpxml", &format!("m{n}")], dir.path());
        }
        by_virsh.push(began.elapsed().as_secs_f64());
    }
    let (ours, by_virsh) = (median(&mut ours), median(&mut by_virsh));
    let measured = format!("{ours:.3} s; by virsh {by_virsh:.3} s; {:.3} ×", ours / by_virsh);
    row("100 domains of libvirt described, beside `virsh dumpxml`", "≤ 0.2 ×", measured)
}

/// Each plugin in a process of its own, with nothing to do.
async fn at_rest(how: &str, start: impl AsyncFn(&Path, &[&str]) -> Process) -> Row {
    let dir = TempDir::new().expect("a directory");
    let home = format!("dir={}", dir.path().join("home").display());
    let mut told = Vec::new();
    for (name, option) in [
        ("terraform", home.as_str()),
        ("qemu", home.as_str()),
        ("vagrant", home.as_str()),
        ("incus", "project=default"),
        ("libvirt", "uris=test:///default"),
    ] {
        let mut process = start(dir.path(), &[name, "--set", option]).await;
        let pid = process.pid();
        let before = cpu_seconds(pid);
        tokio::time::sleep(AT_REST).await;
        let percent = 100.0 * (cpu_seconds(pid) - before) / AT_REST.as_secs_f64();
        told.push(format!("{name} {percent:.1} %, {:.0} MiB", resident_mib(pid)));
        process.kill();
    }
    let program = program().display().to_string();
    let kind = if program.contains("/debug/") { " (debug build)" } else { "" };
    row(&format!("plugins at rest, {how}{kind}"), "≤ 1 % of a core, ≤ 20 MiB each", told.join("; "))
}
