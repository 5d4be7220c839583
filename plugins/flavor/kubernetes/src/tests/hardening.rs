//! No machine meets data or a setting that it cannot handle. The trial `harden` in `cluster-tests/machines` runs a whole change.

use super::api_server::FakeApi;
use super::*;
use crate::encryption::Rewrites;
use crate::hardened_settings::{self, ENCRYPTION, KUBELET_VERIFICATION};
use crate::hardening::Pass;
use crate::membership::{Member, Membership};
use crate::record::Hardening;

const KEY: &str = "kubernetes.prod.encryption-key";
const STATE: &str = "kubernetes.prod.state";
const BEGUN: Hardening =
    Hardening { encrypts_secrets: false, has_rewritten_secrets: false, verifies_kubelets: false };
const ENCRYPTING: Hardening = Hardening { encrypts_secrets: true, ..BEGUN };

fn hardened() -> Value {
    json!({"Hardened": true, "BootService": {}})
}

fn hardened_managers() -> Managers {
    let mut managers = Managers::new();
    for (peer, role) in managers.peers.iter_mut().zip([Role::ControlPlane, Role::Worker]) {
        peer.target = vec![crate::topology::scope(role, &Properties::read(&properties(hardened())).unwrap())];
    }
    managers
}

fn stored_stage(managers: &Managers) -> Hardening {
    Record::decode(&managers.secrets[STATE]).unwrap().hardening
}

/// The script of a control-plane machine that joins, and the secrets that the call stores.
async fn joining(managers: &Managers, changes: Value) -> Result<(String, SecretValues), Error> {
    let (flavor, context) = managers.flavor(Role::ControlPlane);
    let spec = InstanceSpec {
        properties: Opaque::null(),
        tags: Tags::from([(spi::DRY_RUN_TAG.into(), "true".into())]),
        init: String::new(),
        logical_id: Some(ADDRESSES[1].into()),
        attachments: Vec::new(),
    };
    let index = Index { group: "control".into(), sequence: 1 };
    let prepared = flavor.prepare(&properties(changes), spec, &ids(&ADDRESSES), &index).await?;
    Ok((prepared.init, context.to_store()))
}

/// The configuration has a switch's path once more than the files have.
fn encrypts(script: &str) -> bool {
    script.matches(ENCRYPTION.on).count() > script.matches(ENCRYPTION.off).count()
}

#[tokio::test]
async fn a_new_cluster_encrypts_and_verifies_from_the_start() {
    let mut managers = hardened_managers();
    let script = managers.prepare(Role::ControlPlane, ADDRESSES[0], "a", hardened()).await.unwrap().init;
    assert!(encrypts(&script) && script.contains(&managers.secrets[KEY]));
    assert_eq!(stored_stage(&managers), Hardening { verifies_kubelets: true, ..ENCRYPTING });
}

#[tokio::test]
async fn a_restore_keeps_the_key_whatever_its_template_and_does_not_reject_old_kubelets() {
    for changes in [hardened(), json!({})] {
        let mut managers = hardened_managers();
        managers.peers[1].running = vec![scope(Role::Worker, "1.34.3")];
        let key = crate::encryption::generate_key();
        managers.secrets.insert(KEY.into(), key.clone());
        let script = managers.prepare(Role::ControlPlane, ADDRESSES[0], "a", changes).await.unwrap().init;
        assert!(encrypts(&script) && script.contains(&key) && managers.secrets[KEY] == key);
        assert_eq!(stored_stage(&managers), ENCRYPTING);
    }
}

#[tokio::test]
async fn a_server_beside_old_ones_only_decrypts_and_later_every_template_gets_the_key() {
    let mut managers = Managers::new().established().await;
    let (script, stored) = joining(&managers, hardened()).await.unwrap();
    assert!(!encrypts(&script) && script.contains(&stored[KEY]));

    let record = Record { hardening: ENCRYPTING, ..Record::decode(&managers.secrets[STATE]).unwrap() };
    let before = managers.secrets.insert(STATE.into(), record.encode()).unwrap();
    assert!(joining(&managers, hardened()).await.unwrap_err().message.contains("does not exist"));
    managers.secrets.insert(KEY.into(), stored[KEY].clone());
    let (script, _) = joining(&managers, json!({})).await.unwrap();
    assert!(encrypts(&script) && script.contains(&stored[KEY]));

    // Until then, a rollout can return to the old template.
    managers.secrets.insert(STATE.into(), before);
    assert!(!joining(&managers, json!({})).await.unwrap().0.contains(&stored[KEY]));
}

#[test]
fn the_users_own_audit_rules_replace_the_default_ones() {
    let rules = json!([{"level": "RequestResponse"}]);
    let own = properties(json!({"Hardened": true, "BootService": {}, "AuditRules": rules}));
    let files = hardened_settings::api_server_files(&Properties::read(&own).unwrap());
    let (_, policy) = files.iter().find(|(path, _)| path.ends_with("audit.yaml")).unwrap();
    assert_eq!(serde_json::from_str::<Value>(policy).unwrap()["rules"], rules);
}

#[test]
fn the_users_own_flags_stay() {
    let own = json!([{"name": ENCRYPTION.flag, "value": "/own"}, {"name": "audit-log-maxage", "value": "1"}]);
    let changes = json!({"Kubeadm": {"ClusterConfiguration": {"apiServer": {"extraArgs": own}}}});
    let settings = Properties::read(&properties(changes)).unwrap();
    let hardened = hardened_settings::apply(&settings, Role::ControlPlane, ENCRYPTING);
    let flags = hardened.fields.kubeadm.cluster_configuration["apiServer"]["extraArgs"].as_array().unwrap();
    for (name, value) in [(ENCRYPTION.flag, "/own"), ("audit-log-maxage", "1"), ("profiling", "false")] {
        assert_eq!(
            Vec::from_iter(flags.iter().filter(|it| it["name"] == name).map(|it| &it["value"])),
            [value]
        );
    }
}

/// A control plane with the Nodes `0` and `1`. `encrypts` is `None` for an old machine.
fn cluster(encrypts: [Option<bool>; 2]) -> FakeApi {
    let mut objects = vec![json!({"kind": "Secret", "metadata": {"name": "password", "namespace": "shop"}})];
    for (node, encrypts) in encrypts.into_iter().enumerate() {
        let flags = encrypts.into_iter().flat_map(|it| {
            [
                format!("--{}={}", ENCRYPTION.flag, ENCRYPTION.value(it)),
                format!("--{}=", KUBELET_VERIFICATION.flag),
            ]
        });
        let labels = encrypts.map(|_| json!({"infrakit.io/hardened": "true"}));
        objects.push(json!({"kind": "Node", "metadata": {"name": node.to_string(), "labels": labels}}));
        objects.push(json!({
            "kind": "Pod",
            "metadata": {"name": format!("kube-apiserver-{node}")},
            "spec": {"containers": [{"name": "kube-apiserver", "command": Vec::from_iter(flags)}]},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        }));
    }
    FakeApi::with(&objects)
}

async fn pass(
    api: &FakeApi,
    stored: Hardening,
    is_settled: bool,
    rewrites: &Rewrites,
) -> (Hardening, String) {
    let member = |id: u64| Member {
        id,
        name: id.to_string(),
        address: None,
        is_learner: false,
        is_leader: false,
        trouble: None,
    };
    let pass = Pass {
        api: &api.server(),
        properties: &Properties::read(&properties(hardened())).unwrap(),
        membership: &Membership(vec![member(0), member(1)]),
        stored,
        is_control_plane_settled: is_settled,
        are_groups_hardened: is_settled,
        rewrites,
        cluster_id: "prod",
        is_read_only: false,
    };
    let (stage, missing) = pass.run().await.unwrap();
    (stage, missing.join("; "))
}

fn writes(api: &FakeApi) -> Vec<String> {
    api.requests.lock().unwrap().iter().filter(|it| !it.starts_with("GET")).cloned().collect()
}

#[tokio::test]
async fn nothing_is_switched_while_an_old_machine_exists_or_can_come_or_before_the_stage_is_stored() {
    for (servers, is_settled, expected) in [
        ([Some(false), None], true, BEGUN),
        ([Some(false), Some(false)], false, BEGUN),
        ([Some(false), Some(false)], true, Hardening { verifies_kubelets: true, ..ENCRYPTING }),
    ] {
        let api = cluster(servers);
        let (stage, missing) = pass(&api, BEGUN, is_settled, &Rewrites::default()).await;
        assert_eq!((stage, writes(&api)), (expected, vec![]), "{servers:?}");
        assert!(missing.contains("not all Secrets are encrypted"), "{missing}");
    }
}

#[tokio::test]
async fn one_server_at_a_time_is_switched_and_only_while_all_are_ready() {
    let rewrites = Rewrites::default();
    let api = cluster([Some(false), Some(false)]);
    api.objects.lock().unwrap()[4]["status"] = json!({});
    pass(&api, ENCRYPTING, true, &rewrites).await;
    assert_eq!(writes(&api), [""; 0]);

    let api = cluster([Some(true), Some(false)]);
    for _ in 0..2 {
        assert_eq!(pass(&api, ENCRYPTING, true, &rewrites).await.0, ENCRYPTING);
    }
    assert_eq!(writes(&api).len(), 1);
    assert_eq!(api.objects.lock().unwrap().last().unwrap()["spec"]["nodeName"], "1");
}

#[tokio::test(start_paused = true)]
async fn the_secrets_count_as_encrypted_only_after_every_one_was_rewritten() {
    let rewrites = Rewrites::default();
    let api = cluster([Some(true), Some(true)]);
    let refusing = FakeApi { broken: Some("/password"), ..api.clone() };
    let mut seen = Vec::new();
    for api in [&refusing, &api, &api] {
        let (stage, missing) = pass(api, ENCRYPTING, false, &rewrites).await;
        seen.push((stage.has_rewritten_secrets, missing.contains("cannot rewrite shop/password")));
        tokio::time::sleep(std::time::Duration::from_secs(100)).await;
    }
    assert_eq!(seen, [(false, false), (false, true), (true, false)]);
}
