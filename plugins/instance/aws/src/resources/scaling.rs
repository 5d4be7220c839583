//! Classic load balancers, Auto Scaling groups and launch configurations.

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::Error;
use types::RunStatus;
use types::tags::Tags;

use super::definition::{Definition, Resource, Service, Step, Uniqueness, add_tags, if_found};
use crate::account::Account;
use crate::errors::Failure;
use crate::tags;
use crate::wire::{items, text};

pub(super) static TYPES: &[Definition] = &[
    Definition {
        subtype: "elb-loadbalancer",
        create: "elasticloadbalancing:CreateLoadBalancer",
        uniqueness: Uniqueness::Name("LoadBalancerName", "DuplicateLoadBalancerName"),
        steps: &[
            Step {
                property: "ConfigureHealthCheckInput",
                operation: "elasticloadbalancing:ConfigureHealthCheck",
                target: "LoadBalancerName",
            },
            Step {
                property: "ModifyLoadBalancerAttributesInput",
                operation: "elasticloadbalancing:ModifyLoadBalancerAttributes",
                target: "LoadBalancerName",
            },
        ],
        holds_data: false,
        service: &LoadBalancers,
    },
    Definition {
        subtype: "autoscaling-autoscalinggroup",
        create: "autoscaling:CreateAutoScalingGroup",
        uniqueness: Uniqueness::Name("AutoScalingGroupName", "AlreadyExists"),
        steps: &[Step {
            property: "PutLifecycleHookInputs",
            operation: "autoscaling:PutLifecycleHook",
            target: "AutoScalingGroupName",
        }],
        holds_data: false,
        service: &ScalingGroups,
    },
    Definition {
        subtype: "autoscaling-launchconfiguration",
        create: "autoscaling:CreateLaunchConfiguration",
        uniqueness: Uniqueness::Name("LaunchConfigurationName", "AlreadyExists"),
        steps: &[],
        holds_data: false,
        service: &LaunchConfigurations,
    },
];

fn running(id: &Value, tags: Tags, properties: &Value) -> Resource {
    Resource { id: text(id).to_owned(), tags, properties: properties.clone(), status: RunStatus::Running }
}

struct LoadBalancers;

#[async_trait]
impl Service for LoadBalancers {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_tags(&mut input["Tags"], tags, None);
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let (operation, list) = ("elasticloadbalancing:DescribeLoadBalancers", "LoadBalancerDescriptions");
        let all = account.api.pages(operation, json!({}), list, ("Marker", "NextMarker")).await?;
        let mut resources = Vec::new();
        // The limit of one request.
        for balancers in all.chunks(20) {
            let names: Vec<&Value> = balancers.iter().map(|it| &it["LoadBalancerName"]).collect();
            let response = account
                .api
                .call("elasticloadbalancing:DescribeTags", json!({"LoadBalancerNames": names}))
                .await?;
            for (balancer, name) in balancers.iter().zip(names) {
                let own =
                    items(&response["TagDescriptions"]).iter().find(|it| it["LoadBalancerName"] == *name);
                resources.push(running(
                    name,
                    own.map(|it| tags::read(&it["Tags"])).unwrap_or_default(),
                    balancer,
                ));
            }
        }
        Ok(resources)
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        account
            .api
            .call(
                "elasticloadbalancing:AddTags",
                json!({"LoadBalancerNames": [id], "Tags": tags::list(tags)}),
            )
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        account
            .api
            .call("elasticloadbalancing:DeleteLoadBalancer", json!({"LoadBalancerName": id}))
            .await
            .map(drop)
    }
}

struct ScalingGroups;

/// Instances that inherited the tags would be taken for members of the InfraKit group.
fn not_propagated() -> Option<(&'static str, Value)> {
    Some(("PropagateAtLaunch", false.into()))
}

#[async_trait]
impl Service for ScalingGroups {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_tags(&mut input["Tags"], tags, not_propagated());
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let operation = "autoscaling:DescribeAutoScalingGroups";
        let all =
            account.api.pages(operation, json!({}), "AutoScalingGroups", ("NextToken", "NextToken")).await?;
        let living = all.iter().filter(|it| it["Status"] != "Delete in progress");
        Ok(living.map(|it| running(&it["AutoScalingGroupName"], tags::read(&it["Tags"]), it)).collect())
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        let mut list = Value::Null;
        add_tags(&mut list, tags, not_propagated());
        for tag in list.as_array_mut().into_iter().flatten() {
            (tag["ResourceId"], tag["ResourceType"]) = (id.into(), "auto-scaling-group".into());
        }
        account.api.call("autoscaling:CreateOrUpdateTags", json!({"Tags": list})).await.map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        account
            .api
            .call(
                "autoscaling:DeleteAutoScalingGroup",
                json!({"AutoScalingGroupName": id, "ForceDelete": true}),
            )
            .await
            .map(drop)
    }
}

/// A launch configuration cannot have tags. They are stored as JSON in an SSM parameter, which is written first.
struct LaunchConfigurations;

const TAG_PARAMETERS: &str = "/infrakit/launch-configurations";

impl LaunchConfigurations {
    async fn store(account: &Account, name: &str, tags: &Tags) -> Result<(), Failure> {
        let input = json!({"Name": format!("{TAG_PARAMETERS}/{name}"), "Value": json!(tags).to_string(), "Type": "String", "Overwrite": true});
        account.api.call("ssm:PutParameter", input).await.map(drop)
    }

    fn stored(parameter: &Value) -> Tags {
        serde_json::from_str(text(&parameter["Value"])).unwrap_or_default()
    }
}

#[async_trait]
impl Service for LaunchConfigurations {
    fn complete(&self, input: &mut Value, _: &Tags) {
        input
            .get_mut("UserData")
            .into_iter()
            .for_each(|it| *it = data_encoding::BASE64.encode(text(it).as_bytes()).into());
    }

    async fn before_create(&self, account: &Account, name: &str, tags: &Tags) -> Result<(), Error> {
        Ok(Self::store(account, name, tags).await?)
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let (api, pages) = (&account.api, ("NextToken", "NextToken"));
        let all = api
            .pages("autoscaling:DescribeLaunchConfigurations", json!({}), "LaunchConfigurations", pages)
            .await?;
        let parameters = api
            .pages("ssm:GetParametersByPath", json!({"Path": TAG_PARAMETERS}), "Parameters", pages)
            .await?;
        let with_tags = |it: &Value| {
            let name = format!("{TAG_PARAMETERS}/{}", text(&it["LaunchConfigurationName"]));
            let tags = parameters.iter().find(|it| it["Name"] == name).map(Self::stored).unwrap_or_default();
            // The user data may hold secrets.
            let properties = json!({"ImageId": it["ImageId"], "InstanceType": it["InstanceType"]});
            running(&it["LaunchConfigurationName"], tags, &properties)
        };
        Ok(all.iter().map(with_tags).collect())
    }

    async fn tags_of(&self, account: &Account, id: &str) -> Result<Tags, Failure> {
        let response =
            account.api.call("ssm:GetParameter", json!({"Name": format!("{TAG_PARAMETERS}/{id}")})).await?;
        Ok(Self::stored(&response["Parameter"]))
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        let mut all = self.tags_of(account, id).await?;
        all.extend(tags.clone());
        Self::store(account, id, &all).await
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        let deleted = account
            .api
            .call("autoscaling:DeleteLaunchConfiguration", json!({"LaunchConfigurationName": id}))
            .await;
        if deleted.as_ref().err().is_none_or(Failure::is_not_found) {
            if_found(
                account
                    .api
                    .call("ssm:DeleteParameter", json!({"Name": format!("{TAG_PARAMETERS}/{id}")}))
                    .await,
            )?;
        }
        deleted.map(drop)
    }
}
