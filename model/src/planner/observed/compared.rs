//! What is listed, held against what is recorded, in a time that goes with what changed since the last comparison.

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};

use crate::ids::{InstanceId, InstanceRef, PluginName, Slot};
use crate::state::Roster;

/// Where the instances that a plugin lists for a group differ from its roster.
#[derive(Debug, Clone)]
pub(crate) struct Compared<T> {
    /// Listed, and no members.
    pub(crate) unrecorded: OrdSet<InstanceId>,
    /// Members of this plugin that are not listed.
    pub(crate) absent: OrdSet<InstanceRef>,
    /// What was compared. Whoever changes either side owes no notice: the next comparison finds it.
    plugin: PluginName,
    listed: OrdMap<InstanceId, T>,
    members: OrdMap<InstanceRef, Slot>,
}

impl<T: Clone + PartialEq> Compared<T> {
    /// The result is the same whatever `before` is: that only saves time.
    pub(super) fn of(
        plugin: &PluginName,
        listed: &OrdMap<InstanceId, T>,
        roster: &Roster,
        before: Option<&Self>,
    ) -> Self {
        let members = roster.holders();
        let (mut unrecorded, mut absent, was_listed, were_members) = before
            .filter(|it| it.plugin == *plugin)
            .map(|it| (it.unrecorded.clone(), it.absent.clone(), it.listed.clone(), it.members.clone()))
            .unwrap_or_default();
        // Whoever comes to one side or leaves it either ends a difference or begins one.
        for (id, old, new) in changes(&was_listed, listed) {
            match (old, new) {
                (None, _) if absent.remove(&InstanceRef::new(plugin, id)).is_none() => {
                    unrecorded.insert(id.clone());
                }
                (_, None) if unrecorded.remove(id).is_none() => {
                    absent.insert(InstanceRef::new(plugin, id));
                }
                _ => {}
            }
        }
        for (member, old, new) in changes(&were_members, members).filter(|(it, ..)| it.plugin == *plugin) {
            match (old, new) {
                (None, _) if unrecorded.remove(&member.id).is_none() => {
                    absent.insert(member.clone());
                }
                (_, None) if absent.remove(member).is_none() => {
                    unrecorded.insert(member.id.clone());
                }
                _ => {}
            }
        }
        Self { unrecorded, absent, plugin: plugin.clone(), listed: listed.clone(), members: members.clone() }
    }

    /// Whether it is of this very roster.
    pub(super) fn is_of(&self, roster: &Roster) -> bool {
        self.members.ptr_eq(roster.holders())
    }
}

/// The keys at which two versions of a map differ, with the old value and the new one. What they share is skipped.
pub(super) fn changes<'a, K: Ord, V: PartialEq>(
    before: &'a OrdMap<K, V>,
    now: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    before.diff(now).map(|change| match change {
        DiffItem::Add(key, new) => (key, None, Some(new)),
        DiffItem::Update { old: (_, old), new: (key, new) } => (key, Some(old), Some(new)),
        DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}
