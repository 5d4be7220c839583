//! The load balancers that Hetzner's cloud controller has created. Their label does not name the cluster, but their network does.

use blueprint::cloud_controller::{ServiceResource, ServiceResources};
use blueprint::{CLUSTER_TAG, async_trait};
use cloud::json::{items, text};
use cloud::{Request, unless_missing};
use serde_json::Value;
use spi::Error;
use types::{Description, InstanceId};

use crate::project::{LOAD_BALANCERS, Project, SERVERS};

const SERVICE_LABEL: &str = "hcloud-ccm/service-uid";

pub(super) struct LoadBalancers {
    pub(super) project: Project,
    pub(super) cluster: String,
}

impl LoadBalancers {
    async fn is_shared(&self, network: &InstanceId) -> Result<bool, Error> {
        Ok(self.project.list(SERVERS, &[("sort", "id:asc")]).await?.iter().any(|server| {
            server["labels"][CLUSTER_TAG] != self.cluster
                && items(&server["private_net"]).iter().any(|it| text(&it["network"]) == network.as_str())
        }))
    }
}

#[async_trait]
impl ServiceResources for LoadBalancers {
    async fn list(
        &self,
        network: &InstanceId,
        machines: &[&Description],
    ) -> Result<Vec<ServiceResource>, Error> {
        // Another cluster may have been attached to the network.
        let is_foreign = |target: &Value| {
            target["type"] != "server"
                || machines.iter().all(|it| it.id.as_str() != text(&target["server"]["id"]))
        };
        let mut all = self
            .project
            .list(LOAD_BALANCERS, &[("sort", "id:asc"), ("label_selector", SERVICE_LABEL)])
            .await?;
        all.retain(|it| {
            it["labels"][CLUSTER_TAG].is_null()
                && matches!(items(&it["private_net"]), [only] if text(&only["network"]) == network.as_str())
                && !items(&it["targets"]).iter().any(is_foreign)
        });
        // In a shared network, nothing shows whose load balancer one without targets is.
        let is_idle = |it: &Value| items(&it["targets"]).is_empty();
        if all.iter().any(is_idle) && self.is_shared(network).await? {
            all.retain(|it| !is_idle(it));
        }
        let resource = |it: &Value| ServiceResource {
            kind: "hetzner/service-load-balancer",
            deleted_before: "hetzner/load-balancer",
            id: text(&it["id"]).into(),
            name: text(&it["name"]),
        };
        Ok(all.iter().map(resource).collect())
    }

    async fn delete(&self, _: &str, id: &InstanceId) -> Result<(), Error> {
        unless_missing(self.project.change(Request::delete(format!("{}/{id}", LOAD_BALANCERS.0))).await)
            .map(drop)
    }
}
