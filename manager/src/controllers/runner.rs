//! Runs the controller of one object.

use std::sync::Arc;
use std::time::Duration;

use model::objects::change::ReportedChanges;
use model::objects::owned;
use model::{ObjectKey, Wait};
use tokio::sync::Notify;

use super::caught::{DEFECT, caught};
use super::context::Context;
use super::controller::Controller;
use super::registry;
use super::shared::Shared;
use super::status::{Item, Progress, Status};
use crate::budget;
use crate::world::World;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// An object may use one budget in this time, which leaves most of the processor to the others.
const BUDGET_INTERVAL: Duration = Duration::from_secs(5);
const NEGLIGIBLE_SHARE: f64 = 0.01;

/// Ends when the object is gone or has another revision. `changed` fires when the object or one that it uses changes.
pub(super) async fn run<W: World>(key: ObjectKey, shared: Arc<Shared<W>>, changed: Arc<Notify>) {
    let Some(mut context) = Context::new(&key, shared.clone()) else { return };
    let mut controller = None;
    while context.begin() {
        if context.object.paused.is_some() {
            changed.notified().await;
            continue;
        }
        let (result, share) = budget::within(caught(pass(&mut controller, &mut context))).await;
        let result = result.map_err(String::from).and_then(|it| it.unwrap_or_else(|| Err(DEFECT.to_owned())));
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
        if share > NEGLIGIBLE_SHARE {
            tokio::time::sleep(BUDGET_INTERVAL.mul_f64(share)).await;
        }
        context.wait(&changed).await;
    }
}

/// A controller that panics is not put back, so the next pass gets a new one.
async fn pass<W: World>(
    stored: &mut Option<Box<dyn Controller<W>>>,
    context: &mut Context<W>,
) -> Result<Status, String> {
    let object = context.object.clone();
    if stored.is_none() && !object.deleting {
        // The controller would take it for an empty spec, and destroy everything.
        serde_json::from_str::<serde_json::Value>(object.spec.document.as_json())
            .map_err(|why| format!("the stored spec cannot be read: {why}; apply a corrected one"))?;
    }
    let mut controller = stored.take().unwrap_or_else(|| registry::controller(&object.spec));
    let result = async {
        while !context.object.renamed_groups.is_empty() {
            let records = controller.renamed_records(&context.object);
            context.write(ReportedChanges { records, follows_renames: true, ..Default::default() }).await?;
        }
        match restore_hold(context) {
            Some(item) => Ok(Status::new(String::new(), vec![item])),
            None => controller.reconcile(context).await,
        }
    };
    let result = result.await;
    *stored = Some(controller);
    result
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
            return Some(Progress::Converging.of(key.path(), "waiting for the plugin to list its instances"));
        };
        if seen.plan.waits.iter().any(|it| matches!(it, Wait::NewerThanBackup { .. })) {
            let why = "has an instance that is newer than the restored backup, so no action is taken; apply the current specs";
            return Some(Item { group: Some(id), ..Progress::Stalled.of(key.path(), why) });
        }
    }
    None
}
