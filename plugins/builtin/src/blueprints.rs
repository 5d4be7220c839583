//! Which blueprint serves a plugin.

use blueprint::{Blueprint, Cluster, Features, Layout, PluginSettings};
use spi::{Error, KindOption};

use crate::kinds::{self, aliases, credential_variables};

/// The plugins that supply their own part of a `cluster`.
pub const BLUEPRINTS: &[(&str, &dyn Blueprint)] = &[
    #[cfg(feature = "aws")]
    ("aws", &aws::ClusterBlueprint),
    #[cfg(feature = "digitalocean")]
    ("digitalocean", &digitalocean::ClusterBlueprint),
    #[cfg(feature = "docker")]
    ("docker", &docker::ClusterBlueprint),
    #[cfg(feature = "hetzner")]
    ("hetzner", &hetzner::ClusterBlueprint),
    #[cfg(feature = "ssh")]
    ("ssh", &ssh::ClusterBlueprint),
];

/// Built-in plugins that boot a stock image with user data, and need no state on a manager's disk.
pub const GENERIC: [&str; 11] = [
    "aliyun",
    "azure",
    "google",
    "ibmcloud",
    "incus",
    "ionos",
    "maas",
    "openstack",
    "packet",
    "sakuracloud",
    "vsphere",
];

const LOCAL_STATE: &str = "keeps its state on one host, so the cluster's managers cannot take it over";
const NO_BOOT_DATA: &str = "takes no boot data";

/// Built-in instance plugins that cannot run a cluster, each with the reason.
pub const UNSUITABLE: [(&str, &str); 6] = [
    ("oneview", NO_BOOT_DATA),
    ("rackhd", NO_BOOT_DATA),
    ("qemu", LOCAL_STATE),
    ("redfish", LOCAL_STATE),
    ("terraform", LOCAL_STATE),
    ("vagrant", LOCAL_STATE),
];

/// The error says why the plugin cannot run a cluster.
pub fn blueprint_of(plugin: &str) -> Result<&'static dyn Blueprint, &'static str> {
    if let Some((_, own)) = BLUEPRINTS.iter().find(|(name, _)| *name == plugin) {
        return Ok(*own);
    }
    match UNSUITABLE.iter().find(|(name, _)| *name == plugin) {
        Some((_, why)) => Err(why),
        _ if GENERIC.contains(&plugin) || plugin == "exec" || kinds::kind(plugin).is_none() => Ok(&Generic),
        _ => Err("creates no machines"),
    }
}

/// A message for each field and option of the cluster that its provider needs and lacks, or does not support.
pub fn unsupported_fields(cluster: &Cluster, blueprint: &dyn Blueprint) -> Vec<String> {
    let provider = &cluster.provider;
    let plugin = provider.plugin.lookup();
    let mut problems = blueprint.features().unsupported_fields(cluster);
    if let Some(kind) = kinds::kind(plugin) {
        let known = Vec::from_iter(kind.options.iter().map(|option| option.key)).join(", ");
        for key in provider.options.keys().chain(provider.files.keys()).filter(|key| !kind.takes(key)) {
            problems.push(format!("Provider: `{plugin}` has no option `{key}`; its options are {known}"));
        }
    }
    problems
}

/// The environment variables of an option, in order of precedence. The managers get its value under the first name.
pub fn variables_of(kind: &str, option: &KindOption) -> impl Iterator<Item = &'static str> {
    let aliases = aliases(kind).iter().find(|(key, _)| *key == option.key);
    option.variable.into_iter().chain(aliases.into_iter().flat_map(|(_, names)| names.iter().copied()))
}

/// Machines in an existing network, with the properties from the file.
struct Generic;

impl Blueprint for Generic {
    fn features(&self) -> Features {
        Features::default()
    }

    fn plugin(&self, _: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        let plugin = &cluster.provider.plugin;
        let options = kinds::kind(plugin.lookup()).into_iter().flat_map(|kind| kind.options);
        let variables =
            options.filter_map(|option| variables_of(plugin.lookup(), option).next()).map(str::to_owned);
        Ok(PluginSettings {
            types: vec![plugin.to_string()],
            variables: variables.chain(credential_variables(plugin.lookup())).collect(),
            ..PluginSettings::default()
        })
    }

    fn layout(&self, _: &str, cluster: &Cluster) -> Result<Layout, Error> {
        Ok(Layout::in_existing_network(cluster))
    }
}
