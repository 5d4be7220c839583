//! What AWS's cloud controller has created for Services: everything in the cluster's VPC that has only the controller's cluster tag.

use blueprint::cloud_controller::{ServiceResource, ServiceResources};
use blueprint::{CLUSTER_TAG, async_trait};
use serde_json::{Value, json};
use spi::Error;
use types::{Description, InstanceId};

use super::add_ons::OWNED;
use crate::api::Api;
use crate::tags;
use crate::wire::{items, text};

/// The limit of one request for tags.
const MAX_IDS: usize = 20;
const SECURITY_GROUP: &str = "aws/service-securitygroup";

/// A type of Elastic Load Balancing.
struct BalancingType {
    kind: &'static str,
    /// The operation, and the list in its response.
    list: (&'static str, &'static str),
    id_field: &'static str,
    vpc_field: &'static str,
    /// The operation that reads tags, and the field with an ID in its response. The request has the plural of that field.
    tags: (&'static str, &'static str),
    delete: &'static str,
}

/// In the order of deletion.
static TYPES: [BalancingType; 3] = [
    BalancingType {
        kind: "aws/service-classic-loadbalancer",
        list: ("elasticloadbalancing:DescribeLoadBalancers", "LoadBalancerDescriptions"),
        id_field: "LoadBalancerName",
        vpc_field: "VPCId",
        tags: ("elasticloadbalancing:DescribeTags", "LoadBalancerName"),
        delete: "elasticloadbalancing:DeleteLoadBalancer",
    },
    BalancingType {
        kind: "aws/service-loadbalancer",
        list: ("elbv2:DescribeLoadBalancers", "LoadBalancers"),
        id_field: "LoadBalancerArn",
        vpc_field: "VpcId",
        tags: ("elbv2:DescribeTags", "ResourceArn"),
        delete: "elbv2:DeleteLoadBalancer",
    },
    BalancingType {
        kind: "aws/service-targetgroup",
        list: ("elbv2:DescribeTargetGroups", "TargetGroups"),
        id_field: "TargetGroupArn",
        vpc_field: "VpcId",
        tags: ("elbv2:DescribeTags", "ResourceArn"),
        delete: "elbv2:DeleteTargetGroup",
    },
];

pub(super) struct LoadBalancers {
    pub(super) api: Api,
    pub(super) tag: String,
}

impl LoadBalancers {
    /// The name of the Service, which may be empty, if the controller has created the resource with these tags.
    fn service_of(&self, tags: &Value) -> Option<String> {
        let mut tags = tags::read(tags);
        let is_own = tags.get(&self.tag)? == OWNED && !tags.contains_key(CLUSTER_TAG);
        is_own.then(|| tags.remove("kubernetes.io/service-name").unwrap_or_default())
    }

    async fn list_type(&self, of: &BalancingType, vpc: &str) -> Result<Vec<ServiceResource>, Error> {
        let all = self.api.pages(of.list.0, json!({}), of.list.1, ("Marker", "NextMarker")).await?;
        let ids = Vec::from_iter(all.iter().filter(|it| it[of.vpc_field] == vpc).map(|it| &it[of.id_field]));
        let ((operation, id_field), mut found) = (of.tags, Vec::new());
        for ids in ids.chunks(MAX_IDS) {
            let response = self.api.call(operation, json!({format!("{id_field}s"): ids})).await?;
            for it in items(&response["TagDescriptions"]) {
                found.extend(self.service_of(&it["Tags"]).map(|name| ServiceResource {
                    kind: of.kind,
                    deleted_before: "aws/elbv2-loadbalancer",
                    id: text(&it[id_field]).into(),
                    name,
                }));
            }
        }
        Ok(found)
    }
}

#[async_trait]
impl ServiceResources for LoadBalancers {
    async fn list(&self, vpc: &InstanceId, _: &[&Description]) -> Result<Vec<ServiceResource>, Error> {
        let mut found = Vec::new();
        for it in &TYPES {
            found.extend(self.list_type(it, vpc.as_str()).await?);
        }
        let input = json!({"Filters": [{"Name": "vpc-id", "Values": [vpc.as_str()]}]});
        let groups = self
            .api
            .pages("ec2:DescribeSecurityGroups", input, "SecurityGroupInfo", ("NextToken", "NextToken"))
            .await?;
        found.extend(groups.iter().filter(|it| self.service_of(&it["TagSet"]).is_some()).map(|it| {
            ServiceResource {
                kind: SECURITY_GROUP,
                // The cluster's own security groups go first, because their rules refer to this one.
                deleted_before: "aws/ec2-routetable",
                id: text(&it["GroupId"]).into(),
                name: text(&it["GroupName"]).to_owned(),
            }
        }));
        Ok(found)
    }

    async fn delete(&self, kind: &str, id: &InstanceId) -> Result<(), Error> {
        let (operation, field) = TYPES
            .iter()
            .find(|it| it.kind == kind)
            .map_or(("ec2:DeleteSecurityGroup", "GroupId"), |it| (it.delete, it.id_field));
        match self.api.call(operation, json!({field: id.as_str()})).await {
            Err(it) if !it.is_not_found() => Err(it.error),
            _ => Ok(()),
        }
    }
}
