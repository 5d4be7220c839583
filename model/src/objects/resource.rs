//! `kind: resource`: named resources that refer to each other.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use types::field::Field;

use super::source::Observer;
use super::spec::{Kind, Relations};
use super::{owned, reference};
use crate::ids::{InstanceId, PluginName};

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
    /// `None` leaves it to the plugin's declaration.
    pub holds_data: Option<bool>,
    /// Whether a replacement is created before this resource is destroyed. `None` leaves it to the plugin.
    pub creates_first: Option<bool>,
    /// `NAME`, or `OBJECT/NAME`.
    pub renamed_from: Option<String>,
    pub import: Option<InstanceId>,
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
        let ordered = BTreeSet::from_iter(resources.in_order());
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
        let (mut awaited, mut dependents) =
            (BTreeMap::<&str, usize>::new(), BTreeMap::<&str, Vec<&str>>::new());
        for (name, resource) in &self.0 {
            for other in resource.depends.iter().filter(|it| self.0.contains_key(*it)) {
                *awaited.entry(name).or_default() += 1;
                dependents.entry(other).or_default().push(name);
            }
        }
        let mut free =
            BTreeSet::from_iter(self.0.keys().map(String::as_str).filter(|it| !awaited.contains_key(it)));
        let mut ordered = Vec::new();
        while !free.is_empty() {
            ordered.extend(&free);
            for name in std::mem::take(&mut free).into_iter().filter_map(|it| dependents.remove(it)).flatten()
            {
                let left = awaited.entry(name).or_default();
                *left -= 1;
                free.extend((*left == 0).then_some(name));
            }
        }
        ordered
    }
}

impl Resource {
    fn read(field: Field<'_>, options: &Field<'_>) -> Self {
        let field = field.with_keys(&[
            Observer::KEYS,
            owned::INSTANCE_KEYS,
            &["HoldsData", "CreateFirst", "RenamedFrom", "Import"],
        ]);
        let Observer { plugin, select, .. } = Observer::read(&field, options);
        let instance = owned::read_instance(&field, &select);
        let text = instance.to_string();
        let depends = reference::all_in(&text).filter(|it| it.object.is_none()).map(|it| it.name).collect();
        Self {
            holds_data: field.get("HoldsData").flag().or(is_data_type(&plugin).then_some(true)),
            creates_first: field.get("CreateFirst").flag(),
            renamed_from: field.get("RenamedFrom").text(),
            import: field.get("Import").text().map(Into::into),
            plugin,
            instance,
            depends,
        }
    }
}

/// Whether the plugin's name suggests that its instances hold data.
pub fn is_data_type(plugin: &PluginName) -> bool {
    let name = plugin.as_str().replace("routetable", "");
    DATA_TYPES.iter().any(|it| name.contains(it))
}
