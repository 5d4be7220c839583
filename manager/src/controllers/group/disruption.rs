//! Carries out an update for which a member is drained: prepare, drain, install, activate, and check the workloads.
//!
//! Every call starts from the agent's report, so a new leader continues where the old one has stopped.

use std::sync::Arc;
use std::time::Duration;

use model::observed::Backoff;
use model::remediation::DisruptiveUpdate;
use model::report::Fact;
use model::state::TemplateRecord;
use model::{Description, GroupId, GroupState, InstanceRef, Millis, Revision, Timestamp};
use spi::interface::MAINTENANCE;

use super::{Completion, Progress, Reconciler, holds};
use crate::controllers::caught::{DEFECT, caught};
use crate::controllers::shared::Shared;
use crate::lease::Lease;
use crate::task::SpawnBoxed;
use crate::world::{AgentReply, AgentRequest, Upkeep, World};

/// The pause before a call that has only waited is repeated.
const REPEAT_AFTER: Millis = Millis(100);
const WORKLOAD_CHECKS: u32 = 20;
const WORKLOAD_CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct Update<W> {
    shared: Arc<Shared<W>>,
    group: GroupId,
    member: InstanceRef,
    description: Arc<Description>,
    template: Revision,
    known: Arc<TemplateRecord>,
    mark: DisruptiveUpdate,
    /// No earlier leader can have permitted the installation.
    began_in_this_term: bool,
    is_prepared: bool,
}

impl<W: World> Update<W> {
    /// The group now. Every step reads it again, because the step before may have taken minutes.
    fn group(&self) -> Result<Arc<GroupState>, String> {
        let group = self.shared.replica.published().state.group(&self.group).cloned();
        let group = group.filter(|it| it.care.mark(&self.member).disruptive_update() == Some(self.mark));
        let group = group.ok_or("the update has ended")?;
        if group.paused.is_some() { Err("the group was paused".to_owned()) } else { Ok(group) }
    }

    fn is_withdrawn(&self) -> Result<bool, String> {
        self.group().map(|it| it.target != self.template || !it.is_rolling())
    }

    /// Only an operator can tell that about a silent agent to which an earlier leader may have spoken.
    fn has_not_installed(&self) -> Result<bool, String> {
        Ok(self.began_in_this_term || self.group()?.care.mark(&self.member).ignored)
    }

    async fn ask(&self, request: fn(Timestamp) -> AgentRequest) -> AgentReply {
        self.shared.world.ask_agent(&self.known, &self.member, request(self.mark.since)).await
    }

    async fn tend(&self, what: Upkeep) -> Result<(), String> {
        let _passage = self.shared.gate.enter().await;
        let Shared { world, lease, .. } = &*self.shared;
        match what {
            Upkeep::Drain => world.drain_if_able(&self.known, &self.description, lease).await,
            _ => world.tend(&self.known, &self.description, what, lease).await,
        }
    }

    async fn advance(&self) -> Result<Progress, String> {
        let mut reply = self.ask(AgentRequest::Prepare).await;
        if reply == AgentReply::Prepared && !self.is_withdrawn()? {
            if !self.is_prepared {
                return Ok(Progress::Prepared);
            }
            self.drain().await?;
            if !self.is_withdrawn()? {
                self.shared.lease.held().await;
                reply = self.ask(AgentRequest::Install).await;
            }
        }
        match reply {
            AgentReply::Done => self.finish().await,
            AgentReply::Failed(why) => self.undo(why).await,
            AgentReply::Prepared => self.undo(String::new()).await,
            AgentReply::Waiting(_) if self.has_not_installed()? && self.is_withdrawn()? => {
                self.undo(String::new()).await
            }
            AgentReply::Waiting(why) => Ok(Progress::Pending(why)),
            AgentReply::Working => Ok(Progress::Pending("its agent is installing the update".to_owned())),
            AgentReply::Unable => self.undo("the member has no agent".to_owned()).await,
        }
    }

    async fn drain(&self) -> Result<(), String> {
        holds::until_released(&self.shared.replica, &self.member).await;
        let group = self.group()?;
        let can_drain = self.shared.world.may_serve(&self.known.template.flavor, MAINTENANCE);
        if !can_drain || group.spec.updating.skip_drain || group.care.mark(&self.member).drained.is_some() {
            return Ok(());
        }
        match self.tend(Upkeep::Drain).await {
            // A member that does not work may be unable to drain, and the update may be its cure.
            Err(_) if group.occupied(&self.member).is_some_and(|it| !it.is_ready()) => Ok(()),
            drained => drained,
        }
    }

    /// Returns whether the member may have work. One that an operator has drained stays so.
    async fn activate(&self) -> Result<bool, String> {
        if self.group()?.care.mark(&self.member).drained.is_some() {
            return Ok(false);
        }
        if self.shared.world.may_serve(&self.known.template.flavor, MAINTENANCE) {
            self.tend(Upkeep::Activate).await?;
        }
        Ok(true)
    }

    async fn undo(&self, why: String) -> Result<Progress, String> {
        match self.activate().await {
            Err(error) if !why.is_empty() => Err(format!("{why}; {error}")),
            activated => activated.map(|_| Progress::Undone(why)),
        }
    }

    async fn finish(&self) -> Result<Progress, String> {
        let updated = self.tend(Upkeep::Update).await;
        if self.group()?.is_update_superseded(&self.member, self.shared.clock.now()) {
            return self.activate().await.map(|_| Progress::Finished);
        }
        updated?;
        if !self.activate().await? || self.group()?.care.mark(&self.member).ignored {
            return Ok(Progress::Finished);
        }
        let mut failure = String::new();
        for _ in 0..WORKLOAD_CHECKS {
            match self.shared.world.check_workloads(&self.known.template.flavor, &self.description).await {
                Ok(()) => return Ok(Progress::Installed),
                Err(why) => failure = why,
            }
            tokio::time::sleep(WORKLOAD_CHECK_INTERVAL).await;
        }
        Ok(Progress::Pending(failure))
    }
}

/// Returns whether the machine has rebooted. If it has not, its provider has to restart it.
pub(super) async fn reboot_by_agent(
    world: &impl World,
    known: &TemplateRecord,
    member: &InstanceRef,
    request: AgentRequest,
    lease: &Lease,
    check_is_wanted: impl Fn() -> Result<(), String>,
) -> Result<bool, String> {
    loop {
        lease.held().await;
        let reply = world.ask_agent(known, member, request).await;
        if reply != AgentReply::Done {
            check_is_wanted()?;
        }
        match reply {
            AgentReply::Done => return Ok(true),
            AgentReply::Unable => return Ok(false),
            AgentReply::Failed(why) => return Err(why),
            AgentReply::Waiting(_) | AgentReply::Prepared | AgentReply::Working => {}
        }
    }
}

impl<W: World> Reconciler<W> {
    pub(super) fn continue_disruption(
        &mut self,
        member: &InstanceRef,
        mark: DisruptiveUpdate,
        (template, known): (Revision, Arc<TemplateRecord>),
        description: Arc<Description>,
    ) {
        let update = Update {
            shared: self.shared.clone(),
            group: self.id.clone(),
            member: member.clone(),
            description,
            template,
            known,
            mark,
            began_in_this_term: mark.since > self.observed.leading_since,
            is_prepared: self.prepared_update.as_ref() == Some(member),
        };
        let completion = self.completion.clone();
        self.tasks.spawn_boxed(async move {
            let progress = caught(update.advance()).await.unwrap_or_else(|| Err(DEFECT.into()));
            let _ = completion.send(Completion::Disrupted(update.member, template, progress));
        });
    }

    fn show_wait(&mut self, instance: InstanceRef, template: Revision, until: Timestamp, message: String) {
        let pause = Backoff { since: until, failures: 0, capacity_refusals: 0, template, until, message };
        self.observed.held_off.insert(instance, pause);
    }

    pub(super) fn on_disrupted(
        &mut self,
        instance: InstanceRef,
        template: Revision,
        progress: Result<Progress, String>,
        group: &GroupState,
        now: Timestamp,
    ) {
        self.tending.remove(&instance);
        if progress.is_ok() {
            self.observed.held_off.remove(&instance);
        }
        match progress {
            Err(message) => {
                tracing::warn!(group = %self.id, %instance, %message, "a step of an update has failed; retrying");
                return self.hold_off(instance, group.target, now, &message);
            }
            Ok(Progress::Prepared) => {
                self.prepared_update = Some(instance.clone());
                let message = "its agent installs the update when its work has moved".to_owned();
                return self.show_wait(instance, template, now, message);
            }
            Ok(Progress::Pending(message)) => {
                return self.show_wait(instance, template, now + REPEAT_AFTER, message);
            }
            Ok(Progress::Undone(message)) => {
                self.remarks.push(Fact::UpdateUndone { instance: instance.clone(), message });
            }
            Ok(Progress::Finished) => {
                self.remarks.push(Fact::Updated { instance: instance.clone(), template })
            }
            Ok(Progress::Installed) => drop(self.brought.insert(instance.clone(), template)),
        }
        // The checks during the update say nothing about the member now.
        self.observed.health.remove(&instance);
        self.shared.observers.poke(&instance.plugin);
    }
}
