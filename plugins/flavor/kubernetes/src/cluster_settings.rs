//! The kubeadm settings with which one new control-plane machine can break the whole cluster, although it works itself,
//! and those that only the first machine reads.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::Problem;
use types::problem::excerpt;

use crate::machine::short_hash;
use crate::properties::{Properties, problem};

const DEFAULT_ETCD_QUOTA: u64 = 2 << 30;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClusterSettings {
    /// An API server accepts the service-account tokens of all these issuers. Which one it uses depends on kubeadm's release.
    issuers: Vec<String>,
    etcd_quota: u64,
    /// A hash of `Kubeadm.KubeProxyConfiguration`, if that is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kube_proxy: Option<String>,
}

fn flag_values<'a>(component: &'a Value, name: &'a str) -> impl DoubleEndedIterator<Item = &'a str> {
    let flags = component["extraArgs"].as_array().into_iter().flatten();
    flags.filter(move |it| it["name"] == name).filter_map(|it| it["value"].as_str())
}

impl ClusterSettings {
    pub(crate) fn of(properties: &Properties) -> Self {
        let all = Value::Object(properties.fields.kubeadm.cluster_configuration.clone());
        let mut issuers =
            Vec::from_iter(flag_values(&all["apiServer"], "service-account-issuer").map(str::to_owned));
        if issuers.is_empty() {
            let domain = all["networking"]["dnsDomain"].as_str().unwrap_or("cluster.local");
            issuers.push(format!("https://kubernetes.default.svc.{domain}"));
        }
        let quota = flag_values(&all["etcd"]["local"], "quota-backend-bytes").next_back();
        // A negative quota means none.
        let quota = quota.and_then(|it| it.parse::<i64>().ok()).filter(|it| *it != 0);
        let etcd_quota = quota.map_or(DEFAULT_ETCD_QUOTA, |it| it.try_into().unwrap_or(u64::MAX));
        let proxy = &properties.fields.kubeadm.kube_proxy_configuration;
        let mut sorted = Value::Object(proxy.clone());
        sorted.sort_all_objects();
        Self { issuers, etcd_quota, kube_proxy: (!proxy.is_empty()).then(|| short_hash(&sorted.to_string())) }
    }

    pub(crate) fn kube_proxy_problem(&self, running: &[Self]) -> Option<Problem> {
        let is_changed = !running.is_empty() && running.iter().all(|it| it.kube_proxy != self.kube_proxy);
        is_changed.then(|| {
            problem(
                "Kubeadm.KubeProxyConfiguration",
                "a change has no effect once the cluster exists",
                "keep it as it was; edit the ConfigMap kube-system/kube-proxy, and restart that DaemonSet",
            )
        })
    }

    /// The issuers of a running template are always accepted, so that a rollout can be reverted.
    pub(crate) fn issuer_problem(&self, running: &[Self]) -> Option<Problem> {
        if running.iter().any(|it| it.issuers == self.issuers) {
            return None;
        }
        let is_rejected = |old: &&Self| old.issuers.iter().all(|it| !self.issuers.contains(it));
        let lost = running.iter().find(is_rejected)?.issuers.first()?;
        let what = format!(
            "the API servers would reject the tokens of all running pods, whose issuer is {}",
            excerpt(lost)
        );
        let remedy = "leave networking.dnsDomain and the flag service-account-issuer unchanged, or repeat that flag to list the old issuer too";
        Some(problem("Kubeadm.ClusterConfiguration", what, remedy))
    }

    pub(crate) fn lowers_quota(&self, running: &[Self]) -> bool {
        running.iter().map(|it| it.etcd_quota).min().is_some_and(|it| self.etcd_quota < it)
    }

    /// One member that exceeds its quota raises an alarm, which stops all writes and outlives the member.
    pub(crate) fn quota_problem(&self, database_size: Option<u64>) -> Option<Problem> {
        let Some(database_size) = database_size else {
            let what = "no etcd member reports the size of its database, so a lower quota cannot be checked";
            return Some(problem(
                "Kubeadm.ClusterConfiguration.etcd",
                what,
                "leave the flag quota-backend-bytes unchanged until etcd responds",
            ));
        };
        let needed = database_size.saturating_mul(2);
        (self.etcd_quota < needed).then(|| {
            let what = format!(
                "etcd's database has {database_size} bytes, so a quota of {} bytes could stop all writes",
                self.etcd_quota
            );
            let remedy =
                format!("keep the flag quota-backend-bytes as it was, or set it to at least {needed}");
            problem("Kubeadm.ClusterConfiguration.etcd", what, remedy)
        })
    }
}
