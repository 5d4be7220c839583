//! Mistakes in editing the specs that `infrakit init` writes.

use model::Problem;
use model::problem::{bounded, excerpt};
use serde_json::Value;

/// Placeholders that were not filled in, and boot commands that install another Kubernetes than the flavor expects.
pub(super) fn mistakes(properties: &Value) -> Vec<Problem> {
    let is_kubernetes =
        |flavor: &&Value| flavor["Plugin"].as_str().is_some_and(|name| name.starts_with("kubernetes/"));
    let flavor = properties.as_array().into_iter().flatten().find(is_kubernetes);
    let version =
        flavor.and_then(|it| it["Properties"]["Version"].as_str()).map(|it| it.trim_start_matches('v'));
    let mut found = Vec::new();
    each_string(properties, "", &mut |path, text| {
        let mut add = |what, remedy: &str| {
            found.push(Problem { place: None, path: path.into(), what, remedy: remedy.into() })
        };
        if let Some(word) =
            text.split_whitespace().find(|it| it.contains("-REPLACE") || it.contains("//REPLACE."))
        {
            add(format!("`{}` contains the placeholder REPLACE", excerpt(word)), "fill in your own value");
        }
        let installed = text
            .lines()
            .find_map(|it| it.strip_prefix("version=1."))
            .filter(|_| text.contains("kubeadm=$version"));
        if let Some((installed, version)) =
            installed.map(|it| format!("1.{}", it.trim())).zip(version).filter(|(a, b)| a != b)
        {
            let what = format!(
                "these commands install Kubernetes {}, but Version is {}, so no new machine can join",
                excerpt(&installed),
                excerpt(version)
            );
            add(what, "write the same release in both places");
        }
    });
    bounded(found)
}

fn each_string(value: &Value, path: &str, visit: &mut dyn FnMut(&str, &str)) {
    match value {
        Value::Object(fields) => {
            let dot = if path.is_empty() { "" } else { "." };
            fields.iter().for_each(|(key, it)| each_string(it, &format!("{path}{dot}{key}"), visit));
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, it)| each_string(it, &format!("{path}[{at}]"), visit))
        }
        Value::String(text) => visit(path, text),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_and_differing_versions_are_found() {
        let init = [
            "url='https://REPLACE.example/a'",
            "psql -c 'CREATE OR REPLACE'",
            "version=1.33.4\napt-get install kubeadm=$version",
        ];
        let paths = |version| {
            let properties = serde_json::json!([{"Init": init}, {"Plugin": "kubernetes/worker", "Properties": {"Version": version}}]);
            mistakes(&properties).into_iter().map(|it| it.path).collect::<Vec<_>>()
        };
        assert_eq!(paths("v1.33.4"), ["[0].Init[0]"]);
        assert_eq!(paths("1.34.3"), ["[0].Init[0]", "[0].Init[2]"]);
    }
}
