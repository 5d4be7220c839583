//! Hetzner's cloud controller and CSI driver.

use blueprint::cloud_controller::{AddOns, Program, volume_tags};
use blueprint::{Cluster, reference};
use serde_json::{Value, json};

/// Releases before 1.30.1 crash, because the API no longer reports a server's datacenter.
const CONTROLLER: &str = "docker.io/hetznercloud/hcloud-cloud-controller-manager:v1.31.1";
const DRIVER: &str = "docker.io/hetznercloud/hcloud-csi-driver:v2.21.2";
const TOKEN: &str = "secret://cluster.variable.HCLOUD_TOKEN";

/// Metrics are off, because they would listen on the host's network without authentication.
pub(super) fn of(name: &str, cluster: &Cluster) -> Value {
    let location = &cluster.provider.location;
    AddOns {
        controller: Program {
            image: CONTROLLER,
            arguments: json!([
                "--cloud-provider=hcloud",
                "--allow-untagged-cloud",
                "--bind-address=127.0.0.1",
                "--webhook-secure-port=0"
            ]),
            environment: json!({
                "HCLOUD_TOKEN": TOKEN,
                "HCLOUD_METRICS_ENABLED": "false",
                "HCLOUD_NETWORK": reference(name, "network/ID"),
                // The CNI routes the pods' traffic.
                "HCLOUD_NETWORK_ROUTES_ENABLED": "false",
                "HCLOUD_LOAD_BALANCERS_LOCATION": location,
                // The firewall closes the node ports on the public addresses.
                "HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP": "true",
                // kube-proxy in IPVS mode would take over the private address, which the health checks come from.
                "HCLOUD_LOAD_BALANCERS_DISABLE_PRIVATE_INGRESS": "true",
            }),
        },
        driver: "csi.hetzner.cloud",
        driver_controller: Program {
            image: DRIVER,
            arguments: json!(["-controller"]),
            environment: json!({
                "HCLOUD_TOKEN": TOKEN,
                "ENABLE_METRICS": "false",
                "HCLOUD_VOLUME_DEFAULT_LOCATION": location,
                "HCLOUD_VOLUME_EXTRA_LABELS": volume_tags(name),
            }),
        },
        driver_node: Program {
            image: DRIVER,
            arguments: json!(["-node"]),
            environment: json!({"ENABLE_METRICS": "false"}),
        },
        storage_class: "hcloud-volumes",
        storage_parameters: json!({"csi.storage.k8s.io/fstype": "ext4"}),
    }
    .render(cluster)
}
