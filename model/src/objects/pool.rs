//! `kind: pool`: a number of instances of one spec, without a flavor.

use serde_json::Value;
use types::field::Field;

use super::owned;
use super::resource::is_data_type;
use super::source::Observer;
use super::spec::{Kind, Relations};
use crate::group::spec::GroupSpec;
use crate::ids::PluginName;

pub(super) const KIND: Kind = Kind {
    name: "pool",
    plugins: |root| vec![Pool::read(root).plugin],
    check: |root| {
        Pool::read(root);
        Relations::default()
    },
};

#[derive(Debug, Clone, PartialEq)]
pub struct Pool {
    pub plugin: PluginName,
    /// `Properties`, `Tags`, `Init` and `Attachments`, with their templates and references.
    pub instance: Value,
    pub count: u32,
    /// How many instances are created or destroyed at a time; 0 for no limit.
    pub parallelism: u32,
    /// `None` leaves it to the plugin's declaration.
    pub holds_data: Option<bool>,
}

impl Pool {
    pub fn read(root: &Field<'_>) -> Self {
        let options = root.get("options").with_keys(&[Observer::KEYS, Observer::TUNING]);
        let field = root.get("properties").required().with_keys(&[
            Observer::KEYS,
            owned::INSTANCE_KEYS,
            &["count", "parallelism", "HoldsData"],
        ]);
        if field.get("LogicalID").text().is_some() {
            field.get("LogicalID").wrong(
                "the instances of a pool have no logical IDs",
                "use a group with Allocation.LogicalIDs",
            );
        }
        let Observer { plugin, select, .. } = Observer::read(&field, &options);
        let number = |name| field.get(name).number(0, GroupSpec::MOST_MEMBERS).unwrap_or(0);
        Self {
            holds_data: field
                .get("HoldsData")
                .flag()
                .or(is_data_type(&plugin.subtype().into()).then_some(true)),
            plugin,
            instance: owned::read_instance(&field, &select),
            count: number("count"),
            parallelism: number("parallelism"),
        }
    }

    /// The next size of the pool's group, which has `size` now.
    pub fn next_size(&self, size: u32, ready: u32, existing: u32) -> u32 {
        match self.parallelism {
            0 => self.count,
            step if self.count >= size => (ready + step).clamp(size, self.count),
            step => existing.saturating_sub(step).clamp(self.count, size),
        }
    }
}
