//! How an instance and its Node are matched.

use std::net::IpAddr;

use data_encoding::HEXLOWER;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use sha2::{Digest, Sha256};
use types::Description;
use types::tags::{self, Tags};

/// The tag with the name of the instance's Node, which is also the name of its etcd member.
pub(crate) const NODE_TAG: &str = tags::KUBERNETES_NODE;
/// The tag with the time at which the instance was prepared, in seconds since the Unix epoch.
pub(crate) const CREATED_TAG: &str = "infrakit.kubernetes.created";
/// The tag of an instance with an assigned address that was allowed to run `kubeadm init`.
pub(crate) const FOUNDER_TAG: &str = "infrakit.kubernetes.founder";

pub(crate) const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
pub(crate) const GROUP_LABEL: &str = "infrakit.io/group";
/// A hash of the instance's slot, whose name need not be a valid label.
pub(crate) const SLOT_LABEL: &str = "infrakit.io/slot";
/// The state of the machine's boot script: `running`, `finished` or `failed`. The Nodes that 0.4.0 created lack it.
pub(crate) const BOOT_LABEL: &str = "infrakit.io/boot";
/// The Node's kubelet asks for a signed serving certificate.
pub(crate) const HARDENED_LABEL: &str = "infrakit.io/hardened";
pub(crate) const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The key of a control-plane Node's role label, and of its default taint.
pub(crate) const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// Keeps a Node out of the Services' load balancers. kubeadm sets it on the control plane.
pub(crate) const NO_LOAD_BALANCERS_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// Hashes of the addresses that the machine's local proxy knows.
pub(crate) const PROXY_LABEL: &str = "infrakit.io/proxy";

/// The annotation of the API object that stands for a static pod.
pub(crate) const MIRROR_POD: &str = "kubernetes.io/config.mirror";

pub(crate) fn short_hash(text: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(text)[..5])
}

/// A label must end with a letter or a digit, which a group's name need not.
pub(crate) fn group_label(group: &str) -> &str {
    group.trim_end_matches(|c: char| !c.is_ascii_alphanumeric())
}

/// Seven addresses fit the 63 characters of a label.
pub(crate) fn proxy_hash(addresses: &[IpAddr]) -> String {
    addresses.iter().map(|it| short_hash(&it.to_string())[..8].to_owned()).collect::<Vec<_>>().join(".")
}

/// The [`PROXY_LABEL`] of a proxy that follows the control plane, which has up to eight addresses during a replacement.
pub(crate) fn proxy_version(addresses: &[IpAddr]) -> String {
    let mut sorted = addresses.to_vec();
    sorted.sort();
    short_hash(&format!("{sorted:?}"))
}

/// Stands for an address that only the machine knows. A user's text cannot contain it, because the Node's name is new.
pub(crate) fn address_placeholder(node: &str) -> String {
    format!("@address-of-{node}@")
}

/// Whether the proxy with this [`PROXY_LABEL`] knows all the addresses. In 0.4.0, the label was one hash of the sorted list.
pub(crate) fn proxy_knows(label: &str, addresses: &[IpAddr]) -> bool {
    label == proxy_version(addresses) || addresses.iter().all(|it| label.contains(&proxy_hash(&[*it])))
}

/// A name that no earlier or later machine has, so that a late cleanup cannot hit a successor. It is the same each time that one
/// instance is prepared. The first machine of `infrakit bootstrap` has no intent token, and is told apart by `salt`.
pub(crate) fn node_name(group: &str, tags: &Tags, salt: &str) -> String {
    let slot = tags.get(tags::SLOT).map_or("", String::as_str);
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let readable: String = format!("{group}-{slot}").chars().map(plain).take(52).collect();
    let unique = short_hash(tags.get(tags::INTENT).map_or(salt, String::as_str));
    format!("{}-{unique}", readable.trim_end_matches('-'))
}

/// An instance that the plugin has prepared.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) node: String,
    /// Its logical ID, if that is an address.
    pub(crate) address: Option<IpAddr>,
    pub(crate) created: Option<Timestamp>,
    /// Its provider says that it is not running.
    pub(crate) is_stopped: bool,
    /// Empty if its provider reports none.
    pub(crate) zone: String,
    /// The IP addresses or DNS names at which its instance plugin reaches it.
    pub(crate) addresses: Vec<String>,
    /// EC2's names for it, which AWS's cloud controller gives to the Node.
    pub(crate) dns_names: Vec<String>,
    /// The slot of an adopted machine, whose kubelet has none of the plugin's labels. It is empty until the managers report it.
    pub(crate) adopted_slot: Option<String>,
}

impl Machine {
    pub(crate) fn of(instance: &Description) -> Option<Self> {
        let logical_id = instance.tags.get(tags::LOGICAL_ID).map(String::as_str);
        let logical_id = logical_id.or(instance.logical_id.as_ref().map(|it| it.as_str()));
        let spi::Location { addresses, zone, .. } = spi::Location::of(instance);
        let properties = instance.properties.as_ref().map_or("null", |it| it.as_json());
        let properties: serde_json::Value = serde_json::from_str(properties).unwrap_or_default();
        let dns_names =
            ["PrivateDnsName", "PublicDnsName"].into_iter().filter_map(|it| properties[it].as_str());
        Some(Self {
            node: instance.tags.get(NODE_TAG)?.clone(),
            address: logical_id.and_then(|it| it.parse().ok()),
            created: instance
                .tags
                .get(CREATED_TAG)
                .and_then(|it| Timestamp::from_second(it.parse().ok()?).ok()),
            is_stopped: instance.state.as_ref().is_some_and(|it| it.can_be_started()),
            zone,
            addresses,
            adopted_slot: instance
                .tags
                .get(tags::ORIGIN)
                .map(|_| instance.tags.get(tags::SLOT).cloned().unwrap_or_default()),
            dns_names: dns_names.filter(|it| !it.is_empty()).map(str::to_owned).collect(),
        })
    }
}

/// The status and the message of a Node's `Ready` condition. The status is `Unknown` when the kubelet has stopped reporting.
pub(crate) fn readiness(node: &Node) -> (&str, &str) {
    let mut conditions = node.status.iter().flat_map(|it| it.conditions.iter().flatten());
    let ready = conditions.find(|it| it.type_ == "Ready");
    ready.map_or(("False", "its kubelet has not reported yet"), |it| {
        (&it.status, it.message.as_deref().unwrap_or_default())
    })
}

pub(crate) fn has_ended(pod: &Pod) -> bool {
    matches!(pod.status.as_ref().and_then(|it| it.phase.as_deref()), Some("Succeeded" | "Failed"))
}

/// Whether it is a static pod or the pod of a DaemonSet.
pub(crate) fn belongs_to_node(pod: &Pod) -> bool {
    pod.annotations().contains_key(MIRROR_POD)
        || pod.owner_references().iter().any(|it| it.kind == "DaemonSet" && it.controller == Some(true))
}
