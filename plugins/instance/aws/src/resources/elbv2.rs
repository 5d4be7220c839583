//! Network and application load balancers. An ingress adds their listeners and target groups.

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::Error;
use types::RunStatus;
use types::tags::Tags;

use super::definition::{Definition, Resource, Service, Step, Uniqueness, add_tags};
use crate::account::Account;
use crate::errors::Failure;
use crate::wire::{items, text};
use crate::{balancers, tags};

/// The limit of one request for tags.
const MAX_ARNS: usize = 20;

pub(super) static TYPES: &[Definition] = &[Definition {
    subtype: "elbv2-loadbalancer",
    create: "elbv2:CreateLoadBalancer",
    uniqueness: Uniqueness::Name("Name", "DuplicateLoadBalancerName"),
    steps: &[Step {
        property: "ModifyLoadBalancerV2AttributesInput",
        operation: "elbv2:ModifyLoadBalancerAttributes",
        target: "LoadBalancerArn",
    }],
    holds_data: false,
    service: &LoadBalancers,
}];

/// The ID of a load balancer is its ARN.
struct LoadBalancers;

#[async_trait]
impl Service for LoadBalancers {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_tags(&mut input["Tags"], tags, None);
    }

    fn created_id<'a>(&self, response: &'a Value) -> Option<&'a str> {
        Some(text(&response["LoadBalancers"][0]["LoadBalancerArn"]))
    }

    fn unique_name<'a>(&self, resource: &'a Resource) -> &'a str {
        text(&resource.properties["LoadBalancerName"])
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let paging = ("Marker", "NextMarker");
        let all =
            account.api.pages("elbv2:DescribeLoadBalancers", json!({}), "LoadBalancers", paging).await?;
        let mut resources = Vec::new();
        for balancers in all.chunks(MAX_ARNS) {
            let arns: Vec<&Value> = balancers.iter().map(|it| &it["LoadBalancerArn"]).collect();
            let response = account.api.call("elbv2:DescribeTags", json!({"ResourceArns": arns})).await?;
            for (balancer, arn) in balancers.iter().zip(arns) {
                let own = items(&response["TagDescriptions"]).iter().find(|it| it["ResourceArn"] == *arn);
                resources.push(Resource {
                    id: text(arn).to_owned(),
                    tags: own.map(|it| tags::read(&it["Tags"])).unwrap_or_default(),
                    properties: balancer.clone(),
                    status: match text(&balancer["State"]["Code"]) {
                        "provisioning" => RunStatus::Starting,
                        "failed" => RunStatus::Failed,
                        _ => RunStatus::Running,
                    },
                });
            }
        }
        Ok(resources)
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        account
            .api
            .call("elbv2:AddTags", json!({"ResourceArns": [id], "Tags": tags::list(tags)}))
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        let balancer = json!({"LoadBalancerArn": id});
        // A protected load balancer must not be left without its listeners.
        let response = account.api.call("elbv2:DescribeLoadBalancerAttributes", balancer.clone()).await?;
        if tags::read(&response["Attributes"])
            .get("deletion_protection.enabled")
            .is_some_and(|it| it == "true")
        {
            return Err(Error::internal(format!("{id} has deletion protection; turn that off in AWS")).into());
        }
        // Target groups outlive their load balancer, and could not be found without it.
        balancers::remove_all_routes(account, id).await?;
        account.api.call("elbv2:DeleteLoadBalancer", balancer).await.map(drop)
    }
}
