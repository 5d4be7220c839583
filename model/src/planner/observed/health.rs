//! What flavors say about instances.

use types::Health;

use crate::time::{Millis, Timestamp};

/// What is known of one instance's health, by repeated asking.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthSample {
    pub health: Health,
    /// Since when every answer was this one.
    pub since: Timestamp,
    /// How many answers in a row were this one.
    pub streak: u32,
    /// Why, when the flavor says.
    pub message: String,
    /// How long it was unhealthy before it was not known how it is.
    pub ill_for: Millis,
    /// When the latest answer arrived.
    pub answered_at: Timestamp,
    pub flaps: Flaps,
}

/// A member's recent failures. A flapping member is never unhealthy for long at a time, so its failures are added up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flaps {
    /// The time spent unhealthy, less a quarter of the time spent healthy. It grows when a member is unhealthy for more than a
    /// fifth of the time.
    pub unhealthy_time: Millis,
    /// How often the member became unhealthy since `unhealthy_time` was last zero.
    pub episodes: u32,
}

impl HealthSample {
    /// The sample after the next answer. An unknown answer does not prove health: if the member is unhealthy again afterwards,
    /// only the time in between is not counted.
    pub fn after(known: Option<&Self>, health: Health, message: String, now: Timestamp) -> Self {
        let flaps = Flaps::after(known, health, now);
        let ill_for = match known {
            Some(known) if known.health == health => {
                let streak = known.streak.saturating_add(1);
                return Self { streak, message, answered_at: now, flaps, ..*known };
            }
            Some(known) if known.health == Health::Unhealthy => now.since(known.since),
            Some(known) => known.ill_for,
            None => Millis(0),
        };
        let (since, ill_for) = match health {
            Health::Unknown => (now, ill_for),
            Health::Healthy => (now, Millis(0)),
            Health::Unhealthy => (now - ill_for, Millis(0)),
        };
        Self { health, since, streak: 1, message, ill_for, answered_at: now, flaps }
    }

    /// Whether the member's recent failures still count. They are forgotten when it has been healthy for `memory`.
    pub fn has_recent_failures(&self, memory: Millis, now: Timestamp) -> bool {
        self.flaps.episodes > 0 && (self.health != Health::Healthy || now.since(self.since) < memory)
    }
}

impl Flaps {
    fn after(known: Option<&HealthSample>, health: Health, now: Timestamp) -> Self {
        let Some(known) = known else {
            return Self { unhealthy_time: Millis(0), episodes: u32::from(health == Health::Unhealthy) };
        };
        let (before, elapsed) = (known.flaps.unhealthy_time.0, now.since(known.answered_at).0);
        let unhealthy_time = Millis(match known.health {
            Health::Unhealthy => before.saturating_add(elapsed),
            Health::Healthy => before.saturating_sub(elapsed / 4),
            Health::Unknown => before,
        });
        let was_unhealthy = known.health == Health::Unhealthy || known.ill_for > Millis(0);
        let episodes = match health {
            Health::Healthy if unhealthy_time == Millis(0) => 0,
            Health::Unhealthy if !was_unhealthy => known.flaps.episodes.saturating_add(1),
            _ => known.flaps.episodes,
        };
        Self { unhealthy_time, episodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_add_up_only_when_a_member_is_unhealthy_for_more_than_a_fifth_of_the_time() {
        let after_an_hour = |unhealthy: u64, period: u64| {
            let answer = |known: Option<HealthSample>, second: u64| {
                let health = if second % period < unhealthy { Health::Unhealthy } else { Health::Healthy };
                Some(HealthSample::after(known.as_ref(), health, String::new(), Timestamp(second * 1000)))
            };
            (0..3600).fold(None, answer).expect("it was checked").flaps
        };
        for (unhealthy, period) in [(1, 2), (1, 4), (30, 60), (20, 60)] {
            let flaps = after_an_hour(unhealthy, period);
            assert!(flaps.unhealthy_time > Millis::seconds(200) && flaps.episodes > 50, "{flaps:?}");
        }
        for (unhealthy, period) in [(1, 10), (10, 60), (300, 3600)] {
            assert_eq!(after_an_hour(unhealthy, period), Flaps::default(), "{unhealthy} of {period}");
        }
    }

    #[test]
    fn only_a_good_answer_begins_the_time_of_an_illness_again() {
        let mut known = None;
        let mut answer = |health, at| {
            known = Some(HealthSample::after(known.as_ref(), health, String::new(), Timestamp(at)));
            let HealthSample { since, streak, .. } = known.clone().expect("it was told");
            (since.0, streak)
        };
        assert_eq!(answer(Health::Unhealthy, 1_000), (1_000, 1));
        assert_eq!(answer(Health::Unhealthy, 2_000), (1_000, 2));
        assert_eq!(answer(Health::Unknown, 3_000), (3_000, 1));
        assert_eq!(answer(Health::Unknown, 8_000), (3_000, 2));
        assert_eq!(
            answer(Health::Unhealthy, 9_000),
            (7_000, 1),
            "two seconds, and those between do not count"
        );
        assert_eq!(answer(Health::Healthy, 10_000), (10_000, 1));
        assert_eq!(answer(Health::Unknown, 11_000), (11_000, 1));
        assert_eq!(answer(Health::Unhealthy, 12_000), (12_000, 1));
    }
}
