//! Keeps the calls to a provider within its rate limit.
//!
//! Limits differ between accounts and are shared with other tools, so calls are not paced until the provider throttles one. The
//! limiter then starts from the provider's documented rate, slows down at each further refusal, and speeds up slowly.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use spi::{Backoff, Class, Error, Shortage};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout_at};

/// Bounds how many calls of one burst the provider can refuse before the first refusal arrives.
const MAX_IN_FLIGHT: usize = 8;
/// With these factors, about one call in 160 is throttled at the limit.
const SLOWER: f64 = 0.85;
const FASTER: f64 = 1.001;
const MIN_RATE: f64 = 0.1;
/// The pause after a refusal. It doubles while no call succeeds.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(20);
/// After this time without calls, the provider's allowance is full again.
const IDLE: Duration = Duration::from_secs(60);

/// The limiter of one kind of call. With one for each kind, listings cannot use up the allowance for creating and destroying.
pub struct RateLimiter {
    documented_rate: f64,
    /// Callers wait here in order.
    queue: tokio::sync::Mutex<()>,
    in_flight: Semaphore,
    pace: Mutex<Option<Pace>>,
}

struct Pace {
    /// Calls per second.
    rate: f64,
    next_call: Instant,
    slowed_at: Instant,
    /// How often the pause has doubled since a call last succeeded.
    doublings: u32,
}

/// The permission to make one call. Report its result, unless that says nothing about the rate.
pub struct Permit<'a> {
    limiter: &'a RateLimiter,
    granted_at: Instant,
    _in_flight: SemaphorePermit<'a>,
}

impl RateLimiter {
    /// `documented_rate` is in calls per second.
    pub fn new(documented_rate: f64) -> Self {
        Self {
            documented_rate,
            queue: Default::default(),
            in_flight: Semaphore::new(MAX_IN_FLIGHT),
            pace: Mutex::default(),
        }
    }

    /// Allows only `calls` at a time.
    pub fn with_concurrency(self, calls: usize) -> Self {
        Self { in_flight: Semaphore::new(calls), ..self }
    }

    fn pace(&self) -> MutexGuard<'_, Option<Pace>> {
        self.pace.lock()
    }

    /// Waits for the turn of a call. If that does not come by `until`, the error is [`Shortage::Throttled`] and names `what`.
    pub async fn acquire(&self, what: &str, until: Instant) -> Result<Permit<'_>, Error> {
        // A change that is sent late could take effect after its caller has given up on it.
        if Instant::now() > until {
            return Err(Error::new(
                Class::Unavailable,
                format!("{what} was not sent, because earlier requests took too long"),
            ));
        }
        let wait = async {
            let _first = self.queue.lock().await;
            let in_flight = self.in_flight.acquire().await.expect("it is never closed");
            while let Some(at) = self.take_turn() {
                sleep_until(at).await;
            }
            Permit { limiter: self, granted_at: Instant::now(), _in_flight: in_flight }
        };
        timeout_at(until, wait).await.map_err(|_| {
            let left = self.pace().as_ref().map(|it| it.next_call.saturating_duration_since(Instant::now()));
            let delay = Duration::from_secs(left.unwrap_or_default().as_secs() + 1);
            Error::exhausted(
                Shortage::Throttled,
                Some(delay),
                format!("{what} is waiting for the provider's rate limit"),
            )
        })
    }

    /// Takes the next turn, or returns when it comes.
    fn take_turn(&self) -> Option<Instant> {
        let (mut pace, now) = (self.pace(), Instant::now());
        pace.take_if(|it| now > it.next_call + IDLE);
        let pace = pace.as_mut()?;
        if now < pace.next_call {
            return Some(pace.next_call);
        }
        let interval = Duration::from_secs_f64(1.0 / pace.rate);
        // Counted from the planned time, so that late timers do not lower the rate.
        pace.next_call = (pace.next_call + interval).max(now + interval / 2);
        None
    }
}

impl Permit<'_> {
    /// The provider accepted the call.
    pub fn accepted(self) {
        if let Some(pace) = self.limiter.pace().as_mut().filter(|it| self.granted_at > it.slowed_at) {
            pace.rate = (pace.rate * FASTER).min(1e6);
            pace.doublings = 0;
        }
    }

    /// The provider throttled the call, and may have named a delay.
    pub fn throttled(self, retry_after: Option<Duration>) {
        let (mut pace, now) = (self.limiter.pace(), Instant::now());
        let first = Pace { rate: self.limiter.documented_rate, next_call: now, slowed_at: now, doublings: 0 };
        let pace = pace.get_or_insert(first);
        // The calls of one burst slow it down once.
        if self.granted_at > pace.slowed_at {
            (pace.rate, pace.slowed_at) = ((pace.rate * SLOWER).max(MIN_RATE), now);
            pace.doublings += 1;
        }
        let pause = Backoff::new(FIRST_PAUSE, MAX_PAUSE).after(pace.doublings + 1);
        let delay = retry_after.unwrap_or_default().min(Duration::from_secs(600)).max(pause);
        pace.next_call = pace.next_call.max(now + delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes 1,000 calls against a token bucket of five. Returns how many were throttled, and the time relative to the least possible.
    async fn against_a_bucket(rate: f64) -> (u32, f64) {
        let (limiter, began) = (RateLimiter::new(2.0), Instant::now());
        let (mut tokens, mut filled_at, mut accepted, mut throttled) = (5.0_f64, began, 0, 0);
        while accepted < 1000 {
            let permit = limiter.acquire("a call", Instant::now() + IDLE).await.expect("a turn");
            tokens = (tokens + filled_at.elapsed().as_secs_f64() * rate).min(5.0);
            filled_at = Instant::now();
            if tokens >= 1.0 {
                (tokens, accepted) = (tokens - 1.0, accepted + 1);
                permit.accepted();
            } else {
                throttled += 1;
                permit.throttled(None);
            }
        }
        (throttled, began.elapsed().as_secs_f64() * rate / 995.0)
    }

    #[tokio::test(start_paused = true)]
    async fn calls_settle_at_the_providers_rate_even_if_it_is_lower_than_documented() {
        for rate in [2.0, 0.7] {
            let (throttled, time) = against_a_bucket(rate).await;
            assert!(
                throttled < 20 && time < 1.1,
                "{rate} a second: {throttled} throttled, {time:.2} times the time"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_providers_delay_is_honoured_and_passed_on() {
        let (limiter, began) = (RateLimiter::new(2.0), Instant::now());
        limiter.acquire("a call", began).await.expect("a turn").throttled(Some(Duration::from_secs(30)));
        let error = limiter.acquire("a call", began + Duration::from_secs(10)).await.err().expect("no turn");
        assert_eq!(
            (error.shortage(), error.retry_after()),
            (Some(Shortage::Throttled), Some(Duration::from_secs(21)))
        );
        limiter.acquire("a call", began + IDLE).await.expect("a turn");
        assert_eq!(began.elapsed().as_secs(), 30);
        assert!(RateLimiter::new(2.0).acquire("a late call", began).await.is_err());
    }
}
