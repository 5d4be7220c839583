use super::*;
use crate::topology::Topology;

const CONTROL: Role = Role::ControlPlane;

#[tokio::test]
async fn each_bad_property_is_refused_at_its_path() {
    for (changes, path, why) in [
        (json!({"KubeClusterID": "a.b"}), "KubeClusterID", "not a valid cluster name"),
        (json!({"Version": "1.34"}), "Version", "not a Kubernetes release"),
        (json!({"Version": "1.28.0"}), "Version", "before 1.31"),
        (json!({"Endpoint": "https://api:6443"}), "Endpoint", "not a host with a port"),
        (json!({"Endpoint": "api\n:6443"}), "Endpoint", "not a host with a port"),
        (json!({"PodSubnet": "10.96.128.0/17"}), "ServiceSubnet", "overlaps"),
        (json!({"PodSubnet": "10.0.0.0/8"}), "ServiceSubnet", "overlaps"),
        (
            json!({"PodSubnet": "10.244.0.0/16,fd00::/56", "ServiceSubnet": "10.96.0.0/12,fd00::/112"}),
            "ServiceSubnet",
            "overlaps",
        ),
        (json!({"PodSubnet": "127.0.0.0/16"}), "PodSubnet", "contains the address of the machine 127.0.0.11"),
        (json!({"ServiceSubnet": "10.96.0.0/11"}), "ServiceSubnet", "larger than kubeadm allows"),
        (json!({"PodSubnet": "10.244.0.1/16"}), "PodSubnet", "not an address range"),
        (json!({"Labels": {"a": "b,c=d"}}), "Labels.a", "not a valid Kubernetes label"),
        (
            json!({"Labels": {"node-role.kubernetes.io/worker": ""}}),
            "Labels.node-role.kubernetes.io/worker",
            "does not let a kubelet",
        ),
        (json!({"Taints": ["a=b:Never"]}), "Taints[0]", "not a taint"),
        (json!({"GPUs": {"Model": "a100"}}), "GPUs.Count", "at least 1"),
        (json!({"GPUs": {"Count": 1, "Model": "a,b=c"}}), "GPUs.Model", "not a valid value"),
        (
            json!({"GPUs": {"Count": 1, "Model": "a"}, "Labels": {"nvidia.com/gpu.product": "b"}}),
            "GPUs.Model",
            "another value",
        ),
        (json!({"GPUs": {"Count": 1}}), "GPUs", "the control plane"),
        (json!({"Capacity": {"CPU": -1}}), "Capacity.CPU", "not a positive amount"),
        (json!({"Capacity": {"Memory": "16GB"}}), "Capacity.Memory", "not a positive amount"),
        (json!({"KubeAddOns": [{"Name": "a"}]}), "KubeAddOns[0]", "exactly one source"),
        (
            json!({"Kubeadm": {"ClusterConfiguration": {"networking": null, "etcd": {"local": {}}}}}),
            "Kubeadm.ClusterConfiguration.networking.podSubnet",
            "sets this",
        ),
        (
            json!({"Kubeadm": {"JoinConfiguration": {"nodeRegistration": 3}}}),
            "Kubeadm.JoinConfiguration.nodeRegistration.name",
            "sets this",
        ),
        (
            json!({"Kubeadm": {"Patches": {"../etcd.yaml": ""}}}),
            "Kubeadm.Patches.../etcd.yaml",
            "not the name of a patch",
        ),
        (json!({"ControlPlane": ["127.0.0.11"]}), "ControlPlane", "every member"),
        (json!({"InitScriptTemplateURL": "file:///a"}), "InitScriptTemplateURL", "cannot be replaced"),
    ] {
        let error = Managers::new().validate(CONTROL, changes.clone()).await.unwrap_err();
        assert!(error.problems[0].path == path && error.problems[0].what.contains(why), "{changes}: {error}");
    }
}

#[tokio::test]
async fn a_control_plane_has_an_odd_number_of_addresses() {
    let flavor = Managers::new().flavor(CONTROL).0;
    for (allocation, why) in [
        (ids(&ADDRESSES[..2]), "has 2 machines"),
        (Allocation::Size(3), "fixed IP"),
        (ids(&["a"]), "fixed IP"),
    ] {
        let error = flavor.validate(&properties(json!({})), &allocation).await.unwrap_err();
        assert!(error.message.contains(why), "{error}");
    }
}

#[tokio::test]
async fn the_properties_of_the_original_are_accepted() {
    let original = json!({"KubeJoinIP": "127.0.0.11", "KubeBindPort": 6443, "SkipManagerValidation": false, "ControlPlane": ADDRESSES,
        "KubeAddOns": [{"Name": "flannel", "Type": "network", "Path": "/opt/flannel.yml"}], "Attachments": {"*": [{"ID": "a", "Type": "ebs"}]}});
    for role in [CONTROL, Role::Worker] {
        assert_eq!(Managers::new().validate(role, original.clone()).await, Ok(()));
    }
}

#[tokio::test]
async fn versions_follow_the_skew_policy() {
    type Versions = (&'static str, &'static [&'static str]);
    let cases: [(Versions, Versions, &str); 10] = [
        (("1.34.3", &["1.33.4"]), ("1.34.3", &["1.33.4"]), ""),
        (("1.34.0", &["1.34.3"]), ("1.34.3", &["1.34.3"]), ""),
        (("1.33.4", &["1.33.4", "1.34.3"]), ("1.33.4", &["1.33.4"]), ""),
        (("1.34.3", &[]), ("1.31.0", &[]), ""),
        (("1.35.0", &["1.33.4"]), ("1.33.4", &[]), "cannot skip"),
        (("1.35.0", &["1.33.4", "1.34.3"]), ("1.33.4", &[]), "cannot skip"),
        (("1.33.4", &["1.34.3"]), ("1.33.4", &[]), "cannot be downgraded"),
        (("1.33.4", &["1.33.4"]), ("1.34.3", &["1.33.4"]), "must not be newer"),
        (("1.35.0", &["1.34.3"]), ("1.35.0", &["1.31.0"]), "more than 3 minor versions older"),
        (("1.35.0", &[]), ("1.31.0", &[]), "more than 3 minor versions older"),
    ];
    for (control, workers, why) in cases {
        let peers = vec![peer(CONTROL, control.0, control.1), peer(Role::Worker, workers.0, workers.1)];
        let mut managers = Managers { peers, ..Managers::new() };
        let result = managers.validate(CONTROL, json!({"Version": control.0})).await;
        let result = result.and(managers.validate(Role::Worker, json!({"Version": workers.0})).await);
        managers.peers.iter_mut().for_each(|it| it.submitted = false);
        for role in [CONTROL, Role::Worker] {
            assert_eq!(managers.validate(role, json!({})).await, Ok(()), "a stored spec stays valid");
        }
        let message = result.err().map(|it| it.message).unwrap_or_default();
        assert!(
            message.contains(why) && message.is_empty() == why.is_empty(),
            "{control:?} {workers:?}: {message}"
        );
    }
}

#[test]
fn workers_upgrade_after_the_control_plane() {
    let is_held = |running: &[&str], rolling, workers: &str| {
        let mut control = peer(CONTROL, "1.34.3", running);
        control.rolling = rolling;
        Topology::of("prod", &[control, peer(Role::Worker, workers, &["1.33.4"])])
            .upgrade_hold("workers")
            .is_some()
    };
    assert!(is_held(&["1.33.4", "1.34.3"], true, "1.34.3") && is_held(&["1.34.3"], true, "1.34.3"));
    assert!(!is_held(&["1.34.3"], false, "1.34.3"));
    assert!(!is_held(&["1.33.4"], true, "1.33.4"), "a change that keeps the version need not wait");
}

#[tokio::test]
async fn what_a_running_cluster_depends_on_cannot_change() {
    let mut managers = Managers::new().established().await;
    let error = managers.validate(CONTROL, json!({"PodSubnet": "10.1.0.0/16"})).await.unwrap_err();
    assert!(
        error.message.contains("PodSubnet: this cannot be changed")
            && error.message.contains("10.244.0.0/16"),
        "{error}"
    );
    let error =
        managers.flavor(CONTROL).0.validate(&properties(json!({})), &ids(&["127.0.0.14"])).await.unwrap_err();
    assert!(error.message.contains("cannot change all its addresses"), "{error}");
    managers.peers[0].running = vec![scope(CONTROL, "1.34.3")];
    let error = managers.validate(CONTROL, json!({"KubeClusterID": "other"})).await.unwrap_err();
    assert!(error.message.contains("cannot change its cluster"), "{error}");
    managers.peers[1].target = vec![scope(CONTROL, "1.34.3")];
    let error = managers.validate(CONTROL, json!({})).await.unwrap_err();
    assert!(error.message.contains("`workers` is the control plane of this cluster already"), "{error}");
}

#[tokio::test]
async fn settings_that_kubeadm_cannot_read_are_refused_unless_they_are_stored() {
    for (settings, path) in [
        (json!({"ClusterConfiguration": {"apiServer": {"extraArgs": {"a": "b"}}}}), "apiServer.extraArgs"),
        (
            json!({"ClusterConfiguration": {"scheduler": {"extraArgs": [{"name": "v", "value": 2}]}}}),
            "[0].value",
        ),
        (json!({"KubeletConfiguration": {"maxPods": "50"}}), "maxPods"),
        (json!({"Patches": {"etcd.yaml": "spec: {containers: ["}}), "etcd.yaml"),
        (json!({"Patches": {"etcd+strategy.yaml": "a: 1"}}), "etcd+strategy.yaml"),
    ] {
        let (mut managers, changes) = (Managers::new(), json!({"Kubeadm": settings}));
        let error = managers.validate(CONTROL, changes.clone()).await.unwrap_err();
        assert!(error.problems[0].path.ends_with(path), "{error}");
        managers.peers[0].submitted = false;
        managers.validate(CONTROL, changes).await.unwrap();
    }
}

#[test]
fn ignored_settings_and_untested_versions_get_warnings() {
    for (changes, expected) in [
        (json!({"Kubeadm": {"ClusterConfiguration": {"apiserver": {}}}}), "did you mean `apiServer`"),
        (json!({"Kubeadm": {"Patches": {"apiserver.yaml": "a: 1"}}}), "will ignore the patch"),
        (
            json!({"Version": "1.99.0", "Kubeadm": {"KubeletConfiguration": {"newField": 1}}}),
            "not been checked against Kubernetes v1.99.0",
        ),
    ] {
        let warnings = Properties::read(&properties(changes)).unwrap().lint().unwrap();
        assert!(matches!(&warnings[..], [one] if one.to_string().contains(expected)), "{warnings:?}");
    }
}

#[tokio::test]
async fn an_add_on_is_refused_only_if_its_server_says_that_it_does_not_exist() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    for (statuses, is_refused) in
        [(&[404][..], true), (&[302, 404], true), (&[200], false), (&[403], false), (&[], false)]
    {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/cni.yaml", server.local_addr().unwrap());
        let changes = json!({"KubeAddOns": [{"Name": "network", "Path": url}]});
        tokio::spawn(async move {
            for status in statuses {
                let (mut stream, _) = server.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                let reply = format!(
                    "HTTP/1.1 {status} X\r\nlocation: {url}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
                );
                stream.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        assert_eq!(Managers::new().validate(CONTROL, changes).await.is_err(), is_refused, "{statuses:?}");
    }
}

#[tokio::test]
async fn the_tokens_of_running_pods_must_stay_valid() {
    let mut managers = Managers::new().established().await;
    managers.peers[0].running = vec![scope(CONTROL, "1.34.3")];
    let issuer = |it| json!({"name": "service-account-issuer", "value": it});
    let (old, new) = (issuer("https://kubernetes.default.svc.cluster.local"), issuer("https://new"));
    for (settings, is_refused) in [
        (json!({"networking": {"dnsDomain": "corp.local"}}), true),
        (json!({"apiServer": {"extraArgs": [new]}}), true),
        (json!({"apiServer": {"extraArgs": [new, old]}}), false),
        (json!({}), false),
    ] {
        let result = managers.validate(CONTROL, json!({"Kubeadm": {"ClusterConfiguration": settings}})).await;
        assert_eq!(
            result.err().map(|it| it.message.contains("reject the tokens")),
            is_refused.then_some(true),
            "{settings}"
        );
    }
}

#[test]
fn a_lower_etcd_quota_must_leave_room_for_the_database() {
    let with_quota = |bytes: &str| {
        let etcd = json!({"local": {"extraArgs": [{"name": "quota-backend-bytes", "value": bytes}]}});
        let properties = properties(json!({"Kubeadm": {"ClusterConfiguration": {"etcd": etcd}}}));
        crate::cluster_settings::ClusterSettings::of(&Properties::read(&properties).unwrap())
    };
    let lowers =
        ["8192", "0", "8000000000", "-1"].map(|it| with_quota(it).lowers_quota(&[with_quota("8000000000")]));
    assert_eq!(lowers, [true, true, false, false]);
    assert_eq!(
        [Some(4096), Some(4097), None].map(|it| with_quota("8192").quota_problem(it).is_some()),
        [false, true, true]
    );
}
