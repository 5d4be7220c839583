//! Bounds on what one client can occupy.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use api::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The largest body of a request, as for gRPC.
pub(crate) const MAX_BODY: usize = 16 << 20;
/// The largest body of a login. Authenticated requests above this size count towards `MAX_LARGE_BODIES`.
pub(crate) const SMALL_BODY: usize = 64 << 10;
/// A parsed JSON value can take a hundred times the memory of its text.
pub(crate) const MAX_JSON_VALUES: usize = 200_000;
pub(crate) const MAX_LARGE_BODIES: usize = 16;
pub(crate) const MAX_LARGE_BODIES_PER_USER: usize = 4;
/// How many large messages are converted at a time.
pub(crate) const MAX_CONVERSIONS: usize = 2;
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// A dashboard has up to two streams open.
pub(crate) const MAX_STREAMS: usize = 1024;
pub(crate) const MAX_STREAMS_PER_USER: usize = 256;

pub(crate) const MAX_FAILED_LOGINS: usize = 10;
pub(crate) const LOGIN_WINDOW: Duration = Duration::from_secs(60);
/// Logins that are in progress or wait.
const MAX_LOGINS: usize = 1024;
const MAX_LOGINS_PER_ADDRESS: usize = 256;
const MAX_LOGIN_WAIT: Duration = Duration::from_secs(10);
/// Beyond this many addresses with failed logins, further addresses share one count.
const MAX_TRACKED_ADDRESSES: usize = 10_000;

/// Counts what is in use, in total and for each key.
pub struct Quota<K> {
    used: Arc<Mutex<HashMap<K, usize>>>,
    total: usize,
    each: usize,
}

/// Returns its share of a quota when it is dropped.
pub struct Permit<K: Hash + Eq> {
    used: Arc<Mutex<HashMap<K, usize>>>,
    key: K,
}

impl<K: Hash + Eq + Clone> Quota<K> {
    pub fn new(total: usize, each: usize) -> Self {
        Self { used: Arc::default(), total, each }
    }

    pub fn take(&self, key: &K) -> Option<Permit<K>> {
        let mut used = self.used.lock();
        if used.values().sum::<usize>() >= self.total || used.get(key).is_some_and(|it| *it >= self.each) {
            return None;
        }
        *used.entry(key.clone()).or_default() += 1;
        Some(Permit { used: self.used.clone(), key: key.clone() })
    }
}

impl<K: Hash + Eq> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut used = self.used.lock();
        match used.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(used.remove(&self.key)),
        }
    }
}

/// Failed logins by address.
pub(crate) struct LoginAttempts {
    windows: Mutex<HashMap<Option<IpAddr>, Arc<Window>>>,
    open: Quota<Option<IpAddr>>,
}

impl Default for LoginAttempts {
    fn default() -> Self {
        Self { windows: Mutex::default(), open: Quota::new(MAX_LOGINS, MAX_LOGINS_PER_ADDRESS) }
    }
}

struct Window {
    since: Instant,
    /// One permit for each login that may still fail. It is closed when all of them have failed.
    remaining: Semaphore,
    failed: AtomicUsize,
}

/// A login in progress. It counts as failed when it is dropped, unless it was refunded.
pub(crate) struct Attempt {
    window: Arc<Window>,
    is_refunded: bool,
    _open: Permit<Option<IpAddr>>,
}

impl LoginAttempts {
    /// While the logins in progress could use up the address's limit, a further one waits for their results. Parallel guesses are
    /// therefore bounded too, and parallel valid logins are not refused.
    pub(crate) async fn start(&self, address: Option<IpAddr>, now: Instant) -> Result<Attempt, Error> {
        let busy = |what| Error::new(Code::Busy, what).remedy("wait a minute, and try again");
        let crowded = || busy("too many logins are in progress");
        let (open, window) = (self.open.take(&address).ok_or_else(crowded)?, self.window_of(address, now));
        tokio::time::timeout(MAX_LOGIN_WAIT, window.remaining.acquire())
            .await
            .map_err(|_| crowded())?
            .map_err(|_| busy("too many failed logins from this address"))?
            .forget();
        Ok(Attempt { window, is_refunded: false, _open: open })
    }

    fn window_of(&self, address: Option<IpAddr>, now: Instant) -> Arc<Window> {
        let mut all = self.windows.lock();
        all.retain(|_, it| now < it.since + LOGIN_WINDOW);
        let address = address.filter(|_| all.len() < MAX_TRACKED_ADDRESSES || all.contains_key(&address));
        let new = || Window { since: now, remaining: Semaphore::new(MAX_FAILED_LOGINS), failed: 0.into() };
        all.entry(address).or_insert_with(|| Arc::new(new())).clone()
    }
}

impl Attempt {
    /// Ends an attempt whose credentials were not rejected.
    pub(crate) fn refund(mut self) {
        self.is_refunded = true;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.is_refunded {
            self.window.remaining.add_permits(1);
        } else if self.window.failed.fetch_add(1, Ordering::Relaxed) + 1 == MAX_FAILED_LOGINS {
            self.window.remaining.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_key_cannot_take_the_whole_quota() {
        let quota = Quota::new(3, 2);
        let mut held = Vec::from_iter(["a", "a", "a", "b", "c"].map(|key| quota.take(&key)));
        assert_eq!(Vec::from_iter(held.iter().map(Option::is_some)), [true, true, false, true, false]);
        held.remove(0);
        assert!(quota.take(&"a").is_some());
    }

    /// Starts 50 logins at once, of which each takes 100 ms, and returns how many were not refused.
    async fn admitted(attempts: &Arc<LoginAttempts>, address: &str, now: Instant, are_valid: bool) -> usize {
        let mut logins = tokio::task::JoinSet::new();
        for _ in 0..50 {
            let (attempts, address) = (attempts.clone(), address.parse().ok());
            logins.spawn(async move {
                let attempt = attempts.start(address, now).await.ok()?;
                tokio::time::sleep(Duration::from_millis(100)).await;
                if are_valid {
                    attempt.refund();
                }
                Some(())
            });
        }
        logins.join_all().await.iter().flatten().count()
    }

    #[tokio::test(start_paused = true)]
    async fn failed_logins_block_their_own_address_for_one_window() {
        let (attempts, now) = (Arc::default(), Instant::now());
        assert_eq!(admitted(&attempts, "10.0.0.1", now, false).await, MAX_FAILED_LOGINS);
        assert_eq!(admitted(&attempts, "10.0.0.1", now, true).await, 0);
        assert_eq!(admitted(&attempts, "10.0.0.2", now, false).await, MAX_FAILED_LOGINS);
        assert_eq!(admitted(&attempts, "10.0.0.1", now + LOGIN_WINDOW, false).await, MAX_FAILED_LOGINS);
    }

    #[tokio::test(start_paused = true)]
    async fn parallel_valid_logins_are_not_refused() {
        let (attempts, now) = (Arc::<LoginAttempts>::default(), Instant::now());
        for _ in 1..MAX_FAILED_LOGINS {
            drop(attempts.start("10.0.0.1".parse().ok(), now).await);
        }
        assert_eq!(admitted(&attempts, "10.0.0.1", now, true).await, 50);
        assert_eq!(admitted(&attempts, "10.0.0.1", now, false).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn logins_that_hang_hold_only_a_short_queue_for_a_short_time() {
        let (attempts, began) = (Arc::<LoginAttempts>::default(), tokio::time::Instant::now());
        let mut logins = tokio::task::JoinSet::new();
        for _ in 0..MAX_LOGINS_PER_ADDRESS + 5 {
            let attempts = attempts.clone();
            logins.spawn(
                async move { attempts.start(None, began.into_std()).await.map_err(|_| began.elapsed()) },
            );
        }
        let results = logins.join_all().await;
        let refused_after = |time| results.iter().filter(|it| it.as_ref().err() == Some(&time)).count();
        assert_eq!(refused_after(Duration::ZERO), 5);
        assert_eq!(refused_after(MAX_LOGIN_WAIT), MAX_LOGINS_PER_ADDRESS - MAX_FAILED_LOGINS);
    }
}
