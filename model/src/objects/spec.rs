//! What all kinds have in common.

use std::collections::BTreeSet;

use serde_json::Value;
use types::field::{Field, Notes};
use types::reference::Target;

use crate::ids::{ObjectKey, PluginName};
use crate::part::Opaque;

/// An entry of the registry.
pub struct Kind {
    pub name: &'static str,
    /// Reads a document, and reports its problems through the field.
    pub(super) check: fn(&Field<'_>) -> Relations,
    /// The plugins that a valid document names.
    pub(super) plugins: fn(&Field<'_>) -> Vec<PluginName>,
}

/// An object as it was declared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectSpec {
    pub key: ObjectKey,
    /// `{"properties": …, "options": …}`.
    pub document: Opaque,
    pub relations: Relations,
}

/// What the state machine checks across objects.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Relations {
    /// These must exist, and cannot be deleted while this object uses them.
    pub uses: BTreeSet<Target>,
    /// The parts of this object that others can use.
    pub provides: BTreeSet<String>,
    /// What no other object may claim too, in words, such as `port 80 of haproxy`.
    pub claims: BTreeSet<String>,
}

impl ObjectSpec {
    /// The spec as the type of its kind, such as `spec.read(Ingress::read)`. It was checked when it was declared.
    pub fn read<T>(&self, read: fn(&Field<'_>) -> T) -> T {
        let document: Value = serde_json::from_str(self.document.as_json()).unwrap_or_default();
        read(&Field::root(&document, &Notes::default()))
    }
}
