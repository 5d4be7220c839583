//! The failure detector, which decides when a follower considers its leader dead and when a leader steps
//! down. Its timeout adapts to how late recent heartbeats were.
//!
//! The detector only decides *when* to request an election, so leases do not depend on it. Voters refuse
//! every vote for [`Profile::loyalty`] after they last heard from their leader, and the lease is shorter than
//! that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::profile::Profile;

/// After this long, half of how late a leader once was is forgotten.
const HALF_LIFE: Duration = Duration::from_secs(60);

/// What a replica knows of the signs of life of leaders.
#[derive(Clone)]
pub(crate) struct Detector {
    profile: Profile,
    heard: Arc<Mutex<Option<Heard>>>,
    /// The term in which this replica, as the leader, sends no heartbeats; 0 for none.
    quiet_in: Arc<AtomicU64>,
}

/// The latest request of a leader.
#[derive(Clone, Copy)]
struct Heard {
    at: Instant,
    term: u64,
    /// The most by which requests were overdue lately, whatever held them up: the network, a disk, a busy machine.
    late: Duration,
    /// Its stream of entries has ended since.
    hung_up: bool,
}

/// Tells the detector of one stream.
pub(crate) struct Listener {
    detector: Detector,
    requests: u64,
}

impl Listener {
    pub(crate) fn hears(&mut self, term: u64) {
        self.requests += 1;
        self.detector.hears(term);
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Each heartbeat has a stream of its own, whose end says nothing.
        if let Some(heard) = self.detector.heard().as_mut().filter(|_| self.requests > 1) {
            heard.hung_up = true;
        }
    }
}

impl Detector {
    pub(crate) fn new(profile: Profile) -> Self {
        Self { profile, heard: Arc::default(), quiet_in: Arc::default() }
    }

    fn heard(&self) -> MutexGuard<'_, Option<Heard>> {
        self.heard.lock()
    }

    /// For one stream of requests, as long as it is open.
    pub(crate) fn listen(&self) -> Listener {
        Listener { detector: self.clone(), requests: 0 }
    }

    /// Records a request of the leader of this term.
    fn hears(&self, term: u64) {
        let (at, mut heard) = (Instant::now(), self.heard());
        let before = heard.unwrap_or(Heard { at, term, late: Duration::ZERO, hung_up: false });
        if term < before.term {
            return;
        }
        let gap = at - before.at;
        // Leaders before 0.5.0 send up to a quarter of the interval late. The time of an election says nothing about a network.
        let overdue = if term == before.term {
            gap.saturating_sub(self.profile.heartbeat() * 5 / 4)
        } else {
            Duration::ZERO
        };
        let remembered = before.late.mul_f64(0.5f64.powf(gap.div_duration_f64(HALF_LIFE)));
        *heard = Some(Heard {
            at,
            term,
            late: remembered.max(overdue).min(self.profile.loyalty()),
            hung_up: false,
        });
    }

    /// When a leader was last heard.
    pub(crate) fn heard_at(&self) -> Option<Instant> {
        self.heard().map(|it| it.at)
    }

    /// After how long a silence the leader is taken for dead. One that has hung up has most likely ended
    /// itself; one that is only silent gets two more heartbeats.
    pub(crate) fn patience(&self) -> Duration {
        let (late, hung_up) = self.heard().map(|it| (it.late, it.hung_up)).unwrap_or_default();
        let doubt = if hung_up { Duration::ZERO } else { self.profile.heartbeat() * 2 };
        (self.profile.loyalty() + doubt + late * 3).min(self.profile.longest_silence())
    }

    pub(crate) fn keep_quiet(&self, term: Option<u64>) {
        self.quiet_in.store(term.unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn is_quiet_in(&self, term: u64) -> bool {
        self.quiet_in.load(Ordering::Relaxed) == term
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn patience_grows_with_how_late_the_leader_was_and_shrinks_when_it_is_on_time() {
        let detector = Detector::new(Profile::Default);
        let after = async |gap, term| {
            tokio::time::advance(Duration::from_millis(gap)).await;
            detector.hears(term);
            detector.patience().as_millis()
        };
        for (requests, patience) in [(1, 1000), (2, 600)] {
            let mut stream = detector.listen();
            (0..requests).for_each(|_| stream.hears(1));
            drop(stream);
            assert_eq!(detector.patience().as_millis(), patience, "after the end of a stream of {requests}");
        }
        assert_eq!(after(240, 1).await, 1000);
        assert_eq!(after(5000, 2).await, 1000, "an election is no delay");
        assert_eq!(after(350, 2).await, 1300);
        assert_eq!(after(3_600_000, 2).await, 1600, "never more");
        for _ in 0..3000 {
            after(200, 2).await;
        }
        assert!(after(200, 2).await < 1005, "ten minutes later");
        let at = detector.heard_at();
        after(200, 1).await;
        assert_eq!(detector.heard_at(), at, "a deposed leader is no sign of the present one");
    }
}
