//! The agents that update the machines. The checks use what the machines do, and not what the managers believe.

use manager::{AgentReply, AgentRequest};

use super::software::{BROKEN_RELEASE, Installation, STRANDING_RELEASE, Software, later};
use super::{Machines, sleep_between};

impl Machines {
    fn violate(&self, violation: String) {
        self.violations.lock().expect("the lock is not poisoned").push(violation);
    }

    pub(super) fn set_drained(&self, number: usize, is_drained: bool) {
        let mut all = self.lock();
        if !is_drained && all[number].software.installing.is_some() {
            self.violate(format!("machine {number} got work during an installation"));
        }
        all[number].software.is_drained = is_drained;
        if all.iter().filter(|it| it.software.is_drained && !it.is_destroyed).count() > 1 {
            self.violate("two machines are out of service at once".to_owned());
        }
    }

    pub(super) async fn answer(&self, number: usize, release: &str, request: AgentRequest) -> AgentReply {
        sleep_between(1, 1500).await;
        let leader = self.leader().map(|(_, it)| *it.watch_role().borrow());
        let software = &mut self.lock()[number].software;
        match request {
            AgentRequest::Prepare(attempt) => software.reply(release, attempt, leader),
            AgentRequest::Install(attempt) => {
                software.permitted = Some((attempt, leader));
                if software.reply(release, attempt, leader) == AgentReply::Prepared {
                    if !software.is_drained {
                        self.violate(format!("machine {number} was updated without its drain"));
                    }
                    software.has_tried_bad_release |=
                        [BROKEN_RELEASE, STRANDING_RELEASE].iter().any(|it| release.contains(it));
                    let (release, ends) = (release.to_owned(), later(500, 20_000));
                    software.installing = Some(Installation { attempt, release, ends });
                }
                AgentReply::Working
            }
            AgentRequest::Reboot { .. } => AgentReply::Unable,
        }
    }

    /// Returns the name of the fault. It mostly hits the machine that is being updated.
    pub(crate) fn kill_during_update(&self) -> &'static str {
        let existing = self.existing();
        let drained = existing.iter().copied().find(|it| self.lock()[*it].software.is_drained);
        let number =
            drained.unwrap_or_else(|| existing[raft::between(0, existing.len() as u64 - 1) as usize]);
        let is_running = self.lock()[number].running.is_some();
        match raft::between(0, 2) {
            0 => self.inject_fault(),
            1 if is_running => {
                self.lock()[number].software.kill_agent();
                self.reboot(number);
                "a machine killed during an update"
            }
            _ => {
                self.lock()[number].software.kill_agent();
                "an agent killed"
            }
        }
    }

    /// Whether every machine serves with this release.
    pub(crate) fn all_serve(&self, release: &str) -> bool {
        let serves = |it: &Software| it.release == release && !it.is_drained && it.installing.is_none();
        self.existing().into_iter().all(|it| serves(&self.lock()[it].software))
    }

    /// How many machines have begun to install a bad release since the last call.
    pub(crate) fn take_bad_installations(&self) -> usize {
        self.lock()
            .iter_mut()
            .map(|it| usize::from(std::mem::take(&mut it.software.has_tried_bad_release)))
            .sum()
    }

    pub(crate) fn is_stopped(&self, group: &str) -> bool {
        let state = self.leader().map(|(_, it)| it.published().state);
        state.is_some_and(|it| it.group(&group.into()).is_some_and(|it| it.is_stopped_by_failure()))
    }

    pub(crate) fn made(&self) -> usize {
        self.lock().len()
    }
}
