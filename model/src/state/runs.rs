//! A set of numbers as runs of neighbours, in which the gaps are found as fast as the numbers.

use std::ops::RangeInclusive;

use imbl::OrdMap;

/// The last number of each run by its first. No two runs touch, so that equal sets are equal values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Runs(OrdMap<u32, u32>);

impl Runs {
    fn around(&self, number: u32) -> Option<(u32, u32)> {
        self.0.get_prev(&number).map(|(first, last)| (*first, *last)).filter(|(_, last)| number <= *last)
    }

    pub(super) fn insert(&mut self, number: u32) {
        if self.around(number).is_some() {
            return;
        }
        let below = number.checked_sub(1).and_then(|it| self.around(it));
        let above = number.checked_add(1).and_then(|it| self.0.remove(&it));
        self.0.insert(below.map_or(number, |(first, _)| first), above.unwrap_or(number));
    }

    pub(super) fn remove(&mut self, number: u32) {
        let Some((first, last)) = self.around(number) else { return };
        self.0.remove(&first);
        if first < number {
            self.0.insert(first, number - 1);
        }
        if number < last {
            self.0.insert(number + 1, last);
        }
    }

    /// The runs, without the numbers below `least`.
    pub(super) fn from(&self, least: u32) -> impl DoubleEndedIterator<Item = RangeInclusive<u32>> + use<'_> {
        let begin = self.around(least).map_or(least, |(first, _)| first);
        self.0.range(begin..).map(move |(first, last)| least.max(*first)..=*last)
    }

    /// The numbers that are not in the set, from 0.
    pub(super) fn gaps(&self) -> impl Iterator<Item = u32> {
        let next = |least: u32| self.around(least).map_or(Some(least), |(_, last)| last.checked_add(1));
        std::iter::successors(next(0), move |it| next(it.checked_add(1)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_of_every_small_set_is_that_of_a_plain_set() {
        let numbers = |bits: u32| (0..9).filter(move |it| bits >> it & 1 == 1);
        let of = |bits: u32| {
            let mut runs = Runs::default();
            numbers(bits).for_each(|it| runs.insert(it));
            runs
        };
        for (bits, number) in (0..128).flat_map(|bits| (0..8).map(move |number| (bits, number))) {
            let (mut with, mut without) = (of(bits), of(bits));
            with.insert(number);
            without.remove(number);
            assert_eq!((with, without), (of(bits | 1 << number), of(bits & !(1 << number))));
            assert!(of(bits).from(number).flatten().eq(numbers(bits).filter(|it| *it >= number)));
            assert!(of(bits).gaps().take_while(|it| *it < 9).eq(numbers(!bits)));
        }
    }
}
