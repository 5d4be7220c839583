//! The `Manifest` of each add-on, in a cluster's file and in its control plane.

use std::collections::BTreeMap;

use model::Opaque;
use model::objects::cluster::Cluster;
use serde_json::Value;

use crate::release::field_of;

/// As the cluster's file has it.
pub fn written<'a>(cluster: &'a Cluster, add_on: &str) -> Option<&'a Value> {
    field_of(cluster.add_ons.get(add_on)?, "Manifest")
}

/// By the names of the add-ons, from the flavor properties of the control plane. The objects of local files stand in place of a path.
pub fn stored(flavor: &Opaque) -> BTreeMap<String, Value> {
    let parts: Vec<Value> = serde_json::from_str(flavor.as_json()).unwrap_or_default();
    let add_ons = parts.iter().filter_map(|part| part["Properties"]["AddOns"].as_object()).flatten();
    add_ons.filter_map(|(name, add_on)| Some((name.clone(), field_of(add_on, "Manifest")?.clone()))).collect()
}

/// Whether it has the objects of local files: a `data:` URL, alone or as the first entry of a list.
pub fn is_packed(manifest: &Value) -> bool {
    manifest.get(0).unwrap_or(manifest).as_str().is_some_and(|text| text.starts_with("data:"))
}

/// The stored objects of the add-ons that name the same local path in both versions of a cluster.
pub fn unchanged(new: &Cluster, old: &Cluster, flavor: &Opaque) -> BTreeMap<String, Value> {
    let mut kept = stored(flavor);
    kept.retain(|name, stored| {
        let is_path = written(new, name).is_some_and(|it| it.is_string() && !is_packed(it));
        is_packed(stored) && is_path && written(new, name) == written(old, name)
    });
    kept
}

#[cfg(test)]
mod tests {
    use model::objects::{check, key};
    use serde_json::json;

    use super::*;

    fn cluster(add_ons: Value) -> Cluster {
        let properties = json!({
            "Kubernetes": {"Version": "1.34.3", "AddOns": add_ons},
            "Provider": {"Plugin": "any"},
            "Access": {"SSHKey": "key.pub"},
        });
        check(key("cluster/prod").unwrap(), properties, Value::Null).unwrap().0.read(Cluster::read)
    }

    #[test]
    fn only_the_objects_of_an_unchanged_path_are_kept() {
        let manifest = |text: &str| json!({"Manifest": text});
        let file = |moved| json!({"same": manifest("a.yaml"), "moved": manifest(moved), "inline": manifest("kind: New")});
        let in_group = json!({"same": manifest("data:1"), "moved": manifest("data:2"), "inline": manifest("kind: Undone")});
        let flavor = Opaque::from_json(json!([{"Properties": {"AddOns": in_group}}]).to_string());
        let kept = unchanged(&cluster(file("c.yaml")), &cluster(file("b.yaml")), &flavor);
        assert_eq!(kept, BTreeMap::from([("same".to_owned(), json!("data:1"))]));
    }
}
