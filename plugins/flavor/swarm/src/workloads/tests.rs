use bollard::models::Service;
use serde_json::{Value, json};
use spi::workloads::{Amounts, CPU, MEMORY};
use types::Opaque;

use super::*;
use crate::fake::{self, member};

const PLAIN: &str = r#"{"SwarmJoinIP":"10.0.0.1"}"#;
const DECLARED: &str = r#"{"SwarmJoinIP":"10.0.0.1","EngineLabels":{"Tier":"Web"},
    "Capacity":{"CPU":4,"Memory":"16Gi","Architecture":"arm64"},"GPUs":{"Count":2,"Model":"A100"}}"#;

/// A running task of the service `web` on the node `a`, with these fields changed.
fn task(changes: Value) -> Task {
    let mut task = json!({"ServiceID": "s", "Slot": 1, "NodeID": "a", "DesiredState": "running", "Status": {"State": "running"}});
    for (key, value) in changes.as_object().expect("an object") {
        task[key] = value.clone();
    }
    serde_json::from_value(task).expect("a task")
}

fn service(labels: Value, ports: Value) -> Service {
    let service = json!({"ID": "s", "Spec": {"Name": "web", "Labels": labels}, "Endpoint": {"Ports": ports}});
    serde_json::from_value(service).expect("a service")
}

fn read(properties: &str, links: &[&str], nodes: Vec<Node>, tasks: Vec<Task>) -> Snapshot {
    let properties = Properties::read(&Opaque::from_json(properties)).expect("valid properties");
    let members: Vec<_> = links.iter().map(|it| member(it)).collect();
    let services = vec![service(json!({}), json!([]))];
    snapshot(Role::Worker, &properties, &members, &Schedule { nodes, services, tasks })
}

fn assigned(spec: Value) -> Workload {
    placement::assigned_workload(&task(json!({"Spec": spec})), None)
}

fn selectors(workload: &Workload) -> Vec<String> {
    let shown = |it: &workloads::Requirement| format!("{} {} {}", it.key, it.operator, it.values.join("|"));
    workload.selectors.iter().map(|all| all.iter().map(shown).collect::<Vec<_>>().join(", ")).collect()
}

fn amounts(pairs: &[(&str, u64)]) -> Amounts {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect()
}

fn with_gpus(id: &str, count: u64) -> Node {
    Node { resources: amounts(&[(GPU, count)]), ..fake::node(id, id) }
}

#[test]
fn a_member_is_its_ready_node_and_only_active_nodes_with_all_gpus_are_schedulable() {
    let mut nodes = ["a", "paused", "lost"].map(|id| with_gpus(id, 2)).to_vec();
    nodes[1].spec.availability = Availability::Pause;
    nodes[2].labels.insert(MISSING_LABEL.to_owned(), "1".to_owned());
    let old = Node { state: State::Down, ..fake::node("old", "a") };
    nodes.extend([with_gpus("short", 1), old, fake::manager("m", "m", true)]);
    let found = read(DECLARED, &["a", "paused", "lost", "short", "booting"], nodes, Vec::new());
    let found: Vec<_> =
        found.nodes.iter().map(|it| (it.instance.as_str(), it.schedulable, it.manager)).collect();
    let members = [
        ("i-a", true, false),
        ("i-paused", false, false),
        ("i-lost", false, false),
        ("i-short", false, false),
    ];
    assert_eq!(found[..4], members);
    assert_eq!(found[4..], [("", false, false), ("", true, true)]);
}

#[test]
fn labels_that_a_new_member_would_not_have_are_the_nodes_own() {
    let mut node = fake::node("a", "x");
    node.labels.insert("Tier".to_owned(), "Web".to_owned());
    node.spec.labels.insert("disk".to_owned(), "SSD".to_owned());
    node.plugins.push(("Volume".to_owned(), "ebs:latest".to_owned()));
    let (shared, own) = labels(&node);
    let keys = |labels: &Labels| labels.keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&shared), ["engine.labels.Tier", "engine.plugins.Volume.ebs", ARCHITECTURE, OS, ROLE]);
    assert_eq!(keys(&own), ["engine.labels.infrakit_link", HOSTNAME, ID, IP, "node.labels.disk"]);
    assert_eq!((shared["engine.labels.Tier"].as_str(), own["node.labels.disk"].as_str()), ("web", "ssd"));
}

#[test]
fn the_template_has_the_declared_size_with_and_without_members() {
    let nodes = vec![fake::manager("m", "m", true), with_gpus("a", 2)];
    let plain = read(PLAIN, &[], nodes.clone(), Vec::new()).template;
    assert_eq!(plain.capacity, Amounts::new());
    assert_eq!(Vec::from_iter(plain.labels.values()), ["x86_64", "linux", "worker"]);

    let empty = read(DECLARED, &[], nodes.clone(), Vec::new()).template;
    assert_eq!(empty.capacity, amounts(&[(CPU, 4000), (MEMORY, 16 << 30), (GPU, 2)]));
    assert_eq!(Vec::from_iter(empty.labels.values()), ["web", "a100", "aarch64", "linux", "worker"]);
    assert!(empty.labels.contains_key("engine.labels.gpu.model"));

    let running = read(DECLARED, &["a"], nodes, Vec::new()).template;
    assert_eq!(running, empty, "a member that has joined may still be booting, or have an earlier template");
}

#[test]
fn only_tasks_that_hold_or_need_a_place_are_reported() {
    let tasks = [
        json!({"Slot": 1}),
        json!({"Slot": 2, "DesiredState": "ready", "Status": {"State": "assigned"}}),
        json!({"Slot": null}),
        json!({"Slot": null, "JobIteration": {}, "DesiredState": "complete"}),
        json!({"Slot": 3, "NodeID": null, "Status": {"State": "pending"}}),
        json!({"Slot": 4, "NodeID": null, "Status": {"State": "new"}}),
        json!({"Slot": 5, "NodeID": null, "Status": {"State": "pending"}, "DesiredState": "remove"}),
        json!({"Slot": 6, "Status": {"State": "failed"}}),
        json!({"Slot": 7, "DesiredState": "shutdown"}),
        json!({"Slot": 8, "NodeID": "removed"}),
        json!({"Slot": null, "Status": {"State": "pending"}}),
    ];
    let found = read(PLAIN, &[], vec![fake::node("a", "a")], tasks.map(task).into());
    let on_node =
        found.nodes[0].workloads.iter().map(|it| (it.name.as_str(), it.daemon, it.pinned.is_empty()));
    assert_eq!(
        Vec::from_iter(on_node),
        [("web.1", false, true), ("web.2", false, true), ("web", true, true), ("web", false, false)]
    );
    assert_eq!(Vec::from_iter(found.pending.iter().map(|it| it.name.as_str())), ["web.3"]);
}

#[test]
fn reservations_are_requests_and_limits_are_not() {
    let generic = json!([{"DiscreteResourceSpec": {"Kind": "GPU", "Value": 2}}]);
    let reservations = json!({"NanoCPUs": 250_000_001, "MemoryBytes": 1024, "GenericResources": generic});
    let found = assigned(json!({"Resources": {"Reservations": reservations}}));
    assert_eq!(found.requests, amounts(&[(CPU, 251), (MEMORY, 1024), (GPU, 2)]));
    let limited = json!({"Resources": {"Limits": {"NanoCPUs": 1}, "Reservations": {"NanoCPUs": 0}}});
    assert_eq!(assigned(limited).requests, Amounts::new());
}

#[test]
fn a_node_offers_the_number_of_its_named_resources() {
    let gpu = |id| json!({"NamedResourceSpec": {"Kind": "GPU", "Value": id}});
    let resources =
        json!({"NanoCPUs": 2_000_000_000, "MemoryBytes": 9, "GenericResources": [gpu("a"), gpu("b")]});
    let node =
        serde_json::from_value(json!({"ID": "a", "Description": {"Resources": resources}})).expect("a node");
    assert_eq!(
        convert::node(node).expect("it has an ID").resources,
        amounts(&[(CPU, 2000), (MEMORY, 9), (GPU, 2)])
    );
}

#[test]
fn constraints_are_compared_as_swarm_compares_them() {
    for (constraint, expected) in [
        ("node.role==Worker", "node.role In worker"),
        (" Node.Hostname != DB-1 ", "node.hostname NotIn db-1"),
        ("Engine.Labels.Tier == WEB", "engine.labels.Tier In web"),
        ("node.labels.disk!=ssd", "node.labels.disk NotIn ssd"),
        ("node.ip==FD00:0::1", "node.ip In fd00::1"),
        ("node.colour!=red", "node.colour In red"),
    ] {
        let found = assigned(json!({"Placement": {"Constraints": [constraint]}}));
        assert_eq!((selectors(&found), found.pinned.as_str()), (vec![expected.to_owned()], ""));
    }
}

#[test]
fn a_node_needs_one_of_the_platforms_and_all_constraints() {
    let platforms = json!([{"Architecture": "amd64", "OS": "linux"}, {"OS": "windows"}]);
    let found =
        assigned(json!({"Placement": {"Constraints": ["node.role==worker"], "Platforms": platforms}}));
    assert_eq!(
        selectors(&found),
        [
            "node.platform.os In linux, node.platform.arch In x86_64|amd64, node.role In worker",
            "node.platform.os In windows, node.role In worker"
        ]
    );
    assert!(assigned(json!({"Placement": {}})).selectors.is_empty());
}

#[test]
fn host_ports_and_replicas_per_node_are_limits() {
    let port = |port, mode| json!({"Protocol": "udp", "PublishedPort": port, "PublishMode": mode});
    let service = service(json!({}), json!([port(53, "host"), port(54, "ingress"), port(0, "host")]));
    let found =
        placement::workload(&task(json!({"Spec": {"Placement": {"MaxReplicas": 3}}})), Some(&service));
    assert_eq!(found.limits, [("port 53/udp".to_owned(), 1), ("replicas of service s".to_owned(), 3)].into());
}

#[test]
fn a_task_that_would_lose_something_is_pinned_unless_its_service_says_otherwise() {
    let mount = |mount: Value| json!({"ContainerSpec": {"Mounts": [mount]}});
    let volume = |driver| {
        mount(json!({"Type": "volume", "Source": "data", "VolumeOptions": {"DriverConfig": driver}}))
    };
    for (spec, why) in [
        (json!({"Placement": {"Constraints": ["node.ip==10.0.0.0/8"]}}), "node.ip==10.0.0.0/8"),
        (json!({"RestartPolicy": {"Condition": "none"}}), "restart condition"),
        (volume(json!({})), "`volume/data` is stored on the node"),
        (mount(json!({"Type": "bind", "Source": "/srv/db"})), "`bind/srv/db` is stored on the node"),
        (mount(json!({"Type": "cluster", "Source": "data"})), "cluster volume"),
        (volume(json!({"Name": "local", "Options": {"type": "nfs"}})), ""),
        (volume(json!({"Name": "ebs"})), ""),
        (mount(json!({"Type": "volume"})), ""),
        (mount(json!({"Type": "bind", "Source": "/etc"})), ""),
    ] {
        let task = task(json!({"Spec": spec}));
        let pinned = |labels| placement::assigned_workload(&task, Some(&service(labels, json!([])))).pinned;
        let found = pinned(json!({}));
        assert!(found.contains(why) && found.is_empty() == why.is_empty(), "{spec}: {found}");
        assert_eq!(pinned(json!({"infrakit.movable": "true"})), "");
        assert_ne!(pinned(json!({"infrakit.movable": "false"})), "");
    }
    assert_eq!(selectors(&assigned(volume(json!({"Name": "ebs"})))), ["engine.plugins.Volume.ebs Exists "]);
}
