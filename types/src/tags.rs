//! The tags of instances: those of Docker's InfraKit, for existing fleets, and additional ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::{ClusterId, Generation, IntentId, Slot};
use crate::lineage::Lineages;

/// Tags of one instance, in order.
pub type Tags = BTreeMap<String, String>;

/// The group an instance belongs to.
pub const GROUP: &str = "infrakit.group";
/// The fingerprint of its template.
pub const CONFIG_HASH: &str = "infrakit.config.hash";
/// The logical id of a pet.
pub const LOGICAL_ID: &str = "infrakit.logical_id";
/// The cluster that created it: only such instances, and adopted ones, are ever destroyed.
pub const OWNER: &str = "infrakit.owner";
/// The token of the intent that created it.
pub const INTENT: &str = "infrakit.intent";
/// The slot that it was created for.
pub const SLOT: &str = "infrakit.slot";

/// The generation of that slot, for plugins that name instances after their slot.
pub const GENERATION: &str = "infrakit.generation";

/// `true` on an instance with an attachment that only one instance can have at a time, such as a block device. Its group
/// destroys a member before it creates the successor.
pub const EXCLUSIVE: &str = "infrakit.exclusive";

/// `true` on an instance that is hard to get again, such as a machine with GPUs. Healing then waits for its successor even when the
/// provider has no capacity, unless `Updating.MaxSurge` is 0.
pub const SCARCE: &str = "infrakit.scarce";

/// `true` on a voting member of a consensus group, such as etcd. If the first replacement of a rollout fails, its slot returns to the
/// stable template, unless `Healing.Replace` is false.
pub const QUORUM: &str = "infrakit.quorum";

/// `true` on an instance whose volumes stay on the machine when the instance is destroyed, such as a host that `ssh` resets.
pub const KEEPS_VOLUMES: &str = "infrakit.keeps-volumes";

/// `true` in the description that a flavor gets to drain an instance, if no user has given its volumes up. No provider stores it.
pub const HAS_VOLUMES: &str = "infrakit.has-volumes";

/// `true` in the description that a flavor gets to drain an instance or to clean up after it, if the instance gets a successor and has
/// held no data. No provider stores it.
pub const PASSES_LABELS: &str = "infrakit.passes-labels";

/// On the machines of a `cluster`: a `ProtectionTag`. It is no part of a template.
pub const PROTECTION: &str = "infrakit.protection";

/// On the machines of a `cluster`: the fingerprint of the SSH host key that the machine gets in its boot data. It is no part of a template.
pub const HOST_KEY: &str = "infrakit.host-key";

/// Set by a plugin on an instance that its provider refuses to delete, because a user has locked it there.
pub const LOCKED: &str = "infrakit.locked";
/// [`ADOPTED`] or [`RELEASED`]. `cluster delete` destroys a machine with this tag only if the user names it.
pub const ORIGIN: &str = "infrakit.origin";
/// The [`ORIGIN`] of a machine that ran in its cluster before InfraKit did.
pub const ADOPTED: &str = "adopted";
/// The [`ORIGIN`] of a machine whose cluster has left InfraKit.
pub const RELEASED: &str = "released";
/// The name of the instance's Node in Kubernetes, which is also the name of its etcd member.
pub const KUBERNETES_NODE: &str = "infrakit.kubernetes.node";
/// The ID of an adopted instance's node in the Swarm.
pub const SWARM_NODE: &str = "infrakit.swarm.node";

/// Set by a plugin on an instance that its provider is about to take away. The managers drain and replace the instance.
pub const INTERRUPTED: &str = "infrakit.interrupted";

/// The shared resources of a Terraform instance. A `@dedicated` one is exclusive.
const ATTACH: &str = "infrakit.attach";

/// The value of [`CONFIG_HASH`] on a manually created machine that is to be adopted.
pub const BOOTSTRAP: &str = "bootstrap";

/// Tags in little memory: a leader keeps those of every instance.
///
/// Keys and values follow each other, each with [`END`] behind it. A key of [`COMMON`] is one byte.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Packed {
    /// Those of [`OWN`].
    own: Box<[u8]>,
    /// The others, which the members of one template usually have in common.
    shared: Arc<[u8]>,
}

/// The tags that tell the members of a group apart.
const OWN: [&str; 5] = [INTENT, SLOT, GENERATION, LOGICAL_ID, HOST_KEY];

/// No text in UTF-8 has this byte.
const END: u8 = 0xff;
/// No text in UTF-8 begins with these bytes.
const COMMON: [(&str, &[u8]); 7] = [
    (GROUP, &[0x80]),
    (CONFIG_HASH, &[0x81]),
    (LOGICAL_ID, &[0x82]),
    (OWNER, &[0x83]),
    (INTENT, &[0x84]),
    (SLOT, &[0x85]),
    (GENERATION, &[0x86]),
];

fn packed_key(key: &str) -> &[u8] {
    COMMON.iter().find(|(common, _)| *common == key).map_or(key.as_bytes(), |(_, short)| short)
}

impl Packed {
    /// These tags, sharing memory with `like` if that differs only by what tells members apart.
    pub fn of(tags: &Tags, like: Option<&Self>) -> Self {
        let (mut own, mut shared) = (Vec::new(), Vec::new());
        for (key, value) in tags {
            let part = if OWN.contains(&key.as_str()) { &mut own } else { &mut shared };
            part.extend([packed_key(key), &[END], value.as_bytes(), &[END]]);
        }
        let shared = shared.concat();
        let same = like.map(|it| &it.shared).filter(|it| ***it == *shared);
        Self { own: own.concat().into(), shared: same.cloned().unwrap_or_else(|| shared.into()) }
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        let key = packed_key(key);
        str::from_utf8(self.pairs().find(|(it, _)| *it == key)?.1).ok()
    }

    /// Whether the instance has an exclusive attachment: see [`EXCLUSIVE`].
    pub fn has_exclusive_attachment(&self) -> bool {
        self.get(EXCLUSIVE) == Some("true") || self.get(ATTACH).is_some_and(|it| it.contains("_dedicated_"))
    }

    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.shared.is_empty()
    }

    /// In bytes.
    pub fn len(&self) -> usize {
        self.own.len() + self.shared.len()
    }

    pub fn unpack(&self) -> Tags {
        let text = |bytes: &[u8]| match COMMON.iter().find(|(_, short)| *short == bytes) {
            Some((common, _)) => (*common).to_owned(),
            None => String::from_utf8_lossy(bytes).into_owned(),
        };
        self.pairs().map(|(key, value)| (text(key), text(value))).collect()
    }

    fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        [&*self.own, &*self.shared].into_iter().flat_map(|bytes| {
            let mut parts = bytes.split(|it| *it == END);
            std::iter::from_fn(move || parts.next().zip(parts.next()))
        })
    }
}

impl From<&Tags> for Packed {
    fn from(tags: &Tags) -> Self {
        Self::of(tags, None)
    }
}

impl std::fmt::Debug for Packed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.unpack().fmt(f)
    }
}

/// The tags that name a slot and its generation.
pub fn of_slot(slot: &Slot, generation: Generation) -> Tags {
    let mut tags =
        Tags::from([(SLOT.to_owned(), slot.to_string()), (GENERATION.to_owned(), generation.to_string())]);
    if let Some(logical_id) = slot.logical_id() {
        tags.insert(LOGICAL_ID.to_owned(), logical_id.to_string());
    }
    tags
}

/// The token of an intent: at most 64 characters of `[a-z0-9-]`.
pub fn token(cluster: &ClusterId, lineages: &Lineages, intent: IntentId) -> String {
    format!("{}-{}-{}-{}", cluster.short(), lineages.of(intent), intent.index, intent.offset)
}

/// The lineage in a token.
pub fn lineage_of(token: &str) -> Option<u32> {
    token.split('-').nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::LogIndex;

    #[test]
    fn packed_tags_are_the_same_tags() {
        let texts = ["", GROUP, SLOT, "\u{80}", "\u{ff}", "a\0b"];
        for (keys, shift) in (0..64).flat_map(|keys| (0..6).map(move |shift| (keys, shift))) {
            let pair = |n: usize| (texts[n].to_owned(), texts[(n + shift) % 6].to_owned());
            let tags: Tags = (0..6).filter(|n| keys >> n & 1 == 1).map(pair).collect();
            let packed = Packed::from(&tags);
            assert_eq!(packed.unpack(), tags);
            assert_eq!(texts.map(|it| packed.get(it)), texts.map(|it| tags.get(it).map(String::as_str)));
        }
    }

    #[test]
    fn members_of_one_template_share_the_tags_that_they_have_in_common() {
        let member = |slot, hash: &str, like: Option<&Packed>| {
            let mut tags = of_slot(&Slot::Ordinal(slot), Generation(1));
            tags.insert(CONFIG_HASH.to_owned(), hash.to_owned());
            let packed = Packed::of(&tags, like);
            assert_eq!(packed.unpack(), tags);
            packed
        };
        let first = member(0, "a", None);
        assert!(Arc::ptr_eq(&member(1, "a", Some(&first)).shared, &first.shared));
        assert!(!Arc::ptr_eq(&member(1, "b", Some(&first)).shared, &first.shared));
    }

    #[test]
    fn a_token_tells_its_lineage() {
        let cluster = ClusterId::new("0123456789abcdef0123456789abcdef");
        let token = token(&cluster, &Lineages::from(7), IntentId { index: LogIndex(3), offset: 4 });
        assert_eq!(lineage_of(&token), Some(7));
        for other in ["", "x", "a-b", "a-", "a-99999999999"] {
            assert_eq!(lineage_of(other), None, "{other}");
        }
    }

    #[test]
    fn the_longest_token_fits_where_providers_limit_it() {
        let intent = IntentId { index: LogIndex(u64::MAX), offset: u32::MAX };
        let cluster = ClusterId::new("0123456789abcdef0123456789abcdef");
        let token = token(&cluster, &Lineages::from(u32::MAX), intent);
        assert!(token.len() <= 64, "{token}");
        assert!(token.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'));
    }
}
