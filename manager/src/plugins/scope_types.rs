//! What the manager remembers about scopes, and what it builds a context for. `scopes.rs` uses both.

use std::collections::BTreeMap;
use std::time::Instant;

use model::GroupSpec;
use parking_lot::Mutex;
use spi::Scope;

/// The scopes of some properties, and when the flavor named them.
type Answer = (Instant, Vec<Scope>);

#[derive(Default)]
pub(super) struct KnownScopes {
    /// By the hash of the plugin's name and properties.
    pub(super) by_flavor: Mutex<BTreeMap<[u8; 32], Answer>>,
    /// Held from comparing secrets until the new ones are stored. Only the leader stores, so this makes the two steps atomic.
    pub(super) storing: tokio::sync::Mutex<()>,
}

/// What a context is built for.
#[derive(Clone, Copy)]
pub(super) struct Purpose<'a> {
    pub(super) group: &'a str,
    /// Specs that count in place of the stored ones.
    pub(super) submitted: &'a [GroupSpec],
    pub(super) read_only: bool,
}

impl<'a> Purpose<'a> {
    /// A call that may change things.
    pub(super) fn acting(group: &'a str) -> Self {
        Self { group, submitted: &[], read_only: false }
    }

    pub(super) fn reading(group: &'a str, submitted: &'a [GroupSpec]) -> Self {
        Self { group, submitted, read_only: true }
    }
}
