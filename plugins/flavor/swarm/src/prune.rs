//! The script that removes images from a node whose disk is nearly full.

use std::collections::BTreeSet;

use bollard::models::Service;
use template::shell_quote;

pub(crate) fn script(services: &[Service]) -> String {
    let specs = services.iter().filter_map(|it| it.spec.as_ref());
    let images = specs.filter_map(|it| it.task_template.as_ref()?.container_spec.as_ref()?.image.as_deref());
    // A node may know `name:tag@digest` only by its tag.
    let names =
        BTreeSet::from_iter(images.flat_map(|it| [it, it.split_once('@').map_or(it, |(tagged, _)| tagged)]));
    format!("named={}\n{}", shell_quote(&Vec::from_iter(names).join(" ")), include_str!("prune.sh"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_is_named_with_and_without_its_digest() {
        let service = json!({"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "app:2@sha256:b"}}}});
        let script = script(&[serde_json::from_value(service).unwrap()]);
        assert_eq!(script.lines().next(), Some("named='app:2 app:2@sha256:b'"));
    }
}
