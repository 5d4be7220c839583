//! Tags as Hetzner's labels.

use cloud::json::texts;
use cloud::tags::{Codec, TagMap};
use serde_json::Value;
use spi::Error;
use types::tags::{self, Tags};

const LABEL: Codec =
    Codec { allows: |c| c.is_ascii_alphanumeric() || "-_.".contains(c), escape: 'Z', max_length: 63 };
pub(crate) const LABELS: TagMap = TagMap { keys: LABEL, values: LABEL, max_count: 64, padding: Some("Zz") };

/// The tags of a server or another resource, with one for Hetzner's own deletion protection.
pub(crate) fn listed_tags(item: &Value) -> Tags {
    let mut tags = LABELS.decode(&texts(&item["labels"]));
    if item["protection"]["delete"] == true {
        tags.insert(tags::LOCKED.to_owned(), "true".to_owned());
    }
    tags
}

/// The label selector for everything with these tags. A tag with an empty value matches any value.
pub(crate) fn selector(tags: &Tags) -> Result<String, Error> {
    let term = |(key, value): (String, String)| if value.is_empty() { key } else { format!("{key}={value}") };
    Ok(Vec::from_iter(LABELS.encode(tags)?.into_iter().map(term)).join(","))
}
