//! Turns a manifest into the objects to apply.

use std::fmt;

use data_encoding::BASE64;
use kube::core::GroupVersionKind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::machine::short_hash;

/// On every object of an add-on, with the add-on's name.
pub(crate) const LABEL: &str = "infrakit.io/add-on";
pub(super) const MAX_BYTES: usize = 16 << 20;
const MAX_OBJECTS: usize = 1000;
const WORKLOADS: [&str; 3] = ["Deployment", "DaemonSet", "StatefulSet"];
/// On pod templates, so that the pods restart with a changed Secret.
const SECRETS_ANNOTATION: &str = "infrakit.io/secrets";

/// An object as its manifest names it. This is a stored format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ObjectId {
    pub(super) group: String,
    pub(super) version: String,
    pub(super) kind: String,
    /// Empty if the manifest has none.
    pub(super) namespace: String,
    pub(super) name: String,
}

impl ObjectId {
    pub(super) fn gvk(&self) -> GroupVersionKind {
        GroupVersionKind::gvk(&self.group, &self.version, &self.kind)
    }

    pub(super) fn namespace_or_default(&self) -> &str {
        if self.namespace.is_empty() { "default" } else { &self.namespace }
    }

    pub(super) fn is_workload(&self) -> bool {
        self.group == "apps" && WORKLOADS.contains(&self.kind.as_str())
    }

    pub(super) fn is_webhook(&self) -> bool {
        self.group == "admissionregistration.k8s.io"
    }

    pub(super) fn is(&self, group: &str, kind: &str) -> bool {
        self.group == group && self.kind == kind
    }

    /// A webhook that is not running yet could refuse the objects after it.
    pub(super) fn rank(&self) -> u8 {
        match self.kind.as_str() {
            "Namespace" | "CustomResourceDefinition" => 0,
            kind if kind == "APIService" || self.is_webhook() => 3,
            _ if self.is_workload() || self.group == "batch" => 2,
            _ => 1,
        }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.kind, self.namespace, self.name)
    }
}

pub(crate) struct Object {
    pub(crate) id: ObjectId,
    /// Text takes a fraction of the memory of a parsed CRD.
    pub(crate) json: String,
    pub(super) digest: String,
}

fn documents(manifest: Value) -> Result<Vec<Value>, String> {
    let all = match manifest {
        Value::Array(all) => all,
        Value::String(text) => {
            // kubectl reads `0644` as octal. A snippet could show a Secret.
            let options = serde_saphyr::options! {
                legacy_octal_numbers: true,
                with_snippet: false,
                budget: serde_saphyr::budget! { max_nodes: MAX_BYTES / 8, max_events: MAX_BYTES / 4, max_depth: 100 },
            };
            serde_saphyr::from_str_multiple_with_options(&text, options)
                .map_err(|it| format!("the manifest is not valid YAML: {it}"))?
        }
        _ => return Err("the manifest is neither text nor a list of objects".to_owned()),
    };
    let items = |it: Value| match it["items"].as_array() {
        Some(items) if it["kind"].as_str().is_some_and(|it| it.ends_with("List")) => items.clone(),
        _ => vec![it],
    };
    Ok(all.into_iter().flat_map(items).filter(|it| !it.is_null()).collect())
}

fn identify(object: &Value) -> Result<ObjectId, String> {
    // These become parts of a URL.
    let checked = |field: &str, text: Option<&str>| {
        let is_plain = |it: char| it.is_ascii_graphic() && !"/?#%".contains(it);
        text.filter(|it| !["", ".", ".."].contains(it) && it.len() <= 253 && it.chars().all(is_plain))
            .map(str::to_owned)
            .ok_or_else(|| format!("has no valid {field}"))
    };
    let (api_version, metadata) = (object["apiVersion"].as_str(), &object["metadata"]);
    let parts = api_version.and_then(|it| it.split_once('/'));
    let namespace = Some(&metadata["namespace"]).filter(|it| !it.is_null() && *it != "");
    Ok(ObjectId {
        group: parts.map_or(Ok(String::new()), |it| checked("apiVersion", Some(it.0)))?,
        version: checked("apiVersion", parts.map(|it| it.1).or(api_version))?,
        kind: checked("kind", object["kind"].as_str())?,
        namespace: namespace.map_or(Ok(String::new()), |it| checked("metadata.namespace", it.as_str()))?,
        name: checked("metadata.name", metadata["name"].as_str())?,
    })
}

/// Sets an entry of the map at this path.
pub(super) fn set(mut object: &mut Value, path: &[&str], key: &str, value: &str) -> Result<(), String> {
    for name in path.iter().chain([&key]) {
        if !object.is_object() && !object.is_null() {
            return Err(format!("{} is not a map", path.join(".")));
        }
        object = &mut object[*name];
    }
    *object = json!(value);
    Ok(())
}

fn remove(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}

fn prepare(object: &mut Value, id: &ObjectId, add_on: &str, secrets: Option<&str>) -> Result<(), String> {
    remove(object, "status");
    for key in ["creationTimestamp", "generation", "managedFields", "resourceVersion", "uid"] {
        remove(&mut object["metadata"], key);
    }
    // Each apply would empty the rules that Kubernetes has aggregated.
    if id.kind == "ClusterRole" && object["aggregationRule"].is_object() {
        remove(object, "rules");
    }
    // Server-side apply never removes a key that came from `stringData`.
    if id.is("", "Secret")
        && let Value::Object(texts) = object["stringData"].clone()
    {
        remove(object, "stringData");
        for (key, text) in texts {
            let text = text.as_str().ok_or_else(|| format!("stringData.{key} is not a string"))?;
            set(object, &["data"], &key, &BASE64.encode(text.as_bytes()))?;
        }
    }
    if let Some(digest) = secrets.filter(|_| id.is_workload()) {
        set(object, &["spec", "template", "metadata", "annotations"], SECRETS_ANNOTATION, digest)?;
    }
    set(object, &["metadata", "labels"], LABEL, add_on)
}

/// In the order in which to apply them. `salt` keeps the readers of pods from guessing a Secret by its digest.
pub(crate) fn objects(manifest: Value, add_on: &str, salt: &str) -> Result<Vec<Object>, String> {
    let all = documents(manifest)?;
    // An empty download would prune the whole add-on.
    if all.is_empty() || all.len() > MAX_OBJECTS {
        return Err(format!("the manifest has {} objects, and must have 1 to {MAX_OBJECTS}", all.len()));
    }
    let secrets = all.iter().filter(|it| it["kind"] == "Secret").map(|it| [&it["data"], &it["stringData"]]);
    let secrets = Vec::from_iter(secrets);
    let secrets = (!secrets.is_empty()).then(|| short_hash(&json!([salt, secrets]).to_string()));
    let mut objects = Vec::new();
    for (at, mut object) in all.into_iter().enumerate() {
        let id = identify(&object).map_err(|why| format!("object {} of the manifest {why}", at + 1))?;
        prepare(&mut object, &id, add_on, secrets.as_deref()).map_err(|why| format!("{id}: {why}"))?;
        let json = object.to_string();
        objects.push(Object { id, digest: short_hash(&json), json });
    }
    objects.sort_by_key(|it| it.id.rank());
    Ok(objects)
}
