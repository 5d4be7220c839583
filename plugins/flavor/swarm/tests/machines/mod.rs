//! Machines for tests: containers that each run a Docker engine of their own, and are removed at the end, however it comes.

use std::fmt::Write as _;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

/// The network of the machines, and all machines in it.
pub(crate) struct Lab {
    name: String,
    /// One certificate for all engines and for who speaks with them, its key, and who vouches for it.
    pub(crate) certificates: TempDir,
    machines: Vec<String>,
}

/// What a container needs to be a machine with an engine. `--privileged` is refused on hosts without every capability.
const FLAGS: &str = "--init --cap-add=ALL --cap-drop=SYS_RESOURCE --security-opt seccomp=unconfined \
    --security-opt apparmor=unconfined --security-opt systempaths=unconfined \
    -v /sys/fs/cgroup:/sys/fs/cgroup:rw --cgroupns host --tmpfs /run -v /var/lib/docker";
const IMAGE: &str = "infrakit-test:node";
/// The network of the machines without its last part.
pub(crate) const NETWORK: &str = "10.213.77";

/// The configuration that a machine comes with. A label of its owner is in it.
const DAEMON: &str = r#"{
  "hosts": ["unix:///var/run/docker.sock", "tcp://0.0.0.0:2376"],
  "tlsverify": true, "tlscacert": "/etc/docker/ca.pem", "tlscert": "/etc/docker/cert.pem", "tlskey": "/etc/docker/key.pem",
  "oom-score-adjust": 0,
  "labels": ["room=attic"]
}
"#;

/// Runs a program, and returns what it says, or else that it failed with it.
pub(crate) fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, String> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("{program}: {error}"))?;
    // Whoever does not read its input has ended.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    let mut said = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(said);
    }
    let _ = write!(said, "{}", String::from_utf8_lossy(&output.stderr));
    Err(format!("{program} {}: {}: {said}", arguments.join(" "), output.status))
}

pub(crate) fn docker(arguments: &str) -> String {
    let arguments: Vec<&str> = arguments.split_whitespace().collect();
    run("docker", &arguments, "").expect("the engine does it")
}

/// Waits until something is so.
pub(crate) fn until(what: &str, most: Duration, mut is_so: impl FnMut() -> bool) -> Duration {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < most, "it took more than {most:?} until {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
    began.elapsed()
}

impl Lab {
    pub(crate) fn new() -> Self {
        let make = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/machine-image");
        run(make, &[IMAGE, "iptables", "busybox-static", "docker.io"], "").expect("the image is made");
        let name = format!("infrakit-swarm-{}", std::process::id());
        docker(&format!("network create --subnet {NETWORK}.0/24 {name}"));
        Self { name, certificates: certificates(), machines: Vec::new() }
    }

    /// A machine with this address, whose engine does not run yet.
    pub(crate) fn machine(&mut self, address: &str) -> String {
        let name = format!("{}-{}", self.name, address.rsplit('.').next().unwrap_or_default());
        self.machines.push(name.clone());
        // All have the same host name, as machines of one image often do.
        let network = format!("--network {} --ip {address} --hostname localhost", self.name);
        docker(&format!("run -d --name {name} {network} {FLAGS} {IMAGE} sleep infinity"));
        run("docker", &["exec", "-i", &name, "sh", "-c", "cat > /etc/docker/daemon.json"], DAEMON)
            .expect("its configuration is written");
        for file in CERTIFICATES {
            let source = self.certificates.path().join(file);
            docker(&format!("cp {} {name}:/etc/docker/{file}", source.display()));
        }
        settle(&name);
        name
    }

    /// Starts a machine again, with what is on its disks.
    pub(crate) fn reboot(&self, machine: &str) {
        docker(&format!("restart -t 0 {machine}"));
        settle(machine);
    }
}

pub(crate) const CERTIFICATES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];

fn certificates() -> TempDir {
    let key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, key()).expect("a certificate");
    let names: Vec<String> = (1..255).map(|last| format!("{NETWORK}.{last}")).collect();
    let own = key();
    let certificate = CertificateParams::new(names).and_then(|it| it.signed_by(&own, &authority));
    let certificate = certificate.expect("a certificate");
    let place = tempfile::tempdir().expect("a directory");
    let texts = [authority.pem(), certificate.pem(), own.serialize_pem()];
    for (file, text) in CERTIFICATES.iter().zip(texts) {
        std::fs::write(place.path().join(file), text).expect("it is written");
    }
    place
}

/// What the kernel of a real machine has done before anything else runs. The start script of Debian's engine leaves the
/// control groups alone when the list of file systems has them.
fn settle(machine: &str) {
    within(
        machine,
        "mount -o remount,rw /sys; grep -q cgroup /etc/fstab 2>/dev/null || echo cgroup >> /etc/fstab",
    )
    .expect("it is settled");
}

/// Runs a line of shell on a machine.
pub(crate) fn within(machine: &str, line: &str) -> Result<String, String> {
    run("docker", &["exec", machine, "sh", "-c", line], "")
}

/// Runs an Init script as cloud-init does: as a file, whose first bytes tell its interpreter. Returns all that it says.
pub(crate) fn boot(machine: &str, script: &str) -> Result<String, String> {
    let save = "cat > /srv/init && chmod 700 /srv/init";
    run("docker", &["exec", "-i", machine, "sh", "-c", save], script)?;
    within(machine, "exec /srv/init 2>&1")
}

impl Drop for Lab {
    fn drop(&mut self) {
        for machine in &self.machines {
            let _ = run("docker", &["rm", "-fv", machine], "");
        }
        let _ = run("docker", &["network", "rm", &self.name], "");
    }
}
