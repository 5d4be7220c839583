//! How a spec takes over what exists already: by a rename, or by an import. Since feature level 4.

use std::collections::BTreeMap;

use super::Target;
use super::reference;
use crate::group::spec::Template;
use crate::ids::{InstanceId, LogicalId, ObjectKey};
use crate::part::{Opaque, Part};

/// `metadata.renamedFrom` and `metadata.import` of one spec. They are instructions for an apply, and are not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Takeover {
    pub key: ObjectKey,
    pub renamed_from: Option<ObjectKey>,
    pub imports: Vec<Import>,
}

/// An instance that becomes a member of a group, as if it had been created from the group's template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    pub instance: InstanceId,
    pub logical_id: Option<LogicalId>,
}

/// The new names by the old ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Renames {
    pub objects: BTreeMap<ObjectKey, ObjectKey>,
    /// Single resources. Their objects have the new names on both sides.
    pub parts: BTreeMap<Target, Target>,
}

impl Renames {
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.parts.is_empty()
    }

    pub fn key(&self, old: &ObjectKey) -> ObjectKey {
        self.objects.get(old).unwrap_or(old).clone()
    }

    pub fn target(&self, old: &Target) -> Target {
        let target = Target { key: self.key(&old.key), part: old.part.clone() };
        self.parts.get(&target).cloned().unwrap_or(target)
    }

    /// The template with the new names in its references.
    pub fn template(&self, old: &Template) -> Template {
        let part = |it: &Part| Part {
            plugin: it.plugin.clone(),
            properties: Opaque::from_json(reference::redirect(it.properties.as_json(), |it| self.target(it))),
        };
        Template { instance: part(&old.instance), flavor: part(&old.flavor) }
    }
}
