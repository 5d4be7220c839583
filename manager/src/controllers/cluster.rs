//! `kind: cluster`: reports the state of the cluster's groups and services, schedules its backups, renewals and maintenance, and sends its notifications.

mod alert;
mod backups;
mod heartbeat;
mod maintenance;
mod notifier;
mod renewal;
mod stranded;
mod warnings;
mod workloads;

use async_trait::async_trait;
use model::GroupId;
use model::objects::ObjectSpec;
use model::objects::cluster::{Cluster, ConfirmedBy, Webhook, check_change};
use spi::AddOnStatus;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Item, Problem, Progress, Status, counted};
use crate::world::World;
use backups::{BackupSchedule, BackupStatus};
use heartbeat::Heartbeat;
use maintenance::Maintenance;
use notifier::Notifier;
use renewal::Renewal;
use workloads::WorkloadWatch;

pub(super) struct ClusterController {
    backups: Option<BackupSchedule>,
    notifiers: Vec<Notifier>,
    heartbeats: Vec<Heartbeat>,
    workloads: WorkloadWatch,
    /// The control plane of a Kubernetes cluster.
    with_add_ons: Option<GroupId>,
    renewal: Renewal,
    maintenance: Option<Maintenance>,
    kubernetes_version: Option<String>,
    /// The warnings that follow from the spec alone.
    warnings: Vec<warnings::Warning>,
}

impl ClusterController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let cluster = spec.read(Cluster::read);
        let Cluster { backups, groups, notifications, .. } = cluster.clone();
        let heartbeat = |(name, it): (&String, &Webhook)| {
            Some(Heartbeat::new(name.clone(), it.url.clone(), it.heartbeat_interval?))
        };
        Self {
            heartbeats: notifications.iter().filter_map(heartbeat).collect(),
            workloads: WorkloadWatch::new(groups.clone()),
            with_add_ons: groups
                .first()
                .filter(|_| cluster.is_kubernetes() && !cluster.is_observed())
                .cloned(),
            renewal: Renewal::new(&cluster),
            kubernetes_version: cluster.kubernetes_version().map(str::to_owned),
            maintenance: Maintenance::new(&cluster),
            warnings: warnings::of_hardening(&cluster)
                .into_iter()
                .chain(warnings::of_plain_traffic(&cluster))
                .collect(),
            backups: backups.zip(groups.into_iter().next()).map(|(it, group)| BackupSchedule::new(it, group)),
            notifiers: notifications
                .into_iter()
                .filter(|(_, it)| it.heartbeat_interval.is_none())
                .map(|(name, it)| Notifier::new(name, it))
                .collect(),
        }
    }
}

fn add_on_items(all: Option<Vec<AddOnStatus>>) -> Vec<Item> {
    let item = |it: AddOnStatus| {
        let unready = if it.remedy.is_empty() { Progress::Converging } else { Progress::Stalled };
        let progress = if it.ready { Progress::Converged } else { unready };
        progress.of(format!("add-on {}", it.name), it.message)
    };
    match all {
        Some(all) => all.into_iter().map(item).collect(),
        None => vec![Progress::Converging.of("add-ons", "not checked yet")],
    }
}

#[async_trait]
impl<W: World> Controller<W> for ClusterController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let new = proposal.spec.read(Cluster::read);
        let old = proposal.before.running_cluster(&proposal.spec.key);
        let required = old.and_then(|old| check_change(&old, &new).ok()).unwrap_or_default();
        let consents = required.into_iter().filter(|it| it.confirmed_by() == ConfirmedBy::User);
        let warnings = consents.map(|it| format!("{}; applying this needs a confirmation", it.reason()));
        let mut preview = Preview::default();
        preview.warnings.extend(warnings);
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let object = context.object.clone();
        if object.deleting {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        let (mut items, mut machines) = (Vec::new(), 0);
        for id in object.spec.relations.uses.iter().filter_map(|it| it.key.as_group()) {
            if let Some(group) = context.group(&id) {
                machines += group.state.running();
                items.push(Item { instance: None, ..group.item(id.as_str()) });
            }
        }
        let mut problems = context.problems();
        if let Some(group) = self.with_add_ons.as_ref().and_then(|it| context.group(it)) {
            let add_ons = add_on_items(context.add_ons(&group));
            // A new leader gives a broken add-on time again, which does not end its alert.
            if let Some(all) = &mut problems
                && add_ons.iter().any(|it| it.progress != Progress::Converged)
            {
                all.entry(format!("group/{}", group.state.spec.id)).or_default();
            }
            items.extend(add_ons);
        }
        let workloads = self.workloads.advance(context).await?;
        items.extend(workloads.item);
        if let Some(all) = &mut problems {
            // An alert stays open while its subject cannot be read.
            let open = || {
                notifier::open_subjects(&object)
                    .filter(|it| workloads::SUBJECTS.iter().any(|prefix| it.starts_with(prefix)))
            };
            all.extend(
                workloads.problems.unwrap_or_else(|| open().map(|it| (it.to_owned(), None)).collect()),
            );
        }
        let mut status = Status::new(counted(machines, "machine"), items);
        if let Some(problem) = self.renewal.advance(context) {
            status.troubles.push(("MachinesOverdue", problem.clone()));
            if let Some(all) = &mut problems {
                all.insert("max-age".to_owned(), Some(problem));
            }
        }
        if let Some(problem) = self.maintenance.as_mut().and_then(|it| it.advance(context)) {
            status.troubles.push(("MaintenanceHeld", problem.clone()));
            if let Some(all) = &mut problems {
                all.insert("maintenance".to_owned(), Some(problem));
            }
        }
        match self.backups.as_mut().map(|it| it.advance(context)) {
            None => {}
            Some(BackupStatus::Current(name)) => status.totals += &format!("; last backup {name}"),
            Some(BackupStatus::Due(problem)) => {
                status.totals += if problem.is_none() { "; a backup is due" } else { "" };
                status.troubles.extend(problem.clone().map(|it| ("BackupLate", it)));
                if let Some(all) = &mut problems {
                    all.insert("backup".to_owned(), problem);
                }
            }
        }
        let failure = notifier::advance_all(&mut self.notifiers, problems.as_ref(), context).await?;
        let failures = self.heartbeats.iter_mut().filter_map(|it| it.advance(workloads.is_alive, context));
        let message = Vec::from_iter(failures.chain(failure)).join("; ");
        if !message.is_empty() {
            let next = format!("infrakit describe {}", context.key().path());
            status.troubles.push(("NotificationsFailing", Problem { message, next }));
        }
        status.troubles.extend(workloads.troubles);
        status.totals.extend(status.troubles.iter().flat_map(|(_, it)| ["; ", it.message.as_str()]));
        // The summary leaves these out, because they can last for the cluster's whole life.
        let spec = self.backups.as_ref().map(BackupSchedule::spec);
        status.troubles.extend(warnings::of_backups(spec, &context.state, context.now()));
        status.troubles.extend(warnings::of_clock(context.now(), context.wall_time()));
        status.troubles.extend(self.warnings.clone());
        let version = self.kubernetes_version.as_ref();
        status.troubles.extend(version.and_then(|it| warnings::of_version(it, context.wall_time())));
        Ok(status)
    }
}
