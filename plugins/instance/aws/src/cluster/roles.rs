//! The IAM roles that a cluster needs.

use blueprint::{Cluster, cloud_controller};
use serde_json::{Value, json};
use spi::Error;

use super::pins::READS_OFFERINGS;
use crate::api::Api;

/// The managers cannot change their own role. A changed policy therefore needs a new file, which only new clusters get.
const POLICY: &str = include_str!("../../../../../deploy/aws/control-plane-policy.json");
/// What the leader needs to resolve a new machine type.
const OFFERINGS_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"ec2:DescribeInstanceTypeOfferings","Resource":"*"}]}"#;
/// What the cloud controller and the CSI driver need in addition.
const CONTROLLER_POLICY: &str = include_str!("../../../../../deploy/aws/cloud-controller-policy.json");

/// IAM is global, so the cluster's tag alone would also select the role of a namesake in another region.
pub(super) fn path(name: &str, region: &str) -> String {
    format!("/infrakit/{region}/{name}/")
}

/// The properties of the control plane's role.
pub(super) fn control_plane(name: &str, region: &str, cluster: &Cluster) -> Value {
    let partitions = [("cn-", "aws-cn"), ("us-gov-", "aws-us-gov"), ("eusc-", "aws-eusc")];
    let partition = partitions.iter().find(|it| region.starts_with(it.0)).map_or("aws", |it| it.1);
    let policy = |title: &str, text: &str| {
        let document = String::from_iter(text.split_whitespace())
            .replace("arn:aws:", &format!("arn:{partition}:"))
            .replace("REGION", region)
            .replace("CLUSTER", name);
        json!({"PolicyName": title, "PolicyDocument": document})
    };
    let mut policies = vec![policy("control-plane", POLICY)];
    policies.extend(
        cluster.resolved.contains_key(READS_OFFERINGS).then(|| policy("offerings", OFFERINGS_POLICY)),
    );
    policies
        .extend(cloud_controller::is_enabled(cluster).then(|| policy("cloud-controller", CONTROLLER_POLICY)));
    let trust = include_str!("trust-policy.json").trim();
    json!({
        "CreateRoleInput": {"AssumeRolePolicyDocument": trust},
        "PutRolePolicyInputs": policies,
    })
}

/// AWS creates these roles at an account's first use of a service, but only for a caller that may write to IAM.
pub(super) async fn create_service_roles(api: &Api, cluster: &Cluster) -> Result<(), Error> {
    let has_balancers = cluster.has_load_balancer || cloud_controller::is_enabled(cluster);
    for (is_needed, service, role) in [
        (cluster.pools().any(|it| it.is_spot), "spot", "AWSServiceRoleForEC2Spot"),
        (has_balancers, "elasticloadbalancing", "AWSServiceRoleForElasticLoadBalancing"),
    ] {
        // Other failures are ignored, because an `apply` must work without credentials for AWS.
        if is_needed
            && api.call("iam:GetRole", json!({"RoleName": role})).await.is_err_and(|it| it.is_not_found())
        {
            let input = json!({"AWSServiceName": format!("{service}.amazonaws.com")});
            match api.call("iam:CreateServiceLinkedRole", input).await {
                // `InvalidInput` means that the role exists by now.
                Err(it) if it.code != "InvalidInput" => return Err(it.error),
                _ => {}
            }
        }
    }
    Ok(())
}
