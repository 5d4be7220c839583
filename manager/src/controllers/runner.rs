//! Runs the controller of one object.

use std::sync::Arc;
use std::time::Duration;

use model::ObjectKey;
use model::objects::change::ReportedChanges;
use tokio::sync::Notify;

use super::context::Context;
use super::registry;
use super::shared::Shared;
use super::status::{Progress, Status};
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
        let status = controller.reconcile(&mut context).await.unwrap_or_else(|message| {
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
