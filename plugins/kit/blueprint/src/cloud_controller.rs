//! The add-ons for a vendor's cloud controller and CSI driver.

use serde_json::{Value, json};
use types::tags;

pub use crate::service_resources::{ServiceResource, ServiceResources};
use crate::{CLUSTER_TAG, Cluster, reference};

/// The tag of a CSI driver's volume with the ID of its cluster. The ordinary owner tag is only for what the managers create.
pub const CREATED_FOR_TAG: &str = "infrakit.created-for";
/// The name of the resource in which the cloud controller creates its load balancers.
pub const NETWORK: &str = "network";

/// Records whether a new cluster gets a cloud controller. A Node's provider ID cannot change, so neither can this choice.
pub fn record_at_creation(cluster: &mut Cluster) {
    if may_be_enabled(cluster) {
        cluster.resolved.insert(Cluster::CLOUD_CONTROLLER.to_owned(), true.to_string());
    }
}

/// Judges by the file alone, which is all that is known of a dead cluster.
pub fn may_be_enabled(cluster: &Cluster) -> bool {
    cluster.is_kubernetes() && cluster.cloud_controller != Some(false) && cluster.adopted.is_none()
}

/// Whether the cluster was created with a cloud controller.
pub fn is_enabled(cluster: &Cluster) -> bool {
    cluster.resolved.contains_key(Cluster::CLOUD_CONTROLLER)
}

/// The tags by which `cluster delete` finds the CSI driver's volumes, as `KEY=VALUE,...`.
pub fn volume_tags(name: &str) -> String {
    let owner = reference(name, &format!("{NETWORK}/Tags/{}", tags::OWNER));
    format!("{CLUSTER_TAG}={name},{CREATED_FOR_TAG}={owner}")
}

/// One of the vendor's containers.
pub struct Program<'a> {
    /// With a pinned version.
    pub image: &'a str,
    /// A list.
    pub arguments: Value,
    /// A map, which is stored in a Secret.
    pub environment: Value,
}

/// What differs between the vendors' add-ons.
pub struct AddOns<'a> {
    /// The cloud controller.
    pub controller: Program<'a>,
    /// The name of the CSI driver.
    pub driver: &'a str,
    /// The part of the driver that calls the provider. It must listen at `$CSI_ENDPOINT`.
    pub driver_controller: Program<'a>,
    /// The part of the driver that mounts volumes. It runs on the workers too, so it must get no credentials.
    pub driver_node: Program<'a>,
    /// The name of the default StorageClass.
    pub storage_class: &'a str,
    /// The parameters of that class. Kubernetes refuses to change them.
    pub storage_parameters: Value,
}

impl Program<'_> {
    fn fill(&self, manifest: &str, part: &str) -> String {
        manifest
            .replace(&format!("{part}_IMAGE"), self.image)
            .replace(&format!("{part}_ARGUMENTS"), &self.arguments.to_string())
            .replace(&format!("{part}_ENVIRONMENT"), &self.environment.to_string())
    }
}

/// Pins the images that `digests.txt` lists.
fn with_digests(manifest: String) -> String {
    let pins = include_str!("cloud_controller/digests.txt").lines().filter_map(|it| it.split_once('@'));
    pins.fold(manifest, |text, (image, digest)| {
        text.replace(&format!("image: {image}\n"), &format!("image: {image}@{digest}\n"))
    })
}

impl AddOns<'_> {
    /// The entries for the flavor's `AddOns`.
    pub fn render(&self, cluster: &Cluster) -> Value {
        let controller = self.controller.fill(include_str!("cloud_controller/controller.yaml"), "CONTROLLER");
        let driver = include_str!("cloud_controller/csi-driver.yaml")
            .replace("DRIVER_NAME", self.driver)
            .replace("CLASS_NAME", self.storage_class)
            .replace("CLASS_PARAMETERS", &self.storage_parameters.to_string());
        let driver = self.driver_node.fill(&self.driver_controller.fill(&driver, "CONTROLLER"), "NODE");
        let [controller, driver] =
            [controller, driver].map(|it| if cluster.is_hardened() { with_digests(it) } else { it });
        json!({"cloud-controller": {"Manifest": controller}, "csi-driver": {"Manifest": driver}})
    }
}

#[cfg(test)]
mod tests {
    use types::versions::VERSIONS;

    use super::*;

    #[test]
    fn every_aws_controller_and_every_sidecar_on_the_control_plane_has_a_digest() {
        let image = "registry.k8s.io/provider-aws/cloud-controller-manager";
        let mut manifest = include_str!("cloud_controller/csi-driver.yaml").to_owned();
        manifest
            .extend(VERSIONS.kubernetes.iter().map(|it| format!("image: {image}:{}\n", it.aws_controller)));
        let manifest = with_digests(manifest);
        let by_tag = manifest.lines().filter(|it| it.contains("registry.k8s.io") && !it.contains("@sha256:"));
        assert_eq!(Vec::from_iter(by_tag.filter(|it| !it.contains("csi-node-driver-registrar"))), [""; 0]);
    }
}
