//! Runs the installation steps in a temporary directory, which also holds the mirror. The suite `kubernetes-trials` runs them for real.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use kit::boot::{step_name, steps_of};
use sha2::{Digest, Sha256};
use types::versions::VERSIONS;

use super::*;

const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const PROGRAM: &str = "#!/bin/sh\necho v1.34.3; echo ${7:-default}/pause:3";
const RELEASE: &str = "mirror/v1.34.3/bin/linux/amd64";
/// Replaces every command that would change the host.
const SANDBOX: &str = r#"PATH=$ROOT/usr/local/bin:$ROOT/bin:$PATH
systemctl() { :; }; sync() { :; }; modprobe() { :; }; swapoff() { :; }; uname() { echo x86_64; }
containerd() { echo containerd containerd.io v1.7.24 abc; }
ip() { if [ $3 = 192.0.2.1 ]; then echo "x src 203.0.113.7"; else echo "x src 10.0.0.7 uid 0"; fi; }
sleep() { exit 99; }"#;

fn sum(text: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(text))
}

fn checksums(text: &str) -> Value {
    PROGRAMS.iter().map(|it| (format!("1.34.3/amd64/{it}"), sum(text))).collect()
}

struct Worker {
    root: tempfile::TempDir,
    init: String,
}

impl Worker {
    /// Its image has an older Kubernetes.
    async fn new(mut changes: Value) -> Self {
        let mut managers = Managers::new().established().await;
        let own =
            properties(json!({"Kubeadm": {"ClusterConfiguration": {"imageRepository": "images.test"}}}));
        managers.peers[0].target =
            vec![crate::topology::scope(Role::ControlPlane, &Properties::read(&own).unwrap())];
        changes["BootService"] = json!({});
        changes["SkipManagerValidation"] = json!(true);
        changes["Install"]["Mirror"] = json!("https://mirror.test/");
        let init = managers.prepare(Role::Worker, "0", "a", changes).await.unwrap().init;
        let worker = Self { root: tempfile::tempdir().unwrap(), init };
        for name in PROGRAMS {
            worker.write(&format!("bin/{name}"), "#!/bin/sh\necho v1.34.30");
            worker.write(&format!("{RELEASE}/{name}"), PROGRAM);
            worker.write(&format!("{RELEASE}/{name}.sha256"), &sum(PROGRAM));
        }
        worker.write("lib/systemd/systemd-sysctl", "#!/bin/sh");
        worker
    }

    /// As for a release that InfraKit does not know.
    fn without_built_in_checksums(self) -> Self {
        Self { init: self.init.replace("1.34.3/amd64/", "1.34.0/amd64/"), ..self }
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.root.path().join(path)).unwrap_or_default()
    }

    fn run(&self, name: &str) -> Result<(), String> {
        let root = self.root.path().to_str().unwrap();
        let step = steps_of(&self.init).unwrap().into_iter().find(|it| step_name(it) == Some(name)).unwrap();
        let moved = ["/var/", "/etc/", "/run/", "/usr/", "/opt/", "/lib/systemd/"]
            .iter()
            .fold(step.replace("https://mirror.test", "file://@ROOT@/mirror"), |text, it| {
                text.replace(it, &format!("@ROOT@{it}"))
            });
        let output = Command::new("sh")
            .args(["-c", &format!("{SANDBOX}\n{}", moved.replace("@ROOT@", root))])
            .env_clear()
            .envs([("ROOT", root), ("PATH", "/usr/bin:/bin"), ("https_proxy", "http://a:$\"%40@127.0.0.1:1")])
            .output()
            .unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into()) }
    }
}

#[tokio::test]
async fn only_boot_service_adds_steps_and_only_the_last_has_keys() {
    let named = "check the download sites, install packages, prepare the system, install Kubernetes, configure containerd, kubeadm init";
    for (changes, names) in [(json!({}), ""), (json!({"BootService": {}}), named)] {
        let init =
            Managers::new().prepare(Role::ControlPlane, ADDRESSES[0], "a", changes).await.unwrap().init;
        assert_eq!(init.contains("export NO_PROXY=*"), !names.is_empty());
        let steps = steps_of(&init).unwrap();
        assert_eq!(
            Vec::from_iter(steps.iter().map(|it| step_name(it).unwrap_or_default())).join(", "),
            names
        );
        assert_eq!(steps.iter().position(|it| it.contains("PRIVATE KEY")), Some(steps.len() - 1));
    }
}

#[tokio::test]
async fn another_version_is_replaced_and_the_right_one_needs_no_mirror() {
    let pinned = Worker::new(json!({"Install": {"Checksums": checksums(PROGRAM)}})).await;
    for worker in [Worker::new(json!({})).await.without_built_in_checksums(), pinned] {
        worker.run("install Kubernetes").unwrap();
        let unit = worker.read("etc/systemd/system/kubelet.service.d/10-kubeadm.conf");
        assert!(unit.contains("/usr/local/bin/kubelet ") && unit.contains("--node-ip=10.0.0.7 "), "{unit}");
        std::fs::remove_dir_all(worker.root.path().join("mirror")).unwrap();
        worker.run("install Kubernetes").unwrap();
    }
}

#[tokio::test]
async fn a_program_with_another_checksum_is_not_installed() {
    let damaged = Worker::new(json!({})).await.without_built_in_checksums();
    damaged.write(&format!("{RELEASE}/kubeadm"), "damaged");
    let pinned = Worker::new(json!({"Install": {"Checksums": checksums("other")}})).await;
    // The mirror's own checksums match its programs.
    let forged = Worker::new(json!({})).await;
    for (worker, expected) in [
        (damaged, "the mirror lists"),
        (forged, "InfraKit lists f9ce2654"),
        (pinned, "Install.Checksums lists"),
    ] {
        let error = worker.run("install Kubernetes").unwrap_err();
        assert!(error.contains(expected) && worker.read("usr/local/bin/kubeadm").is_empty(), "{error}");
    }
}

#[test]
fn the_built_in_checksums_cover_the_example_on_both_architectures() {
    let all: Value =
        VERSIONS.checksums.clone().into_iter().filter(|(key, _)| key.contains("/kube")).collect();
    for architecture in ["amd64", "arm64"] {
        let changes = json!({"BootService": {"Architecture": architecture}, "Install": {"Checksums": all}});
        Properties::read(&properties(changes)).unwrap();
    }
}

#[tokio::test]
async fn a_prepared_image_may_have_another_build_of_the_release() {
    let worker = Worker::new(json!({})).await;
    for name in PROGRAMS {
        worker.write(&format!("bin/{name}"), PROGRAM);
    }
    worker.run("install Kubernetes").unwrap();
}

#[tokio::test]
async fn swap_stays_only_if_the_kubelet_allows_it() {
    for (fails, comment) in [(true, "#"), (false, "")] {
        let worker = Worker::new(json!({"Kubeadm": {"KubeletConfiguration": {"failSwapOn": fails}}})).await;
        worker.write("etc/fstab", "a /swap ext4 rw\n/swap.img\tnone\tswap\tsw\n");
        for _ in 0..2 {
            worker.run("prepare the system").unwrap();
        }
        assert_eq!(
            worker.read("etc/fstab"),
            format!("a /swap ext4 rw\n{comment}/swap.img\tnone\tswap\tsw\n")
        );
    }
}

#[tokio::test]
async fn containerd_gets_the_clusters_settings_unless_the_image_is_prepared() {
    let worker = Worker::new(json!({"Install": {"RegistryMirrors": {"a.test": "https://b.test/$x"}}})).await;
    let (config, stock, prepared) =
        ("etc/containerd/config.toml", "disabled_plugins = ['cri']", " SystemdCgroup = true");
    worker.write("bin/kubeadm", PROGRAM);
    worker.write(config, stock);
    for _ in 0..2 {
        worker.run("configure containerd").unwrap();
    }
    assert!(worker.read(config).contains("sandbox_image = \"images.test/pause:3\""));
    assert_eq!(worker.read(&format!("{config}.before-infrakit")), stock);
    assert!(worker.read("etc/containerd/certs.d/a.test/hosts.toml").contains("\"https://b.test/$x\""));
    let proxy = worker.read("etc/containerd/proxy.env");
    assert!(
        proxy.contains(r#"="http://a:\$\"%40@127.0.0.1:1""#) && proxy.contains("10.96.0.0/12"),
        "{proxy}"
    );
    worker.write(config, prepared);
    worker.run("configure containerd").unwrap();
    assert_eq!(worker.read(config), prepared);
}

#[tokio::test]
async fn containerd_keeps_its_directories() {
    let (worker, config) = (Worker::new(json!({})).await, "etc/containerd/config.toml");
    worker.write("bin/kubeadm", PROGRAM);
    worker.write(config, "root = '/data'\n#state = '/unused'\n[plugins.other]\nroot = '/unused'\n");
    for _ in 0..2 {
        worker.run("configure containerd").unwrap();
        let written = worker.read(config);
        assert!(written.contains("version = 2\nroot = '/data'\n["), "{written}");
    }
}

#[tokio::test]
async fn the_path_of_a_registry_mirror_gets_no_second_v2() {
    for (url, is_complete) in [("https://b.test/v2/hub", true), ("https://b.test/hub", false)] {
        let worker = Worker::new(json!({"Install": {"RegistryMirrors": {"a.test": url}}})).await;
        worker.write("bin/kubeadm", PROGRAM);
        worker.run("configure containerd").unwrap();
        let hosts = worker.read("etc/containerd/certs.d/a.test/hosts.toml");
        assert_eq!(hosts.contains("override_path = true"), is_complete, "{hosts}");
    }
}

#[tokio::test]
async fn a_new_machine_has_the_registry_files_that_the_agent_maintains() {
    let install = json!({
        "RegistryMirrors": {"a.test": "https://b.test"},
        "RegistryLogins": {"a.test": {"Username": "robot", "Password": "swordfish"}},
    });
    let worker = Worker::new(json!({"Install": install})).await;
    worker.write("bin/kubeadm", PROGRAM);
    worker.run("configure containerd").unwrap();
    let read = Properties::read(&properties(json!({"BootService": {}, "Install": install}))).unwrap();
    let steps = crate::update::steps(Role::Worker, &read, Default::default());
    let file = |text| spi::steps::Content::Text { text, mode: 0o600 };
    assert!(steps[0].is_exclusive && steps[0].content == file(worker.read(&steps[0].path[1..])));
    let (path, text) = crate::registries::login_file(&read.fields.install).unwrap();
    assert!(worker.init.contains(&template::shell_quote(&text)) && text.contains("swordfish"));
    assert!(steps[1].is_exclusive && steps[1].path == path && steps[1].content == file(text));
}

#[tokio::test]
async fn a_prepared_image_must_have_the_pinned_containerd() {
    for (version, matches) in [("1.7", true), ("1.7.24", true), ("1.7.2", false), ("2", false)] {
        let worker = Worker::new(json!({"Install": {"ContainerdVersion": version}})).await;
        for program in ["iptables", "haproxy", "apparmor_parser", "dpkg", "dpkg-query", "apt-get", "apt-mark"]
        {
            worker.write(&format!("bin/{program}"), "#!/bin/sh");
        }
        for file in ["run/systemd/system/unit", "etc/ssl/certs/ca-certificates.crt", "opt/cni/bin/loopback"] {
            worker.write(file, "");
        }
        match worker.run("install packages") {
            Ok(()) => assert!(matches, "{version}"),
            Err(error) => assert!(!matches && error.contains("has containerd 1.7.24"), "{error}"),
        }
    }
}

#[tokio::test]
async fn the_pinned_runtime_is_verified_and_replaces_only_a_containerd_that_is_too_old() {
    let source = tempfile::tempdir().unwrap();
    let pack = "mkdir bin; for it in containerd containerd-shim-runc-v2 ctr; do echo $it >bin/$it; done; tar -cz bin";
    let archive = Command::new("sh").args(["-c", pack]).current_dir(&source).output().unwrap().stdout;
    let archive_sum = data_encoding::HEXLOWER.encode(&Sha256::digest(&archive));
    for (minimum, runc, expected) in
        [("''", "runc", Ok("")), ("2.2", "runc", Ok("ctr\n")), ("2.2", "forged", Err(()))]
    {
        let sums = json!({"2.9.0/amd64/containerd": archive_sum, "1.9.0/amd64/runc": sum("runc")});
        let runtime = json!({"Containerd": "2.9.0", "Runc": "1.9.0", "Mirror": "https://mirror.test", "Checksums": sums});
        let mut worker = Worker::new(json!({"Install": {"Runtime": runtime}})).await;
        worker.init = worker.init.replace("min_containerd=''", &format!("min_containerd={minimum}"));
        let path =
            "mirror/containerd/containerd/releases/download/v2.9.0/containerd-2.9.0-linux-amd64.tar.gz";
        worker.write(path, "");
        std::fs::write(worker.root.path().join(path), &archive).unwrap();
        worker.write("mirror/opencontainers/runc/releases/download/v1.9.0/runc.amd64", runc);
        let result =
            worker.run("install containerd").map_err(|it| assert!(it.contains("has the SHA-256"), "{it}"));
        assert_eq!(result.map(|()| worker.read("usr/local/bin/ctr")).as_deref().map_err(|_| ()), expected);
        let unit = worker.read("etc/systemd/system/containerd.service.d/kubernetes-runtime.conf");
        assert_eq!(unit.contains("/usr/local/bin/containerd"), expected == Ok("ctr\n"));
    }
}

#[tokio::test]
async fn only_a_repeated_403_of_a_download_site_fails_the_address_check() {
    let changes = json!({"BootService": {}});
    let init = Managers::new().prepare(Role::ControlPlane, ADDRESSES[0], "a", changes).await.unwrap().init;
    let step = steps_of(&init).unwrap()[0];
    for (statuses, refusal) in [
        ("echo 200", None),
        ("echo 000", None),
        ("echo 503", None),
        ("[ -e seen ] && echo 200 || { : >seen; echo 403; }", None),
        ("echo 403", Some("set Install.Mirror")),
        (
            "case $* in *registry.k8s.io*) echo 403 ;; *) echo 200 ;; esac",
            Some("set Install.RegistryMirrors"),
        ),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let stand_ins =
            format!("sleep() {{ :; }}; timeout() {{ :; }}; kubelet() {{ :; }}; curl() {{ {statuses}; }}");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{stand_ins}\n{step}")]).env_clear().env("PATH", "/usr/bin:/bin");
        let output = shell.current_dir(&directory).output().unwrap();
        assert_eq!(output.status.success(), refusal.is_none(), "{statuses}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(refusal.unwrap_or_default()), "{statuses}");
    }
}

#[test]
fn unusable_sources_are_refused() {
    let with = |install| json!({"BootService": {}, "Install": install});
    let pinned = json!({"Checksums": checksums("")});
    for (changes, expected) in [
        (json!({"Install": pinned}), "installs nothing without BootService"),
        (json!({"BootService": {}, "Install": pinned, "Version": "1.34.4"}), "for 1.34.4/amd64/kubeadm"),
        (json!({"BootService": {"Architecture": "arm64"}, "Install": pinned}), "for 1.34.3/arm64/kubeadm"),
        (with(json!({"ContainerdVersion": "1.*"})), "not a version"),
        (with(json!({"Runtime": {"Containerd": "2.3", "Runc": "1.4.3"}})), "not a release"),
        (
            with(json!({"Runtime": {"Containerd": "2.3.99", "Runc": "1.4.3"}})),
            "no checksum for 2.3.99/amd64/containerd",
        ),
        (
            with(json!({"Runtime": {"Containerd": "2.3.4", "Runc": "1.4.3"}, "ContainerdVersion": "2"})),
            "remove one",
        ),
        (with(json!({"Mirror": "mirror.test"})), "not the URL"),
        (with(json!({"Mirror": "http://mirror.test"})), "cannot be verified without checksums"),
        (with(json!({"Checksums": {"kubeadm": sum("")}})), "does not name a program"),
        (with(json!({"Checksums": {"1.34.3/amd64/kubeadm": "abc"}})), "not a SHA-256"),
        (with(json!({"RegistryLogins": {"a.test": {"Username": "robot"}}})), "login is incomplete"),
        (with(json!({"RegistryMirrors": {"../a": "https://b.test"}})), "not a registry"),
        (with(json!({"RegistryMirrors": {"a.test": "https://b.test/\""}})), "not the URL"),
    ] {
        let error = Properties::read(&properties(changes)).unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_download_without_pinned_checksums_gets_a_warning() {
    let own: Value = PROGRAMS.iter().map(|it| (format!("1.34.0/amd64/{it}"), sum(""))).collect();
    for (changes, count) in [
        (json!({"BootService": {}}), 0),
        (json!({"Version": "1.34.0"}), 0),
        (json!({"Version": "1.34.0", "BootService": {}}), 1),
        (json!({"Version": "1.34.0", "BootService": {}, "Install": {"Checksums": own}}), 0),
    ] {
        let warnings = Properties::read(&properties(changes)).unwrap().lint().unwrap();
        assert_eq!(warnings.len(), count, "{warnings:?}");
    }
}
