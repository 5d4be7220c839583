//! The sizes of each group over time, for the dashboard's plot. It is held in memory only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::proto::GroupSample;
use model::status::status;
use model::{GroupId, State};
use parking_lot::Mutex;
use raft::Published;
use tokio::sync::watch;

use crate::clock::Clock;

const MAX_SAMPLES: usize = 200;
const MIN_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct History(Mutex<BTreeMap<GroupId, Vec<GroupSample>>>);

impl History {
    pub(super) fn of(&self, group: &GroupId) -> Vec<GroupSample> {
        self.0.lock().get(group).cloned().unwrap_or_default()
    }

    /// Samples the groups that have changed, so an idle cluster costs nothing.
    pub(super) async fn record(&self, mut states: watch::Receiver<Published>, clock: Clock) {
        let mut before = Arc::new(State::default());
        loop {
            let (state, now) = (states.borrow_and_update().state.clone(), clock.now());
            for id in state.groups.changed_since(&before.groups) {
                let sample =
                    state.groups.get(id).map(|group| status(id, group, None, now)).map(|it| GroupSample {
                        at_ms: now.0,
                        desired: it.desired as u64,
                        ready: it.ready as u64,
                        updated: it.updated as u64,
                    });
                let mut all = self.0.lock();
                match sample {
                    Some(sample) => add(all.entry(id.clone()).or_default(), sample),
                    None => drop(all.remove(id)),
                }
            }
            before = state;
            tokio::time::sleep(MIN_INTERVAL).await;
            if states.changed().await.is_err() {
                return;
            }
        }
    }
}

/// When the list is full, its older half loses every second sample. Of each pair, the one with fewer ready members stays.
fn add(samples: &mut Vec<GroupSample>, sample: GroupSample) {
    if samples.last().is_some_and(|last| GroupSample { at_ms: sample.at_ms, ..*last } == sample) {
        return;
    }
    if samples.len() == MAX_SAMPLES {
        let older =
            samples[..MAX_SAMPLES / 2].chunks(2).filter_map(|pair| pair.iter().min_by_key(|it| it.ready));
        let thinned: Vec<_> = older.copied().collect();
        samples.splice(..MAX_SAMPLES / 2, thinned);
    }
    samples.push(sample);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thinning_keeps_a_dip_and_the_latest_samples() {
        let mut samples = Vec::new();
        for at_ms in 0..2000 {
            let ready = if at_ms == 7 { 0 } else { 5 + at_ms % 2 };
            add(&mut samples, GroupSample { at_ms, desired: 6, ready, updated: 6 });
            add(&mut samples, GroupSample { at_ms, desired: 6, ready, updated: 6 });
        }
        assert!(samples.len() <= MAX_SAMPLES && samples.is_sorted_by(|a, b| a.at_ms < b.at_ms));
        assert!(samples.iter().any(|it| it.ready == 0));
        assert_eq!(samples[samples.len() - 100].at_ms, 1900);
    }
}
