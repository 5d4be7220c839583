//! The software on one machine, and the state of its agent.

use std::time::Duration;

use manager::AgentReply;
use model::Timestamp;
use raft::Role;
use tokio::time::Instant;

/// Its installation fails, and the agent rolls it back.
pub(crate) const BROKEN_RELEASE: &str = "broken";
/// It installs, and the machine's workloads do not start with it.
pub(crate) const STRANDING_RELEASE: &str = "stranding";

#[derive(Default)]
pub(super) struct Software {
    /// The flavor's properties that the machine has.
    pub(super) release: String,
    pub(super) is_drained: bool,
    pub(super) installing: Option<Installation>,
    failed: Option<Timestamp>,
    /// The latest attempt that was permitted, and the role of that leader. The next leader does not know of it.
    pub(super) permitted: Option<(Timestamp, Option<Role>)>,
    pub(super) has_tried_bad_release: bool,
    agent_down_until: Option<Instant>,
}

pub(super) struct Installation {
    pub(super) attempt: Timestamp,
    pub(super) release: String,
    pub(super) ends: Instant,
}

pub(super) fn later(least: u64, most: u64) -> Instant {
    Instant::now() + Duration::from_millis(raft::between(least, most))
}

impl Software {
    pub(super) fn new(release: &str) -> Self {
        Self { release: release.to_owned(), ..Self::default() }
    }

    pub(super) fn works(&self) -> bool {
        self.installing.as_ref().is_none_or(|it| it.ends <= Instant::now())
    }

    pub(super) fn runs_workloads(&self) -> bool {
        !self.release.contains(STRANDING_RELEASE)
    }

    /// An interrupted installation begins again when the agent is back.
    pub(super) fn kill_agent(&mut self) {
        let back = later(1000, 90_000);
        self.agent_down_until = Some(back);
        if let Some(it) = self.installing.as_mut().filter(|it| it.ends > Instant::now()) {
            it.ends = back + Duration::from_secs(5);
        }
    }

    pub(super) fn reply(&mut self, release: &str, attempt: Timestamp, leader: Option<Role>) -> AgentReply {
        match self.installing.take_if(|it| it.ends <= Instant::now()) {
            Some(it) if it.release.contains(BROKEN_RELEASE) => self.failed = Some(it.attempt),
            Some(it) => self.release = it.release,
            None => {}
        }
        let is_silent = self.agent_down_until > Some(Instant::now());
        match &*self {
            Self { installing: Some(_), .. } => AgentReply::Working,
            _ if is_silent && self.permitted == Some((attempt, leader)) => AgentReply::Working,
            _ if is_silent => AgentReply::Waiting("silent".into()),
            _ if self.failed == Some(attempt) => AgentReply::Failed("it does not start".into()),
            _ if self.release == release => AgentReply::Done,
            _ => AgentReply::Prepared,
        }
    }
}
