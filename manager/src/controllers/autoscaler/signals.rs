//! Reads the signals of an autoscaler: workloads, Prometheus queries and schedules.

use std::collections::BTreeSet;
use std::time::Duration;

use autoscale::{Cluster, Measure, Reading, Schedule, Signal};
use model::objects::autoscaler::Autoscaler;
use model::{Description, InstanceRef, Timestamp};
use spi::workloads::Snapshot;

use super::groups::{self, Observation};
use super::poller::Poller;
use super::records::{Records, WarmPhase};
use crate::controllers::context::{Context, GroupView};
use crate::world::World;

/// Pending workloads should cause a create call within two seconds.
const WORKLOADS_INTERVAL: Duration = Duration::from_secs(1);
/// The same while workloads are no signal, and no member is about to be removed.
const PLACEMENT_INTERVAL: Duration = Duration::from_secs(10);
/// The clock may be set while a schedule waits.
const MAX_SCHEDULE_WAIT: Duration = Duration::from_secs(60);

pub(super) struct Signals {
    /// For each group. The value is `None` if its flavor reports no workloads.
    workloads: Vec<Poller<Option<Observation>>>,
    metrics: Vec<Poller<f64>>,
    /// For each schedule, its reading and until when that holds.
    schedules: Vec<(Reading<Measure>, Timestamp)>,
}

impl Signals {
    pub(super) fn new(spec: &Autoscaler) -> Self {
        Self {
            workloads: spec.groups.iter().map(|_| Poller::default()).collect(),
            metrics: spec.metrics.iter().map(|_| Poller::default()).collect(),
            schedules: vec![(Reading::Awaited, Timestamp(0)); spec.schedules.len()],
        }
    }

    /// Keeps all readings going, and returns those of the queries and schedules.
    pub(super) fn read<W: World>(
        &mut self,
        spec: &Autoscaler,
        views: &[GroupView],
        records: &Records,
        context: &mut Context<W>,
    ) -> Vec<Signal> {
        let interval = if spec.follows_workloads || records.memory.expects_shrink() {
            WORKLOADS_INTERVAL
        } else {
            PLACEMENT_INTERVAL
        };
        for (poller, view) in self.workloads.iter_mut().zip(views) {
            poller.poll(context, interval, |context| {
                let group = view.state.clone();
                // The workloads of an instance that is on its way to the warm pool need room too.
                let parked = records
                    .warm
                    .iter()
                    .filter(|it| it.phase == WarmPhase::Stopping && it.is_of(&group.spec.id))
                    .map(|it| it.instance());
                let members: Vec<Description> = group
                    .members()
                    .cloned()
                    .chain(parked)
                    .filter_map(|it| Some(view.listed(&it)?.unpack()))
                    .collect();
                let ready = views.iter().flat_map(|view| {
                    view.members().filter(|it| it.is_ready() && view.listed(&it.instance).is_some())
                });
                let ready: BTreeSet<InstanceRef> = ready.map(|it| it.instance.clone()).collect();
                context.spawn(|world, _| async move {
                    let template = group.template_of(group.fill_template());
                    let snapshot =
                        world.workloads(&group.spec.id, &template.template.flavor, &members).await?;
                    Ok(snapshot.map(|snapshot| Observation { snapshot, ready }))
                })
            });
        }
        let mut signals = Vec::new();
        for (at, (poller, metric)) in self.metrics.iter_mut().zip(&spec.metrics).enumerate() {
            poller.poll(context, Duration::from_millis(metric.interval.0), |context| {
                let source = metric.source.clone();
                context.spawn(|world, _| async move { world.query(&source).await? })
            });
            let (target, warmup) = (metric.target, metric.warmup);
            let reading = match poller.latest.clone() {
                Reading::Value(value) if metric.is_average => {
                    Reading::Value(Measure::Average { value, target, warmup })
                }
                Reading::Value(value) => Reading::Value(Measure::Total { value, target }),
                Reading::Missing(why) => Reading::Missing(why),
                Reading::Awaited => Reading::Awaited,
            };
            signals.push(Signal { name: format!("Prometheus[{at}]"), reading });
        }
        let now = context.now();
        for (at, ((reading, until), it)) in self.schedules.iter_mut().zip(&spec.schedules).enumerate() {
            if now >= *until {
                let state = Schedule::new(&it.start, &it.end, &it.time_zone, now).map(|it| it.at(now));
                let latest = now + model::Millis(MAX_SCHEDULE_WAIT.as_millis() as u64);
                *until = state.as_ref().ok().and_then(|it| it.1).map_or(latest, |it| it.min(latest));
                *reading = state.map_or_else(Reading::Missing, |(is_active, _)| {
                    Reading::Value(Measure::Scheduled(is_active.then_some(it.min)))
                });
            }
            context.wake_in(Duration::from_millis(until.since(now).0));
            signals.push(Signal { name: format!("Schedules[{at}]"), reading: reading.clone() });
        }
        signals
    }

    /// The latest value of each query.
    pub(super) fn metric_values(&self) -> Vec<Option<f64>> {
        let value = |it: &Poller<f64>| match it.latest {
            Reading::Value(value) if value.is_finite() => Some(value),
            _ => None,
        };
        self.metrics.iter().map(value).collect()
    }

    /// The latest observation of each group, and all of them merged. The groups are in one cluster, so they report the same nodes.
    pub(super) fn cluster(
        &self,
        spec: &Autoscaler,
        views: &[GroupView],
    ) -> (Vec<Option<&Observation>>, Option<Reading<Cluster<'_>>>) {
        let (mut observations, mut gap) = (Vec::new(), None);
        for (poller, view) in self.workloads.iter().zip(views) {
            let (id, mut observation) = (&view.state.spec.id, None);
            match &poller.latest {
                Reading::Value(Some(it)) => observation = Some(it),
                Reading::Value(None) if spec.follows_workloads => {
                    gap =
                        Some(Reading::Missing(format!("the flavor of group/{id} does not report workloads")));
                }
                Reading::Value(None) => {}
                Reading::Missing(why) => gap = Some(Reading::Missing(why.clone())),
                Reading::Awaited => gap = gap.or(Some(Reading::Awaited)),
            }
            observations.push(observation);
        }
        let snapshots = || observations.iter().flatten().map(|it| &it.snapshot);
        let merged = snapshots().next().map(|Snapshot { nodes, pending, .. }| {
            let departing = observations
                .iter()
                .zip(views)
                .flat_map(|(it, view)| it.iter().flat_map(|it| groups::departing(view, it)));
            Reading::Value(Cluster {
                nodes: nodes.iter().collect(),
                pending: pending.iter().collect(),
                departing: departing.collect(),
            })
        });
        (observations, gap.or(merged))
    }
}
