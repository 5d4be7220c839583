//! The calls of the agents on the members. They write nothing to the log.

use std::time::Duration;

use api::proto::agents_server::Agents;
use api::{Code, Error, proto as pb};
use model::problem::excerpt;
use model::{GroupId, GroupState, InstanceRef, Part, State};
use raft::Published;
use tonic::{Request, Response};

use super::answers::no_group;
use super::{Answered, Service, principal};
use crate::agents::reports::AgentReport;
use crate::agents::subject::AgentSubject;
use crate::plugins::agent_steps::attempt_of;
use crate::world::World;

/// This is shorter than a client's deadline, and than the idle timeout of an anonymous connection.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_FAILURE_CHARS: usize = 1000;
/// The length of a digest of steps.
const MAX_DIGEST_CHARS: usize = 64;

#[tonic::async_trait]
impl Agents for Service {
    async fn sync(&self, request: Request<pb::AgentReport>) -> Answered<pb::AgentAssignment> {
        let report = request.into_inner();
        let state = self.replica.published().state;
        let subject = AgentSubject::verify(&state, &report.subject, &report.token);
        let (_, member) = subject.and_then(|it| it.member(&state, self.clock.now())).ok_or_else(refusal)?;
        let start = |text: &str, length: usize| String::from_iter(text.chars().take(length));
        let stored = AgentReport {
            applied: start(&report.applied, MAX_DIGEST_CHARS),
            failed: start(&report.failed, MAX_DIGEST_CHARS),
            failure: start(&self.world.redacted(&report.failure), MAX_FAILURE_CHARS),
            attempt: report.attempt,
        };
        self.world.agents.insert(&member, stored);
        let mut role = self.role.clone();
        role.mark_unchanged();
        tokio::select! {
            assignment = self.next_assignment(&member, &report) => Ok(Response::new(assignment?)),
            // The next leader needs the report.
            _ = role.changed() => Ok(Response::new(pb::AgentAssignment::default())),
            () = tokio::time::sleep(POLL_TIMEOUT) => Ok(Response::new(pb::AgentAssignment::default())),
        }
    }

    async fn enroll(&self, request: Request<pb::EnrollAgentRequest>) -> Answered<pb::AgentAssignment> {
        let user = principal(&request).to_string();
        let pb::EnrollAgentRequest { group, instance } = request.into_inner();
        let published = self.read().await?;
        let found = published.state.group(&GroupId::from(group.as_str())).ok_or_else(|| no_group(&group))?;
        let member = found.members().find(|member| member.id.as_str() == instance).ok_or_else(|| {
            Error::new(Code::NotFound, format!("group `{group}` has no member `{}`", excerpt(&instance)))
        })?;
        tracing::info!(%group, %instance, %user, "issued the credential of an agent");
        Ok(Response::new(without_steps(&published, member)))
    }
}

fn refusal() -> Error {
    Error::new(Code::Forbidden, "the agent's token is not that of a member")
        .remedy("if the machine belongs to a cluster, run `infrakit cluster upgrade FILE`")
}

fn no_steps(error: spi::Error) -> Error {
    Error::new(Code::PluginUnavailable, "cannot compute the machine's steps").cause(error.message)
}

fn without_steps(published: &Published, member: &InstanceRef) -> pb::AgentAssignment {
    let credential = AgentSubject::of(member).credential(&published.state);
    pb::AgentAssignment {
        subject: credential.subject,
        tokens: credential.tokens,
        managers: published.state.managers.values().map(|manager| manager.address.clone()).collect(),
        lineage: published.state.lineages.now,
        index: published.index.0,
        ..Default::default()
    }
}

/// The flavor whose steps the agent gets, or `None` if its machine should stay as it is.
fn flavor_for<'a>(
    group: &'a GroupState,
    member: &InstanceRef,
    report: &pb::AgentReport,
    lineage: u32,
) -> Option<&'a Part> {
    let template = group.occupied(member)?.template;
    // After a restore, the member has the backup's template, which may be older than the machine's steps and have removed keys.
    if report.lineage < lineage && template != group.target && !report.applied.is_empty() {
        return None;
    }
    // An agent removes only what it has applied itself. So an agent that is installed during an update first gets the old steps.
    let is_behind = report.applied.is_empty() && group.care.mark(member).is_updating();
    let stable = group.rollout.stable_template.and_then(|revision| group.templates.get(&revision));
    Some(&stable.filter(|_| is_behind).or(group.templates.get(&template))?.template.flavor)
}

/// Whether a change of the state leaves the member's assignment as it is. It runs for every agent at every change, so it must be cheap.
fn is_unaffected(old: &State, new: &State, group: &GroupId, member: &InstanceRef) -> bool {
    let template = |state: &State| {
        let group = state.group(group)?;
        Some((group.occupied(member)?.template, group.target, attempt_of(group, member)))
    };
    let rotation = |state: &State| state.authorities.as_ref().map(|it| it.changed);
    template(old) == template(new)
        && rotation(old) == rotation(new)
        && old.secrets.ptr_eq(&new.secrets)
        && old.managers.ptr_eq(&new.managers)
}

impl Service {
    /// Waits until the member's assignment differs from the one that its agent has.
    async fn next_assignment(
        &self,
        member: &InstanceRef,
        report: &pb::AgentReport,
    ) -> Result<pb::AgentAssignment, Error> {
        let mut states = self.replica.watch_state();
        loop {
            let published = states.borrow_and_update().clone();
            let (group, _) =
                AgentSubject::of(member).member(&published.state, self.clock.now()).ok_or_else(refusal)?;
            // A new leader may not have applied what its predecessor has assigned.
            let is_current =
                (published.state.lineages.now, published.index.0) >= (report.lineage, report.index);
            if is_current {
                let steps = match flavor_for(group, member, report, published.state.lineages.now) {
                    Some(flavor) => Some(self.world.steps_of(flavor).await.map_err(no_steps)?),
                    None => None,
                };
                let mut assignment = without_steps(&published, member);
                assignment.attempt = attempt_of(group, member);
                let digest = steps.as_ref().map(|steps| &steps.digest);
                let parts =
                    serde_json::json!([assignment.tokens, assignment.managers, assignment.attempt, digest]);
                assignment.version = api::token_id(parts.to_string().as_bytes()).as_str().to_owned();
                if assignment.version != report.version {
                    assignment.steps =
                        steps.map(|steps| serde_json::json!(steps.list).to_string()).unwrap_or_default();
                    return Ok(assignment);
                }
            }
            let is_relevant = |new: &Published| match is_current {
                true => !is_unaffected(&published.state, &new.state, &group.spec.id, member),
                false => new.index != published.index,
            };
            if states.wait_for(is_relevant).await.is_err() {
                return Err(Error::new(Code::Unavailable, "the manager is stopping"));
            }
        }
    }
}
