//! The list of the kinds, with their schemas and environment variables.

use std::sync::OnceLock;

use spi::{Kind, TypeSchemas};

/// Every kind that is built in, by name.
pub const KINDS: &[&Kind] = include!(concat!(env!("OUT_DIR"), "/kinds.rs"));

/// The kind of this name, if it is built in.
pub fn kind(name: &str) -> Option<&'static Kind> {
    // 1&1 has become IONOS.
    let name = if name == "oneandone" { "ionos" } else { name };
    KINDS.iter().copied().find(|kind| kind.name == name)
}

/// The JSON Schema of a plugin's properties, if the plugin has the name of a built-in kind.
pub const SCHEMAS: spi::PluginSchemas = |plugin| {
    static OF_KINDS: [OnceLock<TypeSchemas>; KINDS.len()] = [const { OnceLock::new() }; KINDS.len()];
    let kind = kind(plugin.lookup())?;
    let at = KINDS.iter().position(|it| it.name == kind.name)?;
    let types = OF_KINDS[at].get_or_init(|| kind.schema.types());
    types.get(plugin.subtype()).or_else(|| types.get(""))
};

/// For each key of a kind's options, the environment variables that count after the option's own.
pub fn aliases(kind: &str) -> &'static [(&'static str, &'static [&'static str])] {
    match kind {
        #[cfg(feature = "aliyun")]
        "aliyun" => aliyun::ALIASES,
        #[cfg(feature = "azure")]
        "azure" => azure::ALIASES,
        #[cfg(feature = "digitalocean")]
        "digitalocean" => digitalocean::ALIASES,
        #[cfg(feature = "google")]
        "google" => google::ALIASES,
        #[cfg(feature = "ibmcloud")]
        "ibmcloud" => ibmcloud::ALIASES,
        #[cfg(feature = "maas")]
        "maas" => maas::ALIASES,
        #[cfg(feature = "oneview")]
        "oneview" => oneview::ALIASES,
        #[cfg(feature = "packet")]
        "packet" => packet::ALIASES,
        #[cfg(feature = "vsphere")]
        "vsphere" => vsphere::ALIASES,
        _ => &[],
    }
}

/// The environment variables from which a kind reads a credential that is no option.
pub fn credential_variables(kind: &str) -> Vec<String> {
    match kind {
        #[cfg(feature = "aliyun")]
        "aliyun" => aliyun::credential_variables(),
        #[cfg(feature = "azure")]
        "azure" => azure::credential_variables(),
        #[cfg(feature = "openstack")]
        "openstack" => openstack::credential_variables(),
        _ => Vec::new(),
    }
}
