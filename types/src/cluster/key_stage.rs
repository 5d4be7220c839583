//! How far the rotations of Kubernetes' keys have come.

use std::fmt;

/// Each rotation introduces a *generation* of keys in three stages: the machines trust it, then sign with it, and then stop trusting
/// its predecessor. Machines work together if their stages differ by at most one. Stage 0 has only the first keys, of generation 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyStage(pub u32);

impl KeyStage {
    /// The name of the entry in a cluster's `resolved`, and of the flavor's property. Both are absent at stage 0.
    pub const KEY: &str = "KeyStage";
    const PER_ROTATION: u32 = 3;

    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The stage that ends the rotation that is under way, or this stage if none is.
    pub fn end(self) -> Self {
        Self(self.newest().saturating_mul(Self::PER_ROTATION))
    }

    pub fn is_rotating(self) -> bool {
        self != self.end()
    }

    /// The latest generation that the machines know.
    pub fn newest(self) -> u32 {
        self.0.div_ceil(Self::PER_ROTATION)
    }

    /// The generation that signs and encrypts.
    pub fn signer(self) -> u32 {
        self.next().0 / Self::PER_ROTATION
    }

    /// The generations whose signatures count, beginning with the [signer](Self::signer).
    pub fn trusted(self) -> Vec<u32> {
        let other = if self.signer() == self.newest() { self.0 / Self::PER_ROTATION } else { self.newest() };
        [self.signer()].into_iter().chain(self.is_rotating().then_some(other)).collect()
    }
}

/// What the machines do to reach the stage.
impl fmt::Display for KeyStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 % Self::PER_ROTATION {
            1 => "trusting Kubernetes' new keys",
            2 => "switching to Kubernetes' new keys",
            _ => "refusing Kubernetes' old keys",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_stages_trust_each_other_and_a_rotation_ends_with_only_the_new_keys() {
        for stage in (0..12).map(KeyStage) {
            assert!(stage.trusted().contains(&stage.next().signer()), "{stage:?}");
            assert!(stage.next().trusted().contains(&stage.signer()), "{stage:?}");
            assert_eq!(stage.end().trusted(), [stage.newest()]);
        }
        assert_eq!([3, 4, 5, 6].map(|it| KeyStage(it).trusted()), [vec![1], vec![1, 2], vec![2, 1], vec![2]]);
    }
}
