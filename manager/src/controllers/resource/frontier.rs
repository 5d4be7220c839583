//! The resources whose turn it is while an object is created or deleted.
//!
//! A chain of references advances by one resource at a time. Planning the whole object at each step would take quadratic time, so between
//! two full passes only these resources are planned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::controllers::status::Item;

/// A change to a resource outside the frontier is noticed within this time.
const FULL_PASS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Frontier {
    pub(super) active: BTreeSet<String>,
    pub(super) expires: Instant,
    /// The latest status of every resource.
    pub(super) items: BTreeMap<String, Arc<Item>>,
    /// For how many others each waiting resource waits.
    awaited: BTreeMap<String, usize>,
    followers: BTreeMap<String, Vec<String>>,
}

impl Frontier {
    /// In each pair of `order`, the second resource waits for the first.
    pub(super) fn new<'a>(
        unfinished: BTreeSet<String>,
        order: impl Iterator<Item = (&'a String, &'a String)>,
        items: &[Arc<Item>],
    ) -> Self {
        let (mut awaited, mut followers) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (first, second) in order.filter(|it| unfinished.contains(it.0) && unfinished.contains(it.1)) {
            *awaited.entry(second.clone()).or_default() += 1;
            followers.entry(first.clone()).or_default().push(second.clone());
        }
        Self {
            active: unfinished.into_iter().filter(|it| !awaited.contains_key(it)).collect(),
            expires: Instant::now() + FULL_PASS_INTERVAL,
            items: items.iter().map(|it| (it.name.clone(), it.clone())).collect(),
            awaited,
            followers,
        }
    }

    /// The last step is left to a full pass, because only that can tell whether the object has converged.
    pub(super) fn is_usable(&self) -> bool {
        !self.awaited.is_empty() && Instant::now() < self.expires
    }

    /// Takes in the result of a pass over the active resources. True if one of them has finished.
    pub(super) fn advance(&mut self, items: Vec<Item>, unfinished: BTreeSet<String>) -> bool {
        let has_advanced = self.active != unfinished;
        for name in std::mem::replace(&mut self.active, unfinished) {
            self.items.remove(&name);
            if self.active.contains(&name) {
                continue;
            }
            for follower in self.followers.remove(&name).unwrap_or_default() {
                match self.awaited.get_mut(&follower) {
                    Some(left @ 2..) => *left -= 1,
                    _ => self.active.extend(self.awaited.remove(&follower).map(|_| follower)),
                }
            }
        }
        self.items.extend(items.into_iter().map(|it| (it.name.clone(), Arc::new(it))));
        has_advanced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resource_has_its_turn_when_all_that_it_waits_for_have_finished() {
        let names = |text: &str| BTreeSet::from_iter(text.chars().map(String::from));
        let order = ["xa", "ab", "ac", "bd", "cd"].map(|it| (it[..1].to_owned(), it[1..].to_owned()));
        let mut frontier = Frontier::new(names("abcd"), order.iter().map(|it| (&it.0, &it.1)), &[]);
        for (unfinished, active) in [("a", "a"), ("", "bc"), ("c", "c"), ("", "d")] {
            frontier.advance(Vec::new(), names(unfinished));
            assert_eq!(frontier.active, names(active));
        }
        assert!(!frontier.is_usable());
    }
}
