//! `kind: cluster`: reports the state of the cluster's groups, schedules its backups, and sends its notifications.

mod alert;
mod backups;
mod notifier;

use async_trait::async_trait;
use model::objects::ObjectSpec;
use model::objects::cluster::Cluster;

use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::status::{Item, Status, counted};
use crate::world::World;
use backups::{BackupSchedule, BackupStatus};
use notifier::Notifier;

pub(super) struct ClusterController {
    backups: Option<BackupSchedule>,
    notifiers: Vec<Notifier>,
}

impl ClusterController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let Cluster { backups, groups, notifications, .. } = spec.read(Cluster::read);
        Self {
            backups: backups.zip(groups.into_iter().next()).map(|(it, group)| BackupSchedule::new(it, group)),
            notifiers: notifications.into_iter().map(|(name, it)| Notifier::new(name, it)).collect(),
        }
    }
}

#[async_trait]
impl<W: World> Controller<W> for ClusterController {
    async fn preview(&self, _: &Proposal<'_, W>) -> Preview {
        Preview::default()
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
        let (mut status, mut problems) =
            (Status::new(counted(machines, "machine"), items), context.problems());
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
        status.troubles.extend(failure.map(|it| ("NotificationsFailing", it)));
        status.totals.extend(status.troubles.iter().flat_map(|(_, it)| ["; ", it.message.as_str()]));
        Ok(status)
    }
}
