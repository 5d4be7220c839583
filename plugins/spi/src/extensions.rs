//! The table of the optional interfaces of instance and flavor plugins.
//!
//! A *wrapper* is a plugin that passes its calls on to other plugins, as `selector` and `combo` do. Its handshake is derived from this
//! table (see [`Plugin::wrapping`](crate::Plugin::wrapping)), so a new interface is forwarded unless its row gives a reason.

use types::PluginName;

use crate::interface::handshake::Hello;
use crate::interface::{self as id, FLAVOR, INSTANCE};
use Forwarding::{Always, IfAll, IfAny, Never};

/// When a wrapper lists an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Forwarding {
    /// The wrapper answers by itself for the plugins that lack the interface.
    Always,
    /// At least one of its plugins has the interface.
    IfAny,
    /// All its plugins have the interface, because the managers rely on it for every instance.
    IfAll,
    /// A wrapper does not have the interface, for this reason.
    Never(&'static str),
}

/// An optional interface.
#[derive(Debug)]
pub struct Extension {
    /// Its name and version.
    pub id: &'static str,
    /// [`INSTANCE`], [`FLAVOR`] or both.
    pub extends: &'static [&'static str],
    /// When a wrapper lists it.
    pub forwarding: Forwarding,
    /// Whether its objects in the handshake are the plugin's types.
    pub(crate) is_per_type: bool,
}

/// Every optional interface.
pub static ALL: &[Extension] = &[
    per_type(id::START, &[INSTANCE], IfAll),
    per_type(id::RESTART, &[INSTANCE], IfAll),
    per_type(id::STOP, &[INSTANCE], IfAll),
    per_type(id::CREATION, &[INSTANCE], IfAny),
    per_type(id::LOGS, &[INSTANCE], IfAny),
    per_type(id::DATA, &[INSTANCE], IfAny),
    per_type(id::ZONES, &[INSTANCE], Always),
    per_type(id::CHANGES, &[INSTANCE], Never("an incremental listing cannot report an unreachable zone")),
    per_plugin(id::FENCE, &[INSTANCE], IfAll),
    per_plugin(id::LISTING, &[INSTANCE], IfAny),
    per_plugin(id::EVENT, &[INSTANCE], Always),
    per_plugin(id::PREFLIGHT, &[INSTANCE], Always),
    per_plugin(id::RECONFIGURE, &[INSTANCE], Always),
    per_plugin(id::BLUEPRINT, &[INSTANCE], Never("a cluster's network belongs to one provider")),
    per_type(id::ENCODED_SECRETS, &[INSTANCE, FLAVOR], Always),
    per_type(id::UPDATE, &[FLAVOR], Always),
    per_type(id::MAINTENANCE, &[FLAVOR], Always),
    per_type(id::SOURCES, &[FLAVOR], Always),
    per_type(id::DRY_RUN, &[FLAVOR], Always),
    per_type(id::LOST, &[FLAVOR], Always),
    per_type(id::SCOPES, &[FLAVOR], Always),
    per_type(id::STEPS, &[FLAVOR], Always),
    per_type(id::VOLUMES, &[FLAVOR], Always),
    per_type(id::WORKLOADS, &[FLAVOR], Always),
    per_type(id::OWN_LOGICAL_ID, &[FLAVOR], Never("a spec can name a flavor that reads all logical IDs")),
];

const fn per_type(id: &'static str, extends: &'static [&'static str], forwarding: Forwarding) -> Extension {
    Extension { id, extends, forwarding, is_per_type: true }
}

const fn per_plugin(id: &'static str, extends: &'static [&'static str], forwarding: Forwarding) -> Extension {
    Extension { id, extends, forwarding, is_per_type: false }
}

/// The interfaces that a wrapper of [`INSTANCE`] or [`FLAVOR`] plugins must have if its plugins have them.
pub fn forwarded(interface: &'static str) -> impl Iterator<Item = &'static Extension> {
    ALL.iter().filter(move |it| it.extends.contains(&interface) && !matches!(it.forwarding, Never(_)))
}

impl Extension {
    /// Whether a wrapper of these plugins lists the interface.
    pub(crate) fn is_offered_over(&self, wrapped: &[(PluginName, Hello)]) -> bool {
        let has_it = |(name, hello): &(PluginName, Hello)| hello.serves(self.id, name.subtype());
        match self.forwarding {
            Always => true,
            IfAny => wrapped.iter().any(has_it),
            IfAll => wrapped.iter().all(has_it),
            Never(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_extension_of_every_method() {
        for interface in [&id::instance::INTERFACE, &id::flavor::INTERFACE] {
            for name in interface.methods.iter().filter_map(|it| it.extension) {
                assert!(ALL.iter().any(|it| it.id == name && it.extends.contains(&interface.id)), "{name}");
            }
        }
    }
}
