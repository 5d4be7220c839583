//! Work that may outlive the call that began it. A repeated call joins the work in progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use spi::{Call, Error};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::process::AbortOnDrop;

/// How long a call waits for slow work. Callers give up after 15 s.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(12);

/// The part of a caller's time that is left for the reply.
const REPLY_TIME: Duration = Duration::from_secs(1);

/// How long the result of an operation waits for a repeated call. The managers retry within 30 s.
const RETENTION: Duration = Duration::from_secs(60);

/// How long a result is reused, which must cover the validation of all other groups of a commit.
const REUSE: Duration = Duration::from_secs(600);

/// Until when a call may wait for slow work.
pub fn deadline(call: &Call) -> Instant {
    call.until(CALL_TIMEOUT, REPLY_TIME)
}

/// Operations by key. Dropping this cancels them.
pub struct Operations<T> {
    all: Mutex<BTreeMap<String, Operation<T>>>,
    reuses_results: bool,
}

type Finished<T> = Option<(Instant, Result<T, Error>)>;

struct Operation<T> {
    finished: watch::Receiver<Finished<T>>,
    /// Every waiting call holds a clone.
    waiters: Arc<()>,
    has_outlived_a_call: bool,
    _task: AbortOnDrop<()>,
}

impl<T> Default for Operations<T> {
    fn default() -> Self {
        Self { all: Mutex::default(), reuses_results: false }
    }
}

impl<T: Clone + Send + Sync + 'static> Operations<T> {
    /// Operations whose slow successes also answer later calls. A commit validates all its groups again whenever it is
    /// retried, and would otherwise never have all results at once.
    pub fn reusing_results() -> Self {
        Self { reuses_results: true, ..Self::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Operation<T>>> {
        self.all.lock()
    }

    /// Starts `work` unless an operation has this key, and waits for the result. After `until`, the error says that `what`
    /// [is still running](spi::STILL_RUNNING), and the work continues.
    pub async fn run(
        &self,
        key: &str,
        what: &str,
        until: Instant,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let (mut finished, _waiting) = {
            let mut all = self.lock();
            let retention = if self.reuses_results { REUSE } else { RETENTION };
            all.retain(|_, it| it.finished.borrow().as_ref().is_none_or(|(at, _)| at.elapsed() < retention));
            let operation = all.entry(key.to_owned()).or_insert_with(|| Operation::start(work));
            (operation.finished.clone(), Arc::clone(&operation.waiters))
        };
        let waited = timeout_at(until, finished.wait_for(Option::is_some)).await;
        let result = waited.ok().map(|it| match it.as_deref() {
            Ok(Some((_, result))) => result.clone(),
            Ok(None) | Err(_) => Err(Error::unsure(format!("{what} was interrupted"))),
        });
        let mut all = self.lock();
        // Another waiter may have collected the result and started a new operation under this key.
        let operation = all.get_mut(key).filter(|it| it.finished.same_channel(&finished));
        let Some(result) = result else {
            operation.into_iter().for_each(|it| it.has_outlived_a_call = true);
            return Err(Error::unsure(format!("{what} {}", spi::STILL_RUNNING)));
        };
        if operation.is_some_and(|it| !(self.reuses_results && it.has_outlived_a_call && result.is_ok())) {
            all.remove(key);
        }
        result
    }

    /// Forgets the operation with this key if it has finished, so that the next call starts a new one.
    pub fn discard_result(&self, key: &str) {
        self.lock().retain(|other, it| other != key || it.finished.borrow().is_none());
    }

    /// Whether some operation still runs although no call waits for it.
    pub fn has_unattended(&self) -> bool {
        self.lock().values().any(|it| it.finished.borrow().is_none() && Arc::strong_count(&it.waiters) == 1)
    }
}

impl<T: Send + Sync + 'static> Operation<T> {
    fn start(work: impl Future<Output = Result<T, Error>> + Send + 'static) -> Self {
        let (finish, finished) = watch::channel(None);
        let task = tokio::spawn(async move {
            let result = work.await;
            finish.send_replace(Some((Instant::now(), result)));
        });
        Self { finished, waiters: Arc::default(), has_outlived_a_call: false, _task: AbortOnDrop(task) }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// A call whose work takes this many seconds and returns `value`.
    async fn call(operations: &Operations<u8>, seconds: u64, value: u8) -> Result<u8, Error> {
        let work = async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok(value)
        };
        operations.run("key", "the work", deadline(&Call::default()), work).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_repeated_call_joins_the_work_and_collects_its_result_once() {
        let operations = Operations::default();
        assert_eq!(call(&operations, 20, 1).await, Err(Error::unsure("the work is still running")));
        assert!(operations.has_unattended());
        assert_eq!(tokio::join!(call(&operations, 0, 2), call(&operations, 0, 3)), (Ok(1), Ok(1)));
        assert!(!operations.has_unattended());
        assert_eq!(call(&operations, 0, 4).await, Ok(4));

        call(&operations, 20, 5).await.expect_err("it is slow");
        sleep(CALL_TIMEOUT).await;
        operations.discard_result("key");
        assert_eq!(call(&operations, 0, 6).await, Ok(6));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_result_is_reused_and_not_for_ever() {
        let operations = Operations::reusing_results();
        assert_eq!(call(&operations, 1, 1).await, Ok(1));
        call(&operations, 20, 2).await.expect_err("it is slow");
        assert_eq!((call(&operations, 0, 3).await, call(&operations, 0, 4).await), (Ok(2), Ok(2)));
        sleep(REUSE).await;
        assert_eq!(call(&operations, 0, 5).await, Ok(5));
    }
}
