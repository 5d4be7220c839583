//! Deployments, StatefulSets and DaemonSets as services, and the disruption budgets that allow no eviction.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::Selector;
use kube::{Resource, ResourceExt};
use spi::workloads::Service;

pub(super) const DAEMON_SET: &str = "DaemonSet";

/// A service without what its pods say.
pub(crate) struct ControllerSummary(pub(super) Service);

impl ControllerSummary {
    fn new<K: Resource<DynamicType = ()>>(
        object: &K,
        desired: Option<i32>,
        template: Option<&PodTemplateSpec>,
    ) -> Self {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        let kind = K::kind(&());
        let is_deleted = object.meta().deletion_timestamp.is_some();
        let image =
            template.and_then(|it| it.spec.as_ref()?.containers.first()?.image.as_deref()?.split('@').next());
        Self(Service {
            name: format!("{namespace}/{name}"),
            command: format!("kubectl -n {namespace} describe {} {name}", kind.to_lowercase()),
            kind: kind.into_owned(),
            desired: desired.filter(|_| !is_deleted).map_or(0, i32::unsigned_abs),
            image: image.unwrap_or_default().to_owned(),
            created_ms: object.creation_timestamp().map_or(0, |it| it.0.as_millisecond().unsigned_abs()),
            ..Service::default()
        })
    }

    pub(crate) fn of_deployment(object: &Deployment) -> Self {
        let spec = object.spec.as_ref();
        let mut summary = Self::new(object, spec.and_then(|it| it.replicas), spec.map(|it| &it.template));
        // A quota or a webhook refuses the pods, so no pod has the reason.
        let mut conditions = object.status.iter().flat_map(|it| it.conditions.iter().flatten());
        let failure = conditions.find(|it| it.type_ == "ReplicaFailure" && it.status == "True");
        summary.0.problem = failure.and_then(|it| it.message.clone()).unwrap_or_default();
        summary
    }

    pub(crate) fn of_stateful_set(object: &StatefulSet) -> Self {
        let spec = object.spec.as_ref();
        Self::new(object, spec.and_then(|it| it.replicas), spec.map(|it| &it.template))
    }

    pub(crate) fn of_daemon_set(object: &DaemonSet) -> Self {
        let desired = object.status.as_ref().map(|it| it.desired_number_scheduled);
        Self::new(object, desired, object.spec.as_ref().map(|it| &it.template))
    }
}

/// The pods of a budget that allows no eviction now, or `None`.
pub(crate) struct BudgetSummary(pub(super) Option<Selector>);

impl BudgetSummary {
    pub(crate) fn of(budget: &PodDisruptionBudget) -> Self {
        let is_spent = budget.status.as_ref().is_some_and(|it| it.disruptions_allowed <= 0);
        let selector = budget.spec.as_ref().and_then(|it| it.selector.clone()).filter(|_| is_spent);
        Self(selector.and_then(|it| Selector::try_from(it).ok()))
    }
}
