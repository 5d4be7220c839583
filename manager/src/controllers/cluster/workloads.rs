//! Watches the cluster's services, disks and certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::objects::change::ReportedChanges;
use model::{GroupId, GroupState, Millis, Timestamp};
use spi::workloads::Service;

use super::stranded::{Baseline, Situation};
use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::controllers::status::{Item, Problem, Problems, Progress};
use crate::controllers::workload_view::{DISK_LIMIT_PERCENT, WorkloadView, name_of};
use crate::world::World;

const RECORD: &str = "services";
const IDLE_INTERVAL: Millis = Millis::seconds(5);
const BUSY_INTERVAL: Millis = Millis(500);
/// An ordinary deployment or restart is short for less than this.
const SHORT_TIMEOUT: Millis = Millis::seconds(30);
/// A service that crashes soon after each start must not count as recovered in between.
const RECOVERY_TIME: Millis = Millis::seconds(15);
/// A stranded service gets this long after the machines have settled, for pulling its image and starting.
const STRANDED_TIMEOUT: Millis = Millis::seconds(180);
/// Longer than an election in a Swarm or in etcd.
const UNKNOWN_TIMEOUT: Millis = Millis::seconds(60);

/// The name of the item that keeps the cluster from converging.
const ITEM: &str = "services";
pub(super) const SUBJECTS: [&str; 3] = ["service/", "disk/", "certificates"];

/// What one pass has found.
#[derive(Default)]
pub(super) struct WorkloadStatus {
    pub(super) item: Option<Item>,
    pub(super) troubles: Vec<(&'static str, Problem)>,
    /// `None` while the orchestrator cannot be read.
    pub(super) problems: Option<Problems>,
    /// The orchestrator has answered recently.
    pub(super) is_alive: bool,
}

struct Shortage {
    since: Timestamp,
    last: Timestamp,
    problem: Problem,
}

pub(super) struct WorkloadWatch {
    groups: Vec<GroupId>,
    reading: Option<Background<Result<Option<WorkloadView>, String>>>,
    /// When the latest reading ended.
    ended: Option<Timestamp>,
    /// Since when readings fail, and the latest reason.
    failure: Option<(Timestamp, String)>,
    is_unsupported: bool,
    view: Option<Arc<WorkloadView>>,
    shortages: BTreeMap<String, Shortage>,
    previous_groups: Vec<Arc<GroupState>>,
    /// The latest pass in which the machines were changing, or else the first pass.
    unsettled_at: Option<Timestamp>,
}

fn describe(service: &Service) -> String {
    let Service { name, running, desired, problem, .. } = service;
    match (service.is_short(), problem.as_str()) {
        (false, _) => format!("service `{name}` has only just started"),
        (true, "") => format!("service `{name}` runs {running} of {desired} replicas"),
        (true, _) => format!("service `{name}` runs {running} of {desired} replicas: {problem}"),
    }
}

/// A condition with the first problem, and the number of the others.
fn condition<'a>(
    name: &'static str,
    mut all: impl Iterator<Item = &'a Problem>,
    list: &str,
) -> Option<(&'static str, Problem)> {
    let first = all.next()?.clone();
    Some(match all.count() {
        0 => (name, first),
        more => {
            (name, Problem { message: format!("{} (and {more} more)", first.message), next: list.to_owned() })
        }
    })
}

/// Growth does not count, because it takes nothing away from a service.
fn is_disrupted(group: &GroupState, previous: Option<&Arc<GroupState>>) -> bool {
    let previous = previous.filter(|it| !std::ptr::eq(&***it, group));
    let has_lost_member =
        previous.is_some_and(|it| it.members().any(|member| group.occupied(member).is_none()));
    let is_destroying =
        group.intents.values().any(|it| matches!(it.task, model::intent::Task::Destroy { .. }));
    let is_updating = group.is_rolling() && group.outdated().next().is_some();
    group.paused.is_none()
        && (has_lost_member
            || is_destroying
            || is_updating
            || group.has_disruption()
            || group.roster.unhealthy() > 0)
}

impl WorkloadWatch {
    pub(super) fn new(groups: Vec<GroupId>) -> Self {
        Self {
            groups,
            reading: None,
            ended: None,
            failure: None,
            is_unsupported: false,
            view: None,
            shortages: BTreeMap::new(),
            previous_groups: Vec::new(),
            unsettled_at: None,
        }
    }

    pub(super) async fn advance<W: World>(
        &mut self,
        context: &mut Context<W>,
    ) -> Result<WorkloadStatus, String> {
        let now = context.now();
        let groups = Vec::from_iter(self.groups.iter().filter_map(|it| context.state.group(it).cloned()));
        let is_disrupted =
            groups.iter().enumerate().any(|(at, it)| is_disrupted(it, self.previous_groups.get(at)));
        let is_at_rest =
            !is_disrupted && groups.iter().all(|it| it.paused.is_some() || it.roster.ready() >= it.desired());
        self.previous_groups = groups;
        let unsettled_at = self.unsettled_at.filter(|_| is_at_rest).unwrap_or(now);
        self.unsettled_at = Some(unsettled_at);
        self.finish_reading(context, now);

        let stored: Option<Baseline> =
            context.object.records.get(RECORD).and_then(|it| serde_json::from_str(it).ok());
        let Some(view) = self.view.clone() else {
            self.start_reading(context, false);
            let is_awaited = stored.is_some() && !self.is_unsupported;
            let item = is_awaited.then(|| self.unchecked());
            return Ok(WorkloadStatus {
                item,
                troubles: Vec::from_iter(self.unknown(now)),
                problems: None,
                is_alive: self.is_unsupported,
            });
        };
        let is_known = |name: &String| stored.as_ref().is_some_and(|it| it.excused.contains_key(name));
        let lasting = self
            .shortages
            .iter()
            .filter(|(name, it)| it.last.since(it.since) >= SHORT_TIMEOUT || is_known(name));
        let lasting = BTreeSet::from_iter(lasting.map(|(name, _)| name.clone()));
        let situation = Situation {
            revision: context.object.revision.0,
            lineage: context.state.lineages.now,
            now,
            view: &view,
            lasting: &lasting,
            is_disrupted,
            is_settled: is_at_rest && view.read_at >= unsettled_at,
        };
        let baseline = Baseline::next(stored.as_ref(), &situation);
        if stored.as_ref() != Some(&baseline) {
            let records = vec![(RECORD.to_owned(), Some(serde_json::json!(baseline).to_string()))];
            context.write(ReportedChanges { records, ..Default::default() }).await?;
            context.wake_in(Duration::ZERO);
        }

        let stranded = baseline.stranded(&view).min_by_key(|it| !it.is_short()).map(describe);
        context.assessments().set_stranded(stranded.clone());
        let is_overdue = now.since(unsettled_at) >= STRANDED_TIMEOUT;
        let item = match &stranded {
            Some(what) if is_overdue => {
                Some(Progress::Stalled.of(ITEM, format!("since the machines changed, {what}")))
            }
            Some(what) => Some(Progress::Converging.of(ITEM, what)),
            None => (baseline.is_disrupted() && is_at_rest).then(|| self.unchecked()),
        };
        if baseline.is_disrupted() && is_at_rest && self.ended.is_some_and(|at| at <= unsettled_at) {
            self.ended = None;
        }
        let is_rolling = self.previous_groups.iter().any(|it| it.paused.is_none() && it.is_rolling());
        self.start_reading(context, baseline.is_disrupted() && !is_overdue && (is_rolling || is_at_rest));
        Ok(WorkloadStatus { item, ..self.status(&view, &lasting, now) })
    }

    fn unchecked(&self) -> Item {
        let why = self.failure.as_ref().map(|(_, why)| format!(": {why}")).unwrap_or_default();
        Progress::Converging.of(ITEM, format!("not checked yet{why}"))
    }

    fn unknown(&self, now: Timestamp) -> Option<(&'static str, Problem)> {
        let (_, why) = self.failure.as_ref().filter(|(since, _)| now.since(*since) >= UNKNOWN_TIMEOUT)?;
        let message = format!("the state of the services is unknown: {why}");
        Some(("WorkloadsUnknown", Problem { message, next: "infrakit get services".to_owned() }))
    }

    fn status(&self, view: &WorkloadView, lasting: &BTreeSet<String>, now: Timestamp) -> WorkloadStatus {
        let mut problems = Problems::new();
        for (name, shortage) in &self.shortages {
            problems
                .insert(format!("service/{name}"), lasting.contains(name).then(|| shortage.problem.clone()));
        }
        for node in &view.nodes {
            let subject = || format!("disk/{}", name_of(node));
            match view.disk_of(node) {
                Some(disk) if disk.used_percent >= DISK_LIMIT_PERCENT => {
                    let message = format!(
                        "the disk with {} on `{}` is {}% full; remove unused images and old logs, or enlarge the disk",
                        disk.path,
                        name_of(node),
                        disk.used_percent
                    );
                    problems
                        .insert(subject(), Some(Problem { message, next: "infrakit get nodes".to_owned() }));
                }
                // A silent agent does not end an alert.
                None if !node.instance.is_empty() => drop(problems.insert(subject(), None)),
                _ => {}
            }
        }
        if let Some(first) = view.expiring.first() {
            let message = format!("{}; {}", first.what, first.remedy);
            problems.insert(
                "certificates".to_owned(),
                Some(Problem { message, next: "infrakit doctor".to_owned() }),
            );
        }
        let of = |prefix: &'static str| {
            problems
                .iter()
                .filter(move |(subject, _)| subject.starts_with(prefix))
                .filter_map(|(_, it)| it.as_ref())
        };
        let [services, disks, certificates] = SUBJECTS;
        let troubles = [
            condition("ServicesShort", of(services), "infrakit get services"),
            condition("DisksFilling", of(disks), "infrakit get nodes"),
            condition("CertificatesExpiring", of(certificates), ""),
            self.unknown(now),
        ];
        let troubles = troubles.into_iter().flatten().collect();
        let is_alive = self.failure.is_none();
        WorkloadStatus { item: None, troubles, problems: is_alive.then_some(problems), is_alive }
    }

    fn finish_reading<W: World>(&mut self, context: &Context<W>, now: Timestamp) {
        if let Some(result) = self.reading.as_mut().and_then(Background::take) {
            self.reading = None;
            self.ended = Some(now);
            self.is_unsupported = matches!(result, Ok(None));
            let since = self.failure.take().map_or(now, |(since, _)| since);
            match result {
                Ok(view) => view.into_iter().for_each(|it| context.assessments().put_workloads(Arc::new(it))),
                Err(why) => self.failure = Some((since, why)),
            }
        }
        // A plan or `infrakit get` may have read the orchestrator too.
        let latest = context.assessments().workloads();
        let Some(view) = latest.filter(|new| self.view.as_ref().is_none_or(|old| !Arc::ptr_eq(old, new)))
        else {
            return;
        };
        for service in view.services.iter().filter(|it| it.is_short()) {
            let since = self.shortages.get(&service.name).map_or(view.read_at, |it| it.since);
            let problem = Problem { message: describe(service), next: service.command.clone() };
            self.shortages.insert(service.name.clone(), Shortage { since, last: view.read_at, problem });
        }
        let wanted = BTreeSet::from_iter(view.services.iter().filter(|it| it.desired > 0).map(|it| &it.name));
        self.shortages
            .retain(|name, it| view.read_at.since(it.last) < RECOVERY_TIME && wanted.contains(name));
        self.view = Some(view);
    }

    /// A slow orchestrator spends at most a tenth of its time on these readings, or half while machines change.
    fn start_reading<W: World>(&mut self, context: &mut Context<W>, is_busy: bool) {
        let took = self.view.as_ref().map_or(0, |it| it.took.0);
        let interval =
            if is_busy { BUSY_INTERVAL.max(Millis(took)) } else { IDLE_INTERVAL.max(Millis(took * 9)) };
        let remaining = self.ended.map_or(Millis(0), |at| (at + interval).since(context.now()));
        let Some(control_plane) = self.previous_groups.first().cloned().filter(|_| self.reading.is_none())
        else {
            return;
        };
        if remaining > Millis(0) {
            return context.wake_in(Duration::from_millis(remaining.0));
        }
        let members = context.assessments().listed_members(&self.groups);
        let clock = context.clock().clone();
        self.reading = Some(context.spawn(|world, _| async move {
            WorkloadView::read(&*world, &clock, &control_plane, members).await
        }));
    }
}
