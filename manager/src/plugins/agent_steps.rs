//! The steps of a template, and the part that a member's agent has in an update in place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::objects::cluster::{Cluster, is_cluster};
use model::problem::excerpt;
use model::remediation::Effect;
use model::state::TemplateRecord;
use model::{Description, GroupId, GroupState, InstanceRef, Opaque, Part, Revision, State};
use spi::boot::{BootService, ManagerSetup, without_live_settings};
use spi::{Class, Error, Finding, Flavors, interface};

use super::scope_types::Purpose;
use super::{Plugins, no_flavor};
use crate::agents::step_cache::Steps;

/// An update waits this long for the agent before it shows why it waits. It is then repeated.
pub(super) const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// An assignment waits no longer for the scripts of its upkeep.
const UPKEEP_TIMEOUT: Duration = Duration::from_secs(2);
const NOT_APPLIED: &str = "its agent has not applied the change yet";
const SILENT_AGENT_REMEDY: &str = "check `systemctl status infrakit-agent` on the machine; `infrakit cluster upgrade FILE` installs or repairs the agents of a cluster";

pub(super) fn silent_agent() -> String {
    format!("its agent does not contact the managers; {SILENT_AGENT_REMEDY}")
}

/// Whether the members that are created from this flavor get the agent.
pub(super) fn has_agent(state: &State, group: &GroupId, flavor: &Part) -> bool {
    let is_pool = || {
        let mut clusters = state.objects.iter().filter(|(key, _)| is_cluster(key));
        clusters.any(|(_, cluster)| cluster.spec.read(Cluster::read).groups.contains(group))
    };
    state.level >= 5
        && !no_flavor::is_none(flavor)
        && BootService::of(&flavor.properties).ok().flatten().is_some_and(|it| it.agent || is_pool())
}

/// Changes when an operator resumes the rollout, so that the member's agent tries a failed step again.
pub(crate) fn attempt_of(group: &GroupState, member: &InstanceRef) -> u64 {
    let mark = group.care.mark(member);
    match mark.disruptive_update() {
        Some(update) => update.since.0,
        None if mark.is_updating() => group.rollout.since.0,
        None => 0,
    }
}

fn has_admin_user(properties: &Opaque) -> Result<bool, Error> {
    Ok(BootService::of(properties)?.is_some_and(|it| !it.authorized_keys.is_empty()))
}

impl Plugins {
    /// The steps of `BootService` and of the flavor, with the values of their secrets.
    pub(crate) async fn steps_of(&self, flavor: &Part) -> Result<Arc<Steps>, Error> {
        let properties = self.properties(flavor)?;
        let cell = self.steps.entry(flavor, &properties);
        let fetch = async {
            let settings = BootService::of(&properties)?.unwrap_or_default();
            let mut list = settings.steps(&flavor.properties);
            list.extend(settings.manager.iter().flat_map(ManagerSetup::steps));
            let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
            let plugin = self.flavor(&session, flavor, Purpose::reading("", &[])).await;
            list.extend(plugin.steps(&properties).await?);
            Ok::<_, Error>(Arc::new(Steps::new(list, settings.environment)))
        };
        cell.get_or_try_init(|| fetch).await.cloned().map_err(|error| self.redact_error(error))
    }

    /// Without an answer from the flavor, the agents skip their upkeep this time.
    pub(crate) async fn upkeep_of(&self, flavor: &Part, steps: &Steps) -> Vec<String> {
        let fetch = async {
            let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
            session.client.flavors(flavor.plugin.subtype()).upkeep(&self.properties(flavor)?).await
        };
        let fetch = async {
            tokio::time::timeout(UPKEEP_TIMEOUT, fetch).await.ok().and_then(Result::ok).unwrap_or_default()
        };
        steps.upkeep.get_or_init(|| fetch).await.clone()
    }

    pub(super) async fn changes_in_place(
        &self,
        group: &GroupId,
        from: &Part,
        to: &Part,
    ) -> Result<Effect, Error> {
        let session = self.plugin(&to.plugin, interface::FLAVOR).await?;
        let flavor = session.client.flavors(to.plugin.subtype());
        let old = self.properties(from)?;
        let new = self.properties(to)?;
        if !has_agent(&self.state(), group, from) {
            let is_live = flavor.can_update(&old, &new).await?
                && flavor.steps(&old).await? == flavor.steps(&new).await?;
            return Ok(if is_live { Effect::Live } else { Effect::Replace });
        }
        // The user data creates that user, and only if there is a key. A cluster always has one, perhaps in `Access.Users`.
        if has_admin_user(&old)? != has_admin_user(&new)? && self.state().cluster_with([group]).is_none()
            || !flavor.can_update(&without_live_settings(&old), &without_live_settings(&new)).await?
        {
            return Ok(Effect::Replace);
        }
        let (old, new) = (self.steps_of(from).await?, self.steps_of(to).await?);
        Ok(if old.components == new.components {
            Effect::Live
        } else if old.component_names() == new.component_names() {
            Effect::Drain
        } else {
            Effect::Replace
        })
    }

    pub(super) fn has_agent_on(&self, member: &InstanceRef) -> bool {
        let state = self.state();
        state.groups.values().any(|group| {
            let flavor = group.occupied(member).map(|it| &group.template_of(it.template).template.flavor);
            flavor.is_some_and(|it| has_agent(&state, &group.spec.id, it))
        })
    }

    /// Whether a member may have other steps than these. A change that affects no step, such as that of an add-on, needs no agent.
    async fn changes_steps(&self, group: &GroupState, digest: &str) -> bool {
        // The group forgets a template as soon as the update of its last member begins.
        let is_recent = |revision: &Revision| group.rollout.stable.is_none_or(|stable| *revision >= stable);
        let recent = group.revisions.iter().filter(|(revision, _)| is_recent(revision));
        let recent = recent.map(|(_, accepted)| &accepted.spec.template.flavor);
        let flavors = Vec::from_iter(group.templates.values().map(|it| &it.template.flavor).chain(recent));
        for flavor in flavors {
            if !self.steps_of(flavor).await.is_ok_and(|steps| steps.digest == digest) {
                return true;
            }
        }
        false
    }

    /// Waits until the member's agent has applied the steps of the template. The agent gets them as soon as the log has the update.
    pub(super) async fn await_agent(
        &self,
        known: &TemplateRecord,
        instance: &Description,
    ) -> Result<(), Error> {
        let state = self.state();
        let flavor = &known.template.flavor;
        let member = InstanceRef::new(&known.template.instance.plugin, &instance.id);
        self.agents.set_failed_update(&member, false);
        let group = state.groups.values().find(|group| group.occupied(&member).is_some());
        let Some(group) = group.filter(|group| has_agent(&state, &group.spec.id, flavor)) else {
            return Ok(());
        };
        let steps = self.steps_of(flavor).await?;
        if !self.changes_steps(group, &steps.digest).await {
            return Ok(());
        }
        let deadline = tokio::time::Instant::now() + AGENT_TIMEOUT;
        loop {
            let changed = self.agents.changed.notified();
            let why = match self.agents.get(&member) {
                Some(report) if report.applied == steps.digest => return Ok(()),
                Some(report)
                    if report.failed == steps.digest && report.attempt == attempt_of(group, &member) =>
                {
                    self.agents.set_failed_update(&member, true);
                    return Err(Error::new(Class::Conflict, report.failure));
                }
                Some(_) => NOT_APPLIED.to_owned(),
                None => silent_agent(),
            };
            if tokio::time::timeout_at(deadline, changed).await.is_err() {
                return Err(Error::new(Class::Unavailable, why));
            }
        }
    }

    /// Waits for the agents of the group's ready members. Returns why each of the remaining members lacks its steps.
    pub(crate) async fn await_agents(&self, group: &GroupState) -> BTreeMap<String, String> {
        let deadline = tokio::time::Instant::now() + AGENT_TIMEOUT;
        loop {
            let changed = self.agents.changed.notified();
            let mut reasons = BTreeMap::new();
            for member in group.members() {
                let Some(occupant) = group.occupied(member).filter(|it| it.is_ready()) else { continue };
                let flavor = &group.template_of(occupant.template).template.flavor;
                let why = match (self.steps_of(flavor).await, self.agents.get(member)) {
                    (Ok(steps), Some(report)) if report.applied == steps.digest => continue,
                    (Ok(steps), Some(report)) if report.failed == steps.digest => report.failure,
                    (Ok(_), Some(_)) => NOT_APPLIED.to_owned(),
                    (Ok(_), None) => silent_agent(),
                    (Err(error), _) => error.message_from(&flavor.plugin),
                };
                reasons.insert(member.id.to_string(), why);
            }
            if reasons.is_empty() || tokio::time::timeout_at(deadline, changed).await.is_err() {
                return reasons;
            }
        }
    }

    /// For `infrakit doctor`: the ready members whose agent is silent, or cannot apply their steps.
    pub(crate) fn check_agents(&self, state: &State, group: &GroupState) -> Vec<Finding> {
        let agent_templates =
            group.templates.iter().filter(|(_, it)| has_agent(state, &group.spec.id, &it.template.flavor));
        let agent_templates = Vec::from_iter(agent_templates.map(|(revision, _)| *revision));
        let needs_agent = |member: &&InstanceRef| {
            group.occupied(member).is_some_and(|it| it.is_ready() && agent_templates.contains(&it.template))
        };
        let members = Vec::from_iter(group.members().filter(needs_agent));
        let silent = members.iter().filter(|member| self.agents.is_silent(member));
        let silent = Vec::from_iter(silent.map(|member| member.id.as_str())).join(", ");
        let mut findings = Vec::new();
        if !silent.is_empty() {
            let what = format!(
                "these members cannot change in place, because no agent calls from them: {}",
                excerpt(&silent)
            );
            findings.push(Finding::bad(what, SILENT_AGENT_REMEDY));
        }
        let is_mixed = |member: &&&InstanceRef| {
            !group.care.mark(member).is_updating()
                && self.agents.get(member).is_some_and(|it| it.components == spi::steps::MIXED_COMPONENTS)
        };
        findings.extend(members.iter().filter(is_mixed).map(|member| {
            let what = format!(
                "member {} may have parts of two releases, because the rollback of its update has failed",
                member.id
            );
            Finding::bad(
                what,
                format!("apply the update again, or run `infrakit instance replace {}`", member.id),
            )
        }));
        findings.extend(members.iter().find_map(|member| {
            let report = self.agents.get(member)?;
            let failure = [report.failure, report.network_failure].into_iter().find(|it| !it.is_empty())?;
            let remedy = "correct the setting or the machine; the agent tries again every five minutes";
            Some(Finding::bad(format!("member {}: {failure}", member.id), remedy))
        }));
        findings.extend(members.iter().filter_map(|member| {
            let failure = Some(self.agents.get(member)?.backup.check_failure).filter(|it| !it.is_empty())?;
            let what = format!("the backup service on member {} fails: {failure}", member.id);
            Some(Finding::bad(what, "correct the cause; the agent tries again by itself"))
        }));
        findings
    }
}
