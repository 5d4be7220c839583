//! The controller of `ingress`.
//!
//! It records a route or a backend before it adds one, and changes only what it has recorded. It also holds each member that it
//! registers, which keeps the member from being destroyed until it is deregistered and drained.

mod abandoned;
mod calls;
mod group_routes;
mod handover;
mod leaving;
mod leftovers;
mod plan;
mod ports;
mod preview;
mod reach;
mod record;
mod sites;
mod sources;
mod unchecked;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use model::objects::ObjectSpec;
use model::objects::change::ReportedChanges;
use model::objects::ingress::{Ingress, claim};
use model::state::ObjectState;
use model::{InstanceRef, PluginName, State};
use spi::Backoff;
use tokio::time::Instant;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Progress, Status, counted};
use crate::world::World;
use calls::Calls;
use handover::Successor;
use plan::{Carrying, Drains, Inputs, Steps};
use reach::Hanging;
use record::{Member, Records};
use sources::Sources;
use unchecked::Unchecked;
use wanted::Wanted;

const DEFAULT_SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// The default interval grows by this for each object of the cluster, so that all together sync at most 20 times a second.
const INTERVAL_PER_OBJECT: Duration = Duration::from_millis(50);
/// While something is in progress, the interval grows from the first to the second.
const BUSY_INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

pub(super) struct IngressController {
    spec: Ingress,
    sources: Sources,
    drains: BTreeMap<PluginName, Drains>,
    carrying: Carrying,
    /// Since when each load balancer has not answered.
    failing_since: BTreeMap<PluginName, Instant>,
    hanging: Hanging,
    last: Option<LastSync>,
}

struct LastSync {
    wanted: Wanted,
    status: Status,
    next_at: Instant,
    /// The next intervals, while something is in progress.
    busy_intervals: Option<Backoff>,
}

impl IngressController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Ingress::read);
        Self {
            sources: Sources::new(&spec),
            spec,
            drains: BTreeMap::new(),
            carrying: Carrying::new(),
            failing_since: BTreeMap::new(),
            hanging: Hanging::default(),
            last: None,
        }
    }

    fn sync_interval(&self, objects: usize) -> Duration {
        let default = || DEFAULT_SYNC_INTERVAL.max(INTERVAL_PER_OBJECT * objects as u32);
        self.spec.sync_interval.map_or_else(default, |it| Duration::from_millis(it.0))
    }

    /// Notes that the load balancer has failed, and returns whether it has done so for `DrainTimeout`. After one lost reply, a backend
    /// may still be draining.
    fn is_silent(&mut self, name: &PluginName) -> bool {
        let since = self.failing_since.entry(name.clone()).or_insert_with(Instant::now);
        since.elapsed() >= Duration::from_millis(self.spec.drain_timeout.0)
    }

    async fn sync_all<W: World>(
        &mut self,
        context: &mut Context<W>,
        wanted: &Wanted,
        newer_than: Option<Instant>,
    ) -> Result<Status, String> {
        let mut status = Status::new(String::new(), wanted.notes.clone());
        let mut names: BTreeSet<PluginName> = wanted.balancers.keys().cloned().collect();
        let (before, records) = (context.object.clone(), Records::all(&context.object));
        let mut unchecked = Unchecked::of(&before, &records);
        context.write(unchecked.changes(&context.state, &before)).await?;
        names.extend(records.keys().cloned());
        let (mut not_serving, mut silent) = (BTreeSet::new(), BTreeSet::new());
        let (mut unconfirmed, mut skipped) = (BTreeSet::new(), BTreeSet::new());
        let mut results = BTreeMap::new();
        for of_plugin in Vec::from_iter(&names).chunk_by(|one, next| one.lookup() == next.lookup()) {
            results.extend(self.sync(context, of_plugin, wanted, newer_than).await);
        }
        status.routes = group_routes::of(wanted, &results);
        // While a load balancer of the spec fails too, the removed one may be the only one that serves.
        let others_answer =
            results.iter().all(|(name, it)| it.is_ok() || !wanted.balancers.contains_key(*name));
        let may_abandon = |name: &PluginName| {
            let is_allowed = |it| others_answer && abandoned::is_allowed(&context.state, &before, name, it);
            !wanted.balancers.contains_key(name)
                && (abandoned::is_recorded(&before, name) || records.get(name).is_some_and(is_allowed))
        };
        let mut given_up = BTreeSet::new();
        for (name, result) in results {
            match result {
                Ok(steps) => {
                    status.items.extend(steps.items.into_iter().map(Into::into));
                    status.traffic.unserved.extend(steps.unserved);
                    not_serving.extend(steps.not_serving);
                    unconfirmed.extend(steps.unconfirmed);
                    skipped.extend(steps.lacks_records.then_some(name));
                    self.failing_since.remove(name);
                    status.traffic.carrying.extend(steps.carrying.iter().map(|port| claim(name, *port)));
                    self.carrying.insert(name.clone(), steps.carrying);
                }
                Err(why) if may_abandon(name) => {
                    let item = if abandoned::is_recorded(&before, name) || self.is_silent(name) {
                        given_up.insert(name);
                        let what =
                            "has left the spec, and was given up; its routes are removed if it answers again";
                        Progress::Converged.of(name.as_str(), format!("{what}: {why}"))
                    } else {
                        let what = "has left the spec, and is given up unless it answers within DrainTimeout";
                        Progress::Converging.of(name.as_str(), format!("{what}: {why}"))
                    };
                    status.items.push(item.into());
                    self.carrying.remove(name);
                }
                Err(why) => {
                    status.items.push(Progress::Stalled.of(name.as_str(), why).into());
                    let members = wanted.balancers.get(name).into_iter().flat_map(|it| it.members());
                    if self.is_silent(name) {
                        unconfirmed.extend(members.cloned());
                        silent.insert(name);
                    } else {
                        not_serving.extend(members.cloned());
                    }
                    skipped.insert(name);
                    self.carrying.remove(name);
                }
            }
        }
        let members = wanted.balancers.values().flat_map(|it| it.members());
        (status.traffic.unconfirmed, status.traffic.served) = members
            .chain(&wanted.unrouted)
            .filter(|it| !not_serving.contains(*it))
            .cloned()
            .partition(|it| unconfirmed.contains(it));
        context.write(abandoned::changes(&context.object, &given_up)).await?;
        let mut records = Records::all(&context.object);
        records.retain(|name, _| !given_up.contains(name));
        let deleted = context.object.deleting && records.is_empty();
        let mut changes =
            ReportedChanges { deleted, ..holds(&context.state, &context.object, &records, &silent) };
        // A load balancer that does not exist has no records.
        skipped.retain(|it| records.contains_key(*it));
        unchecked.settle(&context.state, wanted, &skipped, &silent);
        changes.records = unchecked.changes(&context.state, &context.object).records;
        // A hold can also be newer than `wanted`.
        changes.release.retain(|it| before.holds.contains(it) && !unchecked.contains(it));
        context.write(changes).await?;
        let backends: BTreeSet<_> =
            records.values().flat_map(|it| it.backends.keys().map(|(_, id)| id)).collect();
        let routes = records.values().map(|it| it.routes.len()).sum();
        status.totals = format!("{}, {}", counted(routes, "route"), counted(backends.len(), "backend"));
        Ok(status)
    }

    /// Brings the load balancers or sites of one plugin a step closer. Their calls are concurrent, so the plugin can combine them.
    async fn sync<'a, W: World>(
        &mut self,
        context: &mut Context<W>,
        names: &[&'a PluginName],
        wanted: &Wanted,
        newer_than: Option<Instant>,
    ) -> Vec<(&'a PluginName, Result<Steps, String>)> {
        let mut records = Records::all(&context.object);
        let found = self.hanging.find_all(context, names, wanted, newer_than).await;
        let (mut results, mut planned) = (Vec::new(), Vec::new());
        for (&name, found) in names.iter().zip(found) {
            let records = records.remove(name).unwrap_or_default();
            let found = match found {
                Ok(Ok(it)) => it,
                Ok(Err(missing)) => {
                    // It has no routes and no backends, so it must not keep members from being destroyed.
                    let written = context.write(Records::default().changes_since(&records, name)).await;
                    let result =
                        if wanted.balancers.contains_key(name) { Err(missing) } else { Ok(Steps::default()) };
                    results.push((name, written.and(result)));
                    continue;
                }
                Err(why) => {
                    results.push((name, Err(why)));
                    continue;
                }
            };
            let (stored, mut records) = (records.clone(), records);
            let routes = wanted.balancers.get(name).into_iter().flat_map(|it| it.routes());
            let ports = BTreeSet::from_iter(routes.map(|it| it.load_balancer_port));
            let taken = handover::take_offered(
                (&context.state, context.key()),
                name,
                ports.iter().copied(),
                &mut records,
            );
            let is_removed = |port: u32| records.routes.contains_key(&port) && !ports.contains(&port);
            let removed = found.actual.routes.iter().filter(|it| is_removed(it.load_balancer_port));
            let inputs = Inputs {
                successors: removed
                    .filter_map(|it| Some((it.load_balancer_port, Successor::of(context, name, it)?)))
                    .collect(),
                state: &context.state,
                key: context.key(),
                name,
                wanted,
                actual: &found.actual,
                listed: plan::listed(&found.actual, wanted.balancers.get(name), &records),
                records: &records,
                carrying: &self.carrying,
                has_backend_ports: found.has_backend_ports,
                drains: self.drains.entry(name.clone()).or_default(),
                drain_timeout: Duration::from_millis(self.spec.drain_timeout.0),
            };
            let steps = match inputs.plan() {
                Ok(steps) => steps,
                Err(why) => {
                    results.push((name, Err(why.into())));
                    continue;
                }
            };
            let mut changes = steps.records.changes_since(&stored, name);
            // Some may be past holding, which would fail the report. `holds` adds the others.
            changes.hold.retain(|it| !taken.contains(it) || context.state.can_share_hold(&it.1));
            match context.write(changes).await {
                Ok(()) => planned.push((name, found, steps, self.drains.remove(name).unwrap_or_default())),
                Err(why) => results.push((name, Err(why))),
            }
        }
        let lease = context.lease();
        let made = join_all(planned.into_iter().map(|(name, found, mut steps, mut drains)| async move {
            let before = steps.records.clone();
            let calls = Calls {
                balancer: &*found.balancer,
                name,
                lease,
                is_sequential: found.actual.shared_backends,
            };
            let events = calls.make(&mut steps, &mut drains).await;
            (name, ReportedChanges { events, ..steps.records.changes_since(&before, name) }, steps, drains)
        }));
        for (name, changes, steps, drains) in made.await {
            self.drains.insert(name.clone(), drains);
            results.push((name, context.write(changes).await.map(|()| steps)));
        }
        results
    }
}

/// Whether the instance is a member that is not ready, or is about to be taken away by its provider.
fn is_expendable(state: &State, (group, member): &Member) -> bool {
    state.group(group).is_some_and(|group| {
        group.occupied(member).map_or_else(|| group.given_up.contains_key(member), |it| !it.is_ready())
    })
}

/// The members to hold and to release. A load balancer that does not answer holds only what it may be serving, or a failed member
/// could not be healed. The record stays, so the member is deregistered when the load balancer answers again.
fn holds(
    state: &State,
    object: &ObjectState,
    records: &BTreeMap<PluginName, Records>,
    silent: &BTreeSet<&PluginName>,
) -> ReportedChanges {
    let held = records.iter().flat_map(|(name, it)| {
        it.members().filter(move |member| !silent.contains(name) || !is_expendable(state, member))
    });
    let held: BTreeMap<&InstanceRef, &Member> = held.map(|it| (&it.1, it)).collect();
    let can_be_held = |(group, it): &&Member| {
        let member = state.group(group).and_then(|group| group.occupied(it));
        !object.holds.contains(it) && member.is_some_and(|it| it.terminating.is_none())
    };
    ReportedChanges {
        hold: held.values().copied().filter(can_be_held).cloned().collect(),
        release: object.holds.iter().filter(|it| !held.contains_key(it)).cloned().collect(),
        ..ReportedChanges::default()
    }
}

#[async_trait]
impl<W: World> Controller<W> for IngressController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        preview::of(&self.spec, proposal).await
    }

    fn renamed_records(&self, object: &ObjectState) -> Vec<(String, Option<String>)> {
        let stored = Records::all(&ObjectState { renamed_groups: Default::default(), ..object.clone() });
        Records::all(object)
            .iter()
            .flat_map(|(name, it)| it.changes_since(&stored[name], name).records)
            .collect()
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let interval = self.sync_interval(context.state.objects.len());
        let wanted = self.sources.wanted(&self.spec, context, interval).await;
        let last = self.last.take().filter(|it| it.wanted == wanted);
        let sync = match last {
            Some(last) if Instant::now() < last.next_at => last,
            last => {
                // Only the periodic check of a converged ingress uses another's description, and none from before its last sync.
                let is_idle = last.as_ref().is_some_and(|it| it.busy_intervals.is_none());
                let newer_than = Instant::now().checked_sub(interval / 5).filter(|_| is_idle);
                let status = self.sync_all(context, &wanted, newer_than).await?;
                let before = last.and_then(|it| it.busy_intervals);
                let mut busy_intervals = (status.progress() != Progress::Converged).then(|| {
                    before.unwrap_or_else(|| Backoff::with_factor(BUSY_INTERVALS.0, BUSY_INTERVALS.1, 1.5))
                });
                let pause = busy_intervals.as_mut().map_or(interval, Backoff::next_pause).min(interval);
                LastSync { next_at: Instant::now() + pause, wanted, status, busy_intervals }
            }
        };
        context.wake_in(sync.next_at.saturating_duration_since(Instant::now()));
        Ok(self.last.insert(sync).status.clone())
    }
}
