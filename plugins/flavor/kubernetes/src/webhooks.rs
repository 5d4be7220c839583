//! Finds the admission webhooks that keep a new machine from starting its system pods.

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, RuleWithOperations, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::json;

use crate::api::{ApiServer, SYSTEM, within};
use crate::connect::TIMEOUT;

fn is_required_for_pods(failure_policy: Option<String>, rules: Option<Vec<RuleWithOperations>>) -> bool {
    let mut resources = rules.into_iter().flatten().filter_map(|it| it.resources).flatten();
    failure_policy.as_deref() != Some("Ignore")
        && resources.any(|it| matches!(it.as_str(), "pods" | "*" | "*/*"))
}

impl ApiServer {
    /// The error of a webhook that is down or hangs. A webhook that merely rejects the test pod works.
    pub(crate) async fn failing_webhook(&self) -> Option<String> {
        let pod = json!({"metadata": {"name": "infrakit-probe"}, "spec": {"containers": [{"name": "probe", "image": "pause"}]}});
        let (pod, dry_run) =
            (serde_json::from_value(pod).ok()?, PostParams { dry_run: true, ..PostParams::default() });
        let pods = Api::<Pod>::namespaced(self.client.clone(), SYSTEM);
        match tokio::time::timeout(TIMEOUT, pods.create(&dry_run, &pod)).await {
            Ok(Err(kube::Error::Api(status))) if status.message.contains("failed calling webhook") => {
                Some(status.message)
            }
            Ok(_) => None,
            Err(_) => {
                let cause = match self.required_webhooks().await {
                    Some(names) if names.is_empty() => return None,
                    Some(names) => format!("so one of these webhooks may hang: {}", names.join(", ")),
                    None => "and the webhooks cannot be listed".to_owned(),
                };
                Some(format!("a test pod was not admitted within {TIMEOUT:?}, {cause}"))
            }
        }
    }

    async fn required_webhooks(&self) -> Option<Vec<String>> {
        let (mutating, validating) =
            (self.all::<MutatingWebhookConfiguration>(), self.all::<ValidatingWebhookConfiguration>());
        let all = ListParams::default();
        let (mutating, validating) =
            tokio::try_join!(within(TIMEOUT, mutating.list(&all)), within(TIMEOUT, validating.list(&all)))
                .ok()?;
        let mutating = mutating
            .into_iter()
            .filter_map(|it| it.webhooks)
            .flatten()
            .map(|it| (it.name, it.failure_policy, it.rules));
        let validating = validating
            .into_iter()
            .filter_map(|it| it.webhooks)
            .flatten()
            .map(|it| (it.name, it.failure_policy, it.rules));
        let required = |(name, policy, rules)| is_required_for_pods(policy, rules).then_some(name);
        Some(mutating.chain(validating).filter_map(required).collect())
    }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;

    use super::*;

    /// Asks a server that admits no pod, and answers a listing only if there is one.
    async fn finding(listing: Option<serde_json::Value>) -> Option<String> {
        let server = tower::service_fn(move |request: http::Request<Body>| {
            let answer = listing.clone().filter(|_| request.method() == http::Method::GET);
            async move {
                let Some(answer) = answer else { return std::future::pending().await };
                http::Response::builder().body(Body::from(answer.to_string().into_bytes()))
            }
        });
        let api = ApiServer { address: [127, 0, 0, 1].into(), client: kube::Client::new(server, SYSTEM) };
        api.failing_webhook().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_admission_is_reported_unless_no_webhook_is_required() {
        let listing = |policy: &str| {
            let webhook =
                json!({"name": "gate", "failurePolicy": policy, "rules": [{"resources": ["pods"]}]});
            Some(json!({"metadata": {}, "items": [{"webhooks": [webhook]}]}))
        };
        assert!(finding(listing("Fail")).await.unwrap().contains("may hang: gate"));
        assert_eq!(finding(listing("Ignore")).await, None);
        assert!(finding(None).await.unwrap().contains("cannot be listed"));
    }
}
