//! Reconnects a worker that was off while every manager got a new address.
//!
//! The plugin runs on a manager's machine, and connects to each worker whose node is down. `reconnect.sh` takes the caller's address as a
//! hint, checks that a manager of its own Swarm listens there, and gives the address to Docker. The worker keeps its node and its
//! certificate, so it needs no join token and leaves no old node behind.
//!
//! The same script holds Docker's start until the machine has its address, and restarts Docker if the worker has lost its overlay
//! networks, which [`crate::overlays`] reports.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit::boot;
use spi::steps::{Content, Step};

use crate::engine::{Engine, Node, State};
use crate::verdict::Who;

const SCRIPT: &str = include_str!("reconnect.sh");
/// How often a worker is contacted while the plugin waits for its return from maintenance.
pub(crate) const CONTACT_INTERVAL: Duration = Duration::from_secs(3);

/// The `ssh` plugin removes both files in a reset.
const FILES: [(&str, &str); 2] = [
    ("/etc/docker/infrakit-reconnect.sh", SCRIPT),
    ("/etc/systemd/system/infrakit-reconnect.service", include_str!("reconnect.service")),
];

/// The boot step that installs the script.
pub(crate) fn step() -> String {
    let files =
        FILES.map(|(path, text)| format!("cat >{path} <<'END'\n{text}END\nchmod 644 {path}\n")).concat();
    let commands = format!(
        "set -e
[ -d /run/systemd/system ] || exit 0
mkdir -p /etc/docker
{files}systemctl -q enable --now infrakit-reconnect"
    );
    boot::named_step("set up reconnection", &commands)
}

/// With these, the agent gives this release's script to a worker that an earlier release has created.
pub(crate) fn agent_steps() -> [Step; 2] {
    FILES.map(|(path, text)| {
        let mut step = Step::new("reconnection", path, Content::Text { text: text.to_owned(), mode: 0o644 });
        step.reload = include_str!("restart_reconnect.sh").to_owned();
        step
    })
}

/// Contacts the instance in the background, if it is a worker that is down.
pub(crate) fn contact(engine: &Arc<dyn Engine>, who: &Who, nodes: &[Node]) {
    let own = who.among(nodes);
    if own.iter().any(|it| it.state != State::Down || it.manager.is_some()) {
        return;
    }
    for address in own.iter().filter_map(|it| it.address.parse::<IpAddr>().ok()) {
        let engine = Arc::clone(engine);
        // Only the connection matters, not the result.
        tokio::spawn(async move { engine.is_manager(address).await });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round of the script. The engine knows 10.0.0.1, and the caller is the only manager.
    const MACHINE: &str = r#"
        state=pending running=true peer='[::ffff:10.0.0.9]' managers=10.0.0.9:2377 during_check=:
        mkdir swarm; printf unchanged >swarm/state.json
        advertised=10.0.0.5 own=10.0.0.5 peers=2 rounds=1
        echo '{"LocalAddr":"","AdvertiseAddr":""}' >swarm/docker-state.json
        docker() {
          case $3 in
            *NodeAddr*) echo $state false $advertised 10.0.0.1:2377 ;;
            *LocalNodeState*) echo $state ;;
            *RootDir*) echo . ;;
            --format) echo $peers ;;
            *) echo 10.0.0.1:2377 ;;
          esac
        }
        index=6 link=
        ip() {
          case $1,$2 in
            route,*) echo "10.0.0.1 src $own uid 0" ;;
            -o,link) eval echo "$index: $link" ;;
            link,delete) echo $3 >deleted ;;
            *) echo $own | grep -xF $5 ;;
          esac
        }
        systemctl() { if [ $1 = try-restart ]; then echo >>restarted; else $running; fi; }
        timeout() {
          if [ $2 = openssl ]; then eval "$during_check"; echo "$managers" | grep -qF "$5"
          else echo "CLOSE-WAIT 1 0 [::ffff:10.0.0.5]:2377 $peer:40000"; fi
        }
        sleep() { [ $((rounds -= 1)) -gt 0 ] || exit; }"#;

    fn run(setup: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let script = SCRIPT.replace("=/run/", "=./").replace("/var/lib/docker/", "./");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &format!("{MACHINE}\n{setup}\n{script}")]).current_dir(&directory);
        assert_eq!(String::from_utf8_lossy(&shell.output().unwrap().stderr), "", "{setup}");
        directory
    }

    #[test]
    fn docker_is_restarted_only_if_that_can_bring_the_overlay_networks_back() {
        for (case, setup, restarts) in [
            ("all is well", "rounds=50", 0),
            ("the lease came after Docker had started", "advertised=169.254.1.1", 1),
            ("the machine has another address now", "advertised=10.0.0.77", 1),
            ("there is no lease yet", "advertised=169.254.1.1 own=169.254.1.2", 0),
            (
                "the address was given",
                r#"advertised=10.0.0.77; echo '{"AdvertiseAddr":"x"}' >swarm/docker-state.json"#,
                0,
            ),
            ("a short isolation", "peers=1 rounds=19 managers=10.0.0.1:2377", 0),
            ("a partition", "peers=1 rounds=50", 0),
            ("a lasting isolation", "peers=1 rounds=50 managers=10.0.0.1:2377", 1),
        ] {
            let directory = run(&format!("state=active {setup}"));
            let log = std::fs::read_to_string(directory.path().join("restarted")).unwrap_or_default();
            assert_eq!(log.len(), restarts, "{case}");
        }
    }

    #[test]
    fn the_start_of_docker_waits_for_the_lease_of_a_worker_that_has_joined() {
        for (joined, addresses, seconds) in [
            ("10.0.0.1:2377", "own=10.0.0.5", 0),
            ("10.0.0.1:2377", "own= later='169.254.1.1 169.254.1.1 10.0.0.5'", 3),
            ("10.0.0.1:2377", "own=169.254.1.1 later=", 300),
            ("manager.example.com:2377", "own= later=", 0),
            ("", "own= later=", 0),
        ] {
            let directory = run(&format!(
                r#"set -- wait; {addresses}; echo '{{"RemoteAddr":"{joined}"}}' >swarm/docker-state.json
                sleep() {{ echo >>slept; own=${{later%% *}}; later=${{later#* }}; }}"#
            ));
            let slept = std::fs::read_to_string(directory.path().join("slept")).unwrap_or_default();
            assert_eq!(slept.len(), seconds, "{joined} {addresses}");
        }
    }

    #[test]
    fn only_a_link_that_docker_has_left_behind_is_removed() {
        for (case, setup, is_removed) in [
            ("a leftover", "link='vx-001002-gtup1: mtu 1450 state DOWN mode DEFAULT'", true),
            ("new links", "link='vx-001002-gtup1: mtu 1450 state DOWN mode DEFAULT' index='$rounds'", false),
            ("a link in use", "link='vx-001002-gtup1: mtu 1450 state UNKNOWN mode DEFAULT'", false),
            ("the user's link", "link='vx-office: mtu 1450 state DOWN mode DEFAULT'", false),
        ] {
            let directory = run(&format!("state=active rounds=3 {setup}"));
            let deleted = std::fs::read_to_string(directory.path().join("deleted")).ok();
            assert_eq!(deleted.as_deref(), is_removed.then_some("vx-001002-gtup1\n"), "{case}");
        }
    }

    fn stored_managers(setup: &str) -> String {
        let directory = run(setup);
        let stored = std::fs::read_to_string(directory.path().join("swarm/state.json")).unwrap();
        assert_eq!(directory.path().join("restarted").exists(), stored != "unchanged", "{setup}");
        stored
    }

    #[test]
    fn a_worker_without_a_current_address_uses_the_manager_that_contacts_it() {
        assert_eq!(stored_managers(""), r#"[{"addr":"10.0.0.9:2377"}]"#);
        assert_eq!(stored_managers("peer=10.0.0.9"), r#"[{"addr":"10.0.0.9:2377"}]"#);
        assert_eq!(
            stored_managers("peer='[fd00::9]'; managers=$peer:2377"),
            r#"[{"addr":"[fd00::9]:2377"}]"#
        );
    }

    #[test]
    fn docker_is_not_restarted_in_any_other_case() {
        for (case, setup) in [
            ("the caller is no manager", "peer=10.0.0.66"),
            ("a partition", "state=active"),
            (
                "a known manager calls, and is cut off again",
                "peer=10.0.0.1 during_check='managers=${next-$peer:2377} next='",
            ),
            ("a known manager responds", "managers=$managers,10.0.0.1:2377"),
            ("the engine connects meanwhile", "during_check=state=active"),
            ("the engine was stopped", "running=false"),
            ("the node was promoted", "mkdir -p swarm/raft/wal-v3-encrypted"),
            ("the node is joining", r#"echo '{"JoinInProgress":true}' >swarm/docker-state.json"#),
        ] {
            assert_eq!(stored_managers(setup), "unchanged", "{case}");
        }
    }
}
