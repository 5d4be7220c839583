//! AWS's cloud controller and the CSI driver for EBS.

use blueprint::Cluster;
use blueprint::cloud_controller::{AddOns, Program, volume_tags};
use serde_json::{Value, json};
use types::versions::VERSIONS;

/// The vendor publishes its digests only for this registry.
const DRIVER: &str = "registry.k8s.io/provider-aws/aws-ebs-csi-driver:v1.53.0";
const UNHARDENED_DRIVER: &str = "public.ecr.aws/ebs-csi-driver/aws-ebs-csi-driver:v1.53.0";
/// The value of [`cluster_tag`].
pub(super) const OWNED: &str = "owned";

/// The controller reads this tag from its own instance, and sets it on what it creates. The prefix keeps the controller away from
/// another tool's cluster with the same name.
pub(super) fn cluster_tag(name: &str) -> String {
    format!("kubernetes.io/cluster/infrakit-{name}")
}

pub(super) fn of(name: &str, cluster: &Cluster) -> Value {
    const ENDPOINT: &str = "--endpoint=$(CSI_ENDPOINT)";
    let program = |image, arguments| Program {
        image,
        arguments,
        environment: json!({"AWS_REGION": cluster.provider.location}),
    };
    let version = &VERSIONS.components(cluster.kubernetes_version().unwrap_or_default()).aws_controller;
    let controller = format!("registry.k8s.io/provider-aws/cloud-controller-manager:{version}");
    let driver = if cluster.is_hardened() { DRIVER } else { UNHARDENED_DRIVER };
    AddOns {
        controller: program(
            controller.as_str(),
            json!(["--cloud-provider=aws", "--configure-cloud-routes=false", "--bind-address=127.0.0.1"]),
        ),
        driver: "ebs.csi.aws.com",
        driver_controller: program(
            driver,
            json!(["controller", ENDPOINT, format!("--extra-tags={}", volume_tags(name))]),
        ),
        driver_node: program(driver, json!(["node", ENDPOINT])),
        storage_class: "gp3",
        storage_parameters: json!({"type": "gp3", "encrypted": "true"}),
    }
    .render(cluster)
}
