//! Writes a digest into the text of an instance's properties, and leaves every other byte as it is.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::value::RawValue;
use types::Opaque;

use crate::boot::Boot;
use crate::digest::Digest;

/// Where the value of a field is in the text of a JSON object. Field names are case-insensitive.
fn value_of(object: &str, field: &str) -> Option<Range<usize>> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(object).ok()?;
    let value = fields.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(field))?.1.get();
    // The value is a slice of `object`.
    let start = value.as_ptr().addr() - object.as_ptr().addr();
    Some(start..start + value.len())
}

/// The property `boot`, if it exists and has the right fields.
pub(crate) fn boot_of(properties: &Opaque) -> Option<Boot> {
    let text = properties.as_json();
    spi::properties::read_opaque("", &Opaque::from_json(&text[value_of(text, "boot")?])).ok()
}

/// The properties with `boot.digest` set. `boot` must be an object with at least one field.
pub(crate) fn with_digest(properties: &Opaque, digest: &Digest) -> Opaque {
    let mut text = properties.as_json().to_owned();
    let Some(boot) = value_of(&text, "boot") else { return properties.clone() };
    match value_of(&text[boot.clone()], "digest") {
        Some(old) => {
            text.replace_range(boot.start + old.start..boot.start + old.end, &format!("\"{digest}\""))
        }
        None => text.insert_str(boot.end - 1, &format!(",\"digest\":\"{digest}\"")),
    }
    Opaque::from_json(text)
}
