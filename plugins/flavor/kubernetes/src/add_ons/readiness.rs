//! Whether the objects of add-ons work.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use kube::runtime::watcher::Config;
use serde_json::{Value, json};

use super::manifest::LABEL;
use crate::watch::{Table, Tables, Watches};

pub(super) const FAILED: &str = "has failed";

/// An object as an API server has shown it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Observation {
    pub(super) uid: String,
    pub(super) generation: i64,
    /// `None` if it is ready.
    pub(crate) waits: Option<String>,
}

impl Observation {
    pub(crate) fn of(object: &Value) -> Self {
        let metadata = &object["metadata"];
        Self {
            uid: metadata["uid"].as_str().unwrap_or_default().to_owned(),
            generation: metadata["generation"].as_i64().unwrap_or_default(),
            waits: waits(object),
        }
    }
}

fn waits(object: &Value) -> Option<String> {
    if !object["metadata"]["deletionTimestamp"].is_null() {
        return Some("is being deleted".to_owned());
    }
    let needed = match (object["apiVersion"].as_str()?, object["kind"].as_str()?) {
        ("apps/v1", "Deployment" | "DaemonSet" | "StatefulSet") => return rollout(object),
        ("batch/v1", "Job") => "Complete",
        (_, "CustomResourceDefinition") => "Established",
        (_, "APIService") => "Available",
        _ => return None,
    };
    let conditions = object["status"]["conditions"].as_array();
    let has =
        |name: &str| conditions.into_iter().flatten().any(|it| it["type"] == name && it["status"] == "True");
    (!has(needed)).then(|| if has("Failed") { FAILED.to_owned() } else { format!("is not {needed}") })
}

fn rollout(object: &Value) -> Option<String> {
    let (spec, status) = (&object["spec"], &object["status"]);
    if status["observedGeneration"].as_i64() < object["metadata"]["generation"].as_i64() {
        return Some("has not begun its rollout".to_owned());
    }
    let count = |name: &str| status[name].as_u64().unwrap_or_default();
    let (wanted, total, updated, available, spare) = if object["kind"] == "DaemonSet" {
        // A large cluster always has some Nodes that are joining or leaving.
        let nodes = count("desiredNumberScheduled");
        (nodes, nodes, count("updatedNumberScheduled"), count("numberAvailable"), nodes / 10)
    } else {
        let wanted = spec["replicas"].as_u64().unwrap_or(1);
        (wanted, count("replicas"), count("updatedReplicas"), count("availableReplicas"), 0)
    };
    let strategy = &spec["updateStrategy"];
    let is_manual =
        strategy["type"] == "OnDelete" || strategy["rollingUpdate"]["partition"].as_u64() > Some(0);
    if available + spare < wanted {
        return Some(format!("has {available} of {wanted} pods available"));
    }
    (!is_manual && updated + spare < total).then(|| format!("has updated {updated} of {total} pods"))
}

/// The watched workloads of all add-ons, by UID.
pub(crate) type Observations = BTreeMap<String, Arc<Observation>>;

pub(crate) struct Workloads([Table<Observation>; 3]);

impl Tables for Workloads {
    type Content = Observations;

    fn new(watches: &mut Watches) -> Self {
        let labelled = || Config::default().labels(LABEL);
        Self([
            watches.add(labelled(), |it: &Deployment| Ok(Observation::of(&json!(it)))),
            watches.add(labelled(), |it: &DaemonSet| Ok(Observation::of(&json!(it)))),
            watches.add(labelled(), |it: &StatefulSet| Ok(Observation::of(&json!(it)))),
        ])
    }

    async fn content(&self) -> Result<Observations, String> {
        let mut all = Observations::new();
        for table in &self.0 {
            all.extend(table.all().await?.into_values().map(|it| (it.uid.clone(), it)));
        }
        Ok(all)
    }
}
