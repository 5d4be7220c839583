//! Addresses, inventories, logs and listings, from a machine that has no plugins.

use std::process::Command;

use cluster_tests::{Cluster, group, program, until};
use serde_json::Value;

/// Runs a command as on another machine, with nothing but a token in the environment.
fn remote(cluster: &Cluster, token: &str, line: &str) -> (Option<i32>, String) {
    let home = cluster.path().join("elsewhere");
    let mut command = Command::new(program());
    command
        .args(line.split(' '))
        .env_clear()
        .env("INFRAKIT_TOKEN", token)
        .env("INFRAKIT_HOST", cluster.addresses());
    let output = command.env("HOME", &home).env("INFRAKIT_RUNTIME_DIR", &home).output().expect("it runs");
    assert!(!home.join(".config").exists(), "nothing is saved");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn token(cluster: &Cluster, role: &str) -> String {
    cluster.expect(0, &format!("token create --role {role}")).0.lines().last().expect("a token").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_with_only_a_token_sees_addresses_plugins_and_redacted_logs_but_no_properties() {
    let cluster = Cluster::of(2).await;
    assert!(cluster.run(&["secret", "set", "db", "--file", "-"], b"planted-password").status.success());
    let spec = "ID: web\nProperties: {Allocation: {LogicalIDs: [10.0.0.1, 10.0.0.2]}, \
                Instance: {Plugin: simulator/compute, Properties: {note: unredacted}}, \
                Flavor: {Plugin: vanilla, Properties: {Init: ['login secret://db'], Tags: {password: 'secret://db'}}}}";
    cluster.commit(spec).await.expect("it is accepted");
    cluster.settles("web", 2).await;
    let viewer = token(&cluster, "viewer");
    for (line, expected) in [
        ("group describe web", "ADDRESS"),
        ("inventory --format hosts", "10.0.0.1 web-10-0-0-1\n10.0.0.2 web-10-0-0-2\n"),
        ("instance ls", "10.0.0.2"),
        ("instance ls -o json", "[secret db]"),
        ("instance describe web/10.0.0.1 -o json", r#""addresses":["10.0.0.1"]"#),
        ("instance logs web/10.0.0.1 --tail 1", "+ login [secret db]\n"),
        ("plugin ls", "m2"),
        ("doctor", "plugins running on manager `m2`"),
    ] {
        let (code, text) = remote(&cluster, &viewer, line);
        assert!(code == Some(0) && text.contains(expected), "{line}: {code:?} {text}");
        assert!(!text.contains("planted") && !text.contains("unredacted"), "{line}: {text}");
    }
    assert_eq!(remote(&cluster, &viewer, "instance ls --tag password=planted-password -o name").1, "");
    assert!(
        remote(&cluster, &token(&cluster, "admin"), "instance describe web/10.0.0.1")
            .1
            .contains("unredacted")
    );
    assert_eq!(remote(&cluster, &viewer, "group pause web").0, Some(7));
    assert_eq!(remote(&cluster, &viewer, "instance ls nosuch").0, Some(4));
    assert_eq!(remote(&cluster, "nonsense", "status").0, Some(64));
}

#[tokio::test(flavor = "multi_thread")]
async fn why_shows_the_output_of_a_member_that_crashed_and_when_it_is_retried() {
    let cluster = Cluster::of(1).await;
    let spec = "ID: web\nProperties: {Allocation: {Size: 1}, Flavor: {Plugin: vanilla}, \
                Instance: {Plugin: simulator/compute, Properties: {simulator_state: failed 3}}}";
    cluster.commit(spec).await.expect("it is accepted");
    let failed = |generation| {
        let cluster = &cluster;
        async move || {
            let slot = cluster.describe("web").await?.slots.pop()?;
            (slot.state == "Failed" && slot.generation == generation).then_some(slot.instance)
        }
    };
    let first = until("it crashes", failed(1)).await;
    let mut follow = Command::new(program());
    follow.args(["instance", "logs", "web/0", "--follow"]).env("INFRAKIT_HOST", cluster.addresses());
    let log = cluster.path().join("followed");
    let mut follow = follow.stdout(std::fs::File::create(&log).expect("a file")).spawn().expect("it starts");
    let second = until("it is retried long before its boot deadline", failed(2)).await;
    let why = cluster.expect(0, "why web").0;
    assert!(
        why.contains(&format!("Last output of {second}:")) && why.contains("exited with code 3"),
        "{why}"
    );
    let text = until("the log has new lines", async || {
        std::fs::read_to_string(&log).ok().filter(|it| it.contains(&second))
    })
    .await;
    follow.kill().and_then(|()| follow.wait()).expect("it ends");
    assert!(text.matches(&format!("{first}: booting")).count() <= 1, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Ansible, promtool and ssh: ./deploy/test inventory"]
async fn inventory_is_accepted_by_the_real_tools() {
    let cluster = Cluster::of(1).await;
    cluster.commit(&group("my-web", 2, "v1")).await.expect("it is accepted");
    let address = cluster.settles("my-web", 2).await.slots[1].addresses[0].clone();
    let file = |name: &str, text: &str| {
        let path = cluster.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    };
    let inventory = |format: &str| cluster.expect(0, &format!("inventory --format {format}")).0;
    let tool = |words: &[&str]| {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).env("INFRAKIT_HOST", cluster.addresses()).env("LC_ALL", "C.UTF-8");
        let output = command.env("ANSIBLE_INVENTORY_UNPARSED_FAILED", "true").output().expect(words[0]);
        // Ansible only warns about an inventory that it cannot use. promtool sometimes logs its shutdown at debug level.
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_quiet = stderr.lines().all(|line| line.starts_with("level=debug "));
        assert!(output.status.success() && is_quiet, "{words:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let script = file("script", &format!("#!/bin/sh\nexec {} inventory \"$@\"\n", program().display()));
    tool(&["chmod", "+x", &script]);
    for source in [file("inventory.json", &inventory("ansible")), script] {
        let read: Value =
            serde_json::from_str(&tool(&["ansible-inventory", "-i", &source, "--list"])).expect("JSON");
        assert_eq!(read["my_web"]["hosts"], serde_json::json!(["my-web-0", "my-web-1"]));
        assert!(
            read["_meta"]["hostvars"]["my-web-1"]["ansible_host"].to_string().contains(&address),
            "{read}"
        );
    }
    let targets = file("targets.json", &inventory("prometheus"));
    let config = file(
        "prometheus.yml",
        &format!("scrape_configs: [{{job_name: j, file_sd_configs: [{{files: [{targets}]}}]}}]"),
    );
    tool(&["promtool", "check", "config", &config]);
    let discovered = tool(&["promtool", "check", "service-discovery", "--timeout=8s", &config, "j"]);
    assert!(discovered.contains(&format!("{address}:9100")), "{discovered}");
    let resolved =
        tool(&["ssh", "-T", "-G", "-F", &file("ssh_config", &inventory("ssh-config")), "my-web-1"]);
    assert!(resolved.contains(&format!("hostname {address}\n")), "{resolved}");
}
