//! `kind: inventory`: a read-only view of instances.

use types::field::Field;

use super::source::Observer;
use super::spec::{Kind, Relations};

pub(super) const KIND: Kind = Kind {
    name: "inventory",
    plugins: |root| Inventory::read(root).0.into_iter().map(|(_, it)| it.plugin).collect(),
    check: |root| {
        let properties = root.get("properties");
        if properties.entries().iter().any(|(name, _)| name.len() > MAX_CATEGORY_BYTES) {
            properties.wrong(
                format!("the name of a category has more than the limit of {MAX_CATEGORY_BYTES} bytes"),
                "shorten it",
            );
        } else {
            Inventory::read(root);
        }
        Relations::default()
    },
};

/// Each observer and each item has a copy of its category's name.
const MAX_CATEGORY_BYTES: usize = 255;

/// Each observer with its category.
#[derive(Debug, Clone, PartialEq)]
pub struct Inventory(pub Vec<(String, Observer)>);

impl Inventory {
    pub fn read(root: &Field<'_>) -> Self {
        let options = root.get("options").with_keys(&[Observer::KEYS, Observer::TUNING]);
        let mut observers = Vec::new();
        for (category, list) in root.get("properties").required().entries() {
            for field in list.items() {
                observers.push((
                    category.to_owned(),
                    Observer::read(&field.with_keys(&[Observer::KEYS]), &options),
                ));
            }
        }
        Self(observers)
    }
}
