//! The controller of `ingress`.
//!
//! It records a route or a backend before it adds one, and changes only what it has recorded. It also holds each member that it
//! registers, which keeps the member from being destroyed until it is deregistered and drained.

mod plan;
mod preview;
mod record;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use model::objects::ObjectSpec;
use model::objects::change::ReportedChanges;
use model::objects::ingress::Ingress;
use model::{InstanceRef, PluginName};
use spi::{Balancers, Class};
use tokio::time::Instant;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Progress, Status, counted};
use crate::world::World;
use plan::{Drains, Inputs, Steps};
use record::Records;
use wanted::{Sources, Wanted};

const DEFAULT_SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// The default interval grows by this for each object of the cluster, so that all together sync at most 20 times a second.
const INTERVAL_PER_OBJECT: Duration = Duration::from_millis(50);
/// While something is in progress, the interval grows from the first to the second.
const BUSY_INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

pub(super) struct IngressController {
    spec: Ingress,
    sources: Sources,
    drains: BTreeMap<PluginName, Drains>,
    last: Option<LastSync>,
}

struct LastSync {
    wanted: Wanted,
    status: Status,
    next_at: Instant,
    /// The last interval, while something is in progress.
    busy_interval: Option<Duration>,
}

impl IngressController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Ingress::read);
        Self { sources: Sources::new(&spec), spec, drains: BTreeMap::new(), last: None }
    }

    fn sync_interval(&self, objects: usize) -> Duration {
        let default = || DEFAULT_SYNC_INTERVAL.max(INTERVAL_PER_OBJECT * objects as u32);
        self.spec.sync_interval.map_or_else(default, |it| Duration::from_millis(it.0))
    }

    async fn sync_all<W: World>(
        &mut self,
        context: &mut Context<W>,
        wanted: &Wanted,
        newer_than: Option<Instant>,
    ) -> Result<Status, String> {
        let mut status = Status::new(String::new(), wanted.notes.clone());
        let mut names: BTreeSet<PluginName> = wanted.balancers.keys().cloned().collect();
        names.extend(Records::all(&context.object).into_keys());
        let mut not_serving = BTreeSet::new();
        for name in &names {
            match self.sync(context, name, wanted, newer_than).await {
                Ok(steps) => {
                    status.items.extend(steps.items);
                    not_serving.extend(steps.not_serving);
                }
                Err(why) => {
                    status.items.push(Progress::Stalled.of(name.as_str(), why));
                    not_serving
                        .extend(wanted.balancers.get(name).into_iter().flat_map(|it| it.members()).cloned());
                }
            }
        }
        let members = wanted.balancers.values().flat_map(|it| it.members());
        status.serving =
            members.chain(&wanted.unrouted).filter(|it| !not_serving.contains(*it)).cloned().collect();
        let records = Records::all(&context.object);
        let held: BTreeSet<&InstanceRef> = records.values().flat_map(Records::members).collect();
        let release = context.object.holds.iter().filter(|it| !held.contains(it)).cloned().collect();
        let deleted = context.object.deleting && records.is_empty();
        context.write(ReportedChanges { release, deleted, ..ReportedChanges::default() }).await?;
        let backends: BTreeSet<_> =
            records.values().flat_map(|it| it.backends.keys().map(|(_, id)| id)).collect();
        let routes = records.values().map(|it| it.routes.len()).sum();
        status.totals = format!("{}, {}", counted(routes, "route"), counted(backends.len(), "backend"));
        Ok(status)
    }

    /// Brings one load balancer a step closer. A call that fails does not keep the others from being made.
    async fn sync<W: World>(
        &mut self,
        context: &mut Context<W>,
        name: &PluginName,
        wanted: &Wanted,
        newer_than: Option<Instant>,
    ) -> Result<Steps, String> {
        let mut records = Records::all(&context.object).remove(name).unwrap_or_default();
        let balancer = context.world().balancer(name).await.map_err(|it| it.message)?;
        let described = context.balancer_states().describe(&*balancer, name, newer_than).await;
        let actual = match described {
            Err(error) if error.class == Class::NotFound => {
                // It has no routes and no backends, so it must not keep members from being destroyed.
                context.write(Records::default().changes_since(&records, name)).await?;
                return if wanted.balancers.contains_key(name) {
                    Err(error.message)
                } else {
                    Ok(Steps::default())
                };
            }
            other => other.map_err(|it| it.message)?,
        };
        let drains = self.drains.entry(name.clone()).or_default();
        let drain_timeout = Duration::from_millis(self.spec.drain_timeout.0);
        let inputs = Inputs {
            state: &context.state,
            key: context.key(),
            name,
            wanted,
            actual: &actual,
            records: &records,
            drains,
            drain_timeout,
        };
        let mut steps = inputs.plan();
        context.write(steps.records.changes_since(&records, name)).await?;
        records = steps.records.clone();
        let events = execute(context, &*balancer, name, &mut steps, drains).await;
        context.write(ReportedChanges { events, ..steps.records.changes_since(&records, name) }).await?;
        Ok(steps)
    }
}

/// Makes the calls, and updates `steps.records` by their results. Returns the events.
async fn execute<W: World>(
    context: &Context<W>,
    balancer: &dyn Balancers,
    name: &PluginName,
    steps: &mut Steps,
    drains: &mut Drains,
) -> Vec<String> {
    let (subtype, mut events) = (name.subtype(), Vec::new());
    let mut succeeded = |what: String, result: Result<(), spi::Error>| match result {
        Ok(()) => true,
        Err(error) => {
            steps.items.push(Progress::Stalled.of(name.as_str(), format!("cannot {what}: {error}")));
            false
        }
    };
    let gone_is_fine = |result: Result<(), spi::Error>| {
        result.or_else(|it| if it.class == Class::NotFound { Ok(()) } else { Err(it) })
    };
    drains.retain(|backend, _| steps.leaving.contains(backend));
    for (pool, ids) in &steps.deregister {
        context.lease().held().await;
        if succeeded(
            format!("deregister {}", listed(ids)),
            gone_is_fine(balancer.deregister(subtype, *pool, ids).await),
        ) {
            ids.iter().for_each(|id| _ = drains.entry((*pool, id.clone())).or_insert_with(Instant::now));
        }
    }
    for config in &steps.put_routes {
        let port = config.route.load_balancer_port;
        context.lease().held().await;
        if succeeded(
            format!("route port {port}"),
            balancer.put_route(subtype, &config.route, config.check.as_ref()).await,
        ) {
            if steps.records.routes.insert(port, config.encode()).is_none_or(|it| it != config.encode()) {
                events.push(format!("routed port {port} of {name} to port {}", config.route.port));
            }
        } else {
            steps.register.remove(&port);
        }
    }
    for (pool, backends) in &steps.register {
        context.lease().held().await;
        succeeded(
            format!("register {}", listed(backends.iter().map(|it| &it.id))),
            balancer.register(subtype, *pool, backends).await,
        );
    }
    for port in &steps.remove_routes {
        context.lease().held().await;
        if succeeded(
            format!("remove the route of port {port}"),
            gone_is_fine(balancer.remove_route(subtype, *port).await),
        ) {
            steps.records.routes.remove(port);
            events.push(format!("removed the route of port {port} of {name}"));
        }
    }
    events
}

fn listed<'a>(ids: impl IntoIterator<Item = &'a String>) -> String {
    model::problem::excerpt(&Vec::from_iter(ids.into_iter().map(String::as_str)).join(", "))
}

#[async_trait]
impl<W: World> Controller<W> for IngressController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        preview::of(&self.spec, proposal).await
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let interval = self.sync_interval(context.state.objects.len());
        let wanted = self.sources.wanted(&self.spec, context, interval).await;
        let last = self.last.take().filter(|it| it.wanted == wanted);
        let sync = match last {
            Some(last) if Instant::now() < last.next_at => last,
            last => {
                // Only the periodic check of a converged ingress uses another's description, and none from before its last sync.
                let is_idle = last.as_ref().is_some_and(|it| it.busy_interval.is_none());
                let newer_than = Instant::now().checked_sub(interval / 5).filter(|_| is_idle);
                let status = self.sync_all(context, &wanted, newer_than).await?;
                let before = last.and_then(|it| it.busy_interval);
                let busy_interval = (status.progress() != Progress::Converged)
                    .then(|| before.map_or(BUSY_INTERVALS.0, |it| (it * 3 / 2).min(BUSY_INTERVALS.1)));
                LastSync {
                    next_at: Instant::now() + busy_interval.unwrap_or(interval).min(interval),
                    wanted,
                    status,
                    busy_interval,
                }
            }
        };
        context.wake_in(sync.next_at.saturating_duration_since(Instant::now()));
        Ok(self.last.insert(sync).status.clone())
    }
}
