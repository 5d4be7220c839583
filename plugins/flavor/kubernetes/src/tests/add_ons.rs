//! Manifests and readiness. The trial `add-ons` applies and prunes with a real API server.

use super::*;
use crate::add_ons::manifest::{Manifest, objects};
use crate::add_ons::readiness::Observation;

const MAP: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}";

fn parsed(text: &str) -> Vec<Value> {
    objects(Manifest::Downloaded(text.into()), "it", "")
        .unwrap()
        .iter()
        .map(|it| serde_json::from_str(&it.json).unwrap())
        .collect()
}

#[test]
fn a_manifest_is_read_as_kubectl_reads_it() {
    let all = parsed(
        "---\n# empty\n---\napiVersion: v1\nkind: Pod\nmetadata: {name: a, creationTimestamp: null, labels: null}\nstatus: {}\n\
         spec: {mode: 0644, text: '0644', flag: yes, ports: {53: dns}, enum: [=], a: &a {b: 1}, c: {<<: *a}}\n---\n\
         kind: List\nitems: [{apiVersion: v1, kind: Namespace, metadata: {name: b}}]\n---\n",
    );
    assert_eq!((all.len(), &all[0]["kind"]), (2, &json!("Namespace")));
    assert_eq!(all[1]["metadata"], json!({"name": "a", "labels": {"infrakit.io/add-on": "it"}}));
    let spec = json!({"mode": 420, "text": "0644", "flag": true, "ports": {"53": "dns"}, "enum": ["="], "a": {"b": 1}, "c": {"b": 1}});
    assert_eq!(all[1]["spec"], spec);
}

#[tokio::test]
async fn a_wrong_add_on_is_refused_with_its_name() {
    for (source, error) in [
        (json!({}), "exactly one source"),
        (json!({"URL": "http://127.0.0.1:1/a"}), "needs SHA256"),
        (json!({"URL": "cni.yaml"}), "not an http"),
        (json!({"Manifest": "# nothing"}), "0 objects"),
        (json!({"Manifest": "a: ["}), "not valid YAML"),
        (
            json!({"Manifest": "<html>\n"}),
            "line 1, column 1 of the manifest: this is not a Kubernetes object",
        ),
        (json!({"Manifest": "a: b"}), "no valid apiVersion"),
        (json!({"Manifest": [{"kind": "Pod"}]}), "Manifest[0]: the object has no valid apiVersion"),
        (json!({"Manifest": "./shop.yaml"}), "can be a path only in"),
        (json!({"Manifest": "password: *hunter2"}), "the alias `…` has no anchor `…`"),
        (json!({"Manifest": kit::packed_manifest::pack(vec![json!(1)]).unwrap()}), "no valid apiVersion"),
        (json!({"Manifest": MAP.replace("name: a", "name: ../a")}), "no valid metadata.name"),
        (json!({"Manifest": MAP.replace("name: a", "name: b, labels: [x]")}), "not a map"),
        (
            json!({"Manifest": MAP.replace("name: a", "name: a, namespace: default")}),
            "also in the add-on `good`",
        ),
    ] {
        let changes = json!({"AddOns": {"good": {"Manifest": MAP}, "wrong": source}});
        let message = Managers::new().validate(Role::ControlPlane, changes).await.unwrap_err().message;
        assert!(message.contains("AddOns.wrong") && message.contains(error), "{message}");
    }
    let unreachable = json!({"AddOns": {"a": {"URL": "http://127.0.0.1:1/a", "SHA256": "a".repeat(64)}}});
    Managers::new().validate(Role::ControlPlane, unreachable).await.unwrap();
}

#[tokio::test]
async fn a_vanished_file_blocks_no_other_change_even_under_a_new_leader() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = server.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = server.accept().await {
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            stream.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n").await.unwrap();
        }
    });
    let changes = |file: &str| json!({"AddOns": {"a": {"URL": format!("http://{address}/{file}"), "SHA256": "a".repeat(64)}}});
    let scopes = |file| {
        vec![crate::topology::scope(
            Role::ControlPlane,
            &Properties::read(&properties(changes(file))).unwrap(),
        )]
    };
    let mut managers = Managers::new().established().await;
    managers.peers[0].previous = scopes("old");
    for (file, is_refused) in [("old", false), ("new", true)] {
        managers.peers[0].target = scopes(file);
        let result = managers.validate(Role::ControlPlane, changes(file)).await;
        assert_eq!(result.err().map(|it| it.message.contains("returns 404")), is_refused.then_some(true));
    }
}

#[tokio::test]
async fn moving_an_entry_from_kube_add_ons_replaces_no_machine() {
    let (flavor, _) = Managers::new().flavor(Role::ControlPlane);
    let old = properties(json!({"KubeAddOns": [{"Manifest": MAP}]}));
    let new = properties(json!({"AddOns": {"a": {"Manifest": MAP}}}));
    assert!(flavor.can_update(&old, &new).await.unwrap() && !flavor.can_update(&new, &old).await.unwrap());
}

#[test]
fn the_pods_of_an_earlier_version_do_not_make_a_workload_ready() {
    for (observed, total, updated, available, is_ready) in
        [(2, 1, 1, 1, true), (1, 1, 1, 1, false), (2, 2, 1, 1, false), (2, 1, 1, 0, false)]
    {
        let status = json!({"observedGeneration": observed, "replicas": total, "updatedReplicas": updated, "availableReplicas": available});
        let object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"generation": 2}, "status": status});
        assert_eq!(Observation::of(&object).waits.is_none(), is_ready, "{status}");
    }
}
