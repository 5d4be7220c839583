//! A call of a controller that runs beside its passes.

use std::sync::Arc;

use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use super::caught::{DEFECT, caught};
use crate::task;

/// Dropping it cancels the call.
pub(super) struct Background<T> {
    result: oneshot::Receiver<Option<T>>,
    task: JoinHandle<()>,
}

impl<T: Send + 'static> Background<T> {
    pub(super) fn spawn(call: impl Future<Output = T> + Send + 'static, ended: Arc<Notify>) -> Self {
        let (sender, result) = oneshot::channel();
        let task = task::spawn(async move {
            let _ = sender.send(caught(call).await);
            ended.notify_one();
        });
        Self { result, task }
    }
}

impl<T> Background<Result<T, String>> {
    /// The result, once the call has ended.
    pub(super) fn take(&mut self) -> Option<Result<T, String>> {
        Some(self.result.try_recv().ok()?.unwrap_or_else(|| Err(DEFECT.to_owned())))
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}
