//! An API server that holds objects in memory. It lists them by simple selectors, and applies merge patches.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use kube::client::Body;
use serde_json::{Value, json};

use crate::api::ApiServer;

#[derive(Clone, Default)]
pub(super) struct FakeApi {
    /// Each has a `kind`.
    pub(super) objects: Arc<Mutex<Vec<Value>>>,
    /// Each request as `METHOD PATH?QUERY`.
    pub(super) requests: Arc<Mutex<Vec<String>>>,
    /// The requests whose path ends like this fail.
    pub(super) broken: Option<&'static str>,
}

fn is_of(object: &Value, plural: &str) -> bool {
    format!("{}s", object["kind"].as_str().unwrap().to_lowercase()) == plural
}

fn has_fields(object: &Value, selector: &str) -> bool {
    selector.split(',').all(|requirement| {
        let (field, value) = requirement.split_once('=').unwrap();
        let pointer = format!("/{}", field.trim_end_matches('!').replace('.', "/"));
        let actual = object.pointer(&pointer).and_then(Value::as_str).unwrap_or_default();
        (actual == value) != field.ends_with('!')
    })
}

impl FakeApi {
    pub(super) fn with(objects: &[Value]) -> Self {
        Self { objects: Arc::new(Mutex::new(objects.to_vec())), ..Self::default() }
    }

    pub(super) fn server(&self) -> ApiServer {
        let fake = self.clone();
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let fake = fake.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
                let (status, reply) = fake.answer(&head, body);
                let reply = Body::from(reply.to_string().into_bytes());
                Ok::<_, Infallible>(http::Response::builder().status(status).body(reply).unwrap())
            }
        });
        ApiServer::with_client(kube::Client::new(service, "default"))
    }

    fn answer(&self, head: &http::request::Parts, body: Value) -> (u16, Value) {
        let failure = |code: u16, reason: &str| {
            (code, json!({"status": "Failure", "code": code, "reason": reason, "message": reason}))
        };
        let query =
            percent_encoding::percent_decode_str(head.uri.query().unwrap_or_default()).decode_utf8_lossy();
        let path = head.uri.path();
        self.requests.lock().unwrap().push(format!("{} {path}?{query}", head.method));
        if self.broken.is_some_and(|ending| path.ends_with(ending)) {
            return failure(500, "InternalError");
        }
        let components: Vec<&str> =
            path.split('/').skip(if path.starts_with("/api/") { 3 } else { 4 }).collect();
        let components = if components[0] == "namespaces" { &components[2..] } else { &components[..] };
        let mut objects = self.objects.lock().unwrap();
        if head.method == http::Method::POST && components.len() == 1 {
            if !query.contains("dryRun") {
                objects.push(body.clone());
            }
            return (201, body);
        }
        let [plural, name, ..] = *components else {
            let fields = query.split('&').find_map(|it| it.strip_prefix("fieldSelector="));
            let absent_label = query.split('&').find_map(|it| it.strip_prefix("labelSelector=!"));
            let is_listed = |it: &&Value| {
                is_of(it, components[0])
                    && fields.is_none_or(|all| has_fields(it, all))
                    && absent_label.is_none_or(|key| it["metadata"]["labels"][key].is_null())
            };
            return (200, json!({"metadata": {}, "items": Vec::from_iter(objects.iter().filter(is_listed))}));
        };
        let Some(object) = objects.iter_mut().find(|it| is_of(it, plural) && it["metadata"]["name"] == name)
        else {
            return failure(404, "NotFound");
        };
        if path.ends_with("/eviction") {
            return (201, json!({"status": "Success"}));
        }
        if head.method == http::Method::PATCH {
            assert!(body.is_object(), "a merge patch is a map");
            json_patch::merge(object, &body);
        }
        let object = object.clone();
        if head.method == http::Method::DELETE {
            objects.retain(|other| *other != object);
        }
        (200, object)
    }
}
