use std::process::Command;

use types::Health;

use super::*;
use crate::machine::NODE_TAG;

const CONTROL: Role = Role::ControlPlane;

#[tokio::test]
async fn whichever_machine_comes_first_initializes_and_all_others_wait() {
    for first in ADDRESSES {
        let mut managers = Managers::new();
        let founder = managers.prepare(CONTROL, first, "a", json!({})).await.unwrap();
        assert!(founder.init.contains("command=init"));
        let stored = managers.secrets.clone();
        assert_eq!(stored.len(), 5);
        for other in ADDRESSES.into_iter().filter(|it| *it != first) {
            let error = managers.prepare(CONTROL, other, "b", json!({})).await.unwrap_err();
            assert!(error.message.contains(&format!("waiting for the machine {first}")), "{error}");
        }
        let error = managers.prepare(Role::Worker, "0", "c", json!({})).await.unwrap_err();
        assert!(error.message.contains("waiting for group `control`"), "{error}");
        let repeated = managers.prepare(CONTROL, first, "a", json!({})).await.unwrap();
        assert_eq!((repeated.init, &managers.secrets), (founder.init, &stored));

        // The founder failed, and no machine has joined it.
        let next = managers.prepare(CONTROL, first, "d", json!({})).await.unwrap();
        assert!(next.init.contains("command=init") && next.tags[NODE_TAG] != founder.tags[NODE_TAG]);
        assert_eq!(managers.secrets["kubernetes.prod.ca"], stored["kubernetes.prod.ca"]);
    }
}

#[tokio::test]
async fn no_machine_initializes_an_established_cluster_even_if_nothing_of_it_answers() {
    let mut managers = Managers::new().established().await;
    for (address, intent) in [(ADDRESSES[0], "first"), (ADDRESSES[0], "next"), (ADDRESSES[1], "other")] {
        let error = managers.prepare(CONTROL, address, intent, json!({})).await.unwrap_err();
        assert!(error.class.is_retryable() && error.message.contains("etcd has no quorum"), "{error}");
    }
    managers.secrets.insert("kubernetes.prod.state".into(), "{damaged".into());
    assert!(managers.prepare(CONTROL, ADDRESSES[0], "next", json!({})).await.is_err());
}

#[tokio::test]
async fn no_machine_initializes_beside_an_unknown_api_server() {
    let server = std::net::TcpListener::bind((ADDRESSES[2], 0)).unwrap();
    let port = json!({"KubeBindPort": server.local_addr().unwrap().port()});
    let error = Managers::new().prepare(CONTROL, ADDRESSES[0], "a", port).await.unwrap_err();
    assert!(error.message.contains("listens at 127.0.0.13"), "{error}");
}

#[tokio::test]
async fn without_an_api_server_health_is_unknown_and_nothing_may_be_replaced() {
    let managers = Managers::new().established().await;
    let tags = Tags::from([(NODE_TAG.into(), "node".into())]);
    let instance = types::Description {
        id: "i".into(),
        logical_id: Some(ADDRESSES[0].into()),
        tags,
        properties: None,
        state: None,
    };
    for role in [CONTROL, Role::Worker] {
        let (flavor, properties) = (managers.flavor(role).0, properties(json!({})));
        assert_eq!(flavor.healthy(&properties, &instance).await.unwrap().health, Health::Unknown);
        assert_eq!(flavor.drain(&properties, &instance).await.unwrap_err().class, spi::Class::Conflict);
        assert!(flavor.workloads(&properties, &[]).await.unwrap_err().class.is_retryable());
        let review = flavor.review(&properties, &group_of(role).1).await.unwrap();
        assert!(!review.hold.is_empty());
        assert_eq!(
            review.findings.iter().any(|it| it.remedy.contains("--force-new-cluster")),
            role == CONTROL
        );
    }
}

#[tokio::test]
async fn a_worker_gets_a_key_of_its_own_and_none_of_the_cluster() {
    let mut managers = Managers::new().established().await;
    let changes = json!({"SkipManagerValidation": true, "Labels": {"tier": "web"}, "Taints": ["gpu:NoSchedule"],
        "Kubeadm": {"JoinConfiguration": {"nodeRegistration": {"kubeletExtraArgs": [{"name": "v", "value": "2"}]}}}});
    let worker = managers.prepare(Role::Worker, "0", "w", changes).await.unwrap();
    assert!(!worker.init.contains("file '/etc/kubernetes/pki/") && !worker.init.contains("PRIVATE KEY"));
    let provider_id = format!("infrakit:///prod/{}", worker.tags[NODE_TAG]);
    for expected in [
        "client-key-data",
        "tier=web,infrakit.io/group=workers",
        r#""key":"gpu""#,
        r#"{"name":"v","value":"2"}"#,
        &provider_id,
    ] {
        assert!(worker.init.contains(expected), "{expected}: {}", worker.init);
    }
    assert!(worker.init.contains("server api-2 127.0.0.13:1"));
}

#[tokio::test]
async fn a_cluster_with_an_endpoint_has_no_local_proxy() {
    let founder = Managers::new()
        .prepare(CONTROL, ADDRESSES[0], "a", json!({"Endpoint": "api.example.com:443"}))
        .await
        .unwrap();
    assert!(
        founder.init.contains("proxy=''")
            && founder.init.contains(r#""controlPlaneEndpoint":"api.example.com:443""#)
    );
}

/// Runs the part of the script that has the user's text, with functions that print their arguments.
#[tokio::test]
async fn the_users_text_reaches_the_machine_unchanged() {
    let text = "a: '$(exit 9)' `false` \"$HOME\" \\n\n}\n)\n# EOF\n\n%s";
    let changes = json!({"KubeAddOns": [{"Name": text, "Manifest": text}, {"Path": text}], "Kubeadm": {"Patches": {"etcd.yaml": text}}});
    let script = Managers::new().prepare(CONTROL, ADDRESSES[0], "a", changes).await.unwrap().init;
    assert!(Command::new("sh").args(["-nc", &script]).status().unwrap().success());
    let (definitions, _) = kit::boot::steps_of(&script).unwrap()[0]
        .strip_prefix("#!/bin/sh\n(\n")
        .unwrap()
        .split_once("set -eu\n")
        .unwrap();
    let show = "file() { printf '<%s>' \"$@\"; }; apply() { file \"$@\"; }; write_files; finish";
    let output = Command::new("sh").args(["-ec", &format!("{definitions}{show}")]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap().matches(&format!("<{text}>")).count(), 4);
    assert!(
        script.len() < 12 << 10,
        "EC2 takes 16 KiB of user data, and other flavors need some: {}",
        script.len()
    );
}

#[tokio::test]
async fn a_control_plane_that_is_merely_unknown_does_not_let_a_worker_skip_its_drain() {
    let managers = Managers::new().established().await;
    let tags = Tags::from([(NODE_TAG.into(), "node".into())]);
    let instance =
        types::Description { id: "i".into(), logical_id: None, tags, properties: None, state: None };
    for (incomplete, expected) in
        [(Some(false), Ok(())), (Some(true), Err(spi::Class::Conflict)), (None, Err(spi::Class::Conflict))]
    {
        let mut context =
            Context::new("workers", managers.secrets.clone(), managers.peers[1..].to_vec(), false);
        context.incomplete = incomplete == Some(true);
        let flavor = Flavor {
            role: Role::Worker,
            shared: Arc::default(),
            context: incomplete.map(|_| Arc::new(context)),
        };
        assert_eq!(flavor.drain(&properties(json!({})), &instance).await.map_err(|it| it.class), expected);
    }
}

#[tokio::test]
async fn an_upgraded_control_plane_gets_no_machine_of_an_older_minor_version() {
    let mut managers = Managers::new().established().await;
    managers.peers[0] = peer(CONTROL, "1.33.4", &["1.34.3"]);
    let error = managers.prepare(CONTROL, ADDRESSES[1], "b", json!({"Version": "1.33.4"})).await.unwrap_err();
    assert!(error.message.contains("cannot be downgraded"), "{error}");
}

#[tokio::test]
async fn the_names_of_nodes_are_not_redacted_as_parts_of_secrets() {
    let mut managers = Managers::new();
    let name = managers.prepare(CONTROL, ADDRESSES[0], "a", json!({})).await.unwrap().tags[NODE_TAG].clone();
    let secret = |(name, value): (String, String)| {
        (types::secret::SecretName::new(name), types::secret::Secret::new(value.as_bytes()))
    };
    assert_eq!(
        types::secret::redacted(&name, &managers.secrets.into_iter().map(secret).collect::<Vec<_>>()),
        name
    );
}
