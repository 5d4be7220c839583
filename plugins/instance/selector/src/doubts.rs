//! Tiers that may have created an instance without saying so, by the token of the call.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use types::limits::LONGEST_CALL;

/// How many tokens are remembered: as many as one group may have open. One that is forgotten begins with the first tier.
const MOST: usize = types::limits::MOST_OPEN;

/// By token, when each tier was called last without a definite answer.
#[derive(Default)]
pub(crate) struct Doubts(Mutex<BTreeMap<String, BTreeMap<usize, Duration>>>);

impl Doubts {
    fn all(&self) -> parking_lot::MutexGuard<'_, BTreeMap<String, BTreeMap<usize, Duration>>> {
        self.0.lock()
    }

    /// The tiers to try for a token that no choice lists.
    ///
    /// As long as a call may still take effect, only its own tier is asked again. After that it has created nothing, and
    /// the others come first: a plugin that classifies no errors would otherwise hold everybody in its tier.
    pub(crate) fn order(&self, token: &str, tiers: Vec<usize>, now: Duration) -> Vec<usize> {
        let mut all = self.all();
        let Some(unsure) = all.get_mut(token) else { return tiers };
        let longest = Duration::from_millis(LONGEST_CALL.0);
        let latest = unsure.iter().max_by_key(|(_, at)| **at);
        if let Some((tier, _)) = latest.filter(|(_, at)| now < **at + longest) {
            return vec![*tier];
        }
        let others: Vec<usize> = tiers.iter().copied().filter(|tier| !unsure.contains_key(tier)).collect();
        if others.is_empty() {
            unsure.clear();
            return tiers;
        }
        others
    }

    /// A tier may have created it since now. Returns what was known of it before.
    pub(crate) fn may_have(&self, token: &str, tier: usize, now: Duration) -> Option<Duration> {
        let mut all = self.all();
        if all.len() >= MOST && !all.contains_key(token) {
            let age = |tiers: &BTreeMap<usize, Duration>| tiers.values().max().copied();
            let oldest = all.iter().min_by_key(|(_, tiers)| age(tiers)).map(|(token, _)| token.clone());
            oldest.map(|token| all.remove(&token));
        }
        all.entry(token.to_owned()).or_default().insert(tier, now)
    }

    /// The latest call of a tier has created nothing: what was known before it counts.
    pub(crate) fn has_not(&self, token: &str, tier: usize, before: Option<Duration>) {
        let mut all = self.all();
        let Some(tiers) = all.get_mut(token) else { return };
        match before {
            Some(at) => drop(tiers.insert(tier, at)),
            None => drop(tiers.remove(&tier)),
        }
        if tiers.is_empty() {
            all.remove(token);
        }
    }

    /// It is known where the instance is.
    pub(crate) fn forget(&self, token: &str) {
        self.all().remove(token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONGEST: Duration = Duration::from_millis(LONGEST_CALL.0);

    #[test]
    fn an_unsure_tier_is_asked_again_until_its_call_is_over_and_then_the_others_are() {
        let (doubts, tiers) = (Doubts::default(), vec![0, 1, 2]);
        let at = Duration::from_secs;
        assert_eq!(doubts.order("t", tiers.clone(), at(1)), tiers);
        doubts.may_have("t", 1, at(5));
        assert_eq!(doubts.order("other", tiers.clone(), at(5)), tiers);
        assert_eq!(doubts.order("t", tiers.clone(), at(5) + LONGEST - Duration::from_millis(1)), [1]);
        assert_eq!(doubts.order("t", tiers.clone(), at(5) + LONGEST), [0, 2]);
        // A repeat that is refused says nothing of the first call.
        let before = doubts.may_have("t", 1, at(20));
        doubts.has_not("t", 1, before);
        assert_eq!(doubts.order("t", tiers.clone(), at(6)), [1]);
        assert_eq!(doubts.order("t", tiers.clone(), at(5) + LONGEST), [0, 2]);
        doubts.may_have("t", 0, at(40));
        doubts.may_have("t", 2, at(41));
        assert_eq!(doubts.order("t", tiers.clone(), at(50)), [2]);
        assert_eq!(
            doubts.order("t", tiers.clone(), at(41) + LONGEST),
            tiers,
            "all were tried: from the start"
        );
        doubts.forget("t");
        assert!(doubts.all().is_empty());
    }

    #[test]
    fn a_bounded_number_of_tokens_is_remembered_the_latest_ones() {
        let doubts = Doubts::default();
        for n in 0..=MOST as u64 {
            doubts.may_have(&format!("t-{n}"), 0, Duration::from_secs(n));
        }
        let all = doubts.all();
        assert_eq!((all.len(), all.contains_key("t-0"), all.contains_key("t-1")), (MOST, false, true));
    }
}
