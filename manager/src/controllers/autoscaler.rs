//! The controller of `autoscaler`. It gathers the inputs of [`autoscale::decide`], and writes the resizes together with the timers.

mod groups;
mod poller;
mod preview;
mod records;
mod signals;
mod warm_pool;

use std::time::Duration;

use async_trait::async_trait;
use autoscale::{Decision, Inputs, Level, Note, Policy, Reading};
use model::objects::ObjectSpec;
use model::objects::autoscaler::Autoscaler;
use model::objects::change::ReportedChanges;
use model::state::ObjectState;

use super::context::{Context, GroupView};
use super::controller::{Controller, Preview, Proposal};
use super::scaling_history::{Measurement, Sample};
use super::status::{Item, Progress, Status, counted};
use crate::world::World;
use records::Records;
use signals::Signals;
use warm_pool::WarmPool;

/// How often the remaining time of a delay is updated in the status.
const COUNTDOWN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct AutoscalerController {
    spec: Autoscaler,
    signals: Signals,
    warm_pool: WarmPool,
}

impl AutoscalerController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let spec = spec.read(Autoscaler::read);
        Self { signals: Signals::new(&spec), warm_pool: WarmPool::default(), spec }
    }

    fn policy(&self) -> Policy {
        let it = &self.spec;
        Policy {
            min: it.min,
            max: it.max,
            follows_workloads: it.follows_workloads,
            spare: it.spare,
            warm_pool: it.warm_pool,
            scale_up_delay: it.scale_up_delay,
            scale_down_delay: it.scale_down_delay,
            capacity_backoff: it.capacity_backoff,
            returns_to_preferred: it.returns_to_preferred,
            all_or_nothing: it.all_or_nothing,
            dry_run: it.dry_run,
        }
    }
}

#[async_trait]
impl<W: World> Controller<W> for AutoscalerController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        preview::of(&self.spec, proposal).await
    }

    fn renamed_records(&self, object: &ObjectState) -> Vec<(String, Option<String>)> {
        Records::read(object).changes(object).records
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let mut records = Records::read(&context.object);
        let (discards, mut items) = self.warm_pool.maintain(&self.spec, &mut records, context);
        let deleted = context.object.deleting && records.warm.is_empty();
        context
            .write(ReportedChanges { resize: discards, deleted, ..records.changes(&context.object) })
            .await?;
        if context.object.deleting {
            items.push(Progress::Converging.of(
                "warm pool",
                "its instances are destroyed when they are drained and their group is not paused",
            ));
            return Ok(Status::new(String::new(), items));
        }
        if let Some(id) = self.spec.groups.iter().find(|id| context.state.is_size_taken_back(id)) {
            let message =
                format!("group/{id} has a fixed size now, and this autoscaler is about to be pruned");
            items.push(Progress::Converging.of("size", message));
            context.wake_in(COUNTDOWN_INTERVAL);
            return Ok(Status::new(String::new(), items));
        }
        let view = |id| context.group(id).ok_or_else(|| format!("group/{id} does not exist"));
        let views: Vec<_> = self.spec.groups.iter().map(view).collect::<Result<_, _>>()?;
        let signals = self.signals.read(&self.spec, &views, &records, context);
        let (snapshots, cluster) = self.signals.cluster(&self.spec, &views);
        let merged = snapshots.iter().find_map(|it| *it);
        let describe = |(view, snapshot): (&GroupView, _)| {
            let ingresses = context.ingresses_of(&view.state.spec.id);
            groups::describe(&context.state, view, &ingresses, snapshot, merged, &mut records)
        };
        let groups: Vec<_> = views.iter().zip(snapshots).map(describe).collect();
        let now = context.now();
        let pending_workloads = match &cluster {
            Some(Reading::Value(it)) => Some(it.pending.iter().filter(|it| !it.daemon).count()),
            _ => None,
        };
        let Decision { memory, resizes, events, notes, desired, wake_at } = autoscale::decide(
            &self.policy(),
            &Inputs { now, groups: &groups, signals: &signals, cluster },
            &records.memory,
        );
        if let Some(at) = wake_at {
            context.wake_in(Duration::from_millis(at.since(now).0).min(COUNTDOWN_INTERVAL));
        }
        records.memory = memory;
        resizes.iter().for_each(|it| warm_pool::record(it, &context.state, &mut records));
        // What was just decided has not happened yet.
        items.extend(
            events.iter().filter(|_| !resizes.is_empty()).map(|it| Progress::Converging.of("size", it)),
        );
        items.extend(notes.into_iter().map(item));
        items.extend(
            views.iter().map(|it| Item { instance: None, ..it.item(&format!("group/{}", it.state.spec.id)) }),
        );
        context
            .write(ReportedChanges { resize: resizes, events, ..records.changes(&context.object) })
            .await?;
        let size: u32 = groups.iter().map(|it| it.size).sum();
        let sample = Sample {
            at: now,
            size,
            wanted: desired,
            pending_workloads,
            metrics: self.signals.metric_values(),
        };
        let dry_run = if self.spec.dry_run { " (dry run)" } else { "" };
        Ok(Status {
            measurement: Some(Measurement { queries: self.spec.metrics.clone(), sample }),
            ..Status::new(format!("{}, {desired} wanted{dry_run}", counted(size as usize, "member")), items)
        })
    }
}

fn item(Note { name, level, message }: Note) -> Item {
    let progress = match level {
        Level::Steady => Progress::Converged,
        Level::Waiting => Progress::Converging,
        Level::Trouble => Progress::Stalled,
    };
    progress.of(name, message)
}
