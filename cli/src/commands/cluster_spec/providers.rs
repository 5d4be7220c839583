//! Which blueprint serves a plugin.

use blueprint::{Blueprint, Cluster, Features, Layout, Machines, PluginSettings};
use serde_json::json;
use spi::Error;

/// Built-in plugins that boot a stock image with user data, and need no state on a manager's disk.
pub(crate) const GENERIC: [&str; 12] = [
    "aliyun",
    "azure",
    "digitalocean",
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

pub(crate) const UNSUITABLE: [(&str, &str); 6] = [
    ("oneview", NO_BOOT_DATA),
    ("rackhd", NO_BOOT_DATA),
    ("qemu", LOCAL_STATE),
    ("redfish", LOCAL_STATE),
    ("terraform", LOCAL_STATE),
    ("vagrant", LOCAL_STATE),
];

/// The error says why the plugin cannot run a cluster.
pub(crate) fn blueprint_of(plugin: &str) -> Result<&'static dyn Blueprint, &'static str> {
    if let Some((_, own)) = builtin::BLUEPRINTS.iter().find(|(name, _)| *name == plugin) {
        return Ok(*own);
    }
    match UNSUITABLE.iter().find(|(name, _)| *name == plugin) {
        Some((_, why)) => Err(why),
        _ if GENERIC.contains(&plugin) || plugin == "exec" || builtin::kind(plugin).is_none() => Ok(&Generic),
        _ => Err("creates no machines"),
    }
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
        Ok(PluginSettings {
            types: vec![plugin.to_string()],
            variables: options.filter_map(|it| it.variable).map(str::to_owned).collect(),
            ..PluginSettings::default()
        })
    }

    fn layout(&self, _: &str, cluster: &Cluster) -> Result<Layout, Error> {
        let machines = Machines { properties: json!({}), ..Machines::default() };
        let warning =
            "no firewall is created: make sure that only ports 22, 6443 and 7701 are reachable from outside";
        Ok(Layout {
            machines: cluster.pools().map(|it| (it.name.clone(), machines.clone())).collect(),
            warnings: vec![warning.to_owned()],
            ..Layout::default()
        })
    }
}
