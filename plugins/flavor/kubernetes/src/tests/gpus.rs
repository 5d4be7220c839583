use types::Health;

use super::*;
use crate::health::gpu_health;

async fn worker(mut changes: Value) -> InstanceSpec {
    changes["SkipManagerValidation"] = true.into();
    Managers::new().established().await.prepare(Role::Worker, "0", "w", changes).await.unwrap()
}

#[tokio::test]
async fn a_gpu_worker_joins_with_its_label_and_taint_and_is_scarce() {
    let spec = worker(json!({"GPUs": {"Count": 2, "Model": "a100"}, "Taints": ["team=ml:NoExecute"]})).await;
    for expected in
        ["infrakit.io/gpus=2,nvidia.com/gpu.product=a100,", r#""key":"nvidia.com/gpu""#, r#""key":"team""#]
    {
        assert!(spec.init.contains(expected), "{expected}: {}", spec.init);
    }
    assert_eq!(spec.tags[tags::SCARCE], "true");
}

#[tokio::test]
async fn a_spec_overrides_the_taint_and_the_tag() {
    let changes = json!({"GPUs": {"Count": 1}, "Taints": ["nvidia.com/gpu:PreferNoSchedule"], "SkipManagerValidation": true});
    let mut spec = worker(json!({})).await;
    spec.init.clear();
    spec.tags.insert(tags::SCARCE.into(), "false".into());
    let (flavor, _) = Managers::new().established().await.flavor(Role::Worker);
    let index = Index { group: "workers".into(), sequence: 1 };
    let spec = flavor.prepare(&properties(changes), spec, &Allocation::Size(1), &index).await.unwrap();
    assert!(spec.init.contains(r#""PreferNoSchedule""#) && !spec.init.contains(r#""NoSchedule""#));
    assert_eq!(spec.tags[tags::SCARCE], "false");
}

#[tokio::test]
async fn a_worker_without_gpus_gets_no_label_taint_or_tag_for_them() {
    let spec = worker(json!({"Capacity": {"CPU": 4}})).await;
    assert!(!spec.init.contains("/gpu") && !spec.init.contains(r#""taints""#), "{}", spec.init);
    assert!(!spec.tags.contains_key(tags::SCARCE));
}

#[tokio::test]
async fn labels_and_taints_change_in_place_unless_a_new_taint_evicts_pods() {
    let flavor = Managers::new().flavor(Role::Worker).0;
    let before = properties(json!({"Taints": ["old:NoExecute"]}));
    for (changes, expected) in [
        (json!({"Labels": {"team": "shop"}}), true),
        (json!({"Taints": ["old:NoExecute", "new=1:NoSchedule"]}), true),
        (json!({"Taints": ["old=1:NoExecute"]}), false),
    ] {
        assert_eq!(flavor.can_update(&before, &properties(changes)).await, Ok(expected));
    }
}

#[tokio::test]
async fn a_change_of_capacity_replaces_no_machine_but_a_change_of_gpus_does() {
    let (flavor, before) = (Managers::new().flavor(Role::Worker).0, properties(json!({})));
    for (changes, expected) in
        [(json!({"Capacity": {"CPU": 4}}), true), (json!({"GPUs": {"Count": 1}}), false)]
    {
        assert_eq!(flavor.can_update(&before, &properties(changes)).await, Ok(expected));
    }
}

#[test]
fn a_node_is_healthy_only_with_exactly_its_gpus() {
    for (allocatable, is_new, expected) in [
        (json!({}), true, Health::Unknown),
        (json!({}), false, Health::Unhealthy),
        (json!({"nvidia.com/gpu": "1"}), true, Health::Unhealthy),
        (json!({"nvidia.com/gpu": "2"}), true, Health::Healthy),
        (json!({"nvidia.com/gpu": "4"}), false, Health::Unhealthy),
    ] {
        let node = json!({"metadata": {"name": "a"}, "status": {"allocatable": allocatable}});
        let node = serde_json::from_str(&node.to_string()).unwrap();
        assert_eq!(gpu_health(&node, 2, is_new).health, expected, "{allocatable}");
    }
}
