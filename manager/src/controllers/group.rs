//! Reconciles one group in a loop: observe, plan, claim, act, report.
//!
//! A wake-up only means "reconcile again". Decisions use the current state and observations, never the cause
//! of the wake-up. An empty report is not proposed.

mod backoff;
mod balancers;
mod blocked;
mod disruption;
mod holds;
mod interruptions;
mod lost;
mod outcomes;
mod perform;
mod review;
mod side_work;
mod volumes;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::answer::Admission;
use model::limits::{HEALTH_EVERY, LARGEST_BATCH};
use model::observed::{HealthSample, Observed, Refusals, Scope, View};
use model::plan::Wait;
use model::remediation::Effect;
use model::report::{Fact, Report};
use model::spec::HealthGate;
use model::state::{Lifecycle, Occupied, TemplateRecord};
use model::tags::{self, Tags};
use model::{
    Actor, Answer, Change, Command, Generation, GroupId, GroupState, Health, InstanceRef, IntentId, LogId,
    LogIndex, Millis, ObjectKey, Outcome, Plan, PluginName, RequestId, Revision, Slot, State, Timestamp,
    plan,
};
use raft::Published;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::task::JoinSet;

use super::observer::Latest;
use super::shared::{Assessment, Shared};
use crate::world::{Notes, Rejection, Upkeep, World};

/// The maximal number of health checks of one group under way at once. Others may wait for them: they go on while a large
/// group is planned.
const ASKED_AT_ONCE: usize = 64;
/// Up to this many outcomes are applied to a copy of the state before planning, which saves one log entry.
const MAX_SPECULATIVE_OUTCOMES: usize = 64;
/// The first pause after a failure; it doubles with every further one, up to the last.
const FIRST_PAUSE: Millis = Millis(500);
const LAST_PAUSE: Millis = Millis::seconds(30);

/// The state of a group's regular inspections.
#[derive(Default)]
struct Inspections {
    /// The target template during the latest inspection, and when that began.
    last: Option<(Revision, Timestamp)>,
    is_running: bool,
}

/// One group's loop, in one term.
pub(super) struct Reconciler<W> {
    id: GroupId,
    shared: Arc<Shared<W>>,
    observed: Observed,
    listings: BTreeMap<PluginName, watch::Receiver<Latest>>,
    /// Outcomes that are not in the log yet.
    outcomes: Vec<(IntentId, Outcome)>,
    /// The tags that the flavor prepared, of members that no listing has shown yet.
    prepared: BTreeMap<InstanceRef, Tags>,
    /// What the events are to say beside them.
    remarks: Vec<Fact>,
    /// When an attempt for these intents ended here without a reply: until `LONGEST_CALL` is over and a
    /// listing after that lacks the instance, it may still take effect, whatever a later attempt returns.
    doubts: BTreeMap<IntentId, Timestamp>,
    /// How many machines in a row have failed in each slot while the provider created them.
    late_failures: BTreeMap<model::Slot, u32>,
    /// Instances whose end is refused again and again.
    refused: BTreeMap<InstanceRef, Refusals>,
    /// How often each instance without a slot failed in a row.
    strays: BTreeMap<InstanceRef, u32>,
    asked_at: BTreeMap<InstanceRef, Timestamp>,
    asking: BTreeSet<InstanceRef>,
    /// As many as are asked at once.
    asks: Arc<Semaphore>,
    tending: BTreeSet<InstanceRef>,
    /// Members that were started, and when: an older listing still shows them as stopped.
    started: BTreeMap<InstanceRef, Timestamp>,
    /// Members whose failure this leader has told.
    failed: BTreeSet<InstanceRef>,
    /// When the interruption of a member was last proposed.
    interruptions: BTreeMap<InstanceRef, Timestamp>,
    /// The flavors and last descriptions of members that are missing from the listings.
    last_seen: BTreeMap<InstanceRef, (model::Part, model::Description)>,
    /// When a slot has had too many machines with a blocked address.
    always_blocked: BTreeMap<Slot, Timestamp>,
    reviews: Reviews,
    inspections: Inspections,
    comparing: BTreeSet<(Revision, Revision)>,
    /// Members whose flavor has brought them to this template, and has still to call them healthy.
    brought: BTreeMap<InstanceRef, Revision>,
    /// The member whose agent has downloaded its update, so that it leaves its load balancers.
    prepared_update: Option<InstanceRef>,
    /// The revision that the plugins were asked about last, and when.
    validated: (Revision, Timestamp),
    /// When the present round of asking everybody at rest began.
    round_began: Timestamp,
    /// A round whose checks have not all been answered: when it began, and when its last check was sent.
    unanswered_round: Option<(Timestamp, Timestamp)>,
    tasks: JoinSet<()>,
    /// Its group has changed.
    changed: Arc<Notify>,
    completion: mpsc::UnboundedSender<Completion>,
    inbox: mpsc::UnboundedReceiver<Completion>,
}

/// The state of the flavor's reviews of the group.
#[derive(Default)]
struct Reviews {
    /// The template that the latest review was about, and when that review ended.
    last: Option<(Revision, Timestamp)>,
    is_running: bool,
    has_no_scope: bool,
    awaits_add_ons: bool,
    stage: String,
    /// The stage changed in the latest review. A call that was under way may still be refused for the old stage.
    stage_is_new: bool,
    /// The hold comes from the cluster's services, and not from a review.
    is_held_for_service: bool,
}

/// Which one of a slot it is, and of which template.
type Holder = (Generation, Revision);

fn holder(it: &Occupied) -> Holder {
    (it.generation, it.template)
}

/// How far an update with a drain has come.
enum Progress {
    /// The text says what is awaited.
    Pending(String),
    /// The agent has downloaded the update, and the member has to leave its load balancers.
    Prepared,
    /// The member has its earlier components, and may have work. The text says why the update has failed, if it has.
    Undone(String),
    /// The member has the new components, and must still pass a health check.
    Installed,
    /// The member has the new components, and no health check is awaited.
    Finished,
}

/// The result of a call. There are no more of them than calls, whose number is limited.
enum Completion {
    Performed(IntentId, Outcome, Arc<Notes>),
    /// How an instance is, and what held its slot when that was asked.
    Health(InstanceRef, Option<Holder>, crate::world::Verdict),
    Tended(InstanceRef, Revision, Upkeep, Result<(), String>),
    /// How far the member's update to this template has come, for which it is drained.
    Disrupted(InstanceRef, Revision, Result<Progress, String>),
    /// How members of the first template get the second one.
    Compared(Revision, Revision, Result<Effect, String>),
    Validated(model::Revision, Vec<Rejection>),
    /// The review of the group with this target template.
    Reviewed(Revision, Result<Option<spi::Review>, String>),
    /// The flavors were asked for the members' volumes.
    Inspected(Result<(), String>),
}

impl<W: World> Reconciler<W> {
    pub(super) fn new(id: GroupId, shared: Arc<Shared<W>>, changed: Arc<Notify>) -> Self {
        let (completion, inbox) = mpsc::unbounded_channel();
        // Calls of earlier leaders, and of a reconciler that panicked, began before this.
        let leading_since = shared.clock.now();
        let state = shared.replica.published().state.clone();
        let patrolled_at = last_patrol(&state, &id, leading_since);
        // The previous leader may have known that these no longer answer. Only as many are awaited as can be checked at once.
        let abandoned = state.group(&id).into_iter().flat_map(|it| it.abandoned_members());
        let unchecked = abandoned.take(ASKED_AT_ONCE).cloned().collect();
        Self {
            id,
            shared,
            observed: Observed { leading_since, patrolled_at, unchecked, ..Observed::default() },
            listings: BTreeMap::new(),
            outcomes: Vec::new(),
            prepared: BTreeMap::new(),
            remarks: Vec::new(),
            doubts: BTreeMap::new(),
            late_failures: BTreeMap::new(),
            refused: BTreeMap::new(),
            strays: BTreeMap::new(),
            asked_at: BTreeMap::new(),
            asking: BTreeSet::new(),
            asks: Arc::new(Semaphore::new(ASKED_AT_ONCE)),
            tending: BTreeSet::new(),
            started: BTreeMap::new(),
            failed: BTreeSet::new(),
            interruptions: BTreeMap::new(),
            last_seen: BTreeMap::new(),
            always_blocked: BTreeMap::new(),
            reviews: Reviews::default(),
            inspections: Default::default(),
            comparing: BTreeSet::new(),
            brought: BTreeMap::new(),
            prepared_update: None,
            validated: (Revision(0), Timestamp(0)),
            round_began: Timestamp(0),
            unanswered_round: None,
            tasks: JoinSet::new(),
            changed,
            completion,
            inbox,
        }
    }

    /// Runs until the group is gone.
    pub(super) async fn run(mut self) {
        loop {
            self.gather().await;
            let published = self.shared.replica.published();
            let Some(group) = published.state.group(&self.id).cloned() else { break };
            self.take_completions(&group);
            let now = self.shared.clock.now();
            self.refresh(&published, &group, now);
            self.report_lost(&group);
            let next_review = self.review(&group, now);
            self.hold_for_stranded_service(&published.state, &group);
            let next_inspection = self.inspect_volumes(&group, now);
            if self.record_interruptions(&published.state, &group, now).await {
                continue;
            }
            // As many as an entry may carry; the others come next.
            let outcomes: Vec<_> = self.outcomes.drain(..self.outcomes.len().min(LARGEST_BATCH)).collect();
            let (recorded, group) = (group.clone(), self.with_outcomes(&published, group, &outcomes, now));
            let plan = plan(&group, &self.observed, now);
            if plan.waits.iter().any(|it| matches!(it, Wait::Turn { .. })) {
                self.observed.held_at = now;
            }
            self.start_side_work(&plan, &group, now);
            let remarks = self.remarks.drain(..self.remarks.len().min(LARGEST_BATCH));
            let mut report =
                plan.report(&self.id, (group.revision, group.target), self.shared.term, outcomes);
            report.facts.splice(0..0, remarks);
            let (wake_at, waits) = (
                plan.wake_at.into_iter().chain(next_review).chain(next_inspection).min(),
                !plan.waits.is_empty(),
            );
            self.tell_observers(&group, &plan);
            let assessment = Assessment::new(group.clone(), self.observed.clone(), plan);
            self.shared.assessments.put(&self.id, published.state.owners.get(&self.id), assessment);
            if report.is_empty() {
                self.wait(&recorded, wake_at, waits, now).await;
            } else if !self.write(report, &recorded, now).await {
                // Without a majority nothing is written; proposing again at once would not help.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        self.keep_listings(&BTreeSet::new());
    }

    /// Leaves all plugins but these.
    fn keep_listings(&mut self, needed: &BTreeSet<PluginName>) {
        let left: Vec<_> = self.listings.keys().filter(|it| !needed.contains(*it)).cloned().collect();
        for (plugin, listings) in left.iter().filter_map(|it| self.listings.remove_entry(it)) {
            self.shared.observers.leave(&plugin, &self.id, listings);
        }
    }

    /// The group as it is when these outcomes are in the log: what follows from them is in the same entry, which says them
    /// first.
    fn with_outcomes(
        &self,
        published: &Published,
        group: Arc<GroupState>,
        outcomes: &[(IntentId, Outcome)],
        now: Timestamp,
    ) -> Arc<GroupState> {
        let out_of_sight = self.remarks.iter().find(|it| **it == Fact::OutOfSight).cloned();
        if outcomes.is_empty() && out_of_sight.is_none() || outcomes.len() > MAX_SPECULATIVE_OUTCOMES {
            return group;
        }
        let facts = outcomes.iter().map(|(id, outcome)| Fact::Outcome(*id, outcome.clone()));
        let facts = facts.chain(out_of_sight);
        let report =
            Report::new(ObjectKey::group(&self.id), group.revision, self.shared.term).with_facts(facts);
        let log = LogId { term: self.shared.term, index: LogIndex(published.index.0 + 1) };
        let mut state = (*published.state).clone();
        state.apply(log, &self.command(Change::Report(report), now));
        state.group(&self.id).cloned().unwrap_or(group)
    }

    /// The views that are newer than those at hand, for every plugin the group has members with.
    fn refresh(&mut self, published: &Published, group: &GroupState, now: Timestamp) {
        let mut needed: BTreeSet<PluginName> =
            group.templates.values().map(|known| known.template.instance.plugin.clone()).collect();
        needed.extend(group.terminating_strays.iter().map(|it| it.plugin.clone()));
        self.keep_listings(&needed);
        self.observed.views.retain(|plugin, _| needed.contains(plugin));
        self.observed.troubles.retain(|plugin, _| needed.contains(plugin));
        self.observed.bounds = published.state.bounds(published.index, &self.id);
        if published.state.is_founding() {
            self.observed.founding_at = now;
        }
        if self.validated.0 != group.revision {
            // Whoever declared it has asked the plugins, unless it waits for them.
            let waits = group.awaits_validation();
            self.validated = (group.revision, if waits { Timestamp(0) } else { now });
            self.observed.unaccepted.clear();
            self.observed.is_rejected = false;
            self.observed.awaited_resource = None;
        }
        let me = published.state.managers.get(&self.shared.replica.identity().node);
        self.observed.leader_on = me
            .and_then(|it| it.instance.as_ref())
            .and_then(|machine| group.roster.with_id(&machine.id).find(|it| machine.may_be(it)).cloned());
        // What failed in a slot that is no longer wanted says nothing of the next one with its number.
        let is_full = !self.observed.backoff.is_empty() && group.staying() >= group.desired();
        self.observed.backoff.retain(|slot, _| {
            let is_held = group.roster.get(slot).is_some_and(|member| !member.is_free());
            is_held || !is_full && group.wants(slot)
        });
        self.observed.in_place.retain(|(_, to), _| *to == group.target);
        self.observed.failed_updates.retain(|member, _| group.care.mark(member).is_updating());
        self.observed.not_compared.retain(|(_, to), _| *to == group.target);
        let is_updating = |it: &InstanceRef| group.care.mark(it).is_updating();
        self.observed.update_called.retain(|it, _| is_updating(it));
        self.brought.retain(|it, _| is_updating(it) && !group.is_update_superseded(it, now));
        self.prepared_update.take_if(|it| !is_updating(it));
        self.observed.restarting.take_if(|it| {
            !self.tending.contains(it) && !self.remarks.contains(&Fact::Restarted { instance: it.clone() })
        });
        self.refresh_traffic(&published.state, group);
        // Until its report is written, the state may call it ready.
        if self.remarks.is_empty() {
            self.failed.retain(|it| group.occupied(it).is_some_and(|it| !it.is_ready()));
        }
        self.observed.held_off.retain(|_, backoff| now < backoff.until + LAST_PAUSE);
        self.strays.retain(|instance, _| self.observed.held_off.contains_key(instance));
        self.refused.retain(|_, refused| now < refused.last + LAST_PAUSE + LAST_PAUSE);
        self.observed.conflicts.retain(|instance, _| group.occupied(instance).is_some());
        self.observed.impaired.retain(|instance, _| group.occupied(instance).is_some());
        self.observed.unprepared.retain(|slot| self.observed.backoff.contains_key(slot));
        let State { cluster: Some(cluster), lineages, .. } = &*published.state else { return };
        let mut has_looked = false;
        for plugin in needed {
            let fresh = !self.listings.contains_key(&plugin);
            let listing =
                self.listings.entry(plugin.clone()).or_insert_with(|| self.shared.observers.watch(&plugin));
            if !fresh && !listing.has_changed().unwrap_or(false) {
                continue;
            }
            let latest = listing.borrow_and_update().clone();
            match latest.trouble {
                Some(trouble) => drop(self.observed.troubles.insert(plugin.clone(), trouble)),
                None => drop(self.observed.troubles.remove(&plugin)),
            }
            if let Some(listing) = latest.listing {
                let known = self.observed.views.get(&plugin);
                if known.is_none() && !group.inherited.is_empty() && listing.after < group.list_from {
                    // Its tags are from before the rename or the import.
                    self.shared.observers.poke(&plugin);
                } else if known
                    .is_none_or(|view| (view.taken_at, view.after) != (listing.taken_at, listing.after))
                {
                    let scope =
                        Scope { cluster, lineages, group: &self.id, plugin: &plugin, roster: &group.roster };
                    let mut view =
                        known.map_or_else(|| View::of(&listing, scope), |it| it.next(&listing, scope));
                    view.guarantees = published.state.guarantees(&plugin, view.guarantees);
                    if plugin == *group.plugin_of(group.target) {
                        let is_gone = group.is_restored
                            && view.seen.is_empty()
                            && group.members().any(|it| it.plugin == plugin);
                        self.observed.newer_group = is_gone
                            .then(|| listing.instance_of_newer_group(&published.state.groups, scope))
                            .flatten();
                    }
                    let before = known.cloned();
                    model::plan::see(&mut self.observed, &plugin, Arc::new(view), group);
                    before.into_iter().for_each(|it| self.remember_missing(&plugin, &it, group));
                    has_looked = true;
                }
            }
        }
        let Observed { views, troubles, .. } = &self.observed;
        let mut plugins = group.roster.templates().map(|it| group.plugin_of(it));
        self.observed.awaited_listing =
            plugins.find(|it| !views.contains_key(*it) && !troubles.contains_key(*it)).cloned();
        for (plugin, view) in &mut self.observed.views {
            view.follow(plugin, &group.roster);
        }
        self.refresh_departures(&published.state, group);
        let Observed { unchecked, health, .. } = &mut self.observed;
        unchecked.retain(|it| !health.contains_key(it));
        // Samples of ready members are dropped, so that a large group costs little. A member of an abandoned template keeps the
        // answer `Unknown`, because a rollout must not rely on that member.
        let made = self.unreported();
        let flap_memory = group.spec.healing.flap_memory();
        let worth_keeping = |id: &InstanceRef, sample: &HealthSample| {
            group.occupied(id).map_or_else(
                || made.contains(&id.id) || group.volumes.set_aside.contains_key(id),
                |it| {
                    // An old member's is kept until it may be asked again.
                    let is_recent = || self.asked_at.get(id).is_some_and(|at| now.since(*at) < HEALTH_EVERY);
                    !it.is_ready()
                        || sample.health == Health::Unhealthy
                        || sample.has_recent_failures(flap_memory, now)
                        || is_watched(group, it)
                        || it.template != group.target && is_recent()
                        || sample.health == Health::Unknown && !group.creates_from(it.template)
                },
            )
        };
        // The answers about a member in an unreachable zone say more about the outage than about the member.
        let views = &self.observed.views;
        let is_reachable =
            |id: &InstanceRef| views.get(&id.plugin).is_none_or(|it| it.zone_trouble(&id.id).is_none());
        self.observed.health.retain(|id, sample| worth_keeping(id, sample) && is_reachable(id));
        self.asked_at.retain(|id, _| self.observed.health.contains_key(id) || self.asking.contains(id));
        if has_looked {
            self.forget_prepared(group);
        }
        self.observed.unsure.retain(|id, _| group.intents.contains_key(id));
        self.observed.unsettled.retain(|id, _| group.intents.contains_key(id));
        self.observed.failed_creations.retain(|at| *at >= group.rollout.since);
        self.late_failures.retain(|slot, _| {
            self.observed.backoff.get(slot).is_some_and(|it| group.creates_from(it.template))
        });
        self.doubts.retain(|id, _| group.intents.contains_key(id));
        let unreported: BTreeSet<IntentId> = self.outcomes.iter().map(|(id, _)| *id).collect();
        self.observed.in_flight.retain(|id| group.intents.contains_key(id) || unreported.contains(id));
    }

    fn tell_observers(&self, group: &GroupState, plan: &Plan) {
        let wants_look = plan.waits.iter().any(|wait| {
            use Wait::{Listing, Missing, Settling};
            matches!(wait, Listing { .. } | Settling { .. } | Missing { .. })
        });
        let awaits_tags = self.observed.awaited_listing.is_some() && !group.inherited.is_empty();
        for plugin in self.listings.keys() {
            self.shared.observers.moving(
                plugin,
                &self.id,
                !plan.is_at_rest() || !group.intents.is_empty() || awaits_tags,
            );
            if wants_look || plan.needs_listing.contains(plugin) {
                self.shared.observers.poke(plugin);
            }
            if plan.needs_listing.contains(plugin) && plan.actions.is_empty() && group.intents.is_empty() {
                self.shared.observers.block(plugin, &self.id);
            }
        }
    }

    /// A member as its flavor is asked about it: as it is listed, or with what we gave it until it is.
    fn described(
        &self,
        group: &GroupState,
        known: &TemplateRecord,
        slot: &Slot,
        instance: &InstanceRef,
    ) -> Arc<model::Description> {
        if let Some(seen) = self.seen(instance) {
            return seen;
        }
        let generation = group.occupied(instance).map_or(Generation(0), |it| it.generation);
        let mut tags = tags::of_slot(slot, generation);
        tags.insert(tags::GROUP.to_owned(), self.id.to_string());
        tags.insert(tags::CONFIG_HASH.to_owned(), known.hash.clone());
        tags.extend(self.prepared.get(instance).cloned().unwrap_or_default());
        let logical_id = slot.logical_id().cloned();
        Arc::new(model::Description {
            id: instance.id.clone(),
            logical_id,
            tags,
            properties: None,
            state: None,
        })
    }

    fn seen(&self, instance: &InstanceRef) -> Option<Arc<model::Description>> {
        self.observed.seen(instance).map(|seen| Arc::new(seen.description.unpack()))
    }

    fn command(&self, change: Change, at: Timestamp) -> Command {
        Command { id: RequestId(raft::unique()), by: Actor("leader".into()), at, change }
    }

    /// Writes the report and starts what was admitted. False when it could not be written.
    async fn write(&mut self, report: Report, before: &GroupState, now: Timestamp) -> bool {
        let reported: Vec<(IntentId, Outcome)> =
            report.outcomes().map(|(id, outcome)| (id, outcome.clone())).collect();
        let (repeats, claims) = (report.repeats.clone(), report.claims.clone());
        let is_remark = |fact: &&Fact| {
            matches!(
                fact,
                Fact::NotDrained { .. }
                    | Fact::Failed { .. }
                    | Fact::Started { .. }
                    | Fact::Restarted { .. }
                    | Fact::DrainingForRestart { .. }
                    | Fact::Drained { .. }
                    | Fact::Activated { .. }
                    | Fact::Updated { .. }
                    | Fact::UpdateUndone { .. }
                    | Fact::OutOfSight
            )
        };
        let remarks: Vec<Fact> = report.facts.iter().filter(is_remark).cloned().collect();
        let command = self.command(Change::Report(report), now);
        match self.shared.replica.propose(&command, Some(self.shared.term)).await {
            Ok(Answer::Admitted(admissions)) => {
                for (id, _) in &reported {
                    self.observed.in_flight.remove(id);
                    self.observed.unsure.remove(id);
                }
                let published = self.shared.replica.published();
                let Some(group) = published.state.group(&self.id).cloned() else { return true };
                for (claim, admission) in claims.iter().zip(admissions) {
                    match admission {
                        Admission::Granted(id) => self.perform(&published, &group, id),
                        Admission::Denied(why) => self.on_denial(&group, claim, why, now),
                    }
                }
                // If the group was paused meanwhile, no attempt is repeated.
                let attempt =
                    |group: &GroupState, id: IntentId| group.intents.get(&id).map(|open| open.attempt);
                for id in repeats {
                    if attempt(&group, id) > attempt(before, id) {
                        self.perform(&published, &group, id);
                    }
                }
                true
            }
            Ok(other) => {
                tracing::error!(group = %self.id, ?other, "unexpected response to a report (a bug)");
                false
            }
            Err(error) => {
                if let raft::Error::TooLarge { .. } | raft::Error::LevelTooLow { .. } = error {
                    tracing::error!(
                        group = %self.id, %error,
                        "the Raft log cannot take the group's progress report (a bug)"
                    );
                }
                tracing::debug!(
                    group = %self.id, %error,
                    "cannot write the group's progress report to the Raft log; retrying"
                );
                // Nobody minds to read twice that it was destroyed without its drain, or started.
                self.remarks.extend(remarks);
                // It may have been written all the same. Reporting an outcome twice is harmless: an intent
                // that is closed already is left as it is.
                self.outcomes.extend(reported);
                false
            }
        }
    }
}

/// When the members of a group count as having been asked how they are, for a loop that begins now. A new leader asks a few
/// groups at once, and thousands in the course of their period: whoever needs an answer does not wait behind them.
fn last_patrol(state: &State, id: &GroupId, now: Timestamp) -> Timestamp {
    let Some(group) = state.group(id).filter(|_| state.groups.len() > ASKED_AT_ONCE) else {
        return Timestamp(0);
    };
    let period = group.spec.healing.asked_every(state.groups.len());
    now - period + Millis(raft::between(0, period.0))
}

/// Whether the member's health sample is kept although it is healthy: a rollout needs its history, or it hosts a manager.
fn is_watched(group: &GroupState, member: &Occupied) -> bool {
    let rolls = !group.phase.is_complete() && group.lifecycle == Lifecycle::Managed;
    let needs_history = group.spec.updating.gate != HealthGate::Once
        || group.care.mark(&member.instance).is_updating()
        || member.template == group.target && group.observes_new_members();
    rolls && needs_history || group.template_of(member.template).template.makes_managers()
}
