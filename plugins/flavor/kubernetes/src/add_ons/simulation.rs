//! Seeded changes of an add-on, with leader changes, failed downloads, and an API server that fails before or after it has acted.

use std::convert::Infallible;
use std::time::Duration;

use kube::client::Body;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use types::failpoints::leave_out;

use super::*;
use crate::watch::lock;

const SEEDS: u64 = 12;
const ROUNDS: u32 = 25;

/// The API version, kind and name of what a manifest can have. Each name is unique.
const OBJECTS: [(&str, &str, &str); 9] = [
    ("apps/v1", "Deployment", "blue"),
    ("apps/v1", "Deployment", "green"),
    ("v1", "ConfigMap", "settings"),
    ("v1", "ConfigMap", "foreign"),
    ("v1", "Service", "data-owner"),
    ("v1", "Namespace", "data-namespace"),
    ("v1", "PersistentVolumeClaim", "data-claim"),
    ("apiextensions.k8s.io/v1", "CustomResourceDefinition", "data-definition"),
    ("example.test/v1", "Database", "data-database"),
];

fn object((version, kind, name): (&str, &str, &str)) -> Value {
    let finalizers = Vec::from_iter((kind == "Database").then_some("example.test/clean-up"));
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "finalizers": finalizers}})
}

struct Server {
    chance: StdRng,
    failure_rate: f64,
    objects: BTreeMap<String, Value>,
    declared: Vec<&'static str>,
    violations: BTreeSet<&'static str>,
}

impl Server {
    fn respond(&mut self, method: &str, path: &str, body: &Value) -> Result<Value, u16> {
        if self.chance.random_bool(self.failure_rate) {
            return Err(500);
        }
        let result = self.act(method, path, body).ok_or(404);
        if self.chance.random_bool(self.failure_rate) { Err(504) } else { result }
    }

    fn act(&mut self, method: &str, path: &str, body: &Value) -> Option<Value> {
        let name = body["metadata"]["name"].as_str().or(path.rsplit('/').next())?;
        match (method, name) {
            ("GET", "v1") => {
                let resources = OBJECTS.map(|(_, kind, _)| {
                    json!({"name": kind.to_lowercase() + "s", "singularName": "", "kind": kind, "namespaced": true, "verbs": []})
                });
                Some(json!({"groupVersion": path.splitn(3, '/').last(), "resources": resources}))
            }
            ("GET", "persistentvolumeclaims") => {
                let owner =
                    json!({"apiVersion": "v1", "kind": "Service", "name": "data-owner", "uid": "data-owner"});
                Some(json!({"metadata": {}, "items": [{"metadata": {"ownerReferences": [owner]}}]}))
            }
            ("GET", _) => self.objects.get(name).cloned(),
            ("DELETE", _) => self.delete(name),
            _ => {
                let status = json!({"conditions": [{"type": "Established", "status": "True"}]});
                let new = json!({"metadata": {"uid": name, "namespace": "default"}, "status": status});
                let stored = self.objects.entry(name.to_owned()).or_insert(new);
                json_patch::merge(stored, &body.as_object()?.clone().into());
                Some(stored.clone())
            }
        }
    }

    fn delete(&mut self, name: &str) -> Option<Value> {
        let serves = |it: &Value| it["status"]["availableReplicas"] == 1;
        let removed = self.objects.remove(name)?;
        let needs_controller =
            self.objects.contains_key("data-database") && !self.declared.contains(&"data-database");
        let checks = [
            (name.starts_with("data-"), "data was deleted"),
            (name == "foreign", "a foreign object was deleted"),
            (self.declared.contains(&name), "a declared object was deleted"),
            (serves(&removed) && !self.objects.values().any(serves), "the workload is down"),
            (needs_controller, "a finalizer has lost its controller"),
        ];
        self.violations.extend(checks.into_iter().filter(|it| it.0).map(|it| it.1));
        Some(removed)
    }

    /// The operator changes the spec and deletes the database, and pods start. Returns the manifest.
    fn next_round(&mut self, is_calm: bool) -> Loaded {
        if self.declared.is_empty() || !is_calm && self.chance.random_bool(0.4) {
            self.declared = vec![OBJECTS[self.chance.random_range(0..2)].2];
            self.declared.extend(OBJECTS[2..].iter().filter(|_| self.chance.random_bool(0.5)).map(|it| it.2));
        }
        if !self.declared.contains(&"data-database") && (is_calm || self.chance.random_bool(0.3)) {
            self.objects.remove("data-database");
        }
        for it in self.objects.values_mut().filter(|it| it["kind"] == "Deployment") {
            if is_calm || self.chance.random_bool(0.5) {
                it["status"] = json!({"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1});
            }
        }
        self.failure_rate = if is_calm { 0.0 } else { 0.02 };
        if !is_calm && self.chance.random_bool(0.1) {
            return Err(LoadError::Unavailable("the download failed".to_owned()));
        }
        let declared = OBJECTS.into_iter().filter(|it| self.declared.contains(&it.2));
        Ok(Arc::new(manifest::objects(Manifest::Inline(declared.map(object).collect()), "it", "").unwrap()))
    }
}

fn client_of(server: Arc<Mutex<Server>>) -> kube::Client {
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let (server, (head, body)) = (server.clone(), request.into_parts());
        async move {
            let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
            let (code, body) = match lock(&server).respond(head.method.as_str(), head.uri.path(), &body) {
                Ok(body) => (200, body),
                Err(code) => (
                    code,
                    json!({"status": "Failure", "code": code, "reason": if code == 404 { "NotFound" } else { "InternalError" }}),
                ),
            };
            Ok::<_, Infallible>(
                http::Response::builder()
                    .status(code)
                    .body(Body::from(body.to_string().into_bytes()))
                    .unwrap(),
            )
        }
    });
    kube::Client::new(service, "default")
}

async fn violations(seed: u64) -> BTreeSet<&'static str> {
    let (objects, declared, violations) = Default::default();
    let server =
        Server { chance: StdRng::seed_from_u64(seed), failure_rate: 0.0, objects, declared, violations };
    let server = Arc::new(Mutex::new(server));
    lock(&server).act("POST", "", &object(OBJECTS[3]));
    let (client, mut progress) = (client_of(server.clone()), ClusterProgress::default());
    for round in 0..ROUNDS + 3 {
        // A new leader remembers nothing.
        if lock(&server).chance.random_bool(0.2) {
            progress = ClusterProgress::default();
        }
        let loaded = [("it", lock(&server).next_round(round >= ROUNDS))];
        let (desired, mut errors) = (without_conflicts(&loaded), PassErrors { cluster: None, pruning: None });
        progress.follow(&desired);
        _ = progress.pass(client.clone(), async { None }, &desired, &mut errors).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    let mut server = lock(&server);
    if OBJECTS[..3].iter().any(|it| server.objects.contains_key(it.2) != server.declared.contains(&it.2)) {
        server.violations.insert("the objects differ from the spec");
    }
    server.violations.clone()
}

#[tokio::test(start_paused = true)]
async fn pruning_removes_only_what_is_obsolete_and_disposable() {
    for seed in 0..SEEDS {
        assert_eq!(violations(seed).await, BTreeSet::new(), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_failpoint_causes_its_violation() {
    for (protection, expected) in [
        (&[Protection::AddOnData], "data was deleted"),
        (&[Protection::AddOnAdoption], "a foreign object was deleted"),
        (&[Protection::AddOnsLoaded], "a declared object was deleted"),
        (&[Protection::AddOnsReady], "the workload is down"),
    ] {
        leave_out(protection);
        let mut seed = 0;
        while !violations(seed).await.contains(expected) {
            seed += 1;
            assert!(seed < SEEDS, "{protection:?} is not missed");
        }
    }
}
