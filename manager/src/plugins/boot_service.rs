//! Stores a prepared boot script in the replicated state, and gives the instance plugin a stub that fetches it.

use std::path::Path;

use api::{Fingerprint, JoinToken};
use model::access::Secret;
use model::boot::BootChange;
use model::objects::cluster::{Cluster, MESH_SECRET, is_cluster};
use model::secret::SecretName;
use model::{Change, GroupId, State, Template};
use spi::boot::{BootData, BootService, ENVIRONMENT_FILE, FILES_DIR};
use spi::{Class, Error, InstanceSpec};

use super::Plugins;
use super::agent_steps::has_agent;
use super::deferred::deferred_position;
use super::joining::{seat_of, store_token, token_lifetime};
use crate::agents::subject::AgentSubject;
use crate::boot::{host_key, programs, stub};
use crate::world::Work;

/// Every manager keeps the data of every booting machine in memory.
const MAX_DATA_BYTES: usize = 256 << 10;

impl Plugins {
    /// Fails if the template asks for something that the boot service of this cluster cannot do.
    pub(super) fn check_boot_service(&self, template: &Template) -> Result<Option<BootService>, Error> {
        let Some(settings) = BootService::of(&template.flavor.properties)? else { return Ok(None) };
        if self.state().level < 4 {
            return Err(Error::invalid(
                "BootService needs infrakit 0.5.0 on every manager; `infrakit manager ls` shows their versions",
            ));
        }
        if self.state().level < 5
            && (settings.agent
                || !settings.files.is_empty()
                || !settings.sysctls.is_empty()
                || !settings.packages.is_empty())
        {
            return Err(Error::invalid(
                "BootService: Agent, Files, Sysctls and Packages need infrakit 0.6.0 on every manager; `infrakit manager ls` shows their versions",
            ));
        }
        let program = settings.architecture.map(programs::find).transpose();
        program.map_err(|why| Error::invalid(format!("BootService.Architecture: {why}")))?;
        Ok(Some(settings))
    }

    pub(super) async fn move_to_boot_service(
        &self,
        work: &Work,
        spec: &mut InstanceSpec,
    ) -> Result<(), Error> {
        let (template, state) = (&work.known.template, self.state());
        // The properties that stand in for the flavor of an owned group may contain a provider's text.
        if super::no_flavor::is_none(&template.flavor) || self.check_boot_service(template)?.is_none() {
            return Ok(());
        }
        let mut settings = BootService::of(&self.properties(&template.flavor)?)?.unwrap_or_default();
        // An admin must get in also if the boot fails before the agent runs. A host of `ssh` has no such account.
        let cluster = state.cluster_with([&work.group]).map(|it| it.read(Cluster::read));
        if let Some(cluster) = cluster.as_ref().filter(|it| it.provider.hosts.is_empty()) {
            settings.authorized_keys.extend(cluster_expand::user_keys::lines(cluster, state.time));
        }
        let (token, mut data) = replace_by_stub(&state, template, settings, spec)?;
        if deferred_position(&data.script).is_some() {
            data.deferred_tags = work.tags.clone();
        }
        if model::boot::runs_manager(&template.flavor.properties) {
            data.join_token = self.token_for(work, &state).await?.expose();
        }
        if data.settings.firewall {
            data.firewall_rules = firewall_rules(&state, &work.group, template)?;
        }
        let seat = seat_of(work)?;
        if has_agent(&state, &work.group, &template.flavor) {
            data.steps = self.steps_of(&template.flavor).await?.list.clone();
            // The boot step that installs the manager writes its files, because it also creates their owner.
            data.steps.retain(|step| {
                step.path != ENVIRONMENT_FILE && !Path::new(&step.path).starts_with(FILES_DIR)
            });
            let subject = AgentSubject::for_new_machine(&seat, state.time + token_lifetime(work));
            data.agent = Some(subject.credential(&state));
            data.has_mesh = cluster.as_ref().is_some_and(Cluster::has_mesh);
        }
        if data.has_mesh {
            self.store_mesh_secret(work).await?;
        }
        host_key::assign(&state, &seat, spec, &mut data)?;
        let change = BootChange::Issue { seat, lasts: token_lifetime(work), data: encode(&data)? };
        store_token(work, &state, Change::Boot { token: token.id(), change }).await
    }

    async fn store_mesh_secret(&self, work: &Work) -> Result<(), Error> {
        let _only_one = self.mesh_secret.lock().await;
        let (state, name) = (self.state(), SecretName::new(MESH_SECRET));
        if state.secrets.contains_key(&name) {
            return Ok(());
        }
        let value = Secret::new(data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>()).into_bytes());
        store_token(work, &state, Change::SetSecret { name, value }).await
    }
}

fn firewall_rules(state: &State, group: &GroupId, template: &Template) -> Result<String, Error> {
    let clusters = state.objects.iter().filter(|(key, _)| is_cluster(key));
    let cluster = clusters.map(|(_, it)| it.spec.read(Cluster::read)).find(|it| it.groups.contains(group));
    let cluster = cluster.ok_or_else(|| {
        Error::invalid("BootService.Firewall: the group is not a pool of a `cluster`; remove the property")
    })?;
    Ok(cluster.host_firewall_rules(model::boot::runs_manager(&template.flavor.properties)))
}

/// Returns the stub's token, which is not valid yet, and what the machine is to fetch with it.
pub(super) fn replace_by_stub(
    state: &State,
    template: &Template,
    settings: BootService,
    spec: &mut InstanceSpec,
) -> Result<(JoinToken, BootData), Error> {
    let Some(authority) = state.authorities.as_ref().map(|it| &it.signing.certificate[..]) else {
        return Err(Error::new(Class::Exhausted, "the cluster has no certificate authority yet"));
    };
    let token = JoinToken::draw(Fingerprint::of(&authority.into()));
    let mut managers: Vec<&str> = state.managers.values().map(|it| it.address.as_str()).collect();
    // This spreads the downloads over the managers.
    managers.sort_by_cached_key(|_| rand::random::<u32>());
    let script = std::mem::replace(
        &mut spec.init,
        stub::render(&token, &managers, authority, &settings.authorized_keys),
    );
    let mut data = BootData::new(template, settings, script)?;
    data.logical_id = spec.logical_id.as_ref().map(ToString::to_string).unwrap_or_default();
    Ok((token, data))
}

pub(super) fn encode(data: &BootData) -> Result<Secret, Error> {
    let json = serde_json::to_vec(data).map_err(|it| Error::internal(it.to_string()))?;
    if json.len() > MAX_DATA_BYTES {
        return Err(Error::invalid(format!(
            "BootService: the boot data has {} bytes, and the limit is {MAX_DATA_BYTES}; let the script download large files",
            json.len()
        )));
    }
    Ok(Secret::new(json))
}
