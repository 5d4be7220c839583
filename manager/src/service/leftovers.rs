//! Recognizes instances that have outlived their group, because their provider did not list them when the group was destroyed.

use std::collections::{BTreeMap, BTreeSet};

use model::limits::FORGOTTEN_AFTER;
use model::state::Tombstone;
use model::{Description, InstanceId, State, Timestamp, tags};

pub(super) struct Leftovers<'a> {
    tombstones: BTreeMap<&'a str, &'a Tombstone>,
    /// A renamed or imported member can still have the tag of its former group.
    members: BTreeSet<&'a InstanceId>,
    now: Timestamp,
}

impl<'a> Leftovers<'a> {
    pub(super) fn new(state: &'a State, now: Timestamp) -> Self {
        Self {
            tombstones: state.tombstones.iter().map(|it| (it.group.as_str(), it)).collect(),
            members: state.groups.values().flat_map(|it| it.members()).map(|it| &it.id).collect(),
            now,
        }
    }

    pub(super) fn contains(&self, instance: &Description) -> bool {
        let tombstone = instance.tags.get(tags::GROUP).and_then(|it| self.tombstones.get(it.as_str()));
        // A lagging listing can show an instance for a while after it was destroyed.
        let is_overdue = |at| self.now.since(at) > FORGOTTEN_AFTER;
        tombstone.is_some_and(|it| it.destroyed.last_with_id(&instance.id).is_none_or(is_overdue))
            && !self.members.contains(&instance.id)
    }
}
