//! What a plugin can do beyond its interfaces: the extensions of this project, as Hello lists them.

use types::Millis;
use types::plugin::PluginClass;

/// An extension: the plugin recognizes a repeated token, and obeys the fence headers.
pub const FENCE: &str = "Fence/0.1.0";
/// An extension: the plugin can start a stopped instance (`Instance.Start`).
pub const START: &str = "Start/0.1.0";

/// An extension: the plugin can restart an instance that runs (`Instance.Restart`).
pub const RESTART: &str = "Restart/0.1.0";

/// An extension: the plugin can stop an instance so that it can be started again (`Instance.Stop`).
pub const STOP: &str = "Stop/0.1.0";

/// An extension: the plugin can tell what changed since an earlier listing (`Instance.DescribeChanges`).
pub const CHANGES: &str = "Changes/0.1.0";

/// An extension: the plugin can read the log of an instance (`Instance.Logs`).
pub const LOGS: &str = "Logs/0.1.0";

/// An extension of flavor plugins: some changes of their properties take effect in instances that run
/// (`Flavor.CanUpdate` and `Flavor.Update`).
pub const UPDATE: &str = "Update/0.1.0";

/// An extension of flavor plugins: the work of an instance that stays moves away, and comes back
/// (`Flavor.EnterMaintenance` and `Flavor.LeaveMaintenance`).
pub const MAINTENANCE: &str = "Maintenance/0.1.0";

/// An extension of flavor plugins: they tell which files and URLs their scripts are made from (`Flavor.Sources`).
pub const SOURCES: &str = "Sources/0.1.0";

/// An extension of instance plugins that create in several zones: they can list without the zones that are unreachable
/// ([`Instances::describe_reachable`](crate::Instances::describe_reachable)), and follow a [`Placement`](crate::Placement).
pub const ZONES: &str = "Zones/0.1.0";

/// An extension of flavor plugins: `Flavor.Prepare` does not read the logical IDs of other members. It is then sent only the
/// instance's own ID, so that the size of a request does not grow with the group.
pub const OWN_LOGICAL_ID: &str = "OwnLogicalID/0.1.0";

/// An extension of instance and flavor plugins: they take the secrets in their properties [encoded](crate::secrets).
pub const ENCODED_SECRETS: &str = "EncodedSecrets/0.1.0";

/// An extension of instance plugins of any class: they declare their listing lag and minimum listing interval.
pub const LISTING: &str = "Listing/0.1.0";

/// An extension of flavor plugins: `Flavor.Prepare` has no side effect for a spec with [`DRY_RUN_TAG`](crate::DRY_RUN_TAG).
pub const DRY_RUN: &str = "DryRun/0.1.0";

/// An extension of flavor plugins: they clean up after an instance that no longer exists (`Flavor.Lost`).
pub const LOST: &str = "Lost/0.1.0";

/// An extension of flavor plugins: their calls carry a [`Context`](crate::Context) (`Flavor.Scopes`, `Flavor.Review` and
/// `Flavor.Credentials`).
pub const SCOPES: &str = "Scopes/0.1.0";

/// An extension of flavor plugins: they describe the nodes and workloads of their orchestrator (`Flavor.Workloads`).
pub const WORKLOADS: &str = "Workloads/0.1.0";

/// An extension of flavor plugins: they report the data on their members' own disks (`Flavor.Volumes`).
pub const VOLUMES: &str = "Volumes/0.1.0";

/// An extension of flavor plugins: they name the files that the agent on their members maintains (`Flavor.Steps`).
pub const STEPS: &str = "Steps/0.1.0";

/// An extension of instance plugins: its objects are the types whose instances hold data.
pub const DATA: &str = "Data/0.1.0";

/// An extension of instance plugins: a creation stays open until the provider reports its end (`Instance.BeginCreation` and
/// `Instance.PollCreation`).
pub const CREATION: &str = "Creation/0.1.0";

/// Prefixes of the objects of `Listing/0.1.0`.
pub(crate) const LAG: &str = "lag=";
pub(crate) const INTERVAL: &str = "interval=";
/// Begins the object of [`LISTING`] that identifies the plugin's list of hosts.
pub(crate) const HOSTS: &str = "hosts=";
/// Prefix of an object of `Fence/0.1.0` that names a type which does not deduplicate, and so has class C.
pub(crate) const WITHOUT_TOKENS: &str = "without-tokens=";
/// Prefix of an object of `Fence/0.1.0` in Hello with the listing lag of the plugin.
pub(crate) const LISTS_WITHIN: &str = "lists-within=";
/// The object of a plugin whose listings never prove that an instance was not created: class D.
pub(crate) const LISTS_NEVER: &str = "lists-within=never";

/// The class of a plugin by the objects of its fence: what can be done after a lost reply.
pub(crate) fn class(fence: Option<&Vec<String>>) -> PluginClass {
    match fence {
        None => PluginClass::C,
        Some(said) if said.iter().any(|it| it == LISTS_NEVER) => PluginClass::D,
        Some(_) => PluginClass::A,
    }
}

/// The listing lag by the objects of a fence; none if the plugin never lists everything. The default is no lag.
pub(crate) fn lists_within(fence: &[String]) -> Option<Millis> {
    if fence.iter().any(|it| it == LISTS_NEVER) {
        return None;
    }
    let span = fence.iter().find_map(|it| it.strip_prefix(LISTS_WITHIN));
    Some(span.and_then(|span| Millis::parse_go(span).ok()).unwrap_or_default())
}

/// White space at either end does not count, because a secret is stored without its last line ending.
pub(crate) fn hosts_object(file: &[u8]) -> String {
    format!("{HOSTS}{}", blake3::hash(file.trim_ascii()).to_hex())
}
