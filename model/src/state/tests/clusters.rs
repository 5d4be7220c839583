use serde_json::{Value, json};

use super::*;
use crate::access::secret::SecretName;
use crate::ids::Revision;
use crate::objects::change::{ObjectDeclaration, PruneRequest};
use crate::objects::cluster::{Backups, Requirement};
use crate::objects::takeover::Renames;
use crate::objects::{check, key};

fn control_plane(address_pool: &str) -> Declaration {
    let mut group = spec("prod-control-plane", Allocation::Size(3));
    let properties = json!([{"Plugin": "swarm/manager", "Properties": {"AddressPool": address_pool}}]);
    group.template.flavor.properties = Opaque::from_json(properties.to_string());
    Declaration::of(group)
}

pub(super) fn declare(fields: Value, confirmed: &[Requirement]) -> Change {
    let mut properties = json!({
        "Swarm": {},
        "Provider": {"Plugin": "hetzner", "Location": "nbg1"},
        "Access": {"SSHKey": "key.pub"},
    });
    properties.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let options = json!({"Groups": ["prod-control-plane"]});
    let (spec, _) = check(key("cluster/prod").unwrap(), properties, options).unwrap();
    Change::DeclareObjects {
        objects: vec![ObjectDeclaration { confirmed: confirmed.iter().copied().collect(), ..spec.into() }],
        groups: vec![control_plane("10.192.0.0/12")],
        origin: Default::default(),
        prune: None,
        renames: Renames::default(),
    }
}

pub(super) fn with_cluster(level: u32) -> Machine {
    let mut machine = Machine::new();
    machine.state.level = level;
    assert_eq!(refusal(&mut machine, declare(json!({}), &[])), "");
    machine
}

/// Empty if the change is stored.
pub(super) fn refusal(machine: &mut Machine, change: Change) -> String {
    match machine.apply(change) {
        Answer::Refused(refusal) => refusal.to_string(),
        _ => String::new(),
    }
}

#[test]
fn only_a_restore_changes_the_location() {
    let mut machine = with_cluster(5);
    let moved = declare(json!({"Provider": {"Plugin": "hetzner", "Location": "fsn1"}}), &Requirement::ALL);
    assert_eq!(
        refusal(&mut machine, moved.clone()),
        "cluster/prod: Provider.Location cannot change from `nbg1` to `fsn1`"
    );
    let rebuild = crate::state::Rebuild {
        control_plane: &"prod-control-plane".into(),
        old_machines: &[],
        resources: &key("resource/prod").unwrap(),
        is_gone: &|_| false,
    };
    machine.state.begin_rebuild(&rebuild, LogId::default());
    assert_eq!(refusal(&mut machine, moved), "");
}

#[test]
fn the_secrets_of_a_change_are_stored_with_it_or_not_at_all() {
    let mut machine = with_cluster(5);
    machine.apply(Change::UseBackupKey { key: Secret::new(&[1; 32][..]), export: true });
    let access_key =
        Backups::ACCESS_KEY_SECRETS.map(|name| (SecretName::new(name), Secret::new(&b"dummy"[..])));
    let change = |confirmed| {
        declare(json!({"Backups": {"To": "s3://bucket"}}), confirmed).with_secrets(access_key.to_vec())
    };
    assert!(refusal(&mut machine, change(&[])).contains("has to be checked"));
    assert!(machine.state.secrets.is_empty());
    assert_eq!(refusal(&mut machine, change(&[Requirement::BackupStorageChecked])), "");
    assert_eq!(machine.state.secrets.len(), 2);
}

#[test]
fn a_bucket_needs_a_check_an_access_key_and_a_saved_backup_key() {
    let mut machine = with_cluster(5);
    let bucket = json!({"Backups": {"To": "s3://bucket"}});
    assert!(refusal(&mut machine, declare(bucket.clone(), &[])).contains("has to be checked"));
    let checked = declare(bucket, &[Requirement::BackupStorageChecked]);
    assert!(refusal(&mut machine, checked.clone()).contains("needs an access key"));
    for name in Backups::ACCESS_KEY_SECRETS {
        machine.apply(Change::SetSecret { name: SecretName::new(name), value: Secret::new(&b"dummy"[..]) });
    }
    for export in [false, true] {
        assert!(refusal(&mut machine, checked.clone()).contains("has not been saved"));
        machine.apply(Change::UseBackupKey { key: Secret::new(&[1; 32][..]), export });
    }
    assert_eq!(refusal(&mut machine, checked), "");
    let none = json!({"Backups": "none"});
    assert!(refusal(&mut machine, declare(none.clone(), &[])).contains("remove-backup-storage"));
    assert_eq!(refusal(&mut machine, declare(none, &[Requirement::RemoveBackupStorage])), "");
}

#[test]
fn the_unchanged_file_corrects_a_group_that_level_4_has_let_depart() {
    let mut machine = with_cluster(4);
    let departed = Change::Declare { items: vec![control_plane("10.64.0.0/12")] };
    assert_eq!(refusal(&mut machine, departed.clone()), "");
    machine.state.level = 5;
    assert_eq!(refusal(&mut machine, declare(json!({}), &[])), "");
    assert!(refusal(&mut machine, departed).contains("Swarm.AddressPool cannot change"));
}

#[test]
fn a_cluster_cannot_be_renamed() {
    let mut change = declare(json!({}), &[]);
    if let Change::DeclareObjects { renames, .. } = &mut change {
        renames.objects.insert(key("cluster/prod").unwrap(), key("cluster/other").unwrap());
    }
    assert!(refusal(&mut with_cluster(5), change).contains("cannot be renamed"));
}

#[test]
fn a_cluster_cannot_be_orphaned_or_pruned_since_level_5() {
    let cluster = key("cluster/prod").unwrap();
    let group = key("group/prod-control-plane").unwrap();
    let origin = crate::command::Origin { apply_set: cluster.path(), note: String::new() };
    let mut creation = declare(json!({}), &[]);
    if let Change::DeclareObjects { origin: of_creation, .. } = &mut creation {
        *of_creation = origin.clone();
    }
    for level in [4, 5] {
        for change in [
            Change::DeleteObjects { keys: vec![cluster.clone()], orphan: true },
            Change::DeleteObjects { keys: vec![cluster.clone(), group.clone()], orphan: true },
            Change::Object { key: cluster.clone(), verb: Verb::Release },
            Change::DeclareObjects {
                objects: Vec::new(),
                groups: vec![control_plane("10.192.0.0/12")],
                origin: origin.clone(),
                prune: Some(PruneRequest {
                    keys: vec![(cluster.clone(), Revision(1))],
                    allow_data_loss: false,
                }),
                renames: Renames::default(),
            },
        ] {
            let mut machine = at_level(level);
            assert_eq!(refusal(&mut machine, creation.clone()), "");
            let message = refusal(&mut machine, change);
            if level == 4 {
                assert_eq!(message, "");
            } else {
                assert!(message.contains("cluster/prod cannot be orphaned or pruned"), "{message}");
                assert!(machine.state.declared(&cluster).is_some());
                assert!(machine.state.declared(&group).is_some());
            }
        }
    }
}

/// A Kubernetes cluster with three control-plane machines, and a pool of this size.
fn with_pool(fields: Value, workers: GroupSpec) -> Change {
    let mut properties = json!({
        "Kubernetes": {"Version": "1.34.3", "PodSubnet": "10.42.0.0/21"},
        "Provider": {"Plugin": "hetzner", "Location": "nbg1"},
        "Access": {"SSHKey": "key.pub"},
    });
    properties.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let options = json!({"Groups": ["prod-control-plane", workers.id.as_str()]});
    let (cluster, _) = check(key("cluster/prod").unwrap(), properties, options).unwrap();
    Change::DeclareObjects {
        objects: vec![cluster.into()],
        groups: [spec("prod-control-plane", Allocation::Size(3)), workers].map(Declaration::of).into(),
        origin: Default::default(),
        prune: None,
        renames: Renames::default(),
    }
}

fn pool(size: u32) -> GroupSpec {
    spec("prod-general", Allocation::Size(size))
}

fn scale(size: u32) -> Change {
    Change::Resize { group: "prod-general".into(), size, if_revision: None }
}

fn at_level(level: u32) -> Machine {
    let mut machine = Machine::new();
    machine.state.level = level;
    machine
}

#[test]
fn no_change_lets_the_pools_outgrow_the_pod_range() {
    let expected = "Kubernetes.PodSubnet: 10.42.0.0/21 has room for 8 Nodes (each takes a /24), but the pools can have 9";
    let mut machine = at_level(5);
    assert!(refusal(&mut machine, with_pool(json!({}), pool(4))).contains(expected));
    assert_eq!(refusal(&mut machine, with_pool(json!({}), pool(2))), "");
    let mut autoscaled = pool(2);
    autoscaled.size_limits.max = Some(4);
    let mut surging = pool(3);
    surging.updating.max_surge = Some(crate::group::spec::Amount::Members(2));
    for change in [
        scale(4),
        with_pool(json!({}), pool(4)),
        with_pool(json!({}), autoscaled),
        with_pool(json!({}), spec("prod-renamed", Allocation::Size(1))),
        Change::Declare { items: vec![Declaration::of(surging)] },
    ] {
        let message = refusal(&mut machine, change);
        assert!(message.contains(expected), "{message}");
    }
    assert_eq!(refusal(&mut machine, scale(3)), "");
}

#[test]
fn a_cluster_whose_range_is_too_small_can_do_everything_but_grow() {
    let mut machine = at_level(4);
    assert_eq!(refusal(&mut machine, with_pool(json!({}), pool(9))), "");
    machine.state.level = 5;
    assert_eq!(refusal(&mut machine, with_pool(json!({"TestImage": "other"}), pool(9))), "");
    assert_eq!(refusal(&mut machine, scale(8)), "");
    assert!(refusal(&mut machine, scale(9)).contains("has room for 8 Nodes"));
    let rebuild = crate::state::Rebuild {
        control_plane: &"prod-control-plane".into(),
        old_machines: &[],
        resources: &key("resource/prod").unwrap(),
        is_gone: &|_| false,
    };
    machine.state.begin_rebuild(&rebuild, LogId::default());
    assert_eq!(refusal(&mut machine, with_pool(json!({}), pool(9))), "");
    machine.state.forget_for_relocation(&[key("cluster/prod").unwrap(), ObjectKey::group(&pool(0).id)], true);
    assert_eq!(refusal(&mut machine, with_pool(json!({}), pool(9))), "");
}

#[test]
fn the_capacity_follows_the_node_mask_the_cni_and_the_network() {
    let kubernetes = |field: &str, value: Value| json!({"Kubernetes": {"Version": "1.34.3", "PodSubnet": "10.42.0.0/21", field: value}});
    let arguments = json!({"extraArgs": [{"name": "node-cidr-mask-size", "value": "26"}]});
    let mask = kubernetes(
        "Properties",
        json!({"Kubeadm": {"ClusterConfiguration": {"controllerManager": arguments}}}),
    );
    let network =
        json!({"Kubernetes": null, "Swarm": {}, "Provider": {"Plugin": "aws", "Network": "10.0.0.0/24"}});
    for (fields, workers, expected) in [
        (mask.clone(), 27, None),
        (mask, 28, Some("room for 32 Nodes (each takes a /26)")),
        (kubernetes("CNI", json!("none")), 28, None),
        (network.clone(), 248, None),
        (network, 249, Some("Provider.Network: 10.0.0.0/24 has room for 253 machines")),
    ] {
        let message = refusal(&mut at_level(5), with_pool(fields, pool(workers)));
        assert!(expected.map_or(message.is_empty(), |it| message.contains(it)), "{workers}: {message}");
    }
}

#[test]
fn the_key_of_the_mesh_cannot_be_removed() {
    let mut machine = with_cluster(5);
    let name = SecretName::new(crate::objects::cluster::MESH_SECRET);
    machine.apply(Change::SetSecret { name: name.clone(), value: Secret::new(&b"dummy"[..]) });
    assert!(refusal(&mut machine, Change::RemoveSecret { name }).contains("cluster/prod"));
}

#[test]
fn only_the_file_ends_the_observation_of_an_adopted_cluster() {
    use crate::command::Verb;

    let file = |is_observed: bool| declare(json!({"Adopted": {"Observe": is_observed}}), &[]);
    let steer = |verb| Change::Object { key: key("group/prod-control-plane").unwrap(), verb };
    let is_paused = |machine: &Machine| machine.state.groups.values().all(|it| it.paused.is_some());
    let mut machine = Machine::new();
    machine.state.level = 5;
    assert_eq!(refusal(&mut machine, file(true)), "");
    for verb in [Verb::Pause, Verb::Resume, Verb::Destroy] {
        assert_eq!(refusal(&mut machine, steer(verb)).is_empty(), verb == Verb::Pause);
        assert!(is_paused(&machine));
    }
    assert_eq!(refusal(&mut machine, file(false)), "");
    assert!(!is_paused(&machine));
}
