//! Finds the APIs that clients still use, and that an upgrade removes. Each API server counts only its own requests since its start.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use crate::api::timed;
use crate::cluster::Cluster;
use crate::properties::Role;

const METRIC: &str = "apiserver_requested_deprecated_apis{";

/// The requested APIs that Kubernetes 1.`minor` no longer serves.
fn removed_in(metrics: &str, minor: u32) -> impl Iterator<Item = String> {
    metrics.lines().filter_map(move |line| {
        let (labels, _) = line.strip_prefix(METRIC)?.split_once('}')?;
        let label = |name: &str| {
            labels.split(',').find_map(|it| Some(it.strip_prefix(name)?.strip_prefix('=')?.trim_matches('"')))
        };
        let removed: u32 = label("removed_release")?.strip_prefix("1.")?.parse().ok()?;
        let api = format!("{}/{} {}", label("group")?, label("version")?, label("resource")?);
        (removed <= minor).then(|| api.trim_start_matches('/').to_owned())
    })
}

impl Cluster<'_> {
    pub(crate) async fn removed_api_warnings(&self) -> Vec<String> {
        let minor = self.properties.version.minor;
        let is_upgrade = self.topology.control_plane().is_some_and(|it| it.oldest().minor < minor);
        if self.role != Role::ControlPlane || !self.is_established() || !is_upgrade {
            return Vec::new();
        }
        let read = |address| async move {
            let server = self.clients()?.api.at(address).await?;
            let request = http::Request::get("/metrics").body(Vec::new()).map_err(|it| it.to_string())?;
            timed(server.client.request_text(request)).await
        };
        let results = join_all(self.known_addresses().into_iter().map(read)).await;
        let removed = BTreeSet::from_iter(results.iter().flatten().flat_map(|it| removed_in(it, minor)));
        let in_use = (!removed.is_empty()).then(|| {
            format!(
                "Kubernetes 1.{minor} removes APIs that clients still use: {}; the audit log marks their requests with k8s.io/removed-release",
                Vec::from_iter(removed).join(", ")
            )
        });
        let unknown = results.iter().find_map(|it| it.as_ref().err());
        let unknown = unknown.map(|why| {
            format!("cannot tell whether clients use APIs that Kubernetes 1.{minor} removes: {why}")
        });
        in_use.into_iter().chain(unknown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_api_that_the_new_version_lacks_is_listed() {
        let metrics = r#"# TYPE apiserver_requested_deprecated_apis gauge
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1
apiserver_requested_deprecated_apis{group="admissionregistration.k8s.io",removed_release="1.34",resource="validatingadmissionpolicies",subresource="status",version="v1beta1"} 1
apiserver_requested_deprecated_apis{group="networking.k8s.io",removed_release="1.37",resource="servicecidrs",subresource="",version="v1beta1"} 1
"#;
        assert_eq!(removed_in(metrics, 33).count(), 0);
        assert_eq!(
            Vec::from_iter(removed_in(metrics, 34)),
            ["admissionregistration.k8s.io/v1beta1 validatingadmissionpolicies"]
        );
    }
}
