//! Values that are remembered for a time.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// Above this size the oldest entry is dropped, so that callers cannot fill the memory with keys.
const MAX_ENTRIES: usize = 10_000;
/// After waiting this long for another caller's fetch, a caller makes its own.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// A map whose entries expire.
pub struct Memo<V> {
    lifetime: Duration,
    entries: Mutex<BTreeMap<String, (Instant, V)>>,
    fetching: spi::Turns,
}

impl<V: Clone> Memo<V> {
    /// An empty map whose entries last this long.
    pub fn new(lifetime: Duration) -> Self {
        Self { lifetime, entries: Mutex::default(), fetching: spi::Turns::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (Instant, V)>> {
        self.entries.lock()
    }

    /// The value of a key, unless it has expired.
    pub fn get(&self, key: &str) -> Option<V> {
        self.lock().get(key).filter(|(at, _)| at.elapsed() < self.lifetime).map(|(_, value)| value.clone())
    }

    /// The values that have not expired, by key.
    pub fn values(&self) -> Vec<V> {
        self.lock()
            .values()
            .filter(|(at, _)| at.elapsed() < self.lifetime)
            .map(|(_, value)| value.clone())
            .collect()
    }

    /// Sets a value, whose lifetime begins now.
    pub fn insert(&self, key: &str, value: V) {
        let mut entries = self.lock();
        entries.retain(|_, (at, _)| at.elapsed() < self.lifetime);
        if entries.len() >= MAX_ENTRIES {
            let oldest = entries.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone());
            entries.remove(&oldest.unwrap_or_default());
        }
        entries.insert(key.to_owned(), (Instant::now(), value));
    }

    /// Forgets a key.
    pub fn remove(&self, key: &str) {
        self.lock().remove(key);
    }

    /// The value of a key, which `fetch` supplies if there is none. Concurrent callers share one fetch. An error is not
    /// remembered.
    pub async fn get_or_fetch<E>(
        &self,
        key: &str,
        fetch: impl Future<Output = Result<V, E>>,
    ) -> Result<V, E> {
        let _turn = self.fetching.turn(key, Instant::now() + MAX_WAIT).await;
        if let Some(value) = self.get(key) {
            return Ok(value);
        }
        fetch.await.inspect(|value| self.insert(key, value.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_value_is_fetched_again_after_an_error_and_after_its_lifetime() {
        let memo = Memo::new(Duration::from_secs(9));
        assert_eq!(memo.get_or_fetch("k", async { Err("down") }).await, Err("down"));
        assert_eq!(memo.get_or_fetch("k", async { Ok::<_, ()>(1) }).await, Ok(1));
        assert_eq!(memo.get_or_fetch("k", async { Ok::<_, ()>(2) }).await, Ok(1));
        tokio::time::advance(Duration::from_secs(9)).await;
        assert!(memo.values().is_empty());
        assert_eq!(memo.get_or_fetch("k", async { Ok::<_, ()>(3) }).await, Ok(3));
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_fetch() {
        let memo = Memo::new(Duration::from_secs(9));
        let slow = |value| async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok::<_, ()>(value)
        };
        let (one, other) = tokio::join!(memo.get_or_fetch("k", slow(1)), memo.get_or_fetch("k", slow(2)));
        assert_eq!(one, other);
    }
}
