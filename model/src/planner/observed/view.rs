//! The instances of one group among what a plugin lists, with their tags understood.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::backoff::Trouble;
use super::compared::{Compared, changes};
use super::listing::Listing;
use super::{InstanceState, Item, Items, RunStatus};
use crate::failpoints::{Protection, is_left_out};
use crate::group::spec::Allocation;
use crate::ids::{ClusterId, GroupId, InstanceId, IntentId, LogIndex, LogicalId, OF_CHOICE, PluginName};
use crate::lineage::Lineages;
use crate::plugin::Guarantees;
use crate::state::{GroupState, Groups, Roster};
use crate::tags;
use crate::time::Timestamp;

/// The instances of one group among one plugin's listing.
#[derive(Debug, Clone, Default)]
pub struct View {
    pub taken_at: Timestamp,
    pub unbroken_since: Timestamp,
    pub shrunk_by: usize,
    pub after: LogIndex,
    pub guarantees: Guarantees,
    /// How many instances the plugin lists, with or without a group.
    pub total: usize,
    pub seen: OrdMap<InstanceId, Seen>,
    /// The instance that carries the token of an intent of this cluster; of several, the one with the greatest id.
    pub by_intent: OrdMap<IntentId, InstanceId>,
    /// Further instances with a token that is in `by_intent`.
    pub duplicates: BTreeSet<(IntentId, InstanceId)>,
    /// Members of the group that are listed without its tag.
    pub untagged: BTreeSet<InstanceId>,
    /// Those of them that say that they do not run.
    pub not_running: BTreeSet<InstanceId>,
    /// Instances with the tag [`tags::INTERRUPTED`].
    pub interrupted: BTreeSet<InstanceId>,
    /// Instances that their plugin lists under another logical id than the one that they were made for.
    pub misnamed: BTreeMap<InstanceId, LogicalId>,
    /// Whether something is listed whose tags cannot be read: it may be anything.
    pub has_unreadable: bool,
    /// Members of which the plugin itself said that they are gone, and which it does not list.
    pub said_gone: BTreeSet<InstanceId>,
    /// Instances with this cluster's id and an unknown token: not one of this cluster, or one of a later lineage.
    pub unknown_tokens: BTreeMap<InstanceId, String>,
    /// See [`Listing::unreachable`].
    pub unreachable: BTreeMap<PluginName, Trouble>,
    /// How many of the listed instances have an exclusive attachment.
    pub exclusive: usize,
    /// What had the group's tag, and the latest comparison with the roster: the next ones begin from these.
    pub(crate) tagged: Items,
    pub(crate) compared: Option<Compared<Seen>>,
}

/// Whose view it is. All but the roster stay the same from one view to the next.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub cluster: &'a ClusterId,
    pub lineages: &'a Lineages,
    pub group: &'a GroupId,
    pub plugin: &'a PluginName,
    pub roster: &'a Roster,
}

/// One instance of a group, with its tags understood.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    pub description: Arc<Item>,
    /// It carries this cluster's owner tag.
    pub ours: bool,
    pub(crate) intent: Option<PackedIntent>,
    /// It was created by hand to be adopted.
    pub bootstrap: bool,
    /// This cluster created it in an earlier lineage, by a log entry that was lost in the recovery: it may be the
    /// instance in use for its slot, whatever is recorded.
    pub lost: bool,
}

/// An [`IntentId`] without padding: there is one for each listed instance, in a map whose nodes are half empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PackedIntent([u8; 8], [u8; 4]);

impl From<IntentId> for PackedIntent {
    fn from(id: IntentId) -> Self {
        Self(id.index.0.to_le_bytes(), id.offset.to_le_bytes())
    }
}

impl View {
    /// The part of a plugin's listing that concerns a group: what has its tag, and its members, which are there when they are
    /// listed, whatever their tags say. A missing tag never matches.
    pub fn of(listing: &Listing, scope: Scope<'_>) -> Self {
        Self::default().next(listing, scope)
    }

    /// The same of a later listing, by what has changed since this one.
    #[must_use]
    pub fn next(&self, listing: &Listing, scope: Scope<'_>) -> Self {
        let tagged = listing.by_group.get(scope.group).cloned().unwrap_or_default();
        let mut view = View {
            taken_at: listing.taken_at,
            unbroken_since: listing.unbroken_since,
            shrunk_by: listing.shrunk_by,
            after: listing.after,
            guarantees: listing.guarantees,
            total: listing.items.len(),
            has_unreadable: listing.has_unreadable,
            said_gone: BTreeSet::new(),
            unreachable: listing.unreachable.clone(),
            tagged: tagged.clone(),
            ..self.clone()
        };
        self.untagged.iter().for_each(|id| view.remove(id));
        for (id, old, new) in changes(&self.tagged, &tagged) {
            if old.is_some() {
                view.remove(id);
            }
            if let Some(item) = new {
                view.insert(item, scope);
            }
        }
        let compared = view.compared_with(scope.plugin, scope.roster);
        for id in compared.absent.iter().map(|it| &it.id) {
            if let Some(item) = listing.items.get(id).filter(|_| !is_left_out(Protection::ListedIsThere)) {
                view.untagged.insert(id.clone());
                view.insert(item, scope);
            } else if listing.said_gone.contains(id) {
                view.said_gone.insert(id.clone());
            }
        }
        view.compared = Some(Compared::of(scope.plugin, &view.seen, scope.roster, Some(&compared)));
        view
    }

    /// Whether it shows the members of a group and nobody else, and a later listing says nothing else of them.
    pub fn is_confirmed_by(&self, listing: &Listing, group: &GroupState) -> bool {
        let agrees =
            |it: &Compared<Seen>| it.is_of(&group.roster) && it.absent.is_empty() && it.unrecorded.is_empty();
        self.after >= group.changed.max(group.list_from)
            && self.guarantees == listing.guarantees
            && self.untagged.is_empty()
            && self.unreachable.keys().eq(listing.unreachable.keys())
            && self.compared.as_ref().is_some_and(agrees)
            && listing
                .by_group
                .get(&group.spec.id)
                .map_or(self.tagged.is_empty(), |it| it.ptr_eq(&self.tagged))
    }

    /// Whether every zone was listed.
    pub fn is_complete(&self) -> bool {
        self.unreachable.is_empty()
    }

    /// The zone of an instance, and why it could not be listed, if it could not.
    pub fn zone_trouble(&self, id: &InstanceId) -> Option<(&PluginName, &Trouble)> {
        let is_in = |zone: &PluginName| {
            id.as_str().strip_prefix(zone.as_str()).is_some_and(|rest| rest.starts_with(OF_CHOICE))
        };
        self.unreachable.iter().find(|(zone, _)| is_in(zone))
    }

    /// Whether it lists the instance as running. A plugin that reports no states lists only running instances.
    pub fn shows_running(&self, id: &InstanceId) -> bool {
        let runs =
            |seen: &Seen| seen.description.state.as_ref().is_none_or(|it| it.status == RunStatus::Running);
        self.seen.get(id).is_some_and(runs)
    }

    /// Who is listed and no member, and which members of this plugin are not listed.
    pub(crate) fn compared_with(&self, plugin: &PluginName, roster: &Roster) -> Compared<Seen> {
        Compared::of(plugin, &self.seen, roster, self.compared.as_ref())
    }

    /// Keeps up with a roster. That changes no plan: it only spares the next ones what has changed until now.
    pub fn follow(self: &mut Arc<Self>, plugin: &PluginName, roster: &Roster) {
        if !self.compared.as_ref().is_some_and(|it| it.is_of(roster)) {
            let compared = self.compared_with(plugin, roster);
            Arc::make_mut(self).compared = Some(compared);
        }
    }

    fn insert(&mut self, item: &Arc<Item>, Scope { cluster, lineages, .. }: Scope<'_>) {
        let id = &item.id;
        let ours = item.tags.get(tags::OWNER) == Some(cluster.as_str());
        let token = item.tags.get(tags::INTENT).filter(|_| ours);
        let intent = token.and_then(|token| intent_of(token, cluster, lineages));
        if let Some(intent) = intent
            && let Some(other) = self.by_intent.insert(intent, id.clone())
        {
            self.by_intent.insert(intent, id.max(&other).clone());
            self.duplicates.insert((intent, id.min(&other).clone()));
        }
        let earlier = token.and_then(tags::lineage_of).is_some_and(|other| other < lineages.now);
        if ours && intent.is_none() && !earlier && !self.untagged.contains(id) {
            self.unknown_tokens.insert(id.clone(), token.unwrap_or_default().to_owned());
        }
        let seen = Seen {
            description: item.clone(),
            ours,
            intent: intent.map(Into::into),
            bootstrap: item.tags.get(tags::CONFIG_HASH) == Some(tags::BOOTSTRAP),
            lost: ours && intent.is_none() && earlier,
        };
        if seen.not_running().is_some() {
            self.not_running.insert(id.clone());
        }
        if item.tags.get(tags::INTERRUPTED).is_some() {
            self.interrupted.insert(id.clone());
        }
        if let Some(listed) = seen.is_listed_as_another() {
            self.misnamed.insert(id.clone(), listed.clone());
        }
        self.exclusive += usize::from(item.tags.has_exclusive_attachment());
        self.seen.insert(id.clone(), seen);
    }

    /// It is not listed any more.
    pub(crate) fn remove(&mut self, id: &InstanceId) {
        let Some(seen) = self.seen.remove(id) else { return };
        self.exclusive -= usize::from(seen.description.tags.has_exclusive_attachment());
        self.untagged.remove(id);
        self.not_running.remove(id);
        self.interrupted.remove(id);
        self.misnamed.remove(id);
        self.unknown_tokens.remove(id);
        let Some(intent) = seen.intent() else { return };
        let own = (intent, id.clone());
        if self.duplicates.remove(&own) {
            return;
        }
        self.by_intent.remove(&intent);
        if let Some(next) = self.duplicates.range(..own).next_back().filter(|it| it.0 == intent).cloned() {
            self.duplicates.remove(&next);
            self.by_intent.insert(intent, next.1);
        }
    }
}

impl Listing {
    /// An instance that this cluster created after its restored backup, for a group that the backup lacks.
    pub fn instance_of_newer_group(&self, groups: &Groups, scope: Scope<'_>) -> Option<InstanceId> {
        self.by_group.keys().filter(|it| !groups.contains_key(*it)).find_map(|group| {
            View::of(self, Scope { group, ..scope }).seen.into_iter().find(|it| it.1.lost).map(|it| it.0)
        })
    }
}

impl Seen {
    /// The intent that created it, when its token is from this cluster.
    pub fn intent(&self) -> Option<IntentId> {
        let PackedIntent(index, offset) = self.intent?;
        Some(IntentId { index: LogIndex(u64::from_le_bytes(index)), offset: u32::from_le_bytes(offset) })
    }

    pub fn tag(&self, name: &str) -> Option<&str> {
        self.description.tags.get(name)
    }

    /// Its state, when it says that it cannot be of use: stopped, paused, failed, or still starting.
    pub fn not_running(&self) -> Option<&InstanceState> {
        let state = self.description.state.as_deref()?;
        (!matches!(state.status, RunStatus::Running | RunStatus::Unknown)).then_some(state)
    }

    /// Whether it has the tags that this cluster gives to everything it makes for a group of this allocation. A tag may be shown later than what it is
    /// on.
    pub fn has_all_tags(&self, of: &Allocation) -> bool {
        let named = matches!(of, Allocation::LogicalIds(_)).then_some(tags::LOGICAL_ID);
        [tags::GROUP, tags::CONFIG_HASH, tags::OWNER, tags::INTENT, tags::SLOT]
            .into_iter()
            .chain(named)
            .all(|name| self.tag(name).is_some())
    }

    /// It belongs to another cluster, even if its group has the same name.
    pub fn is_another_clusters(&self) -> bool {
        !self.ours && self.tag(tags::OWNER).is_some()
    }

    /// The logical id, by itself or by its tag: on what this cluster made, by its tag first.
    pub fn logical_id(&self) -> Option<LogicalId> {
        let (listed, tagged) = (self.description.logical_id.clone(), self.tagged_id());
        let ours_first = self.ours && !is_left_out(Protection::OwnTagsFirst);
        if ours_first { tagged.or(listed) } else { listed.or(tagged) }
    }

    fn tagged_id(&self) -> Option<LogicalId> {
        self.tag(tags::LOGICAL_ID).map(LogicalId::new)
    }

    /// The logical id by which its plugin lists it, where this cluster made it for another one.
    fn is_listed_as_another(&self) -> Option<&LogicalId> {
        let tagged = self.tagged_id().filter(|_| self.ours)?;
        self.description.logical_id.as_ref().filter(|listed| **listed != tagged)
    }
}

fn intent_of(token: &str, cluster: &ClusterId, lineages: &Lineages) -> Option<IntentId> {
    let mut parts = token.strip_prefix(cluster.short())?.strip_prefix('-')?.splitn(3, '-');
    let lineage: u32 = parts.next()?.parse().ok()?;
    let id = IntentId { index: LogIndex(parts.next()?.parse().ok()?), offset: parts.next()?.parse().ok()? };
    (lineages.of(id) == lineage).then_some(id)
}
