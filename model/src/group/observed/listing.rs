//! The listing of one plugin, and what is remembered of its recent listings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;

use super::backoff::Trouble;
use super::compared::changes;
use super::compressed::Compressed;
use crate::ids::{GroupId, InstanceId, LogIndex, LogicalId, PluginName};
use crate::limits::MANY_GONE;
use crate::part::Opaque;
use crate::plugin::Guarantees;
use crate::tags::{self, Packed, Tags};
use crate::time::Timestamp;

/// One instance as its plugin describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description<T = Tags, P = Opaque, S = InstanceState> {
    pub id: InstanceId,
    pub logical_id: Option<LogicalId>,
    pub tags: T,
    pub properties: Option<P>,
    /// Whether it runs, when its plugin says so.
    pub state: Option<S>,
}

/// A description as a listing keeps it.
pub type Item = Description<Packed, Compressed, Arc<InstanceState>>;

/// The instances of a listing. One that is made by changing the one before shares the rest with it, and all work on it goes
/// with the size of the change.
pub type Items = OrdMap<InstanceId, Arc<Item>>;

impl Description {
    /// As a listing keeps it.
    pub fn pack(&self) -> Arc<Item> {
        self.pack_like(None)
    }

    /// The same in less memory, if `other` is much like it.
    pub fn pack_like(&self, other: Option<&Item>) -> Arc<Item> {
        let properties = |it| Compressed::of(it, other.and_then(|it| it.properties.as_ref()));
        let state = |state: &InstanceState| {
            let same = other.and_then(|it| it.state.as_ref()).filter(|it| ***it == *state);
            same.cloned().unwrap_or_else(|| Arc::new(state.clone()))
        };
        Arc::new(Item {
            id: self.id.clone(),
            logical_id: self.logical_id.clone(),
            tags: Packed::of(&self.tags, other.map(|it| &it.tags)),
            properties: self.properties.as_ref().map(properties),
            state: self.state.as_ref().map(state),
        })
    }

    /// These as a listing has them. Of several with one id, the last holds.
    pub fn listed(all: impl IntoIterator<Item = impl std::borrow::Borrow<Self>>) -> Items {
        all.into_iter().map(|it| (it.borrow().id.clone(), it.borrow().pack())).collect()
    }
}

impl Item {
    pub fn unpack(&self) -> Description {
        Description {
            id: self.id.clone(),
            logical_id: self.logical_id.clone(),
            tags: self.tags.unpack(),
            properties: self.properties.as_ref().map(Compressed::text),
            state: self.state.as_deref().cloned(),
        }
    }

    /// The group that it is tagged with.
    fn group(&self) -> Option<GroupId> {
        self.tags.get(tags::GROUP).map(GroupId::new)
    }

    /// Its plugin knows that it is there, and nothing else about it.
    pub fn is_unreadable(&self) -> bool {
        self.tags.is_empty() && self.state.as_ref().is_some_and(|it| it.status == RunStatus::Unknown)
    }
}

/// Whether an instance runs, as its plugin says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceState {
    pub status: RunStatus,
    /// What ran in it has ended, however, and can be started again. One that is stopped always can.
    pub ended: bool,
    /// The exit code of what ran in it, once that has ended.
    pub exit_code: Option<i64>,
    /// Since when, by the plugin's clock: for people only.
    pub since: Option<Timestamp>,
    /// Why, when the plugin says; may be empty.
    pub message: String,
}

impl InstanceState {
    /// Whether starting it is of any use.
    pub fn can_be_started(&self) -> bool {
        self.status == RunStatus::Stopped || self.status == RunStatus::Failed && self.ended
    }
}

impl fmt::Display for InstanceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.status {
            RunStatus::Running => "is running",
            RunStatus::Starting => "is starting",
            RunStatus::Stopped => "is stopped",
            RunStatus::Paused => "is paused",
            RunStatus::Failed => "has failed",
            RunStatus::Unknown => "is in an unknown state",
        })?;
        if let Some(code) = self.exit_code.filter(|code| !self.message.contains(&code.to_string())) {
            write!(f, " with exit code {code}")?;
        }
        if self.message.is_empty() { Ok(()) } else { write!(f, ": {}", self.message) }
    }
}

/// The states of instances, which providers call by many names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunStatus {
    Running,
    /// It is being made or started, and has not failed.
    Starting,
    /// It was stopped or has ended without an error, and can be started.
    Stopped,
    Paused,
    /// It ended with an error, restarts again and again, or cannot be read.
    Failed,
    /// Its plugin does not know.
    Unknown,
}

impl RunStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            RunStatus::Running => "Running",
            RunStatus::Starting => "Starting",
            RunStatus::Stopped => "Stopped",
            RunStatus::Paused => "Paused",
            RunStatus::Failed => "Failed",
            RunStatus::Unknown => "Unknown",
        }
    }
}

/// Every instance that one plugin listed at one time. An error is not a listing.
#[derive(Debug, Clone)]
pub struct Listing {
    pub items: Items,
    /// When the call of the plugin began.
    pub taken_at: Timestamp,
    /// When the first listing began since which no listing has failed.
    pub unbroken_since: Timestamp,
    /// How many instances fewer it has than the largest of the recent listings.
    pub shrunk_by: usize,
    /// The last log entry that was applied when the call began: of later entries this listing proves
    /// nothing.
    pub after: LogIndex,
    pub guarantees: Guarantees,
    /// Instances of which the plugin itself said that they are gone, and which it does not list.
    pub said_gone: BTreeSet<InstanceId>,
    /// Whether something is listed whose tags cannot be read: it may be anything.
    pub has_unreadable: bool,
    /// The zones (choices of a selector) that could not be listed. The listing proves nothing about their instances.
    pub unreachable: BTreeMap<PluginName, Trouble>,
    /// The items by the group that they are tagged with.
    pub(super) by_group: OrdMap<GroupId, Items>,
}

impl Listing {
    /// Records the zones that could not be listed, each with its error. An outage that `before` already had keeps its start time.
    pub fn set_unreachable(&mut self, errors: BTreeMap<PluginName, String>, before: Option<&Listing>) {
        let since = |zone: &PluginName| before?.unreachable.get(zone).map(|it| it.since);
        let trouble = |(zone, message)| {
            let since = since(&zone).unwrap_or(self.taken_at);
            (zone, Trouble::new(since, message))
        };
        self.unreachable = errors.into_iter().map(trouble).collect();
    }
}

/// The recent listings of one plugin, with which the next one is compared.
#[derive(Debug, Default)]
pub struct ListingHistory {
    unbroken_since: Option<Timestamp>,
    /// When each of the recent listings began, and how many instances it had.
    recent: Vec<(Timestamp, usize)>,
    /// The latest listing, the same by groups, and how many of its items cannot be read.
    items: Items,
    by_group: OrdMap<GroupId, Items>,
    unreadable: usize,
}

impl ListingHistory {
    /// The plugin listed these instances, in a call that began at `taken_at`, when the log was applied up to
    /// `after`.
    pub fn showed(
        &mut self,
        items: Items,
        guarantees: Guarantees,
        taken_at: Timestamp,
        after: LogIndex,
    ) -> Listing {
        self.sort(&items);
        let total = items.len();
        // Twice the time for which members must be missing, so that the comparison lasts longer than that.
        self.recent.retain(|(at, _)| taken_at.since(*at).0 <= 2 * MANY_GONE.0);
        let largest = self.recent.iter().map(|(_, total)| *total).max().unwrap_or(0);
        self.recent.push((taken_at, total));
        let unbroken_since = *self.unbroken_since.get_or_insert(taken_at);
        Listing {
            has_unreadable: self.unreadable > 0,
            by_group: self.by_group.clone(),
            items,
            taken_at,
            unbroken_since,
            shrunk_by: largest.saturating_sub(total),
            after,
            guarantees,
            said_gone: BTreeSet::new(),
            unreachable: BTreeMap::new(),
        }
    }

    /// Sorts what has changed into its groups.
    fn sort(&mut self, items: &Items) {
        let before = std::mem::replace(&mut self.items, items.clone());
        for (id, old, new) in changes(&before, items) {
            self.unreadable += usize::from(new.is_some_and(|it| it.is_unreadable()));
            self.unreadable -= usize::from(old.is_some_and(|it| it.is_unreadable()));
            if let Some(group) = old.and_then(|it| it.group())
                && let Some(tagged) = self.by_group.get_mut(&group)
            {
                tagged.remove(id);
                if tagged.is_empty() {
                    self.by_group.remove(&group);
                }
            }
            if let Some((new, group)) = new.and_then(|it| Some((it, it.group()?))) {
                self.by_group.entry(group).or_default().insert(id.clone(), new.clone());
            }
        }
    }

    /// A call to list the instances failed.
    pub fn failed(&mut self) {
        self.unbroken_since = None;
    }
}
