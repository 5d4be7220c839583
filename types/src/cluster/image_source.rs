//! Where a pool's image is in its instance properties, and how the plugin finds a newer one.

use serde_json::Value;

use crate::Opaque;
use crate::field::Field;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageSource {
    /// A JSON pointer to the image's ID.
    pub field: String,
    /// A value for that field, which `Preflight.Resolve` replaces with the ID of the newest image.
    pub newest: String,
}

impl ImageSource {
    pub(super) fn read(source: Field<'_>) -> Self {
        let source = source.with_only(&["Field", "Newest"]);
        let text = |name| source.get(name).required().text().unwrap_or_default();
        Self { field: text("Field"), newest: text("Newest") }
    }

    /// Whether the image in these properties is from this source, which they then name in a tag. After a rollback, a group can have
    /// another release or architecture than its cluster declares.
    pub fn describes(&self, properties: &Opaque) -> bool {
        properties.as_json().contains(&Value::from(self.newest.as_str()).to_string())
    }

    pub fn image_in(&self, properties: &Opaque) -> Option<String> {
        let parsed: Value = serde_json::from_str(properties.as_json()).ok()?;
        parsed.pointer(&self.field)?.as_str().map(str::to_owned)
    }

    /// Changes no other byte, so that the cluster's file still expands to the same text.
    pub fn with_image(&self, properties: &Opaque, image: &str) -> Option<Opaque> {
        let old = Value::from(self.image_in(properties)?).to_string();
        let new = Value::from(image).to_string();
        let json = properties.as_json();
        json.match_indices(&old)
            .map(|(at, _)| Opaque::from_json([&json[..at], &new, &json[at + old.len()..]].concat()))
            .find(|changed| self.image_in(changed).as_deref() == Some(image))
    }
}
