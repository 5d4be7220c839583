use blueprint::{Cluster, SshLogin};
use model::draft::{self, Yaml};
use serde_json::{Value, json};

use super::compare::{Placed, differences};
use super::describe::{Description, Host};
use super::facts::Facts;
use super::support::{check_cluster, check_hosts};

const HOST_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn facts(pairs: &[(&str, &str)]) -> Facts {
    let common = [("systemd", "yes"), ("host-key", HOST_KEY)];
    Facts(common.iter().chain(pairs).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
}

/// A manager, and a worker for each map of labels.
fn swarm(workers: &[Value]) -> Facts {
    let node = |number: usize, labels: &Value| {
        json!({
            "ID": format!("id{number}"),
            "Description": {"Hostname": format!("host: {number}"), "Engine": {"EngineVersion": "26.1.5+dfsg1"}},
            "Spec": {"Role": if number == 0 { "manager" } else { "worker" }, "Labels": labels},
            "Status": {"Addr": format!("10.0.0.{}", number + 2)},
        })
    };
    let nodes = Value::from_iter([json!({})].iter().chain(workers).enumerate().map(|(at, it)| node(at, it)));
    facts(&[
        ("swarm-nodes", &nodes.to_string()),
        ("swarm", r#"{"Cluster": {"DefaultAddrPool": ["10.0.0.0/8"]}}"#),
        (
            "docker-config",
            r#"{"log-opts": {"max-size": "10m"}, "proxies": {"http-proxy": "http://me:hunter2@proxy"}}"#,
        ),
    ])
}

fn kubeadm(version: &str, configuration: &str) -> Facts {
    let node = json!({
        "metadata": {"name": "a", "labels": {"node-role.kubernetes.io/control-plane": ""}},
        "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.2"}], "nodeInfo": {"kubeletVersion": version}},
    });
    facts(&[
        ("kubernetes-ca", "hash"),
        ("kubernetes-nodes", &json!({"items": [node]}).to_string()),
        ("kubeadm-config", configuration),
        ("api-server", "    - --advertise-address=10.0.0.2"),
    ])
}

fn text_for(facts: &Facts) -> String {
    let host = |node: super::facts::Node| Host {
        login: SshLogin {
            address: node.address.clone(),
            port: 22,
            user: "root".to_owned(),
            host_key: Some(HOST_KEY.to_owned()),
            jump: None,
        },
        node,
        facts: facts.clone(),
        machine: None,
    };
    let hosts = &Vec::from_iter(facts.nodes().into_iter().map(host));
    Description { name: "prod", plugin: "ssh", facts, hosts, ssh_key: "key.pub", managers_key: "./prod.key" }
        .text()
}

fn differences_of(text: &str, facts: &Facts) -> Vec<String> {
    let cluster =
        draft::read("prod.yaml", text.as_bytes(), Yaml::Unsaid).unwrap().objects[0].read(Cluster::read);
    assert!(cluster.is_observed());
    let nodes = facts.nodes();
    let pool_of =
        |address: &str| cluster.provider.hosts.iter().find(|it| it["address"] == address)?["pool"].as_str();
    let placed = nodes.iter().filter_map(|node| Some(Placed { node, facts, pool: pool_of(&node.address)? }));
    differences(&cluster, facts, &Vec::from_iter(placed))
}

#[test]
fn a_written_file_describes_its_cluster_whatever_the_labels_contain() {
    for value in ["ssd", "", "no", "010", "a: b", "[x], {y}", "# z", "né", "'\"", "~"] {
        let labels = json!({"disk": value});
        let facts = swarm(&[labels.clone(), labels, json!({})]);
        let text = text_for(&facts);
        assert_eq!(differences_of(&text, &facts), [""; 0], "{text}");
        assert!(text.contains("general-2"), "{text}");
    }
    let facts = kubeadm(
        "v1.33.4",
        "networking: {serviceSubnet: 10.96.0.0/12}\napiServer: {extraArgs: [{name: v, value: '2'}]}",
    );
    assert_eq!(differences_of(&text_for(&facts), &facts), [""; 0]);
}

#[test]
fn a_file_declares_neither_a_credential_nor_the_label_of_a_single_node() {
    let mut single = swarm(&[]);
    single.0.insert("docker-config".to_owned(), r#"{"labels": ["db=orders"]}"#.to_owned());
    assert!(!text_for(&single).contains("orders"));
    let text = text_for(&swarm(&[json!({"db": "orders"}), json!({})]));
    assert!(text.contains("max-size") && !text.contains("hunter2"), "{text}");
    assert!(
        text.lines().filter(|it| it.contains("orders")).all(|it| it.trim_start().starts_with('#')),
        "{text}"
    );
}

#[test]
fn each_difference_from_the_cluster_names_its_field() {
    let facts = swarm(&[json!({"disk": "ssd"}), json!({"disk": "ssd"})]);
    let text = text_for(&facts);
    for (old, new, field) in [
        ("disk: ssd", "disk: hdd", "Workers.general.Labels"),
        ("Size: 2", "Size: 1", "Workers.general.Size"),
        ("26.1", "27.0", "Swarm.Version"),
        ("10m", "20m", "Node.Docker.log-opts"),
        ("10.0.0.4", "10.0.0.9", "Provider"),
    ] {
        let found = differences_of(&text.replace(old, new), &facts);
        assert!(found.first().is_some_and(|it| it.starts_with(field)), "{field}: {found:?}");
    }
}

#[test]
fn an_unsupported_cluster_is_refused_with_the_reason() {
    for (facts, reason) in [
        (facts(&[("distribution", "k3s")]), "runs k3s"),
        (facts(&[("swarm", r#"{"LocalNodeState": "active"}"#)]), "is a worker"),
        (kubeadm("v1.30.1", "clusterName: a"), "before 1.31"),
        (kubeadm("v1.33.4", "etcd: {external: {endpoints: [a]}}"), "external etcd"),
        (kubeadm("v1.33.4", "networking: {podSubnet: '10.244.0.0/16,fd00::/56'}"), "IPv6"),
        (kubeadm("v1.33.4", ""), "only a cluster from kubeadm"),
    ] {
        let cause = check_cluster("a", &facts).unwrap_err().cause;
        assert!(cause.contains(reason), "{cause}");
    }
}

#[test]
fn only_the_cluster_that_began_an_adoption_continues_it() {
    let nodes = swarm(&[]).nodes();
    let host = facts(&[("infrakit", "yes"), ("adopted-by", "prod")]);
    let check = |cluster| check_hosts(cluster, nodes.iter().map(|it| (it, &host)));
    assert!(check("prod").is_ok());
    assert!(check("other").unwrap_err().cause.contains("already belongs"));
}
