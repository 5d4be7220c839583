//! All groups of a cluster, and what is summed over them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::group::GroupState;
use crate::ids::{GroupId, PluginName};

/// The groups by their names. The sums are kept in step, so that nobody counts thousands of groups to admit a claim of one.
#[derive(Clone, Default)]
pub struct Groups {
    all: OrdMap<GroupId, Arc<GroupState>>,
    /// Of all but `lent`.
    sums: Arc<Sums>,
    /// The group that was last given out to be changed.
    lent: Option<GroupId>,
}

/// What the limits of the cluster are about.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sums {
    /// Instances that exist or are pending, and are not terminating: with incoming ones.
    pub(super) present: usize,
    /// Groups by the plugin that makes their members.
    pub(super) groups: Counts,
    /// Open intents by their plugin.
    pub(super) open: Counts,
    /// Members by the flavor of their group.
    pub(super) ready: Counts,
    pub(super) unhealthy: Counts,
}

/// None of them is 0.
type Counts = BTreeMap<PluginName, usize>;

impl Sums {
    /// Adds a group, or takes it away.
    fn count(&mut self, group: &GroupState, with: fn(usize, usize) -> usize) {
        let count = |counts: &mut Counts, plugin: &PluginName, many: usize| {
            match with(counts.get(plugin).copied().unwrap_or(0), many) {
                0 => counts.remove(plugin),
                sum => counts.insert(plugin.clone(), sum),
            };
        };
        let target = &group.template().template;
        self.present = with(self.present, group.roster.incarnations());
        count(&mut self.groups, &target.instance.plugin, 1);
        count(&mut self.ready, &target.flavor.plugin, group.roster.ready());
        count(&mut self.unhealthy, &target.flavor.plugin, group.roster.unhealthy());
        if group.templates.len() == 1 {
            return count(&mut self.open, &target.instance.plugin, group.intents.len());
        }
        // What is left at another plugin is that one's.
        for open in group.intents.values() {
            count(&mut self.open, group.plugin_of(open.task.template()), 1);
        }
    }
}

impl Groups {
    pub fn get_mut(&mut self, id: &GroupId) -> Option<&mut Arc<GroupState>> {
        self.lend(id);
        self.all.get_mut(id)
    }

    pub fn insert(&mut self, id: GroupId, group: Arc<GroupState>) {
        self.lend(&id);
        self.all.insert(id, group);
    }

    pub fn remove(&mut self, id: &GroupId) {
        self.lend(id);
        self.all.remove(id);
    }

    /// The groups that were declared, changed or removed since an earlier version, in a time that goes with their number.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a GroupId> {
        before.all.diff(&self.all).map(|change| match change {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => id,
        })
    }

    pub(super) fn sums(&self) -> Sums {
        let mut sums = (*self.sums).clone();
        if let Some(lent) = self.lent.as_ref().and_then(|id| self.all.get(id)) {
            sums.count(lent, usize::saturating_add);
        }
        sums
    }

    /// The same by counting every group, which must come to the same.
    pub(super) fn counted(&self) -> Sums {
        let mut sums = Sums::default();
        self.all.values().for_each(|it| sums.count(it, usize::saturating_add));
        sums
    }

    fn lend(&mut self, id: &GroupId) {
        if self.lent.as_ref() == Some(id) {
            return;
        }
        let mut sums = self.sums();
        if let Some(group) = self.all.get(id) {
            sums.count(group, usize::saturating_sub);
        }
        (self.sums, self.lent) = (Arc::new(sums), Some(id.clone()));
    }
}

impl Deref for Groups {
    type Target = OrdMap<GroupId, Arc<GroupState>>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.all.fmt(f)
    }
}
