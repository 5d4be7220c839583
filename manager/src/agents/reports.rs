//! The latest report of each agent, and what this leader has permitted. Agents repeat their reports to a new leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use api::proto::{BackupReport, ComponentUpdate, Disk, OperatingSystem};
use model::{InstanceRef, NodeId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// An agent calls at least every 15 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The permissions of a silent agent are forgotten after this long, unless it may have installed an update.
const PERMIT_MEMORY: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AgentReport {
    /// The digest of the steps that the machine has.
    pub(crate) applied: String,
    /// The digest of steps that the agent could not apply, or nothing.
    pub(crate) failed: String,
    /// The reason for that, redacted.
    pub(crate) failure: String,
    /// The attempt that has failed.
    pub(crate) attempt: u64,
    /// The digest of the machine's components.
    pub(crate) components: String,
    pub(crate) update: ComponentUpdate,
    pub(crate) network_failure: String,
    pub(crate) system: Option<OperatingSystem>,
    pub(crate) backup: BackupReport,
    pub(crate) disk: Option<Disk>,
}

/// A report's place among those of its agent.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReportId {
    pub(crate) process: u64,
    pub(crate) sequence: u64,
}

struct Received {
    at: Instant,
    id: ReportId,
    report: AgentReport,
}

/// The IDs of the disruptive work that an agent may do. Each counts only while the member's mark in the state has the same ID.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Permits {
    pub(crate) install: u64,
    /// With the time of the permission.
    pub(crate) reboot: Option<(u64, Instant)>,
    /// This disrupts nothing, and has no mark.
    pub(crate) patch: u64,
    /// Nor have these.
    pub(crate) download: u64,
    pub(crate) backup: u64,
}

#[derive(Default)]
struct Term {
    leader: Option<NodeId>,
    began: Option<Instant>,
    swept: Option<Instant>,
    reports: BTreeMap<InstanceRef, Received>,
    failed_updates: BTreeSet<InstanceRef>,
    /// With the time of the latest permission or report.
    permits: BTreeMap<InstanceRef, (Instant, Permits)>,
}

#[derive(Default)]
pub(crate) struct AgentReports {
    term: Mutex<Term>,
    /// Wakes its waiters when a report differs from the agent's previous one.
    pub(crate) changed: Notify,
    /// Wakes its waiters when an agent gets a permission.
    pub(crate) permitted: Notify,
}

impl AgentReports {
    pub(crate) fn begin_term(&self, leader: NodeId) {
        *self.term.lock() = Term { leader: Some(leader), began: Some(Instant::now()), ..Term::default() };
    }

    /// This manager, once it has led.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.term.lock().leader
    }

    /// Ignores a report that a later one has overtaken.
    pub(crate) fn insert(&self, member: &InstanceRef, id: ReportId, report: AgentReport) {
        let mut term = self.term.lock();
        let latest = term.reports.get(member).map(|it| it.id);
        if latest.is_some_and(|it| it.process == id.process && it.sequence > id.sequence) {
            return;
        }
        if term.swept.is_none_or(|at| at.elapsed() > SILENCE_TIMEOUT) {
            term.swept = Some(Instant::now());
            let Term { reports, failed_updates, permits, .. } = &mut *term;
            reports.retain(|_, it| it.at.elapsed() < SILENCE_TIMEOUT);
            failed_updates.retain(|member| reports.contains_key(member));
            permits.retain(|_, (at, it)| it.install != 0 || at.elapsed() < PERMIT_MEMORY);
        }
        if let Some((heard, _)) = term.permits.get_mut(member) {
            *heard = Instant::now();
        }
        let received = Received { at: Instant::now(), id, report: report.clone() };
        if term.reports.insert(member.clone(), received).is_none_or(|it| it.report != report) {
            self.changed.notify_waiters();
        }
    }

    /// `None` if the agent has not called recently.
    pub(crate) fn get(&self, member: &InstanceRef) -> Option<AgentReport> {
        let term = self.term.lock();
        term.reports.get(member).filter(|it| it.at.elapsed() < SILENCE_TIMEOUT).map(|it| it.report.clone())
    }

    /// Whether the agent has had the time to call this leader, and has not called.
    pub(crate) fn is_silent(&self, member: &InstanceRef) -> bool {
        let has_waited = self.term.lock().began.is_some_and(|at| at.elapsed() >= SILENCE_TIMEOUT);
        has_waited && self.get(member).is_none()
    }

    pub(crate) fn permits(&self, member: &InstanceRef) -> Permits {
        self.term.lock().permits.get(member).map(|(_, it)| *it).unwrap_or_default()
    }

    /// For how long an agent with a permission has not called.
    pub(crate) fn silence(&self, member: &InstanceRef) -> Duration {
        self.term.lock().permits.get(member).map(|(at, _)| at.elapsed()).unwrap_or_default()
    }

    pub(crate) fn permit(&self, member: &InstanceRef, change: impl FnOnce(&mut Permits)) {
        let mut term = self.term.lock();
        let before = term.permits.get(member).map(|(_, it)| *it).unwrap_or_default();
        let mut permits = before;
        change(&mut permits);
        term.permits.insert(member.clone(), (Instant::now(), permits));
        if permits != before {
            self.permitted.notify_waiters();
        }
    }

    /// The members whose machines have this host name.
    pub(crate) fn with_hostname(&self, name: &str) -> Vec<InstanceRef> {
        let has_name = |it: &OperatingSystem| it.hostname.eq_ignore_ascii_case(name);
        let term = self.term.lock();
        let named = term.reports.iter().filter(|(_, it)| it.report.system.as_ref().is_some_and(has_name));
        named.map(|(member, _)| member.clone()).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overtaken_report_is_ignored_but_a_restarted_agent_counts_from_the_start() {
        let member = InstanceRef::new(&"cloud".into(), &"1".into());
        let reports = AgentReports::default();
        let receive = |process, sequence, applied: &str| {
            let report = AgentReport { applied: applied.into(), ..Default::default() };
            reports.insert(&member, ReportId { process, sequence }, report);
            reports.get(&member).unwrap().applied
        };
        assert_eq!(receive(1, 9, "new"), "new");
        assert_eq!(receive(1, 8, "old"), "new");
        assert_eq!(receive(2, 1, "newest"), "newest");
    }

    #[test]
    fn a_long_silence_does_not_hide_that_an_installation_was_permitted() {
        let [updated, patched, other] =
            ["1", "2", "3"].map(|id| InstanceRef::new(&"cloud".into(), &id.into()));
        let reports = AgentReports::default();
        reports.permit(&updated, |it| it.install = 7);
        reports.permit(&patched, |it| it.patch = 7);
        reports.term.lock().permits.values_mut().for_each(|(heard, _)| *heard -= PERMIT_MEMORY);
        reports.insert(&other, ReportId::default(), AgentReport::default());
        assert_eq!(reports.permits(&updated).install, 7);
        assert_eq!(reports.permits(&patched), Permits::default());
    }
}
