//! Runs two rounds of `follow.sh` in a temporary directory, with functions in place of its programs.

use std::process::Command;

use crate::script::{FOLLOW, proxy_configuration};

const PROGRAMS: &str = r#"
node=n kubectl=client haproxy=checker reachable='*' published='10.0.0.2:6443 [fd00::3]:6443'
client() {
    case $* in
        *label*) echo "label ${11}" >>calls ;;
        $reachable) echo "{\"data\":{\"servers\":\"$published\",\"version\":\"abc\"}}" ;;
        *) return 1 ;;
    esac
}
# Without the separate option -c, HAProxy would run instead of checking the file.
checker() { case " $* " in *" -c "*) ;; *) exit ;; esac; }
ss() { printf 'ESTAB 0 0 [::ffff:10.0.0.9]:10250 %s:4000\n' 10.244.0.5 '[::ffff:10.0.0.2]'; }
systemctl() { echo $1 >>calls; }
sleep() { [ $1$round != 102 ] || exit; }
touch calls config.yaml
"#;

fn configuration(addresses: &[&str]) -> String {
    proxy_configuration(&addresses.iter().map(|it| it.parse().unwrap()).collect::<Vec<_>>(), 6443)
}

/// The proxy's configuration afterwards, and the calls that changed something.
fn follow(changes: &str) -> [String; 2] {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("haproxy.cfg"), configuration(&["10.0.0.1"])).unwrap();
    let script =
        kit::boot::minify(FOLLOW).replace("/etc/kubernetes/infrakit/", "").replace("/var/lib/kubelet/", "");
    Command::new("sh")
        .args(["-c", &format!("{PROGRAMS}{changes}\n{script}")])
        .current_dir(&root)
        .status()
        .unwrap();
    ["haproxy.cfg", "calls"].map(|it| std::fs::read_to_string(root.path().join(it)).unwrap())
}

#[test]
fn a_proxy_gets_new_addresses_once_and_then_confirms_them() {
    let only_by_kubelet = "reachable='*https://10.0.0.2:6443 --tls-server-name kubernetes.default.svc'";
    let first_restart_fails = "systemctl() { [ $round = 2 ] && echo $1 >>calls; }";
    for changes in ["", only_by_kubelet, first_restart_fails] {
        let expected =
            [configuration(&["10.0.0.2", "fd00::3"]), "restart\nlabel infrakit.io/proxy=abc\n".into()];
        assert_eq!(follow(changes), expected, "{changes}");
    }
}

#[test]
fn a_proxy_keeps_its_addresses_without_a_valid_answer() {
    for changes in
        ["reachable=none", "published=", "published=' '", "published='$(touch x)'", "haproxy=false"]
    {
        assert_eq!(follow(changes), [configuration(&["10.0.0.1"]), String::new()], "{changes}");
    }
}
