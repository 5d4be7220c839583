//! The calls of the agents on the members. They write nothing to the log.

use std::sync::Arc;
use std::time::Duration;

use api::proto::agent_assignment::Mode;
use api::proto::agents_server::Agents;
use api::{Code, Error, proto as pb};
use model::command::Manager;
use model::objects::cluster::Cluster;
use model::problem::excerpt;
use model::remediation::Asked;
use model::{GroupId, GroupState, InstanceRef, Revision, State};
use raft::Published;
use tonic::{Request, Response};

use super::answers::no_group;
use super::{Answered, Service, principal};
use crate::agents::reports::{AgentReport, ReportId};
use crate::agents::step_cache::Steps;
use crate::agents::subject::AgentSubject;
use crate::agents::{access, network};
use crate::auth::credential;
use crate::cluster_backup::check_interval;
use crate::plugins::agent_steps::attempt_of;
use crate::world::World;

/// This is shorter than a client's deadline, and than the idle timeout of an anonymous connection.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_FAILURE_CHARS: usize = 1000;
/// The length of a digest of steps, and the limit of a host name in Linux.
const MAX_NAME_CHARS: usize = 64;

#[tonic::async_trait]
impl Agents for Service {
    async fn sync(&self, request: Request<pb::AgentReport>) -> Answered<pb::AgentAssignment> {
        let report = request.into_inner();
        let state = self.replica.published().state;
        let subject = AgentSubject::verify(&state, &report.subject, &report.token);
        let (_, member) = subject.and_then(|it| it.member(&state, self.clock.now())).ok_or_else(refusal)?;
        let id = ReportId { process: report.process, sequence: report.sequence };
        self.world.agents.insert(&member, id, self.bounded(&report));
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

    async fn await_steps(&self, request: Request<pb::AwaitAgentsRequest>) -> Answered<pb::OutdatedMembers> {
        let name = request.into_inner().group;
        let state = self.read().await?.state;
        let group = state.group(&GroupId::from(name.as_str())).ok_or_else(|| no_group(&name))?;
        let reasons = self.world.await_agents(group).await.into_iter().collect();
        Ok(Response::new(pb::OutdatedMembers { reasons }))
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

/// The template whose steps the agent gets, or `None` if its machine should stay as it is.
fn template_for(
    group: &GroupState,
    member: &InstanceRef,
    report: &pb::AgentReport,
    lineage: u32,
) -> Option<Revision> {
    let template = group.occupied(member).filter(|_| !group.is_observed())?.template;
    // After a restore, the member has the backup's template, which may be older than the machine's steps and have removed keys.
    if report.lineage < lineage && template != group.target && !report.applied.is_empty() {
        return None;
    }
    // An agent changes only what it has recorded itself. So an agent that is installed during an update first gets the old steps.
    let mark = group.care.mark(member);
    let is_behind = (report.applied.is_empty() || report.components.is_empty()) && mark.is_updating();
    let earlier = mark.disruptive_update().map(|it| it.from).or(group.rollout.stable_template);
    Some(earlier.filter(|it| is_behind && group.templates.contains_key(it)).unwrap_or(template))
}

/// Whether a change of the state leaves the member's assignment as it is. It runs for every agent at every change, so it must be cheap.
fn is_unaffected(old: &State, new: &State, group: &GroupId, member: &InstanceRef) -> bool {
    let template = |state: &State| {
        let group = state.group(group)?;
        let restart = group.care.mark(member).restart_ordered;
        Some((group.occupied(member)?.template, group.target, attempt_of(group, member), restart))
    };
    let rotation = |state: &State| state.authorities.as_ref().map(|it| it.changed);
    let runs_here = |manager: &Manager| manager.instance.as_ref().is_some_and(|it| it.may_be(member));
    template(old) == template(new)
        && rotation(old) == rotation(new)
        && old.secrets.ptr_eq(&new.secrets)
        && old.managers.ptr_eq(&new.managers)
        && (old.tokens.ptr_eq(&new.tokens) || !new.managers.values().any(runs_here))
        && (old.objects.ptr_eq(&new.objects) || old.cluster_with([group]) == new.cluster_with([group]))
}

impl Service {
    /// The report with texts of a limited length, and without secrets.
    fn bounded(&self, report: &pb::AgentReport) -> AgentReport {
        let name = |text: &str| String::from_iter(text.chars().take(MAX_NAME_CHARS));
        let failure =
            |text: &str| String::from_iter(self.world.redacted(text).chars().take(MAX_FAILURE_CHARS));
        let update = report.update.clone().unwrap_or_default();
        let backup = report.backup.clone().unwrap_or_default();
        AgentReport {
            applied: name(&report.applied),
            failed: name(&report.failed),
            failure: failure(&report.failure),
            attempt: report.attempt,
            components: name(&report.components),
            update: pb::ComponentUpdate { failure: failure(&update.failure), ..update },
            network_failure: failure(&report.network_failure),
            system: report.system.clone().map(|it| pb::OperatingSystem {
                hostname: name(&it.hostname),
                patch_failure: failure(&it.patch_failure),
                ..it
            }),
            disk: report.disk.clone().map(|it| pb::Disk { path: name(&it.path), ..it }),
            backup: pb::BackupReport {
                order: backup.order,
                failure: failure(&backup.failure),
                check_failure: failure(&backup.check_failure),
            },
        }
    }

    /// The assignment without its `steps`, and those.
    async fn assignment(
        &self,
        published: &Published,
        group: &GroupState,
        member: &InstanceRef,
        report: &pb::AgentReport,
    ) -> Result<(pb::AgentAssignment, Option<Arc<Steps>>), Error> {
        let state = &published.state;
        let (mark, permits) = (group.care.mark(member), self.world.agents.permits(member));
        let mut assignment = without_steps(published, member);
        assignment.attempt = attempt_of(group, member);
        assignment.patch = permits.patch;
        assignment.download = permits.download;
        assignment.backup = permits.backup;
        let reboot = mark.restart_ordered.filter(|_| mark.asked == Some(Asked::Restart)).map(|it| it.0);
        assignment.reboot =
            reboot.filter(|id| permits.reboot.is_some_and(|it| it.0 == *id)).unwrap_or_default();
        let cluster = state.cluster_with([&group.spec.id]).map(|it| it.read(Cluster::read));
        if let Some(cluster) = &cluster {
            let list = access::steps(state, cluster, &group.spec.id, member, credential::now());
            assignment.access = serde_json::json!(list).to_string();
        }
        let mut steps = None;
        if let Some(revision) = template_for(group, member, report, state.lineages.now) {
            let template = &group.template_of(revision).template;
            let found = match self.world.steps_of(&template.flavor).await {
                Ok(found) => found,
                // Neither a backup nor the end of a user's access needs a plugin.
                Err(error) => {
                    let parts = format!("{} {}", assignment.backup, assignment.access);
                    assignment.version = api::token_id(parts.as_bytes()).as_str().to_owned();
                    let is_new = cluster.is_some() && assignment.version != report.version;
                    return if is_new || assignment.backup != 0 {
                        Ok((assignment, None))
                    } else {
                        Err(no_steps(error))
                    };
                }
            };
            assignment.environment = found.environment.clone().into_iter().collect();
            if report.version.is_empty() && !report.applied.is_empty() && !mark.is_disrupted() {
                assignment.upkeep = self.world.upkeep_of(&template.flavor, &found).await;
            }
            steps = Some(found);
            if let Some(update) = mark.disruptive_update().filter(|it| it.from != revision) {
                let mode = if permits.install == update.since.0 { Mode::Install } else { Mode::Prepare };
                assignment.set_mode(mode);
            }
            if let Some(cluster) = &cluster {
                let list = network::steps(state, cluster, template, member);
                assignment.network = serde_json::json!(list).to_string();
            }
        }
        if let Some(cluster) = cluster.as_ref().filter(|_| steps.is_some() || group.is_observed()) {
            let interval = check_interval(state, cluster, self.replica.identity().node, member);
            assignment.backup_check_interval_ms = interval.unwrap_or_default().as_millis() as u64;
        }
        let pb::AgentAssignment { tokens, managers, attempt, mode, network, access, .. } = &assignment;
        let digests = steps.as_ref().map(|it| (&it.digest, &it.components, &it.environment));
        let backups = [assignment.backup, assignment.backup_check_interval_ms];
        let orders = [assignment.download, assignment.patch, assignment.reboot];
        let parts =
            serde_json::json!([tokens, managers, attempt, mode, network, access, orders, backups, digests]);
        assignment.version = api::token_id(parts.to_string().as_bytes()).as_str().to_owned();
        Ok((assignment, steps))
    }

    /// Waits until the member's assignment differs from the one that its agent has.
    async fn next_assignment(
        &self,
        member: &InstanceRef,
        report: &pb::AgentReport,
    ) -> Result<pb::AgentAssignment, Error> {
        let mut states = self.replica.watch_state();
        loop {
            let permitted = self.world.agents.permitted.notified();
            let published = states.borrow_and_update().clone();
            let (group, _) =
                AgentSubject::of(member).member(&published.state, self.clock.now()).ok_or_else(refusal)?;
            // A new leader may not have applied what its predecessor has assigned.
            let is_current =
                (published.state.lineages.now, published.index.0) >= (report.lineage, report.index);
            if is_current {
                let (mut assignment, steps) = self.assignment(&published, group, member, report).await?;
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
            let has_changed = async { states.wait_for(is_relevant).await.is_ok() };
            tokio::select! {
                () = permitted => {}
                has_changed = has_changed => if !has_changed {
                    return Err(Error::new(Code::Unavailable, "the manager is stopping"));
                },
            }
        }
    }
}
