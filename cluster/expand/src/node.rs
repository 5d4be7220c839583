//! Turns the `Node` of a cluster and of a pool into properties of the pool's flavor.

use std::collections::BTreeSet;

use model::objects::cluster::NodePool;
use serde_json::{Map, Value, json};

use crate::patch::merge;
use crate::release::field_of;

/// The cluster's map with this name, with the pool's merged into it. `None` if that is empty.
fn merged(pool: &NodePool, name: &str) -> Option<Value> {
    let mut all = json!({});
    for value in pool.node.iter().filter_map(|node| field_of(node, name)) {
        all = if value.is_null() { json!({}) } else { merge(all, value) };
    }
    (all != json!({})).then_some(all)
}

/// The part of `Node` that belongs to `BootService`. A pool's packages add to the cluster's.
pub fn boot_service(pool: &NodePool) -> Value {
    let lists = pool.node.iter().filter_map(|node| field_of(node, "Packages")?.as_array());
    let packages = BTreeSet::from_iter(lists.flatten().filter_map(Value::as_str));
    without_empty(json!({
        "Files": merged(pool, "Files"),
        "Sysctls": merged(pool, "Sysctls"),
        "Packages": (!packages.is_empty()).then_some(packages),
    }))
}

/// A patch for the flavor's properties. It has only what `Node` sets, so that the templates of other clusters stay the same.
pub(crate) fn flavor_patch(pool: &NodePool, is_kubernetes: bool) -> Value {
    let registries = merged(pool, "Registries").unwrap_or_default();
    let mut mirrors = Map::new();
    let mut logins = Map::new();
    for (host, registry) in registries.as_object().into_iter().flatten() {
        mirrors.extend(field_of(registry, "Mirror").map(|url| (host.clone(), url.clone())));
        if let Some(username) = field_of(registry, "Username") {
            logins.insert(
                host.clone(),
                json!({"Username": username, "Password": field_of(registry, "Password")}),
            );
        }
    }
    let mut patch = if is_kubernetes {
        json!({
            "Install": without_empty(json!({"RegistryMirrors": mirrors, "RegistryLogins": logins})),
            "Kubeadm": without_empty(json!({"KubeletConfiguration": merged(pool, "Kubelet")})),
        })
    } else {
        let mut config = merged(pool, "Docker").unwrap_or_else(|| json!({}));
        if let Some(mirror) = mirrors.remove("docker.io") {
            let written = config["registry-mirrors"].as_array().into_iter().flatten();
            let others = written.filter(|it| **it != mirror).cloned();
            config["registry-mirrors"] = [mirror.clone()].into_iter().chain(others).collect();
        }
        json!({"Engine": without_empty(json!({"Config": config}))})
    };
    patch["BootService"] = boot_service(pool);
    without_empty(patch)
}

/// In a patch, a null field would remove what earlier patches have set.
fn without_empty(mut map: Value) -> Value {
    if let Some(fields) = map.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != json!({}));
    }
    map
}
