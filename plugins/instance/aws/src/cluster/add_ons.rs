//! AWS's cloud controller and the CSI driver for EBS.

use blueprint::cloud_controller::{AddOns, Program, volume_tags};
use blueprint::{Cluster, Orchestrator};
use serde_json::{Value, json};

const DRIVER: &str = "public.ecr.aws/ebs-csi-driver/aws-ebs-csi-driver:v1.53.0";
/// The value of [`cluster_tag`].
pub(super) const OWNED: &str = "owned";

/// The controller reads this tag from its own instance, and sets it on what it creates. The prefix keeps the controller away from
/// another tool's cluster with the same name.
pub(super) fn cluster_tag(name: &str) -> String {
    format!("kubernetes.io/cluster/infrakit-{name}")
}

/// The controller has a release for each minor version of Kubernetes.
fn controller_version(cluster: &Cluster) -> &'static str {
    let minor = match &cluster.orchestrator {
        Orchestrator::Kubernetes { version, .. } => {
            version.split('.').nth(1).and_then(|it| it.parse::<u32>().ok())
        }
        Orchestrator::Swarm { .. } => None,
    };
    match minor.unwrap_or_default() {
        ..=31 => "v1.31.1",
        32 => "v1.32.0",
        33 => "v1.33.0",
        34 => "v1.34.0",
        35.. => "v1.35.0",
    }
}

pub(super) fn of(name: &str, cluster: &Cluster) -> Value {
    const ENDPOINT: &str = "--endpoint=$(CSI_ENDPOINT)";
    let program = |image, arguments| Program {
        image,
        arguments,
        environment: json!({"AWS_REGION": cluster.provider.location}),
    };
    let controller =
        format!("registry.k8s.io/provider-aws/cloud-controller-manager:{}", controller_version(cluster));
    AddOns {
        controller: program(
            controller.as_str(),
            json!(["--cloud-provider=aws", "--configure-cloud-routes=false", "--bind-address=127.0.0.1"]),
        ),
        driver: "ebs.csi.aws.com",
        driver_controller: program(
            DRIVER,
            json!(["controller", ENDPOINT, format!("--extra-tags={}", volume_tags(name))]),
        ),
        driver_node: program(DRIVER, json!(["node", ENDPOINT])),
        storage_class: "gp3",
        storage_parameters: json!({"type": "gp3", "encrypted": "true"}),
    }
    .render()
}
