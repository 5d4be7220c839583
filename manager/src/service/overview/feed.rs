//! A value that is recomputed while anyone watches it. A slow watcher skips values, and delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::task;
use api::Error;
use futures_util::{Stream, stream};
use raft::Published;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::Status;

const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// For what has no trigger: the reachability of managers, and the status of objects.
const MAX_INTERVAL: Duration = Duration::from_millis(400);

/// Watchers get a new value at different moments within this time. All at once, they would delay the writes that arrive meanwhile.
const SPREAD: Duration = Duration::from_millis(100);

/// None until it has been computed. An error is the last value.
type Latest<T> = Option<Result<Arc<T>, Error>>;

/// What makes a value worth computing again.
pub(super) struct Triggers {
    pub(super) states: watch::Receiver<Published>,
    pub(super) assessments: watch::Receiver<()>,
}

pub(super) struct Feeds<K, T>(Arc<Mutex<BTreeMap<K, watch::Sender<Latest<T>>>>>);

impl<K, T> Default for Feeds<K, T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone + Send + 'static, T: Send + Sync + 'static> Feeds<K, T> {
    /// `compute` and `triggers` are used only if this is the first watcher of the key.
    pub(super) fn subscribe(
        &self,
        key: K,
        mut triggers: Triggers,
        mut compute: impl FnMut() -> Result<Arc<T>, Error> + Send + 'static,
    ) -> watch::Receiver<Latest<T>> {
        let mut all = self.0.lock();
        if let Some(running) = all.get(&key) {
            return running.subscribe();
        }
        let ((sender, receiver), feeds) = (watch::channel(None), self.0.clone());
        all.insert(key.clone(), sender.clone());
        task::spawn(async move {
            loop {
                triggers.states.mark_unchanged();
                triggers.assessments.mark_unchanged();
                let began = Instant::now();
                let computed = tokio::task::spawn_blocking(move || (compute(), compute)).await;
                {
                    // The lock keeps a new watcher from subscribing to a feed that is ending.
                    let mut all = feeds.lock();
                    match computed {
                        Ok((Ok(value), used)) if !sender.is_closed() => {
                            if !matches!(&*sender.borrow(), Some(Ok(last)) if Arc::ptr_eq(last, &value)) {
                                sender.send_replace(Some(Ok(value)));
                            }
                            compute = used;
                        }
                        last => {
                            all.remove(&key);
                            sender.send_replace(last.ok().map(|(value, _)| value));
                            return;
                        }
                    }
                }
                // A large value takes at most half of a core.
                sleep(MIN_INTERVAL.max(began.elapsed())).await;
                tokio::select! {
                    biased;
                    _ = triggers.states.changed() => {}
                    _ = triggers.assessments.changed() => {}
                    () = sleep(MAX_INTERVAL - MIN_INTERVAL) => {}
                }
            }
        });
        receiver
    }
}

/// One watcher's view of each value, whenever that view changes.
pub(super) fn views<T: Send + Sync + 'static, V: PartialEq + Clone + Send + 'static>(
    mut values: watch::Receiver<Latest<T>>,
    view: impl Fn(&T) -> V + Send + 'static,
) -> impl Stream<Item = Result<V, Status>> + Send {
    values.mark_changed();
    stream::unfold(Some((values, view, None)), |state| async move {
        let (mut values, view, last) = state?;
        loop {
            if values.changed().await.is_err() {
                return Some((Err(Status::unavailable("the manager is stopping")), None));
            }
            if last.is_some() {
                sleep(SPREAD.mul_f64(rand::random())).await;
            }
            let latest = values.borrow_and_update().clone();
            match latest.map(|it| it.map(|value| view(&value))) {
                Some(Ok(next)) if last.as_ref() != Some(&next) => {
                    return Some((Ok(next.clone()), Some((values, view, Some(next)))));
                }
                Some(Err(error)) => return Some((Err(error.into()), None)),
                _ => {}
            }
        }
    })
}
