use std::collections::BTreeMap;

use spi::volumes::{VolumeQuery, VolumeReport};

use super::api_server::FakeApi;
use super::*;
use crate::machine::NODE_TAG;
use crate::volumes::{Storage, node_names};

const HOSTNAME: &str = "kubernetes.io/hostname";
const CACHE: &str = "infrakit.io/cache";

fn changed(mut object: Value, changes: Value) -> Value {
    json_patch::merge(&mut object, &changes);
    object
}

/// A Node that is down, and alone in its zone.
fn node(name: &str) -> Value {
    let labels = json!({HOSTNAME: name, "topology.topolvm.io/node": name, "openebs.io/nodeid": format!("id-{name}"),
        "example.com/machine": name, "topology.kubernetes.io/zone": format!("zone-{name}"), "disk": "ssd"});
    let status = json!({"conditions": [{"type": "Ready", "status": "Unknown"}]});
    json!({"kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status})
}

fn affinity(key: &str, value: &str) -> Value {
    json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}]}})
}

/// A local volume on the Node `a`, which is bound to the claim `shop/data`.
fn volume(changes: Value) -> Value {
    let spec = json!({"local": {"path": "/srv"}, "nodeAffinity": affinity(HOSTNAME, "a"),
        "persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": "shop", "name": "data", "uid": "1"}});
    let volume = json!({"kind": "PersistentVolume", "metadata": {"name": "db"}, "spec": spec, "status": {"phase": "Bound"}});
    changed(volume, changes)
}

fn claim(metadata: Value) -> Value {
    json!({"kind": "PersistentVolumeClaim", "metadata": changed(json!({"namespace": "shop", "name": "data", "uid": "1"}), metadata)})
}

fn owner(kind: &str, name: &str) -> Value {
    json!([{"apiVersion": "v1", "kind": kind, "name": name, "uid": "1", "controller": true}])
}

/// A pod of the StatefulSet `shop/db`, which mounts its volume `v`.
fn pod(node: &str, source: Value, mount: Value) -> Value {
    let mount = changed(json!({"name": "v", "mountPath": "/v"}), mount);
    let spec = json!({"nodeName": node, "volumes": [changed(json!({"name": "v"}), source)],
        "containers": [{"name": "c", "volumeMounts": [mount]}]});
    let metadata =
        json!({"namespace": "shop", "name": "db-0", "ownerReferences": owner("StatefulSet", "db")});
    json!({"kind": "Pod", "metadata": metadata, "spec": spec})
}

fn pod_with_claim(node: &str) -> Value {
    pod(node, json!({"persistentVolumeClaim": {"claimName": "data"}}), json!({}))
}

fn pod_with_path(path: &str) -> Value {
    pod("a", json!({"hostPath": {"path": path}}), json!({}))
}

fn member(node: &str, known: &[&str]) -> VolumeQuery {
    let tags = Tags::from([(NODE_TAG.into(), node.into())]);
    let instance =
        types::Description { id: node.into(), logical_id: None, tags, properties: None, state: None };
    VolumeQuery { instance, known: known.iter().map(|it| (*it).to_owned()).collect() }
}

async fn read(api: &FakeApi, members: &[VolumeQuery]) -> Result<Vec<VolumeReport>, String> {
    let storage = Storage::read(&api.server(), &node_names(members), async { Ok(BTreeMap::new()) }).await?;
    Ok(storage.reports(members))
}

/// The reports of the Nodes `a` and `b`.
async fn reports(objects: &[Value], known: &[&str]) -> Vec<VolumeReport> {
    let api = FakeApi::with(&[&[node("a"), node("b")], objects].concat());
    read(&api, &[member("a", known), member("b", known)]).await.unwrap()
}

/// The volumes of both Nodes, each as `NODE:NAME`.
async fn held(objects: &[Value]) -> String {
    let reports = reports(objects, &[]).await;
    let names = reports
        .iter()
        .flat_map(|it| it.volumes.iter().map(|volume| format!("{}:{}", it.instance, volume.name)));
    Vec::from_iter(names).join(" ")
}

async fn is_released(objects: &[Value], name: &str) -> bool {
    reports(objects, &[name]).await[0].released == [name]
}

#[tokio::test]
async fn a_persistent_volume_is_on_the_node_that_it_is_tied_to() {
    let csi = |key: &str, value: &str| json!({"local": null, "csi": {"driver": "d", "volumeHandle": "h"}, "nodeAffinity": affinity(key, value)});
    let by_name = json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["b"]}]}]);
    for (spec, expected) in [
        (json!({}), "a:pv/db"),
        (json!({"local": null, "hostPath": {"path": "/tmp/db"}}), "a:pv/db"),
        (json!({"nodeAffinity": {"required": {"nodeSelectorTerms": by_name}}}), "b:pv/db"),
        (json!({"nodeAffinity": affinity("topology.kubernetes.io/zone", "zone-b")}), "b:pv/db"),
        (json!({"nodeAffinity": affinity(HOSTNAME, "gone")}), ""),
        (csi("topology.topolvm.io/node", "a"), "a:pv/db"),
        (csi("openebs.io/nodeid", "id-b"), "b:pv/db"),
        (csi("example.com/machine", "b"), "b:pv/db"),
        (csi("topology.kubernetes.io/zone", "zone-a"), ""),
    ] {
        assert_eq!(held(&[volume(json!({"spec": spec}))]).await, expected, "{spec}");
    }
}

#[tokio::test]
async fn a_path_that_many_nodes_offer_is_where_a_pod_has_used_it() {
    for affinity in [Value::Null, affinity("disk", "ssd")] {
        let path =
            volume(json!({"spec": {"local": null, "hostPath": {"path": "/srv"}, "nodeAffinity": affinity}}));
        assert_eq!(held(&[path.clone(), pod_with_claim("b")]).await, "b:pv/db");
        assert!(
            !is_released(&[path, pod_with_claim("b")], "pv/db").await,
            "the pod has moved, but not its data"
        );
    }
    let remote =
        volume(json!({"spec": {"local": null, "nfs": {"server": "s", "path": "/"}, "nodeAffinity": null}}));
    assert_eq!(held(&[remote, pod_with_claim("b")]).await, "");
}

#[tokio::test]
async fn a_persistent_volume_holds_data_from_its_binding_until_its_deletion() {
    let phase = |phase: &str, spec: Value| volume(json!({"spec": spec, "status": {"phase": phase}}));
    for (volume, expected) in [
        (phase("Available", json!({"claimRef": null})), ""),
        (phase("Pending", json!({})), "a:pv/db"),
        (phase("Released", json!({"persistentVolumeReclaimPolicy": "Retain"})), "a:pv/db"),
        (phase("Released", json!({})), ""),
    ] {
        assert_eq!(held(std::slice::from_ref(&volume)).await, expected, "{volume}");
        assert!(!is_released(&[volume], "pv/db").await);
    }
    assert!(is_released(&[], "pv/db").await);
}

#[tokio::test]
async fn a_volume_names_its_claim_and_its_workloads() {
    let users = async |objects: &[Value]| reports(objects, &[]).await[0].volumes[0].users.join(" ");
    assert_eq!(users(&[volume(json!({})), pod_with_claim("a")]).await, "claim/shop/data statefulset/shop/db");
    let of_deployment =
        json!({"labels": {"pod-template-hash": "5d"}, "ownerReferences": owner("ReplicaSet", "web-5d")});
    assert_eq!(
        users(&[changed(pod_with_path("/srv"), json!({"metadata": of_deployment}))]).await,
        "deployment/shop/web"
    );
}

#[tokio::test]
async fn a_cache_is_released_and_not_reported() {
    let annotated = |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
    let marked_pod = |key: &str, value: &str| changed(pod_with_path("/srv"), annotated(key, value));
    let local_volumes = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
    let other_pod = changed(pod_with_path("/srv"), json!({"metadata": {"name": "other"}}));
    let ephemeral = claim(json!({"ownerReferences": owner("Pod", "da")}));
    for (objects, name, is_cache) in [
        (vec![volume(annotated(CACHE, "true"))], "pv/db", true),
        (vec![volume(annotated(CACHE, "false"))], "pv/db", false),
        (vec![volume(json!({})), claim(json!({"annotations": {CACHE: "true"}}))], "pv/db", true),
        (vec![volume(json!({})), claim(json!({"annotations": {CACHE: "true"}, "uid": "2"}))], "pv/db", false),
        (vec![volume(json!({})), ephemeral], "pv/db", true),
        (vec![volume(json!({})), changed(pod_with_claim("a"), annotated(CACHE, "true"))], "pv/db", false),
        (vec![marked_pod(CACHE, "true")], "hostpath/srv", true),
        (vec![marked_pod("cluster-autoscaler.kubernetes.io/safe-to-evict", "true")], "hostpath/srv", true),
        (vec![marked_pod(local_volumes, "u,v")], "hostpath/srv", true),
        (vec![marked_pod(local_volumes, "u")], "hostpath/srv", false),
        (vec![marked_pod(CACHE, "true"), other_pod], "hostpath/srv", false),
    ] {
        assert_eq!(held(&objects).await.is_empty(), is_cache, "{objects:?}");
        assert_eq!(is_released(&objects, name).await, is_cache, "{objects:?}");
    }
}

#[tokio::test]
async fn only_writable_host_paths_outside_the_system_hold_data() {
    for (host_path, mount, expected) in [
        (json!({"path": "/srv//db/"}), json!({}), "a:hostpath/srv/db"),
        (json!({"path": "/var/lib/mysql"}), json!({}), "a:hostpath/var/lib/mysql"),
        (json!({"path": "/var/logbook"}), json!({}), "a:hostpath/var/logbook"),
        (json!({"path": "/"}), json!({"subPath": "data"}), "a:hostpath/data"),
        (json!({"path": "/var"}), json!({"subPathExpr": "db/$(POD)/x"}), "a:hostpath/var/db"),
        (json!({"path": "/dev/sdb", "type": "BlockDevice"}), json!({}), "a:hostpath/dev/sdb"),
        (json!({"path": "/srv"}), json!({"readOnly": true}), ""),
        (json!({"path": "/srv"}), json!({"name": "another"}), ""),
        (json!({"path": "/srv/api.sock", "type": "Socket"}), json!({}), ""),
    ] {
        let pod = pod("a", json!({"hostPath": host_path}), mount);
        assert_eq!(held(std::slice::from_ref(&pod)).await, expected, "{pod}");
    }
    assert!(!is_released(&[], "hostpath/srv").await, "a pod that has gone leaves its data behind");
}

#[tokio::test]
async fn the_pods_of_the_system_hold_no_data() {
    let paths = "/ /run/xtables.lock /run/flannel /etc/cni/net.d /opt/cni/bin /var/lib/calico /sys/fs/bpf /dev \
        /var/lib/kubelet/plugins/csi /var/log /var/lib/docker/containers /var/lib/vector /var/lib/longhorn/";
    for path in paths.split(' ') {
        assert_eq!(held(&[pod_with_path(path)]).await, "", "{path}");
    }
    let etcd = json!({"namespace": "kube-system", "labels": {"tier": "control-plane"},
        "annotations": {"kubernetes.io/config.mirror": "1"}});
    let provisioner = json!({"name": "helper-pod-create-pvc-1", "ownerReferences": null});
    for metadata in [etcd, provisioner] {
        assert_eq!(held(&[changed(pod_with_path("/data"), json!({"metadata": metadata}))]).await, "");
    }
}

fn definition(plural: &str, group: &str, kind: &str) -> Value {
    let versions = json!([{"name": "v1beta2", "served": true, "storage": true}, {"name": "v1beta1", "served": true, "storage": false}]);
    let spec = json!({"group": group, "names": {"plural": plural, "kind": kind}, "scope": "Namespaced", "versions": versions});
    json!({"kind": "CustomResourceDefinition", "metadata": {"name": format!("{plural}.{group}")}, "spec": spec})
}

#[tokio::test]
async fn replicas_are_reported_until_they_leave_the_node() {
    let object = |kind: &str, name: &str, spec: Value| json!({"kind": kind, "metadata": {"namespace": "ns", "name": name}, "spec": spec});
    let osd =
        json!({"selector": {}, "template": {"spec": {"containers": [], "nodeSelector": {HOSTNAME: "a"}}}});
    let mut objects = vec![
        volume(
            json!({"spec": {"local": null, "nodeAffinity": null, "csi": {"driver": "driver.longhorn.io", "volumeHandle": "v1"}}}),
        ),
        definition("replicas", "longhorn.io", "Replica"),
        definition("diskpools", "openebs.io", "DiskPool"),
        object("Replica", "v1-r-1", json!({"volumeName": "v1", "nodeID": "b"})),
        object("DiskPool", "ssd", json!({"node": "a"})),
        object("Deployment", "rook-ceph-osd-0", osd),
    ];
    assert_eq!(held(&objects).await, "a:diskpool/ssd a:rook/ns/rook-ceph-osd-0 b:longhorn/v1");
    let both = reports(&objects, &["longhorn/v1"]).await;
    assert_eq!(both[0].released, ["longhorn/v1"]);
    assert!(both[1].released.is_empty());
    assert_eq!(both[1].volumes[0].users, ["claim/shop/data"]);
    objects.push(claim(json!({"annotations": {CACHE: "true"}})));
    assert_eq!(reports(&objects, &["longhorn/v1"]).await[1].released, ["longhorn/v1"]);
}

#[tokio::test]
async fn only_the_cordon_of_a_user_is_maintenance() {
    for (metadata, expected) in [
        (json!({}), true),
        (json!({"annotations": {"infrakit.io/was-cordoned": "true"}}), true),
        (json!({"annotations": {"infrakit.io/draining": "x", "infrakit.io/evicting-since": "x"}}), true),
        (json!({"annotations": {"infrakit.io/draining": "x", "infrakit.io/cordoned": "true"}}), false),
        (json!({"annotations": {"infrakit.io/was-cordoned": "false"}}), false),
        (json!({"labels": {"infrakit.io/boot": "running"}}), false),
    ] {
        let cordoned = changed(node("a"), json!({"metadata": metadata, "spec": {"unschedulable": true}}));
        let reports = read(&FakeApi::with(&[cordoned]), &[member("a", &[])]).await.unwrap();
        assert_eq!(reports[0].in_maintenance, expected, "{metadata}");
    }
    assert!(!reports(&[], &[]).await[0].in_maintenance);
}

#[tokio::test]
async fn there_is_no_report_without_a_node_or_from_a_partial_read() {
    let objects = [node("a"), definition("replicas", "longhorn.io", "Replica")];
    assert_eq!(read(&FakeApi::with(&objects), &[member("b", &[])]).await, Ok(Vec::new()));
    for broken in ["nodes", "pods", "volumes", "claims", "deployments", "longhorn.io", "v1beta2/replicas"] {
        let api = FakeApi { broken: Some(broken), ..FakeApi::with(&objects) };
        assert!(read(&api, &[member("a", &[])]).await.is_err(), "{broken}");
    }
}

#[tokio::test]
async fn a_large_group_takes_few_requests_and_includes_pods_that_the_watch_lacks() {
    let names: Vec<String> = (0..500).map(|number| format!("n{number}")).collect();
    let mut objects: Vec<Value> = names.iter().map(|name| node(name)).collect();
    objects.push(changed(
        pod_with_path("/srv"),
        json!({"spec": {"nodeName": "n7"}, "status": {"phase": "Pending"}}),
    ));
    let api = FakeApi::with(&objects);
    let members: Vec<_> = names.iter().map(|name| member(name, &[])).collect();
    let reports = read(&api, &members).await.unwrap();
    assert_eq!(reports.len(), 500);
    assert_eq!(reports[7].volumes[0].name, "hostpath/srv");
    let requests = api.requests.lock().unwrap();
    assert_eq!(requests.len(), 7, "{requests:?}");
    assert!(
        requests.iter().all(|it| !it.contains("resourceVersion")),
        "a stale read is allowed: {requests:?}"
    );
}

#[tokio::test]
async fn no_members_need_no_cluster() {
    let flavor = Flavor { role: Role::Worker, shared: Arc::default(), context: None };
    assert_eq!(flavor.volumes(&properties(json!({})), &[]).await, Ok(Some(Vec::new())));
}
