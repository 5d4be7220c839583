//! Runs the boot script in a temporary directory, with a kubeadm that fails after it has started etcd.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use super::*;
use crate::script::{Script, Step};

const KUBEADM: &str = r#"
[ "$1" != version ] || exec echo v1.34.3
echo "$*" >>/var/calls
case $* in
    reset*) exec rm -rf /etc/kubernetes/manifests/* "${5:-/etc/kubernetes/pki}"/* ;;
    *"phase preflight"*) exec test -z "$(ls /var/lib/etcd)" ;;
    *"phase "[!e]*) exit ;;
    *"phase etcd"* | join*) ;;
    *) exec grep -q state=existing /proc/$ETCD/cmdline ;;
esac
host_path=/var/lib/etcd
mkdir -p $host_path/member/wal /var/lib/kubelet/pki /etc/kubernetes/manifests /proc/$ETCD/root/var/lib
ln -sfn $host_path /proc/$ETCD/root/var/lib/etcd
printf '  - %s\n' --data-dir=/var/lib/etcd --initial-cluster=n >/etc/kubernetes/manifests/etcd.yaml
start-etcd
echo data >>$host_path/member/wal/log
touch /etc/kubernetes/admin.conf /var/lib/kubelet/pki/kubelet-client-current.pem
[ "$(grep -cE '^join|phase etcd' /var/calls)" = 3 ]
"#;

/// Boots a machine that has a new ext4 disk for etcd, and a static pod and a key of the user's.
fn boot(step: Step, kubeadm: &str) -> Output {
    let root = tempfile::tempdir().unwrap();
    let top = root.path().display();
    let moved = |text: &str| {
        ["/var/", "/etc/", "/run/", "/proc/"]
            .iter()
            .fold(text.to_owned(), |text, it| text.replace(it, &format!("$ROOT{it}")))
    };
    for (name, body) in [
        ("kubeadm", kubeadm),
        // Half a minute passes between two looks at the clock.
        ("date", "echo >>/var/minutes; echo $(($(wc -l </var/minutes) * 30))"),
        ("kubelet", "echo k v1.34.3"),
        (
            "start-etcd",
            r"sed 's/^ *- //' /etc/kubernetes/manifests/etcd.yaml | tr '\n' '\0' >/proc/$ETCD/cmdline",
        ),
        ("kubectl", ""),
        ("sync", ""),
    ] {
        std::fs::write(root.path().join(name), format!("#!/bin/sh\n{}", moved(body))).unwrap();
        std::fs::set_permissions(root.path().join(name), PermissionsExt::from_mode(0o755)).unwrap();
    }
    let properties = Properties::read(&properties(json!({}))).unwrap();
    let script = Script {
        properties: &properties,
        node: "n",
        step,
        proxy: None,
        follows: false,
        files: vec![("etc/kubernetes/infrakit/kubeadm.yaml".into(), String::new())],
    }
    .render();
    // No real process has etcd's ID. When etcd is killed, it starts again from its manifest.
    let setup = "PATH=$ROOT:$PATH; sleep() { command sleep 1.1; }
        export ETCD=99999999; kill() { if [ $1 = $ETCD ]; then start-etcd; else command kill $@; fi; }
        mkdir -p /var/lib/infrakit-boot /var/lib/etcd/lost+found /etc/kubernetes/manifests /etc/kubernetes/pki
        echo own key >/etc/kubernetes/pki/apiserver-oidc.crt; echo own pod >/etc/kubernetes/manifests/a.yaml";
    let count = "cat $(find /var/ -name log) | wc -l; cat /var/calls /etc/kubernetes/pki/* /etc/kubernetes/manifests/*";
    // The second run stands for a reboot between kubeadm's success and the end of the script.
    let whole = moved(&format!("{setup}\n{script}rm /var/lib/infrakit-kubernetes/done\n{script}{count}"));
    Command::new("sh").args(["-c", &whole]).env("ROOT", top.to_string()).current_dir(&root).output().unwrap()
}

#[test]
fn an_init_that_always_fails_after_etcd_has_started_ends() {
    let kubeadm = format!("[ \"$2\" != --skip-token-print ] || exit 1\n{KUBEADM}exit 0");
    let output = boot(Step::Init, &kubeadm);
    assert!(String::from_utf8_lossy(&output.stderr).contains("kubeadm init failed\n"), "{output:?}");
}

#[test]
fn no_attempt_erases_etcds_data_or_the_users_files() {
    for step in [Step::Init, Step::JoinControlPlane] {
        let output = boot(step, KUBEADM);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.lines().any(|it| it == "3"), "{output:?}");
        assert!(text.contains("own key\nown pod\n"), "{text}");
        assert!(
            text.lines().all(|it| !it.starts_with("reset")
                || step == Step::Init && it.starts_with("reset phase cleanup-node ")),
            "{text}"
        );
        assert_eq!(text.contains("--skip-phases kubelet-start,preflight\n"), step != Step::Init, "{text}");
        assert_eq!(
            text.ends_with("=n\n  - --initial-cluster-state=existing\n"),
            step == Step::Init,
            "{text}"
        );
    }
}

#[test]
fn a_failed_preflight_causes_no_reset() {
    let fail_once = r#"if [ "$3" = preflight ] && mkdir /var/failed; then echo refused; exit 1; fi"#;
    let output = boot(Step::Init, &format!("{fail_once}{KUBEADM}exit 0"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("refused") && !text.contains("reset"), "{output:?}");
}

#[test]
fn a_flag_or_a_patch_may_move_etcds_data() {
    for kubeadm in [
        KUBEADM.replace("path/member", "path/data/member").replace("etcd --", "etcd/data --"),
        KUBEADM.replace("host_path=/var/lib/etcd", "host_path=/var/disk"),
    ] {
        let output = boot(Step::Init, &kubeadm);
        assert!(output.status.success(), "{output:?}");
    }
}
