//! Turns a manifest into the objects to apply.

use std::fmt;

use data_encoding::BASE64;
use kit::packed_manifest;
use kube::core::GroupVersionKind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::{Problems, document};

use crate::machine::short_hash;

/// On every object of an add-on, with the add-on's name.
pub(crate) const LABEL: &str = "infrakit.io/add-on";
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

/// A manifest as a spec has it, or as it was downloaded.
pub(crate) enum Manifest {
    Inline(Value),
    Downloaded(Vec<u8>),
}

fn first_problem(problems: &Problems) -> String {
    let Some(problem) = problems.list.first() else { return String::new() };
    match problem.place {
        Some(place) => format!("line {}, column {} of the manifest: {problem}", place.line, place.column),
        None => problem.to_string(),
    }
}

/// Removes what a message quotes from `text`, where it may be a part of a secret.
fn without_quotes_of(text: &str, message: &str) -> String {
    let is_from_text =
        |quote: &str| quote.contains(char::is_alphanumeric) && text.contains(quote.trim_start_matches('&'));
    let parts =
        message.split('`').enumerate().map(|(at, it)| if at % 2 == 1 && is_from_text(it) { "…" } else { it });
    Vec::from_iter(parts).join("`")
}

/// The objects of a cluster's local files are packed, except those with a credential.
fn unpacked(items: Vec<Value>) -> Result<Vec<Value>, String> {
    let mut objects = Vec::new();
    for item in items {
        match item.as_str().and_then(packed_manifest::unpack) {
            Some(packed) => objects.extend(packed.map_err(|it| it.to_string())?),
            None => objects.push(item),
        }
        if objects.len() > MAX_OBJECTS {
            return Err(format!("the manifest has more than {MAX_OBJECTS} objects"));
        }
    }
    Ok(objects)
}

fn documents(manifest: Manifest) -> Result<Vec<Value>, String> {
    let result = match manifest {
        Manifest::Downloaded(bytes) => document::manifest::read("", &bytes),
        Manifest::Inline(Value::Array(items)) => document::manifest::of_list(unpacked(items)?),
        Manifest::Inline(Value::String(text)) if packed_manifest::is_path(&text) => {
            return Err(
                "Manifest has no objects, and can be a path only in `Kubernetes.AddOns` of a cluster's file"
                    .to_owned(),
            );
        }
        Manifest::Inline(Value::String(text)) => {
            return match packed_manifest::unpack(&text) {
                Some(objects) => objects.map_err(|it| it.to_string()),
                None => document::manifest::read("", text.as_bytes())
                    .map_err(|it| without_quotes_of(&text, &first_problem(&it))),
            };
        }
        Manifest::Inline(_) => return Err("the manifest is neither text nor a list of objects".to_owned()),
    };
    result.map_err(|it| first_problem(&it))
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
pub(crate) fn objects(manifest: Manifest, add_on: &str, salt: &str) -> Result<Vec<Object>, String> {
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
