//! An autoscaler's size and signals over time, for the dashboard's plots. Only the leader's memory holds them.

use model::objects::autoscaler::Metric;
use model::{Millis, Timestamp};

const MAX_SAMPLES: usize = 400;
/// While the size stays the same, a signal that changes more often than this overwrites its latest sample.
const MIN_INTERVAL: Millis = Millis::seconds(2);

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sample {
    pub(crate) at: Timestamp,
    pub(crate) size: u32,
    pub(crate) wanted: u32,
    pub(crate) pending_workloads: Option<usize>,
    /// For each Prometheus query, its value if it has one.
    pub(crate) metrics: Vec<Option<f64>>,
}

/// The result of one pass of the controller.
#[derive(Debug, Clone)]
pub(super) struct Measurement {
    pub(super) queries: Vec<Metric>,
    pub(super) sample: Sample,
}

#[derive(Default)]
pub(super) struct ScalingHistory {
    queries: Vec<Metric>,
    pub(super) samples: Vec<Sample>,
}

impl ScalingHistory {
    /// When the list is full, its older half loses every second sample. Of each pair, the one with the higher demand stays.
    pub(super) fn add(&mut self, Measurement { queries, sample }: &Measurement) {
        let samples = &mut self.samples;
        // The values of an earlier query must not be plotted as those of its successor.
        if !queries.iter().map(|it| &it.source).eq(self.queries.iter().map(|it| &it.source)) {
            samples.iter_mut().for_each(|it| it.metrics.clear());
            self.queries.clone_from(queries);
        }
        if samples.last().is_some_and(|last| Sample { at: sample.at, ..last.clone() } == *sample) {
            return;
        }
        if let [.., before, last] = &samples[..]
            && last.at.since(before.at) < MIN_INTERVAL
            && sample.at.since(last.at) < MIN_INTERVAL
            && (before.size, before.wanted) == (last.size, last.wanted)
        {
            samples.pop();
        }
        if samples.len() == MAX_SAMPLES {
            let older = samples[..MAX_SAMPLES / 2]
                .chunks(2)
                .filter_map(|pair| pair.iter().max_by_key(|it| it.wanted));
            let thinned: Vec<_> = older.cloned().collect();
            samples.splice(..MAX_SAMPLES / 2, thinned);
        }
        samples.push(sample.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_bounded_and_keeps_a_peak_and_the_latest_sample() {
        let mut history = ScalingHistory::default();
        for step in 0..10_000 {
            let sample = Sample {
                at: Timestamp(step as u64 * 500),
                size: 2,
                wanted: if step == 7 { 9 } else { 2 },
                pending_workloads: Some(step),
                metrics: Vec::new(),
            };
            history.add(&Measurement { queries: Vec::new(), sample: sample.clone() });
            assert_eq!(history.samples.last(), Some(&sample));
        }
        assert!(history.samples.len() <= MAX_SAMPLES && history.samples.iter().any(|it| it.wanted == 9));
    }
}
