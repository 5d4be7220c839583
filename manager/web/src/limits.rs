//! Bounds on what one client can occupy.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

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
        let mut used = self.used.lock().expect("the lock is not poisoned");
        if used.values().sum::<usize>() >= self.total || used.get(key).is_some_and(|it| *it >= self.each) {
            return None;
        }
        *used.entry(key.clone()).or_default() += 1;
        Some(Permit { used: self.used.clone(), key: key.clone() })
    }
}

impl<K: Hash + Eq> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut used = self.used.lock().expect("the lock is not poisoned");
        match used.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(used.remove(&self.key)),
        }
    }
}

/// Failed logins by address. An attempt counts as failed from its start, so that parallel attempts are bounded too.
#[derive(Default)]
pub(crate) struct LoginAttempts(Mutex<HashMap<Option<IpAddr>, (Instant, usize)>>);

impl LoginAttempts {
    /// False if the address has no attempts left.
    pub(crate) fn start(&self, address: Option<IpAddr>, now: Instant) -> bool {
        let mut all = self.0.lock().expect("the lock is not poisoned");
        all.retain(|_, (since, _)| now < *since + LOGIN_WINDOW);
        let address = address.filter(|_| all.len() < MAX_TRACKED_ADDRESSES || all.contains_key(&address));
        let (_, failed) = all.entry(address).or_insert((now, 0));
        let is_allowed = *failed < MAX_FAILED_LOGINS;
        *failed += usize::from(is_allowed);
        is_allowed
    }

    /// Returns an attempt whose credentials were not rejected.
    pub(crate) fn refund(&self, address: Option<IpAddr>) {
        if let Some((_, failed)) = self.0.lock().expect("the lock is not poisoned").get_mut(&address) {
            *failed = failed.saturating_sub(1);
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

    #[test]
    fn failed_logins_block_their_own_address_for_one_window() {
        let (attempts, now) = (LoginAttempts::default(), Instant::now());
        let [one, other] = ["10.0.0.1", "10.0.0.2"].map(|it| it.parse().ok());
        assert_eq!((0..50).filter(|_| attempts.start(one, now)).count(), MAX_FAILED_LOGINS);
        for _ in 0..50 {
            assert!(attempts.start(other, now));
            attempts.refund(other);
        }
        assert!(attempts.start(one, now + LOGIN_WINDOW));
    }
}
