//! The link between a machine and its node: tags of the instance and labels of its engine with the same values, as in
//! Docker's InfraKit. Host names are no proof, since several machines may have one.

use std::fmt::Write;

use sha2::{Digest, Sha256};
use types::tags::{self, Tags};

use crate::engine::Node;

/// The key of the link's value, which is unique.
pub(crate) const KEY: &str = "infrakit_link";
/// The key of what the link is for.
const CONTEXT: &str = "infrakit_link_context";
/// The key of when it was made.
const CREATED: &str = "infrakit_link_created";
/// The label with the state of the boot script: `running`, `finished` or `failed`. A node lacks it if joining was the script's last
/// action, or if an earlier release created the machine.
pub(crate) const BOOT: &str = "infrakit_link_boot";
/// The tag with the id of the Swarm.
pub(crate) const CLUSTER: &str = "infrakit.cluster.id";

/// The node label with the names of the declared labels, separated by spaces.
pub(crate) const DECLARED: &str = "infrakit_link_declared";

pub(crate) fn is_declared(node: &Node, name: &str) -> bool {
    node.spec.labels.get(DECLARED).is_some_and(|names| names.split(' ').any(|it| it == name))
}

/// The length of a value, as in Docker's InfraKit.
const LENGTH: usize = 16;

/// A link: the same pairs as tags and as engine labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) value: String,
    context: String,
    created: String,
}

impl Link {
    /// The link of the instance with these tags, which is the same each time that it is prepared.
    pub(crate) fn new(tags: &Tags, cluster: Option<&str>, role: &str, created: jiff::Timestamp) -> Self {
        let cluster = cluster.unwrap_or("?");
        let created = created.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let value = derived(tags).unwrap_or_else(|| digits(&rand::random::<[u8; 32]>()));
        Self { value, context: format!("swarm::{cluster}::{role}"), created }
    }

    pub(crate) fn pairs(&self) -> [(&'static str, &str); 3] {
        [(KEY, &self.value), (CONTEXT, &self.context), (CREATED, &self.created)]
    }
}

/// The link of an instance: its tag, or else what it must have been. Of an instance that is not listed any more, only
/// its slot is known.
pub(crate) fn of(tags: &Tags) -> Option<String> {
    // An adopted machine may have the tag from an earlier life under InfraKit.
    tags.get(KEY).filter(|_| !tags.contains_key(tags::SWARM_NODE)).cloned().or_else(|| derived(tags))
}

/// Whether these are the labels of the engine that has created its Swarm.
pub(crate) fn is_founder(labels: &std::collections::BTreeMap<String, String>) -> bool {
    labels.get(CONTEXT).is_some_and(|it| it.starts_with("swarm::?::"))
}

/// When it was made, if its tag says so.
pub(crate) fn created(tags: &Tags) -> Option<jiff::Timestamp> {
    tags.get(CREATED)?.parse().ok()
}

/// How many instances of a slot are looked for that were there before.
const REMEMBERED: u32 = 16;

/// The links of those that had the slot of this instance before it, the latest first.
pub(crate) fn before(tags: &Tags) -> Vec<String> {
    let generation = tags.get(tags::GENERATION).and_then(|it| it.parse::<u32>().ok()).unwrap_or(0);
    let earlier = (generation.saturating_sub(REMEMBERED)..generation).rev();
    earlier.filter_map(|it| derived_of(tags, &it.to_string())).collect()
}

/// The links of those that have the slot of this instance after it.
pub(crate) fn after(tags: &Tags) -> Vec<String> {
    let generation = tags.get(tags::GENERATION).and_then(|it| it.parse::<u32>().ok()).unwrap_or(0);
    (1..=REMEMBERED).filter_map(|it| derived_of(tags, &generation.saturating_add(it).to_string())).collect()
}

/// A slot has one instance of each generation.
pub(crate) fn derived(tags: &Tags) -> Option<String> {
    derived_of(tags, tags.get(tags::GENERATION)?)
}

fn derived_of(tags: &Tags, generation: &str) -> Option<String> {
    let mut all = Sha256::new();
    let of_slot = [tags::OWNER, tags::GROUP, tags::SLOT].map(|tag| tags.get(tag).map(String::as_str));
    for value in of_slot.into_iter().chain([Some(generation)]) {
        let value = value.filter(|value| !value.is_empty())?;
        all.update((value.len() as u64).to_be_bytes());
        all.update(value);
    }
    Some(digits(&all.finalize()))
}

/// Letters and digits out of random bytes.
fn digits(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";
    bytes.iter().take(LENGTH).fold(String::new(), |mut text, byte| {
        let _ = text.write_char(char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]));
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_lost_instance_is_known_by_its_slot() {
        let slot = [(tags::OWNER, "c"), (tags::GROUP, "g"), (tags::SLOT, "1"), (tags::GENERATION, "2")];
        let now = jiff::Timestamp::UNIX_EPOCH;
        let made = Link::new(&tags(&slot), Some("id"), "worker", now);
        assert_eq!(made, Link::new(&tags(&slot), Some("id"), "worker", now), "it is prepared twice");
        assert_eq!(of(&tags(&slot)), Some(made.value.clone()));
        assert_eq!(made.value.len(), LENGTH);
        let next = [(tags::OWNER, "c"), (tags::GROUP, "g"), (tags::SLOT, "1"), (tags::GENERATION, "3")];
        assert_ne!(of(&tags(&next)), Some(made.value.clone()), "its successor is another machine");
        assert_eq!(before(&tags(&next)).first(), Some(&made.value), "which knows who was there before");
        assert_eq!(before(&tags(&slot)).len(), 2);
    }

    #[test]
    fn without_a_slot_each_link_is_new() {
        let now = jiff::Timestamp::UNIX_EPOCH;
        let make = || Link::new(&Tags::new(), None, "manager", now);
        assert_ne!(make().value, make().value);
        assert_eq!(make().pairs()[1..], [(CONTEXT, "swarm::?::manager"), (CREATED, "1970-01-01T00:00:00Z")]);
        assert_eq!(of(&Tags::new()), None);
        assert_eq!(of(&tags(&[(KEY, "x")])).as_deref(), Some("x"));
        assert_eq!(created(&tags(&[(CREATED, "1970-01-01T00:00:00Z")])), Some(now));
    }
}
