//! What a commit would do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Code, Error, proto as pb};
use model::command::Declaration;
use model::forecast::{Step, Verb, Why, forecast};
use model::observed::{ListingHistory, Scope, View};
use model::remediation::Effect;
use model::{
    Allocation, Change, GroupId, GroupSpec, InstanceRef, Listing, LogIndex, Observed, PluginName, Revision,
    Slot, Spec, State, Timestamp,
};
use raft::{Published, Role};

use crate::lease::Lease;
use crate::service::{Service, queue};
use crate::world::World;

/// A plan takes on no further group beyond these limits.
const MAX_ACTIONS: usize = 100_000;
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);

/// The listings of one plan, so that its new groups share them. `None` is one that has failed.
pub(super) type Listings = BTreeMap<PluginName, Option<Listing>>;

impl Service {
    /// The plans of groups that `check_groups` has accepted. `written` has their specs as they were sent.
    pub(crate) async fn plan_groups(
        &self,
        published: &Published,
        (items, not_validated): (Vec<Declaration>, Vec<Option<String>>),
        written: Vec<GroupSpec>,
        asks_plugins: bool,
    ) -> Result<pb::PlanReply, Error> {
        let (mut planned, mut listings) = (Vec::new(), Listings::new());
        let size = |it: &GroupSpec| {
            it.allocation.count() + published.state.group(&it.id).map_or(0, |it| it.present())
        };
        queue::take_turn_for(items.iter().filter_map(|it| it.spec.as_group()).map(size).sum()).await?;
        let (began, mut actions) = (Instant::now(), 0);
        for ((item, why), written) in items.iter().zip(not_validated).zip(written) {
            if actions > MAX_ACTIONS || began.elapsed() > PLAN_TIMEOUT {
                return Err(Error::new(
                    Code::Invalid,
                    format!("the plan exceeds the limit of {MAX_ACTIONS} actions or {PLAN_TIMEOUT:?}"),
                )
                .remedy("plan fewer groups at a time; nothing was changed"));
            }
            let observed = self.seen(published, item, &mut listings).await?;
            let warnings = match why {
                None => self.changed_scripts(&published.state, item, &observed).await,
                Some(_) => Vec::new(),
            };
            let forecast = self.forecast(published, item, observed, asks_plugins).await;
            let mut plan = pb::Planned { not_validated: why.unwrap_or_default(), warnings, ..forecast };
            super::resolved::add_to(&mut plan, written, item, &published.state);
            actions += plan.actions.len();
            planned.push(plan);
        }
        let of = self.replica.identity();
        Ok(pb::PlanReply {
            planned,
            cluster: of.cluster.to_string(),
            lineage: of.lineage,
            fields: Vec::new(),
        })
    }

    /// The instances of a group at its provider: as they were last observed, or by a new listing when there is no
    /// reconciler for the group yet. So instances of an earlier cluster are shown before anything is done with them.
    ///
    /// `Unavailable` in the first moment of a cluster or of a leader: a plan would make again what is there.
    pub(super) async fn seen(
        &self,
        published: &Published,
        item: &Declaration,
        listings: &mut Listings,
    ) -> Result<Observed, Error> {
        let Spec::Group(spec) = &item.spec;
        let id = &spec.id;
        let state = &published.state;
        if let Some(assessment) = self.assessments.of(id) {
            return Ok(assessment.observed.clone());
        }
        let mut observed = Observed { bounds: state.bounds(published.index, id), ..Observed::default() };
        let (Role::Leader { term }, Some(cluster)) = (*self.role.borrow(), &state.cluster) else {
            return Err(Error::new(
                Code::Unavailable,
                "this manager cannot list instances yet, because it is not the leader or the cluster is still starting",
            ));
        };
        let lease = Lease::new(self.replica.clone(), term);
        let plugin = &spec.template.instance.plugin;
        let began = self.clock.now();
        if !listings.contains_key(plugin) {
            let listing = self.world.list_now(plugin, &lease).await.ok().map(|look| {
                let guarantees = state.guarantees(plugin, look.guarantees);
                let mut listing =
                    ListingHistory::default().showed(look.items, guarantees, began, published.index);
                listing.set_unreachable(look.unreachable, None);
                listing
            });
            listings.insert(plugin.clone(), listing);
        }
        // Without a reply, the plan is made without observations.
        if let Some(listing) = &listings[plugin] {
            let roster = state.group(id).map(|it| it.roster.clone()).unwrap_or_default();
            let view = View::of(
                listing,
                Scope { cluster, lineages: &state.lineages, group: id, plugin, roster: &roster },
            );
            // Whoever is there is adopted when it has been for a moment: the plan is about what comes of it.
            observed.appeared.extend(view.seen.keys().map(|it| (InstanceRef::new(plugin, it), Timestamp(0))));
            observed.views.insert(plugin.clone(), Arc::new(view));
        }
        Ok(observed)
    }

    /// What a commit would do, in InfraKit's words, when nothing is known of the instances.
    pub(crate) fn summary(&self, published: &Published, item: &Declaration) -> String {
        self.committed(published, item)
            .map_or_else(|refused| refused, |copy| summary_of(&published.state, &copy, item))
    }

    /// What a commit would do: the same state machine and the same planner, on a copy. Unless it `asks_plugins`, it assumes that
    /// no member is updated in place.
    pub(crate) async fn forecast(
        &self,
        published: &Published,
        item: &Declaration,
        observed: Observed,
        asks_plugins: bool,
    ) -> pb::Planned {
        let Spec::Group(spec) = &item.spec;
        let (id, state) = (&spec.id, &published.state);
        let mut planned = pb::Planned {
            resolved: None,
            volumes: Vec::new(),
            data_loss: state.group(id).map_or(0, |it| it.data_lost_by(spec) as u32),
            group: id.to_string(),
            summary: String::new(),
            actions: Vec::new(),
            stored_revision: state.group(id).map_or(0, |group| group.revision.0),
            refused: false,
            strays: Vec::new(),
            more_strays: 0,
            truncated: false,
            promoted_after: 0,
            takes_ms: None,
            not_validated: String::new(),
            warnings: Vec::new(),
        };
        let copy = match self.committed(published, item) {
            Ok(copy) => copy,
            Err(refused) => return pb::Planned { summary: refused, refused: true, ..planned },
        };
        planned.summary = summary_of(state, &copy, item);
        let in_place = if asks_plugins { self.in_place(&copy, id).await } else { BTreeMap::new() };
        let observed = Observed { in_place, ..observed };
        let (index, now, group) = (next(published), self.clock.now(), id.clone());
        // It may take as long as a heartbeat.
        let foretold = tokio::task::spawn_blocking(move || forecast(&copy, &group, &observed, index, now));
        let Ok(foretold) = foretold.await else {
            return pb::Planned {
                summary: "the plan cannot be computed (a bug)".into(),
                refused: true,
                ..planned
            };
        };
        planned.actions = foretold.steps.iter().map(planned_action).collect();
        if asks_plugins {
            self.name_causes(state, spec, &mut planned.actions).await;
        }
        planned.truncated = foretold.truncated;
        planned.promoted_after = foretold.promoted_after.unwrap_or_default();
        planned.takes_ms = foretold.takes.map(|it| it.0);
        planned.strays = foretold.strays.iter().take(api::MOST_STRAYS).map(ToString::to_string).collect();
        planned.more_strays = (foretold.strays.len() - planned.strays.len()) as u64;
        if state.group(id).is_none() && planned.actions.is_empty() && item.imports.is_empty() {
            planned.actions = creations(&spec.allocation);
        }
        if planned.summary == NOOP && !planned.actions.is_empty() {
            planned.summary = healing(&planned.actions);
        }
        if let Some(group) = state.group(id).filter(|it| it.paused.is_some() && !planned.actions.is_empty()) {
            planned.summary += if group.is_observed() {
                ", once Adopted.Observe is false"
            } else {
                ", when the group is resumed"
            };
        }
        planned
    }

    /// Which members change while they run: their flavor says so, and changes nothing for it.
    async fn in_place(&self, state: &State, id: &GroupId) -> BTreeMap<(Revision, Revision), Effect> {
        let mut told = BTreeMap::new();
        let Some(group) = state.group(id) else { return told };
        let new = &group.template().template.flavor;
        for (from, known) in group.templates.iter().filter(|(from, _)| group.differs_by_flavor(**from)) {
            // Of one that does not answer it is foretold that members are replaced, as they will be if it says no.
            if let Ok(can) = self.world.can_update(id, &known.template.flavor, new).await {
                told.insert((*from, group.target), can);
            }
        }
        told
    }

    /// The state after the commit; why it is refused, if it is.
    fn committed(&self, published: &Published, item: &Declaration) -> Result<State, String> {
        let change = Change::Declare { items: vec![item.clone()] };
        published
            .state
            .dry_run(published.index, self.clock.now(), change)
            .map_err(|it| format!("refused: {it}"))
    }
}

/// Where the entry of a commit would stand.
fn next(published: &Published) -> LogIndex {
    LogIndex(published.index.0 + 1)
}

fn summary_of(before: &State, after: &State, item: &Declaration) -> String {
    let Spec::Group(spec) = &item.spec;
    let outdated = after.group(&spec.id).map_or(0, |group| group.outdated().count());
    summary(before.group(&spec.id).map(|group| &*group.spec), spec, outdated)
}

const NOOP: &str = "Noop";
/// How the summary starts if the spec is unchanged and the group still has work to do.
const RESUMING: &str = "Resuming open calls";
const HEALING: &str = "No change of the spec";

/// InfraKit's words for what a commit does.
pub(crate) fn summary(before: Option<&GroupSpec>, after: &GroupSpec, outdated: usize) -> String {
    let Some(before) = before else { return format!("Managing {} instances", after.allocation.count()) };
    if before == after {
        return NOOP.to_owned();
    }
    let mut parts = Vec::new();
    let (count, size) = (before.allocation.count(), after.allocation.count());
    let (gone, new) =
        (missing(&before.allocation, &after.allocation), missing(&after.allocation, &before.allocation));
    match &after.allocation {
        Allocation::LogicalIds(_) if gone > 0 => {
            parts.push(format!("Terminating {gone} instances that are no longer in LogicalIDs"));
        }
        Allocation::Size(_) if size < count => {
            parts.push(format!("Terminating {} instances to reduce the group size to {size}", count - size));
        }
        Allocation::LogicalIds(_) | Allocation::Size(_) => {}
    }
    if outdated > 0 {
        parts.push(format!("Performing a rolling update on {} instances", outdated.min(size)));
    }
    match &after.allocation {
        Allocation::LogicalIds(_) if new > 0 => {
            parts.push(format!("Adding {new} instances for new LogicalIDs"))
        }
        Allocation::Size(_) if size > count => {
            parts.push(format!("Adding {} instances to increase the group size to {size}", size - count));
        }
        Allocation::LogicalIds(_) | Allocation::Size(_) => {}
    }
    if parts.is_empty() { NOOP.to_owned() } else { parts.join(", then ") }
}

/// How many names of the one the other does not have.
fn missing(one: &Allocation, other: &Allocation) -> usize {
    match (one, other) {
        (Allocation::LogicalIds(one), Allocation::LogicalIds(other)) => {
            let other: BTreeSet<_> = other.iter().collect();
            one.iter().filter(|it| !other.contains(it)).count()
        }
        _ => 0,
    }
}

/// What is done although the spec changes nothing: members are missing, too many, or of an older template.
fn healing(actions: &[pb::PlannedAction]) -> String {
    let verbs = [
        ("adopt", "adopting"),
        ("create", "creating"),
        ("start", "starting"),
        ("replace", "replacing"),
        ("update", "updating"),
        ("drain-update", "draining and updating"),
        ("destroy", "destroying"),
    ];
    let count = |verb: &str| actions.iter().filter(|it| it.verb == verb).count();
    let parts: Vec<String> = verbs
        .iter()
        .map(|(verb, word)| (count(verb), word))
        .filter(|(count, _)| *count > 0)
        .map(|(count, word)| format!("{word} {count}"))
        .collect();
    if parts.is_empty() { RESUMING.into() } else { format!("{HEALING}; {}", parts.join(", ")) }
}

fn planned_action(step: &Step) -> pb::PlannedAction {
    pb::PlannedAction {
        verb: step.verb.as_str().to_owned(),
        slot: step.slot.as_ref().map(Slot::to_string).unwrap_or_default(),
        instance: step.instance.as_ref().map(|it| it.id.to_string()).unwrap_or_default(),
        reason: step.why.reason().to_owned(),
        message: step.why.to_string(),
        batch: step.batch.unwrap_or_default(),
        after_ms: step.after.map(|it| it.0),
    }
}

/// What a new group does of which nothing could be observed.
fn creations(allocation: &Allocation) -> Vec<pb::PlannedAction> {
    let slots: Vec<Slot> = match allocation {
        Allocation::Size(size) => (0..*size).map(Slot::Ordinal).collect(),
        Allocation::LogicalIds(ids) => ids.iter().cloned().map(Slot::Logical).collect(),
    };
    let create = |slot| {
        let (verb, why) = (Verb::Create, Why::Missing);
        planned_action(&Step { verb, slot: Some(slot), instance: None, why, batch: None, after: None })
    };
    slots.into_iter().map(create).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::group;

    #[test]
    fn a_commit_is_foretold_in_infrakits_words() {
        let of = |size: u32| GroupSpec { allocation: Allocation::Size(size), ..group("web", 1, "v1") };
        let changed = |size: u32| GroupSpec { allocation: Allocation::Size(size), ..group("web", 1, "v2") };
        let named = |ids: &[&str]| {
            let ids = ids.iter().map(|id| (*id).into()).collect();
            GroupSpec { allocation: Allocation::LogicalIds(ids), ..group("web", 1, "v1") }
        };
        for (before, after, outdated, told) in [
            (None, of(3), 0, "Managing 3 instances"),
            (Some(of(3)), of(3), 0, "Noop"),
            // A rollout that is under way is not this commit's doing.
            (Some(of(3)), of(3), 2, "Noop"),
            (Some(of(3)), of(5), 0, "Adding 2 instances to increase the group size to 5"),
            (Some(of(3)), of(1), 0, "Terminating 2 instances to reduce the group size to 1"),
            (Some(of(3)), changed(3), 3, "Performing a rolling update on 3 instances"),
            (
                Some(of(3)),
                changed(1),
                3,
                "Terminating 2 instances to reduce the group size to 1, then Performing a rolling update on 1 \
                 instances",
            ),
            (
                Some(of(3)),
                changed(5),
                3,
                "Performing a rolling update on 3 instances, then Adding 2 instances to increase the group size to 5",
            ),
            (
                Some(named(&["a", "b"])),
                named(&["a", "c"]),
                0,
                "Terminating 1 instances that are no longer in LogicalIDs, then Adding 1 instances for new LogicalIDs",
            ),
        ] {
            assert_eq!(summary(before.as_ref(), &after, outdated), told);
        }
    }

    #[test]
    fn what_is_done_without_a_change_of_the_spec_is_no_noop() {
        let action = |verb: &str| pb::PlannedAction { verb: verb.into(), ..pb::PlannedAction::default() };
        let told = healing(&[action("destroy"), action("create"), action("create")]);
        assert_eq!(told, "No change of the spec; creating 2, destroying 1");
        assert_eq!(healing(&[action("repeat")]), "Resuming open calls");
    }

    #[test]
    fn a_new_group_is_foretold_slot_by_slot() {
        let told = |allocation| -> Vec<(String, String)> {
            creations(&allocation).into_iter().map(|it| (it.verb, it.slot)).collect()
        };
        let create = |slot: &str| ("create".to_owned(), slot.to_owned());
        assert_eq!(told(Allocation::Size(2)), [create("0"), create("1")]);
        let names = Allocation::LogicalIds(vec!["a".into(), "b".into()]);
        assert_eq!(told(names), [create("a"), create("b")]);
        assert!(told(Allocation::Size(0)).is_empty());
    }
}
