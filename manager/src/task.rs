//! Spawns futures as trait objects. tokio's task code is otherwise compiled again for each type of future, which slows the build.

use futures_util::FutureExt;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

pub(crate) fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}

pub(crate) trait SpawnBoxed<T> {
    fn spawn_boxed(&mut self, work: impl Future<Output = T> + Send + 'static) -> AbortHandle;
}

impl<T: Send + 'static> SpawnBoxed<T> for JoinSet<T> {
    fn spawn_boxed(&mut self, work: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn(work.boxed())
    }
}
