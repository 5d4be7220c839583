//! The RackHD tags with which members claim a node. A claim is one tag that holds all of a member's tags.
//!
//! RackHD appends tags, and cannot compare and set them. The token of the first claim therefore has the node. A later claim with that
//! token is a newer version of its tags, and a claim with another token has lost a race.

use cloud::tags::unpack;
use types::tags::{self, Tags};

/// The tag by which claimed nodes are listed.
pub(crate) const MARK: &str = "infrakit";

/// The beginning of the tag by which the node of one token is found.
const INDEX: &str = "infrakit-token=";

pub(crate) fn index(token: &str) -> String {
    format!("{INDEX}{}", cloud::segment(token))
}

pub(crate) fn is_index(tag: &str) -> bool {
    tag.starts_with(INDEX)
}

fn token(tag: &str) -> Option<String> {
    unpack(tag).remove(tags::INTENT)
}

/// The tags of the node's tenant.
pub(crate) fn tenant(stored: &[String]) -> Tags {
    let first = stored.iter().find_map(|it| token(it));
    stored.iter().rfind(|it| first.is_some() && token(it) == first).map(|it| unpack(it)).unwrap_or_default()
}

/// All claims, in an order of removal that never makes a lost claim the first, and never brings back older tags.
pub(crate) fn in_removal_order(stored: &[String]) -> Vec<&String> {
    let first = stored.iter().find_map(|it| token(it));
    let mut all: Vec<&String> = stored.iter().filter(|it| token(it).is_some()).collect();
    all.sort_by_key(|it| token(it) == first);
    all
}

/// A node with a tag of someone else is not free.
pub(crate) fn is_free(stored: &[String]) -> bool {
    stored.iter().all(|it| it == MARK || is_index(it))
}
