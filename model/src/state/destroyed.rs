//! The instances of a group that were destroyed a moment ago.

use imbl::{OrdMap, OrdSet};

use crate::ids::{Generation, GroupId, InstanceId, InstanceRef};
use crate::limits::{DESTROYED_KEPT, FORGOTTEN_AFTER};
use crate::time::Timestamp;

/// When each was destroyed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Destroyed {
    by_instance: OrdMap<InstanceRef, Timestamp>,
    by_time: OrdSet<(Timestamp, InstanceRef)>,
}

/// A group that was renamed, or whose members were all destroyed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tombstone {
    pub group: GroupId,
    pub at: Timestamp,
    /// Its last instances. A lagging listing may still show them, and a new group of the same name must not adopt them.
    pub destroyed: Destroyed,
    /// The highest generation that members of a renamed group may still have. Since feature level 4.
    pub reserved_generations: Generation,
}

impl Destroyed {
    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&InstanceRef, &Timestamp)> {
        self.by_instance.iter()
    }

    /// When this instance was destroyed.
    pub fn get(&self, instance: &InstanceRef) -> Option<Timestamp> {
        self.by_instance.get(instance).copied()
    }

    /// When an instance of this id was destroyed last. Of any plugin: two may serve one provider, and one of them lag behind.
    pub fn last_with_id(&self, id: &InstanceId) -> Option<Timestamp> {
        let first = InstanceRef::of_any_plugin(id);
        self.by_instance.range(first..).take_while(|(it, _)| it.id == *id).map(|(_, at)| *at).max()
    }

    pub(super) fn insert(&mut self, instance: InstanceRef, at: Timestamp) {
        if let Some(before) = self.by_instance.insert(instance.clone(), at) {
            self.by_time.remove(&(before, instance.clone()));
        }
        self.by_time.insert((at, instance));
    }

    pub(super) fn remove(&mut self, instance: &InstanceRef) {
        if let Some(at) = self.get(instance) {
            self.by_instance.remove(instance);
            self.by_time.remove(&(at, instance.clone()));
        }
    }

    /// Drops those that no listing can show any more, but for the latest.
    pub(super) fn forget(&mut self, now: Timestamp) {
        while self.by_time.len() > DESTROYED_KEPT
            && let Some((at, oldest)) = self.by_time.get_min().cloned()
            && now.since(at) > FORGOTTEN_AFTER
        {
            self.remove(&oldest);
        }
    }
}

impl FromIterator<(InstanceRef, Timestamp)> for Destroyed {
    fn from_iter<I: IntoIterator<Item = (InstanceRef, Timestamp)>>(all: I) -> Self {
        let mut destroyed = Self::default();
        all.into_iter().for_each(|(instance, at)| destroyed.insert(instance, at));
        destroyed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::LONGEST_CALL;
    use crate::test_ids::instance_ref;
    use crate::time::Millis;

    #[test]
    fn what_was_destroyed_last_is_remembered_whatever_a_clock_says() {
        let of = |id: String| instance_ref(id.as_str());
        let count = DESTROYED_KEPT as u64 + 10;
        let mut destroyed: Destroyed = (0..count).map(|n| (of(format!("i{n:05}")), Timestamp(n))).collect();
        // By its own clock this leader took over hours later.
        destroyed.forget(Timestamp(count) + Millis::seconds(36_000));
        assert_eq!(destroyed.iter().count(), DESTROYED_KEPT);
        assert!(destroyed.get(&instance_ref("i01009")).is_some(), "the latest are kept");
        // And of more, those that may still be listed.
        for n in 0..count {
            destroyed.insert(of(format!("j{n:05}")), Timestamp(count + n));
        }
        destroyed.forget(Timestamp(2 * count) + LONGEST_CALL);
        assert_eq!(destroyed.iter().count(), DESTROYED_KEPT + count as usize);
    }
}
