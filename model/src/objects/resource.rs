//! `kind: resource`: named resources that refer to each other.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::field::Field;
use super::source::Observer;
use super::spec::{Kind, Relations};
use super::{owned, reference};
use crate::ids::PluginName;

pub(super) const KIND: Kind = Kind {
    name: "resource",
    plugins: |root| Resources::read(root).0.into_values().map(|it| it.plugin).collect(),
    check: |root| Relations {
        provides: Resources::read(root).0.into_keys().collect(),
        ..Relations::default()
    },
};

/// All resources of an object are planned together at every change.
pub const MAX_RESOURCES: usize = 500;

/// A plugin type with one of these words in its name holds data, unless the spec says otherwise.
const DATA_TYPES: [&str; 9] =
    ["volume", "disk", "table", "queue", "loggroup", "bucket", "database", "storage", "filesystem"];

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Resources(pub BTreeMap<String, Resource>);

#[derive(Debug, Clone, PartialEq)]
pub struct Resource {
    pub plugin: PluginName,
    /// `Properties`, `Tags`, `Init`, `LogicalID` and `Attachments`, with their templates and references.
    pub instance: Value,
    /// The resources of the same object that this one refers to.
    pub depends: BTreeSet<String>,
    pub holds_data: bool,
}

impl Resources {
    pub fn read(root: &Field<'_>) -> Self {
        let options = root.get("options").with_keys(&[Observer::KEYS, Observer::TUNING]);
        let properties = root.get("properties").required();
        let entries = properties.entries();
        if entries.len() > MAX_RESOURCES {
            let what =
                format!("the object has {} resources, and the limit is {MAX_RESOURCES}", entries.len());
            properties.wrong(what, "split it into several objects");
            return Self::default();
        }
        let read = |(name, field): (&str, Field<'_>)| {
            if name.is_empty()
                || name.len() > 100
                || name.contains(|it: char| "/'\"\\".contains(it) || it.is_control())
            {
                field.wrong(
                    "this is not a valid name for a resource",
                    "use up to 100 characters, without slashes and quotes",
                );
            }
            (name.to_owned(), Resource::read(field, &options))
        };
        let resources = Self(entries.into_iter().map(read).collect());
        let ordered = resources.in_order();
        let rest: Vec<&str> =
            resources.0.keys().map(String::as_str).filter(|it| !ordered.contains(it)).collect();
        if let Some(first) = rest.first() {
            properties.get(first).wrong(
                format!(
                    "the references form a cycle, so these resources can never be created: {}",
                    rest.join(", ")
                ),
                "remove one of the references",
            );
        }
        resources
    }

    /// Each name after those that it depends on. Names that depend on a cycle are left out.
    pub fn in_order(&self) -> Vec<&str> {
        let (mut ordered, mut rest): (Vec<&str>, BTreeSet<&str>) =
            (Vec::new(), self.0.keys().map(String::as_str).collect());
        loop {
            let is_free = |name: &&str| self.0[*name].depends.iter().all(|it| !rest.contains(it.as_str()));
            let free: Vec<&str> = rest.iter().copied().filter(is_free).collect();
            if free.is_empty() {
                return ordered;
            }
            rest.retain(|it| !free.contains(it));
            ordered.extend(free);
        }
    }
}

impl Resource {
    fn read(field: Field<'_>, options: &Field<'_>) -> Self {
        let field = field.with_keys(&[Observer::KEYS, owned::INSTANCE_KEYS, &["HoldsData"]]);
        let Observer { plugin, select, .. } = Observer::read(&field, options);
        let instance = owned::read_instance(&field, &select);
        let text = instance.to_string();
        let depends = reference::all_in(&text).filter(|it| it.object.is_none()).map(|it| it.name).collect();
        let holds_data = field.get("HoldsData").flag().unwrap_or_else(|| is_data_type(&plugin));
        Self { holds_data, plugin, instance, depends }
    }
}

/// Whether the plugin's name suggests that its instances hold data.
pub fn is_data_type(plugin: &PluginName) -> bool {
    let name = plugin.as_str().replace("routetable", "");
    DATA_TYPES.iter().any(|it| name.contains(it))
}
