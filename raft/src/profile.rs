//! Election timing, and the configuration of openraft.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};

use crate::identity::Identity;
use crate::wire::ENTRIES_AT_ONCE;

/// The election timing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Profile {
    /// A heartbeat every 200 ms; an election after 0.6 to 1.6 s without one.
    #[default]
    Default,
    /// 40 ms and 0.18 to 0.48 s, for disks that sync within 20 ms.
    Fast,
    /// 500 ms and 5 to 13 s, between sites.
    Wan,
}

impl Profile {
    /// Heartbeat, shortest and longest election timeout, in milliseconds. openraft's voters refuse any vote
    /// for the longest after they heard their leader, and begin to count to their own timeout then.
    fn timing(self) -> (u64, u64, u64) {
        match self {
            Profile::Default => (200, 450, 600),
            Profile::Fast => (40, 135, 180),
            Profile::Wan => (500, 3750, 5000),
        }
    }

    /// Nobody is elected before the longest election timeout has passed since a majority heard the leader;
    /// a sixth or more is left for clocks that run at different speeds. A voter that has just started has
    /// forgotten whom it heard: it gives no vote for the longest timeout (`votes_from`), and stands for
    /// none.
    pub(crate) fn lease(self) -> Duration {
        match self {
            // It outlasts one heartbeat that is lost.
            Profile::Default => self.loyalty() * 5 / 6,
            Profile::Fast | Profile::Wan => self.loyalty() * 3 / 4,
        }
    }

    pub(crate) fn heartbeat(self) -> Duration {
        Duration::from_millis(self.timing().0)
    }

    /// For how long a voter refuses any vote after it heard its leader.
    pub(crate) fn loyalty(self) -> Duration {
        Duration::from_millis(self.timing().2)
    }

    /// The longest silence of a leader that is ever borne.
    pub(crate) fn longest_silence(self) -> Duration {
        self.loyalty() * 8 / 3
    }

    /// After this long without a leader, it is not for an election that there is none: the longest silence, a quarter
    /// more, and two seconds at least.
    pub(crate) fn patience(self) -> Duration {
        (self.longest_silence() * 5 / 4).max(Duration::from_secs(2))
    }

    pub(crate) fn config(self, identity: &Identity) -> Config {
        let (heartbeat, shortest, longest) = self.timing();
        Config {
            cluster_name: identity.cluster.to_string(),
            heartbeat_interval: heartbeat,
            election_timeout_min: shortest,
            election_timeout_max: longest,
            // Until `Replica::time_elections` allows them.
            enable_elect: false,
            enable_pre_vote: Some(true),
            // A restarted leader would start an election immediately, without a pre-vote, and disturb its successor.
            enable_leader_restore: Some(false),
            // It would end a leadership at the first late heartbeat; see `Replica::step_aside`.
            quorum_loss_probe_interval: None,
            // Leadership is transferred only by `give_lead_to`, which gives up the lease first.
            removed_leader_step_down: StepDownPolicy::Never,
            // The followers sync while the leader does.
            broadcast_submitted_on_append: Some(true),
            max_payload_entries: ENTRIES_AT_ONCE as u64,
            install_snapshot_timeout: 30_000,
            // A follower that is a little behind is served from the log.
            snapshot_policy: SnapshotPolicy::LogsSinceLast(5_000),
            max_in_snapshot_log_to_keep: 10_000,
            ..Config::default()
        }
    }
}
