//! The load balancers that Hetzner's cloud controller has created. Their label does not name the cluster, but their network does.

use blueprint::cloud_controller::{ServiceResource, ServiceResources};
use blueprint::{CLUSTER_TAG, async_trait};
use cloud::json::{items, text};
use cloud::{Request, unless_missing};
use model::{Description, InstanceId};
use serde_json::Value;
use spi::Error;

use crate::project::{LOAD_BALANCERS, Project};

const SERVICE_LABEL: &str = "hcloud-ccm/service-uid";

pub(super) struct LoadBalancers(pub(super) Project);

#[async_trait]
impl ServiceResources for LoadBalancers {
    async fn list(
        &self,
        network: &InstanceId,
        machines: &[&Description],
    ) -> Result<Vec<ServiceResource>, Error> {
        // Another cluster may have been attached to the network.
        let is_foreign = |target: &Value| {
            target["type"] == "server"
                && machines.iter().all(|it| it.id.as_str() != text(&target["server"]["id"]))
        };
        let mut all =
            self.0.list(LOAD_BALANCERS, &[("sort", "id:asc"), ("label_selector", SERVICE_LABEL)]).await?;
        all.retain(|it| {
            it["labels"][CLUSTER_TAG].is_null()
                && matches!(items(&it["private_net"]), [only] if text(&only["network"]) == network.as_str())
                && !items(&it["targets"]).iter().any(is_foreign)
        });
        let resource = |it: &Value| ServiceResource {
            kind: "hetzner/service-load-balancer",
            deleted_before: "hetzner/load-balancer",
            id: text(&it["id"]).into(),
            name: text(&it["name"]),
        };
        Ok(all.iter().map(resource).collect())
    }

    async fn delete(&self, _: &str, id: &InstanceId) -> Result<(), Error> {
        unless_missing(self.0.change(Request::delete(format!("{}/{id}", LOAD_BALANCERS.0))).await).map(drop)
    }
}
