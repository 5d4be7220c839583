//! Which blueprint serves a plugin.

use blueprint::{Blueprint, Cluster, Features, Layout, PluginSettings};
use spi::{Error, KindOption};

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
    if let Some((_, own)) = builtin::BLUEPRINTS.iter().find(|(name, _)| *name == plugin) {
        return Ok(*own);
    }
    match UNSUITABLE.iter().find(|(name, _)| *name == plugin) {
        Some((_, why)) => Err(why),
        _ if GENERIC.contains(&plugin) || plugin == "exec" || builtin::kind(plugin).is_none() => Ok(&Generic),
        _ => Err("creates no machines"),
    }
}

/// The environment variables of an option, in order of precedence. The managers get its value under the first name.
pub(super) fn variables_of(kind: &str, option: &KindOption) -> impl Iterator<Item = &'static str> {
    let aliases = builtin::aliases(kind).iter().find(|(key, _)| *key == option.key);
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
        let options = builtin::kind(plugin.lookup()).into_iter().flat_map(|it| it.options);
        let variables = options.filter_map(|it| variables_of(plugin.lookup(), it).next()).map(str::to_owned);
        Ok(PluginSettings {
            types: vec![plugin.to_string()],
            variables: variables.chain(builtin::credential_variables(plugin.lookup())).collect(),
            ..PluginSettings::default()
        })
    }

    fn layout(&self, _: &str, cluster: &Cluster) -> Result<Layout, Error> {
        Ok(Layout::in_existing_network(cluster))
    }
}
