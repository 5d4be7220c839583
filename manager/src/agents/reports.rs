//! The latest report of each agent. Agents repeat their reports to a new leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::InstanceRef;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// An agent calls at least every 15 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AgentReport {
    /// The digest of the steps that the machine has.
    pub(crate) applied: String,
    /// The digest of steps that the agent could not apply, or nothing.
    pub(crate) failed: String,
    /// The reason for that, redacted.
    pub(crate) failure: String,
    /// The attempt that has failed.
    pub(crate) attempt: u64,
}

#[derive(Default)]
struct Term {
    began: Option<Instant>,
    swept: Option<Instant>,
    reports: BTreeMap<InstanceRef, (Instant, AgentReport)>,
    failed_updates: BTreeSet<InstanceRef>,
}

#[derive(Default)]
pub(crate) struct AgentReports {
    term: Mutex<Term>,
    /// Wakes its waiters when a report differs from the agent's previous one.
    pub(crate) changed: Notify,
}

impl AgentReports {
    pub(crate) fn begin_term(&self) {
        *self.term.lock() = Term { began: Some(Instant::now()), ..Term::default() };
    }

    pub(crate) fn insert(&self, member: &InstanceRef, report: AgentReport) {
        let mut term = self.term.lock();
        if term.swept.is_none_or(|at| at.elapsed() > SILENCE_TIMEOUT) {
            term.swept = Some(Instant::now());
            let Term { reports, failed_updates, .. } = &mut *term;
            reports.retain(|_, (at, _)| at.elapsed() < SILENCE_TIMEOUT);
            failed_updates.retain(|member| reports.contains_key(member));
        }
        let previous = term.reports.insert(member.clone(), (Instant::now(), report.clone()));
        if previous.is_none_or(|(_, previous)| previous != report) {
            self.changed.notify_waiters();
        }
    }

    /// `None` if the agent has not called recently.
    pub(crate) fn get(&self, member: &InstanceRef) -> Option<AgentReport> {
        let term = self.term.lock();
        term.reports
            .get(member)
            .filter(|(at, _)| at.elapsed() < SILENCE_TIMEOUT)
            .map(|(_, report)| report.clone())
    }

    /// Whether the agent has had the time to call this leader, and has not called.
    pub(crate) fn is_silent(&self, member: &InstanceRef) -> bool {
        let has_waited = self.term.lock().began.is_some_and(|at| at.elapsed() >= SILENCE_TIMEOUT);
        has_waited && self.get(member).is_none()
    }

    pub(crate) fn set_failed_update(&self, member: &InstanceRef, has_failed: bool) {
        let mut term = self.term.lock();
        match has_failed {
            true => term.failed_updates.insert(member.clone()),
            false => term.failed_updates.remove(member),
        };
    }

    pub(crate) fn has_failed_update(&self, member: &InstanceRef) -> bool {
        self.term.lock().failed_updates.contains(member)
    }
}
