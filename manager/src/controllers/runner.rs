//! Runs the controller of one object.

use std::sync::Arc;
use std::time::Duration;

use model::objects::change::ReportedChanges;
use model::objects::owned;
use model::{ObjectKey, Wait};
use tokio::sync::Notify;

use super::context::Context;
use super::registry;
use super::shared::Shared;
use super::status::{Item, Progress, Status};
use crate::world::World;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Ends when the object is gone or has another revision. `changed` fires when the object or one that it uses changes.
pub(super) async fn run<W: World>(key: ObjectKey, shared: Arc<Shared<W>>, changed: Arc<Notify>) {
    let Some(mut context) = Context::new(&key, shared.clone()) else { return };
    let mut controller = registry::controller::<W>(&context.object.spec);
    while context.begin() {
        if context.object.paused.is_some() {
            changed.notified().await;
            continue;
        }
        if !context.object.renamed_groups.is_empty() {
            let records = controller.renamed_records(&context.object);
            if context
                .write(ReportedChanges { records, follows_renames: true, ..Default::default() })
                .await
                .is_err()
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            continue;
        }
        let result = match restore_hold(&mut context) {
            Some(item) => Ok(Status::new(String::new(), vec![item])),
            None => controller.reconcile(&mut context).await,
        };
        let status = result.unwrap_or_else(|message| {
            context.wake_in(RETRY_INTERVAL);
            Status::new(String::new(), vec![Progress::Stalled.of("controller", message)])
        });
        if context.object.is_unsettled() && status.progress() == Progress::Converged {
            let settled = ReportedChanges { settled: true, ..ReportedChanges::default() };
            if context.write(settled).await.is_err() {
                context.wake_in(RETRY_INTERVAL);
            }
        }
        shared.assessments.put_status(&key, context.object.revision, status);
        context.wait(&changed).await;
    }
}

/// If a group is newer than the backup from which the cluster was restored, the specs of its users may be too. An ingress could
/// otherwise route to the port of an earlier template.
fn restore_hold<W: World>(context: &mut Context<W>) -> Option<Item> {
    let object = context.object.clone();
    for key in object.spec.relations.uses.iter().filter(|_| !object.deleting).map(|it| &it.key) {
        let id = key.as_group().unwrap_or_else(|| owned::group_id(key, ""));
        if context.state.group(&id).is_none_or(|it| !it.is_restored) {
            continue;
        }
        let assessment = context.group(&id)?.assessment;
        let Some(seen) =
            assessment.filter(|it| !it.observed.views.is_empty() || !it.observed.troubles.is_empty())
        else {
            return Some(Progress::Converging.of(key.path(), "waiting for the first listing"));
        };
        if seen.plan.waits.iter().any(|it| matches!(it, Wait::NewerThanBackup { .. })) {
            let why = "is newer than the restored backup, so no action is taken; apply the current specs";
            return Some(Item { group: Some(id), ..Progress::Stalled.of(key.path(), why) });
        }
    }
    None
}
