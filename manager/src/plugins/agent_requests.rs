//! Reads from an agent's reports how far it is with an update of its components, or with a reboot.

use std::time::Duration;

use api::proto::component_update::Stage;
use model::{InstanceRef, Part, Timestamp};

use super::Plugins;
use super::agent_steps::{AGENT_TIMEOUT, silent_agent};
use crate::agents::reports::{AgentReport, Permits};
use crate::agents::step_cache::Steps;
use crate::world::{AgentReply, AgentRequest};

/// A machine that is away for this long is restarted by its provider.
const REBOOT_TIMEOUT: Duration = Duration::from_mins(10);
/// So is one that has not rebooted after this long. Its agent may first run two scripts of 30 minutes each.
const ORDER_TIMEOUT: Duration = Duration::from_mins(75);

fn update_reply(
    report: Option<&AgentReport>,
    permits: Permits,
    steps: &Steps,
    attempt: Timestamp,
) -> AgentReply {
    let update = report.map(|it| &it.update).filter(|it| it.attempt == attempt.0);
    let has_steps = report.is_some_and(|it| it.applied == steps.digest && it.components == steps.components);
    match update.map(|it| (it.stage(), &it.failure)) {
        Some((Stage::Failed, failure)) => AgentReply::Failed(failure.clone()),
        Some((Stage::Installing, _)) => AgentReply::Working,
        _ if has_steps => AgentReply::Done,
        // The permission may be on its way.
        _ if permits.install == attempt.0 => AgentReply::Working,
        Some((Stage::Prepared, _)) => AgentReply::Prepared,
        _ if report.is_some() => AgentReply::Waiting("its agent is preparing the update".to_owned()),
        _ => AgentReply::Waiting(silent_agent()),
    }
}

impl Plugins {
    pub(super) async fn request_of_agent(
        &self,
        flavor: &Part,
        member: &InstanceRef,
        request: AgentRequest,
    ) -> AgentReply {
        let attempt = match request {
            AgentRequest::Reboot { ordered, may_have_begun } => {
                return self.await_reply(|| self.reboot_reply(member, ordered, may_have_begun)).await;
            }
            AgentRequest::Prepare(attempt) => attempt,
            AgentRequest::Install(attempt) => {
                self.agents.permit(member, |it| it.install = attempt.0);
                attempt
            }
        };
        match self.steps_of(flavor).await {
            Ok(steps) => {
                let (agents, steps) = (&self.agents, &*steps);
                let reply =
                    || update_reply(agents.get(member).as_ref(), agents.permits(member), steps, attempt);
                self.await_reply(reply).await
            }
            Err(_) if self.agents.permits(member).install == attempt.0 => AgentReply::Working,
            Err(error) => AgentReply::Waiting(error.message_from(&flavor.plugin)),
        }
    }

    async fn await_reply(&self, reply: impl Fn() -> AgentReply) -> AgentReply {
        let deadline = tokio::time::Instant::now() + AGENT_TIMEOUT;
        loop {
            let changed = self.agents.changed.notified();
            let reply = reply();
            let is_pending = matches!(reply, AgentReply::Waiting(_) | AgentReply::Working);
            if !is_pending || tokio::time::timeout_at(deadline, changed).await.is_err() {
                return reply;
            }
        }
    }

    fn reboot_reply(&self, member: &InstanceRef, ordered: Timestamp, may_have_begun: bool) -> AgentReply {
        let report = self.agents.get(member);
        let system = report.as_ref().and_then(|it| it.system.as_ref());
        if system.is_some_and(|it| it.rebooted == ordered.0) {
            return AgentReply::Done;
        }
        if let Some((_, at)) = self.agents.permits(member).reboot.filter(|(id, _)| *id == ordered.0) {
            let is_late = self.agents.silence(member) > REBOOT_TIMEOUT || at.elapsed() > ORDER_TIMEOUT;
            return if is_late { AgentReply::Unable } else { AgentReply::Working };
        }
        let may_call = report.is_none() && self.has_agent_on(member);
        if system.is_some() || may_call && may_have_begun {
            self.agents.permit(member, |it| it.reboot = Some((ordered.0, std::time::Instant::now())));
            AgentReply::Working
        } else if may_call && !self.agents.is_silent(member) {
            AgentReply::Waiting(silent_agent())
        } else {
            AgentReply::Unable
        }
    }
}

#[cfg(test)]
mod tests {
    use api::proto::ComponentUpdate;

    use super::*;

    const ATTEMPT: Timestamp = Timestamp(7);

    fn reply(components: &str, update: (u64, Stage), permitted: u64) -> AgentReply {
        let steps = Steps { digest: "live".into(), components: "new".into(), ..Steps::default() };
        let update = ComponentUpdate { attempt: update.0, stage: update.1.into(), failure: "why".into() };
        let report = AgentReport {
            applied: "live".into(),
            components: components.into(),
            update,
            ..Default::default()
        };
        update_reply(Some(&report), Permits { install: permitted, ..Permits::default() }, &steps, ATTEMPT)
    }

    #[test]
    fn an_agent_that_may_have_the_permission_does_not_count_as_only_prepared() {
        assert_eq!(reply("old", (7, Stage::Prepared), 0), AgentReply::Prepared);
        assert_eq!(reply("old", (7, Stage::Prepared), 7), AgentReply::Working);
        assert_eq!(reply("old", (7, Stage::Installing), 0), AgentReply::Working);
    }

    #[test]
    fn a_report_about_an_earlier_attempt_decides_nothing() {
        for stage in [Stage::Prepared, Stage::Installing, Stage::Failed] {
            assert!(matches!(reply("old", (6, stage), 6), AgentReply::Waiting(_)));
        }
        assert_eq!(reply("old", (7, Stage::Failed), 7), AgentReply::Failed("why".into()));
        assert_eq!(reply("new", (7, Stage::Unspecified), 7), AgentReply::Done);
    }
}
