//! The kinds of plugins that are built into the program: the dependencies of this crate.

mod blueprints;
mod kinds;
mod provider;

pub use blueprints::{BLUEPRINTS, GENERIC, UNSUITABLE, blueprint_of, unsupported_fields, variables_of};
pub use kinds::{KINDS, SCHEMAS, aliases, credential_variables, kind};
#[cfg(feature = "kubernetes")]
pub use kubernetes::{
    adopted_secrets as adopted_kubernetes_secrets, etcd_snapshot, new_keys as new_kubernetes_keys,
};
pub use provider::{cluster_provider, plugin};

/// Stands in for the function of the Kubernetes flavor.
#[cfg(not(feature = "kubernetes"))]
pub fn new_kubernetes_keys(_: &str, _: u32) -> Result<Vec<(String, String)>, spi::Error> {
    Err(spi::Error::internal("this program was built without the feature `kubernetes`"))
}

/// Stands in for the function of the Kubernetes flavor.
#[cfg(not(feature = "kubernetes"))]
pub fn adopted_kubernetes_secrets(
    _: &types::Opaque,
    _: Vec<std::net::IpAddr>,
    _: &dyn Fn(&str) -> String,
) -> Result<Vec<(String, String)>, spi::Error> {
    new_kubernetes_keys("", 0)
}

#[cfg(test)]
mod schemas;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_name_of_its_own() {
        let names: std::collections::BTreeSet<_> = KINDS.iter().map(|kind| kind.name).collect();
        assert_eq!(names.len(), KINDS.len());
        for light in ["simulator", "file", "vanilla", "combo", "selector"] {
            assert!(kind(light).is_some(), "{light}");
        }
        for kind in KINDS {
            let keys: std::collections::BTreeSet<_> = kind.options.iter().map(|it| it.key).collect();
            assert_eq!(keys.len(), kind.options.len(), "{}", kind.name);
        }
        assert!(kind("nosuch").is_none());
    }
}
