//! The histograms that openraft keeps of its own batches, with one bucket for each power of two.
//!
//! openraft 0.10.0-alpha.37 creates histograms in every node, although only its feature `runtime-stats` can read them. For the
//! first histogram, the published `base2histogram` (0.2.3 and 0.2.4) computes and keeps the bucket bounds of all sixteen widths:
//! 26 MB, or three quarters of the memory of an idle manager. This crate replaces the part of its interface that openraft uses.
//!
//! openraft 0.10.2 creates no histograms without that feature. Remove this crate and its `[patch]` with that upgrade.

use std::fmt;
use std::marker::PhantomData;

/// Counts values by the number of their binary digits. `T` means nothing here: openraft names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: Box<[u64; BUCKETS]>,
    unused: PhantomData<T>,
}

/// For 0 to 64 digits.
const BUCKETS: usize = 65;

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self { counts: Box::new([0; BUCKETS]), unused: PhantomData }
    }
}

impl<T> Histogram<T> {
    /// One without values.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value so many times.
    pub fn record_n(&mut self, value: u64, times: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += times;
    }

    /// How many values were counted.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The percentiles. Each is at least the true one, and less than twice that; 0 without values.
    pub fn percentile_stats(&self) -> PercentileStats {
        let [p0_1, p1, p5, p10, p50, p90, p99, p99_9] =
            [1, 10, 50, 100, 500, 900, 990, 999].map(|thousandths| self.quantile(thousandths));
        PercentileStats { samples: self.total(), p0_1, p1, p5, p10, p50, p90, p99, p99_9 }
    }

    fn quantile(&self, thousandths: u64) -> u64 {
        let (rank, mut seen) = ((self.total() * thousandths).div_ceil(1000), 0);
        let digits = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        digits.and_then(|digits| u64::MAX.checked_shr(u64::BITS - digits as u32)).unwrap_or(0)
    }
}

/// The number of values, and their percentiles from the 0.1th to the 99.9th.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} values, median {}, p99 {}", self.samples, self.p50, self.p99)
    }
}

/// Histograms with their names.
#[derive(Debug, Default)]
pub struct AsciiChart(Vec<(String, Histogram)>);

impl AsciiChart {
    /// One without histograms.
    pub fn new() -> Self {
        Self::default()
    }

    /// With one more.
    #[must_use]
    pub fn add(mut self, name: &str, histogram: Histogram) -> Self {
        self.0.push((name.to_owned(), histogram));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn a_percentile_is_the_end_of_the_bucket_of_the_true_one() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        (0..999).chain([u64::MAX; 2]).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p0_1, stats.p10, stats.p50), (1001, 1, 127, 511));
        assert_eq!((stats.p99, stats.p99_9), (1023, u64::MAX));
    }
}
