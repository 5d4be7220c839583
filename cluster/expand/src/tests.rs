use std::collections::BTreeMap;

use model::draft::{self, Yaml};
use model::objects::cluster::Cluster;
use serde_json::{Value, json};
use spi::blueprint::{Features, Layout, PluginSettings};

use crate::{Error, Expansion, Input, resolved};

const FILE: &str = "kind: cluster
metadata: {name: prod}
properties:
  Kubernetes: {Version: 1.34.3}
  Provider: {Plugin: example}
  ControlPlane: {Size: 3}
  Workers:
    general: {Size: 2}
  Access: {SSHKey: key.pub}
";
const FIRST_LAYOUT: &str = "options: {Resolved: {Layout: '1'}}";

/// Expands a file for a provider that has no network of its own, and whose machines have the property `size`.
fn expand_on(text: &str, today: &str) -> Result<Expansion, Error> {
    let draft = draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap();
    let mut cluster = draft.objects[0].read(Cluster::read);
    let is_new = resolved::is_new(&cluster);
    resolved::add_defaults(&mut cluster, "a key".to_owned(), &[]);
    resolved::select_layout(&mut cluster, Features::default(), is_new);
    let mut layout = Layout::in_existing_network(&cluster);
    for pool in cluster.pools() {
        layout.machines.get_mut(&pool.name).unwrap().properties = json!({"size": pool.machine_type});
    }
    let input = Input {
        name: "prod",
        properties: &Value::Null,
        cluster: &cluster,
        features: Features::default(),
        plugin: &PluginSettings { types: vec!["example".to_owned()], ..PluginSettings::default() },
        takes_namespace: false,
        schemas: |_| None,
        existing_groups: &BTreeMap::new(),
        packed_manifests: &BTreeMap::new(),
    };
    input.expand(layout, today)
}

fn expand(text: &str) -> Result<Expansion, Error> {
    expand_on(text, "2026-01-01")
}

/// The properties of the groups. The first group is the control plane.
fn groups(text: &str) -> Vec<Value> {
    let documents = expand(text).unwrap().documents.into_iter();
    documents.filter(|it| it["kind"] == "group").map(|mut it| it["properties"].take()).collect()
}

fn control_plane_flavor(text: &str) -> Value {
    groups(text)[0]["Flavor"]["Properties"][1]["Properties"].clone()
}

#[test]
fn the_control_plane_of_a_new_cluster_runs_pods_only_without_any_pool() {
    for (workers, runs_pods) in [
        ("{a: {Size: 2, Taints: []}}", false),
        ("{a: {Max: 10}}", false),
        ("{a: {Size: 0}}", false),
        ("{}", true),
    ] {
        let flavor = control_plane_flavor(&FILE.replace("\n    general: {Size: 2}", &format!(" {workers}")));
        assert_eq!(flavor.get("Taints").is_some(), runs_pods, "{workers}");
    }
}

#[test]
fn only_a_hardened_cluster_with_the_built_in_cni_enforces_network_policies() {
    for (text, expected) in [
        (FILE.to_owned(), true),
        (FILE.replace("1.34.3", "1.34.3, CNI: none"), false),
        (format!("{FILE}{FIRST_LAYOUT}"), false),
    ] {
        let flavor = control_plane_flavor(&text);
        assert_eq!(flavor["AddOns"].get("network-policies").is_some(), expected, "{text}");
    }
}

#[test]
fn stopped_machines_are_started_only_if_the_plugin_can() {
    for (resolved, expected) in [("", true), ("CannotStartMachines: true", false)] {
        for group in groups(&format!("{FILE}options: {{Resolved: {{{resolved}}}}}")) {
            assert_eq!(group["Healing"]["Start"], expected);
        }
    }
}

#[test]
fn a_field_that_is_only_text_takes_no_placeholder_and_no_syntax() {
    let with_labels = |labels: &str| FILE.replace("{Size: 2}", &format!("{{Size: 2, Labels: {labels}}}"));
    for (text, expected) in [
        (with_labels("{a: 'x infrakit://join-token'}"), "Labels: `infrakit://join-token` is not allowed"),
        (
            with_labels("{'secret://cluster.variable.TOKEN': a}"),
            "Labels: `secret://cluster.variable.TOKEN` is not",
        ),
        (format!("{FILE}  TestImage: 'a\", b: \"c'\n"), "TestImage: this is not the name of an image"),
        (format!("{FILE}  TestImage: --privileged\n"), "TestImage: this is not the name of an image"),
    ] {
        let error = expand(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(expand(&with_labels("{docs: 'https://example.test/$(a)'}")).is_ok());
}

#[test]
fn an_override_cannot_change_the_machine_type() {
    let text = FILE.replace("Size: 2", "Size: 2, Type: small, Properties: {size: large}");
    let fields = "Workers.general.Properties".to_owned();
    assert_eq!(expand(&text), Err(Error::MachineTypeOverridden { fields }));
}

#[test]
fn the_date_changes_only_the_warnings() {
    let supported = expand(FILE).unwrap();
    let unsupported = expand_on(FILE, "2099-01-01").unwrap();
    assert_eq!(supported.documents, unsupported.documents);
    assert_eq!(unsupported.warnings.len(), supported.warnings.len() + 1);
}

#[test]
fn the_node_settings_reach_the_flavor_of_each_pool() {
    let node = "  Node:
    Packages: [jq]
    Kubelet: {maxPods: 50}
    Registries: {docker.io: {Mirror: 'https://m.test'}, a.test: {Username: me, Password: 'secret://a'}}
";
    let pool = "{Size: 2, Node: {Packages: [git], Registries: {a.test: null}}}";
    let text = FILE.replace("{Size: 2}", pool) + node;
    let control_plane = control_plane_flavor(&text);
    assert_eq!(control_plane["Kubeadm"]["KubeletConfiguration"]["maxPods"], 50);
    assert_eq!(control_plane["Install"]["RegistryLogins"]["a.test"]["Password"], "secret://a");
    let worker = &groups(&text)[1]["Flavor"]["Properties"][1]["Properties"];
    assert_eq!(worker["BootService"]["Packages"], json!(["git", "jq"]));
    assert_eq!(worker["Install"], json!({"RegistryMirrors": {"docker.io": "https://m.test"}}));
}

#[test]
fn a_swarm_takes_only_a_mirror_of_docker_hub() {
    let swarm = FILE.replace("Kubernetes: {Version: 1.34.3}", "Swarm: {}");
    let with_node = |node: &str| format!("{swarm}  Node: {node}\n");
    let text = with_node("{Docker: {debug: true}, Registries: {docker.io: {Mirror: 'https://m.test'}}}");
    let expected = json!({"debug": true, "registry-mirrors": ["https://m.test"]});
    assert_eq!(control_plane_flavor(&text)["Engine"]["Config"], expected);
    for node in [
        "{Kubelet: {maxPods: 50}}",
        "{Registries: {a.test: {Mirror: 'https://m.test'}}}",
        "{Registries: {docker.io: {Username: me, Password: 'secret://a'}}}",
    ] {
        assert!(draft::read("f", with_node(node).as_bytes(), Yaml::Unsaid).is_err(), "{node}");
    }
}

#[test]
fn flannel_uses_the_mesh() {
    let flavor = control_plane_flavor(&format!("{FILE}options: {{Resolved: {{Mesh: 'true'}}}}"));
    assert!(flavor["AddOns"]["flannel"]["Manifest"].as_str().unwrap().contains("--iface=ikmesh"));
}
