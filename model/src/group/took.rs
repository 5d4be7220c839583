//! How long members took lately, by which plans tell when something begins.

use crate::time::Millis;

/// How long it took lately until an instance was made, until it was ready, and until one was gone. Since feature level 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Took {
    /// From the claim to the answer of the plugin.
    pub making: Option<Millis>,
    /// From then on, until its flavor called it healthy.
    pub booting: Option<Millis>,
    /// From the claim, with its drain.
    pub ending: Option<Millis>,
}

impl Took {
    /// Takes one more in: a quarter of what is known comes from it.
    pub(crate) fn learn(known: &mut Option<Millis>, took: Millis) {
        *known =
            Some(known.map_or(took, |before| Millis(before.0.saturating_mul(3).saturating_add(took.0) / 4)));
    }

    /// How long a new member takes; none when none was made lately.
    pub fn a_new_one(&self) -> Option<Millis> {
        Some(self.making? + self.booting?)
    }

    /// How long it takes until another has the place of a member.
    pub fn a_replacement(&self) -> Option<Millis> {
        Some(self.a_new_one()? + self.ending?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_that_hung_is_forgotten_and_a_slower_provider_is_noticed() {
        let mut making = None;
        for took in [10, 10, 10, 1000] {
            Took::learn(&mut making, Millis(took));
        }
        assert_eq!(making, Some(Millis(257)));
        (0..20).for_each(|_| Took::learn(&mut making, Millis(10)));
        assert!(making < Some(Millis(15)), "{making:?}");
        let took = Took { making, ..Took::default() };
        assert_eq!((took.a_new_one(), took.a_replacement()), (None, None), "nobody was ready yet");
    }
}
