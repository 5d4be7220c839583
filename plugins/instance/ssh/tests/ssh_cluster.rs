//! The plugin's part of a `cluster`, as far as it needs no host.

use blueprint::{Blueprint, Cluster};
use serde_json::{Value, json};
use spi::Setup;
use ssh::ClusterBlueprint;
use types::{Description, InstanceId};

const HOST_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Three machines on three hosts. `last` has further fields of the last host.
fn cluster(last: &Value) -> Cluster {
    let mut hosts = [1, 2, 3].map(|it| {
        json!({"name": format!("h{it}"), "address": format!("127.0.0.{it}"), "port": 1,
            "private_address": format!("192.0.2.{it}"), "host_key": HOST_KEY})
    });
    hosts[2].as_object_mut().unwrap().extend(last.as_object().unwrap().clone());
    let properties = json!({
        "Kubernetes": {"Version": "1.34.3"},
        "Provider": {"Plugin": "ssh", "Hosts": hosts, "Files": {"key-file": "key"}},
        "ControlPlane": {"Size": 1},
        "Workers": {"general": {"Min": 2, "Max": 4}},
        "Access": {"SSHKey": "key.pub"},
    });
    Cluster::from_properties(&properties)
}

#[test]
fn a_pool_takes_the_hosts_that_name_it_or_else_the_unreserved_ones() {
    let layout = ClusterBlueprint.layout("prod", &cluster(&json!({"pool": "control-plane"}))).unwrap();
    assert_eq!(layout.machines["control-plane"].properties, json!({"Pool": "control-plane"}));
    assert_eq!(layout.machines["general"].properties, json!({"Pool": ""}));
    assert!(layout.warnings[0].contains("general to 2 of 4 machines"));
    assert!(layout.warnings[1].contains("no spare host for control-plane"));
}

#[test]
fn unsuitable_hosts_are_refused() {
    for (last, expected) in [
        (json!({"pool": "general"}), "for general: 1 instead of 2; add hosts with `pool: general`"),
        (json!({"pool": "other"}), "Provider.Hosts[2]: the cluster has no pool `other`"),
        (json!({"name": "h1"}), "declare each host once"),
        (json!({"private_address": "192.0.2.1"}), "also has the address 192.0.2.1"),
        (json!({"private_address": "10.247.0.1"}), "inside Kubernetes.PodSubnet"),
        (json!({"address": "10.96.0.9"}), "inside Kubernetes.ServiceSubnet"),
        (json!({"private_address": "node.example"}), "set private_address"),
        (json!({"host_key": "AAAA"}), "host_key is not a public key"),
        (json!({"host_key": HOST_KEY[..60]}), "[2]: host_key has a key that is cut off"),
        (json!({"role": "controller"}), "use `pool`"),
        (json!({"usr": "deploy"}), "usr"),
    ] {
        let error = ClusterBlueprint.layout("prod", &cluster(&last)).unwrap_err().message;
        assert!(error.contains("Provider.Hosts") && error.contains(expected), "{last}: {error}");
    }
}

#[test]
fn a_cluster_with_too_few_hosts_can_be_deleted_and_abandons_none_of_them() {
    let mut cluster = cluster(&json!({}));
    cluster.provider.hosts.pop();
    let error = ClusterBlueprint.layout("prod", &cluster).unwrap_err().message;
    assert!(error.contains("for control-plane and general: 2 instead of 3"), "{error}");
    let settings = ClusterBlueprint.plugin("prod", &cluster).unwrap();
    assert_eq!(serde_json::from_str::<Vec<Value>>(&settings.files["hosts"]).unwrap(), cluster.provider.hosts);
    assert_eq!(settings.options["abandon-after"], "never");
    assert_eq!(settings.manager_options["abandon-after"], "");
}

#[tokio::test]
async fn the_key_must_be_private_and_have_no_passphrase() {
    let (mut cluster, file) = (cluster(&json!({})), tempfile::NamedTempFile::new().unwrap());
    let options = [("key-file".to_owned(), file.path().display().to_string())].into();
    let setup = Setup { name: "ssh".to_owned(), directory: std::env::temp_dir(), options };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key");
    let mut generate = std::process::Command::new("ssh-keygen");
    assert!(
        generate.args(["-qN", "a passphrase", "-t", "ed25519", "-f"]).arg(&path).status().unwrap().success()
    );
    let encrypted = std::fs::read_to_string(path).unwrap();
    for (key, expected) in [
        (HOST_KEY, "is not a private key"),
        (&encrypted, "has a passphrase"),
        (&encrypted[..200], "cut off"),
        (
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "has a passphrase",
        ),
        ("PuTTY-User-Key-File-3: ssh-ed25519\n", "PuTTY"),
    ] {
        std::fs::write(file.path(), key).unwrap();
        let error = ClusterBlueprint.resolve("prod", &mut cluster, &setup).await.unwrap_err().message;
        assert!(error.contains(expected), "{error}");
    }
    cluster.provider.files.clear();
    assert!(
        ClusterBlueprint.plugin("prod", &cluster).unwrap_err().message.contains("Provider.Files.key-file")
    );
}

#[test]
fn a_stored_cluster_with_a_damaged_host_key_still_opens() {
    assert!(ClusterBlueprint.plugin("prod", &cluster(&json!({"host_key": HOST_KEY[..60]}))).is_ok());
}

#[test]
fn the_login_is_the_declared_one() {
    let jump =
        json!({"address": "bastion.example", "host_key": format!("bastion.example {HOST_KEY} comment")});
    let cluster = cluster(&json!({"user": "deploy", "port": 2222, "jump": jump}));
    let id = InstanceId::new("h3@token");
    let instance = Description { id, logical_id: None, tags: [].into(), properties: None, state: None };
    let login = ClusterBlueprint.login(&cluster, &instance).unwrap();
    assert_eq!((&*login.address, login.port, &*login.user), ("127.0.0.3", 2222, "deploy"));
    let jump = login.jump.unwrap();
    assert_eq!((&*jump.address, jump.port, &*jump.user), ("bastion.example", 22, "root"));
    assert_eq!([login.host_key.as_deref(), jump.host_key.as_deref()], [Some(HOST_KEY); 2]);
}
