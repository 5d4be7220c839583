//! Growing pauses between attempts.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Pauses that grow up to a maximum, and never run out. They have no jitter, so a simulation can repeat them.
#[derive(Debug)]
pub struct Backoff(ExponentialBackoff);

impl Backoff {
    /// Each pause is twice the one before.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self::with_factor(first, max, 2.0)
    }

    /// Each pause is `factor` times the one before.
    pub fn with_factor(first: Duration, max: Duration, factor: f32) -> Self {
        let builder = ExponentialBuilder::new().with_min_delay(first).with_max_delay(max);
        Self(builder.with_factor(factor).without_max_times().build())
    }

    /// The next pause.
    pub fn next_pause(&mut self) -> Duration {
        // backon computes with `f32`, and a timer would round 200.000003 ms up to 201 ms.
        let micros = self.0.next().expect("the pauses have no limit").as_micros();
        Duration::from_micros(u64::try_from((micros + 50) / 100 * 100).unwrap_or(u64::MAX))
    }

    /// The pause after so many failures in a row, for a caller that stores only their number.
    pub fn after(mut self, failures: u32) -> Duration {
        // Doubling reaches any maximum within 64 steps.
        (1..failures.min(64)).for_each(|_| _ = self.next_pause());
        self.next_pause()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_exactly_and_then_stay_at_the_maximum() {
        let max = Duration::from_secs(30);
        for first in [10, 100, 300, 900].map(Duration::from_millis) {
            let mut backoff = Backoff::new(first, max);
            for failures in 1..30 {
                let expected = (first * (1 << (failures - 1))).min(max);
                assert_eq!(backoff.next_pause(), expected);
                assert_eq!(Backoff::new(first, max).after(failures), expected);
            }
            assert_eq!(Backoff::new(first, max).after(u32::MAX), max);
        }
    }
}
