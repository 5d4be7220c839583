//! Finds the admission webhooks that keep a new machine from starting its system pods.

use std::collections::BTreeMap;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, RuleWithOperations, ValidatingWebhook, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::Api;
use kube::api::{ListParams, PostParams};
use kube::core::{Selector, SelectorExt, Status};
use serde_json::json;

use crate::api::{ApiServer, SYSTEM, within};
use crate::connect::{TIMEOUT, root_cause};

type Labels = BTreeMap<String, String>;

/// Whether a pod without labels, in a namespace with these labels, cannot be created while the webhook is down.
fn is_required_for_pods(webhook: &ValidatingWebhook, namespace: &Labels) -> bool {
    let names = |list: &Option<Vec<String>>, name: &str| {
        list.iter().flatten().any(|it| [name, "*"].contains(&it.trim_end_matches("/*")))
    };
    let selects = |selector: &Option<LabelSelector>, labels: &Labels| {
        Selector::try_from(selector.clone().unwrap_or_default()).ok().is_none_or(|it| it.matches(labels))
    };
    let is_about_new_pods = |it: &RuleWithOperations| {
        names(&it.api_groups, "") && names(&it.resources, "pods") && names(&it.operations, "CREATE")
    };
    webhook.failure_policy.as_deref() != Some("Ignore")
        && webhook.rules.iter().flatten().any(is_about_new_pods)
        && selects(&webhook.namespace_selector, namespace)
        && selects(&webhook.object_selector, &Labels::new())
}

/// Whether the server judged the pod. After throttling or a server error, nothing is known about the webhooks.
fn is_rejection(status: &Status) -> bool {
    status.message.contains("denied the request") || (400..500).contains(&status.code) && status.code != 429
}

impl ApiServer {
    /// The error of a webhook that is down or hangs. A webhook that merely rejects the test pod works.
    pub(crate) async fn failing_webhook(&self) -> Option<String> {
        let pod = json!({"metadata": {"name": "infrakit-probe"}, "spec": {"containers": [{"name": "probe", "image": "pause"}]}});
        let (pod, dry_run) =
            (serde_json::from_value(pod).ok()?, PostParams { dry_run: true, ..PostParams::default() });
        let pods = Api::<Pod>::namespaced(self.client.clone(), SYSTEM);
        let failure = match tokio::time::timeout(TIMEOUT, pods.create(&dry_run, &pod)).await {
            Ok(Ok(_)) => return None,
            Ok(Err(kube::Error::Api(status))) if status.message.contains("failed calling webhook") => {
                return Some(status.message);
            }
            Ok(Err(kube::Error::Api(status))) if is_rejection(&status) => return None,
            Ok(Err(kube::Error::Api(status))) => status.message,
            Ok(Err(error)) => root_cause(&error),
            Err(_) => format!("no response within {TIMEOUT:?}"),
        };
        let cause = match self.required_webhooks().await {
            Some(names) if names.is_empty() => return None,
            Some(names) => format!("so one of these webhooks may be down: {}", names.join(", ")),
            None => "and the webhooks cannot be listed".to_owned(),
        };
        Some(format!("a test pod was not admitted ({failure}), {cause}"))
    }

    async fn required_webhooks(&self) -> Option<Vec<String>> {
        let (mutating, validating) =
            (self.all::<MutatingWebhookConfiguration>(), self.all::<ValidatingWebhookConfiguration>());
        let (all, namespaces) = (ListParams::default(), self.all::<Namespace>());
        let (mutating, validating, namespace) = tokio::try_join!(
            within(TIMEOUT, mutating.list(&all)),
            within(TIMEOUT, validating.list(&all)),
            within(TIMEOUT, namespaces.get(SYSTEM))
        )
        .ok()?;
        let mutating =
            mutating.into_iter().filter_map(|it| it.webhooks).flatten().map(|it| ValidatingWebhook {
                name: it.name,
                failure_policy: it.failure_policy,
                rules: it.rules,
                namespace_selector: it.namespace_selector,
                object_selector: it.object_selector,
                ..ValidatingWebhook::default()
            });
        let webhooks = mutating.chain(validating.into_iter().filter_map(|it| it.webhooks).flatten());
        let labels = namespace.metadata.labels.unwrap_or_default();
        Some(webhooks.filter(|it| is_required_for_pods(it, &labels)).map(|it| it.name).collect())
    }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;

    use super::*;

    /// Asks a server that admits no pod, and answers a listing only if there is one.
    async fn finding(listing: Option<serde_json::Value>) -> Option<String> {
        let server = tower::service_fn(move |request: http::Request<Body>| {
            let answer = match request.uri().path() {
                "/api/v1/namespaces/kube-system" => Some(json!({"metadata": {"labels": {"name": SYSTEM}}})),
                _ => listing.clone().filter(|_| request.method() == http::Method::GET),
            };
            async move {
                let Some(answer) = answer else { return std::future::pending().await };
                http::Response::builder().body(Body::from(answer.to_string().into_bytes()))
            }
        });
        let api = ApiServer { address: [127, 0, 0, 1].into(), client: kube::Client::new(server, SYSTEM) };
        api.failing_webhook().await
    }

    #[tokio::test]
    async fn only_an_answer_about_the_pod_shows_that_the_webhooks_work() {
        for (answer, is_reported) in [
            (None, true),
            (Some((429, "too many requests")), true),
            (Some((503, "shutting down")), true),
            (Some((403, "exceeded quota")), false),
            (Some((500, "admission webhook \"gate\" denied the request")), false),
        ] {
            let server = tower::service_fn(move |_: http::Request<Body>| async move {
                let (code, message) = answer.ok_or(std::io::Error::other("connection reset"))?;
                let body = json!({"status": "Failure", "code": code, "message": message}).to_string();
                http::Response::builder()
                    .status(code)
                    .body(Body::from(body.into_bytes()))
                    .map_err(std::io::Error::other)
            });
            let api = ApiServer { address: [127, 0, 0, 1].into(), client: kube::Client::new(server, SYSTEM) };
            assert_eq!(api.failing_webhook().await.is_some(), is_reported, "{answer:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_admission_is_reported_unless_no_webhook_is_required() {
        let rules = |group: &str, operation: &str| json!([{"apiGroups": [group], "resources": ["pods/*"], "operations": [operation]}]);
        let listing = |field: &str, value| {
            let mut webhook = json!({"name": "gate", "rules": rules("", "CREATE")});
            webhook[field] = value;
            Some(json!({"metadata": {}, "items": [{"webhooks": [webhook]}]}))
        };
        let namespaces = |operator: &str| json!({"matchExpressions": [{"key": "name", "operator": operator, "values": [SYSTEM]}]});
        for (field, value) in [("failurePolicy", json!("Fail")), ("namespaceSelector", namespaces("In"))] {
            assert!(
                finding(listing(field, value)).await.unwrap().contains("may be down: gate, gate"),
                "{field}"
            );
        }
        for (field, value) in [
            ("failurePolicy", json!("Ignore")),
            ("rules", rules("cert-manager.io", "CREATE")),
            ("rules", rules("", "DELETE")),
            ("namespaceSelector", namespaces("NotIn")),
            ("objectSelector", json!({"matchLabels": {"inject": "true"}})),
        ] {
            assert_eq!(finding(listing(field, value)).await, None, "{field}");
        }
        assert!(finding(None).await.unwrap().contains("cannot be listed"));
    }
}
