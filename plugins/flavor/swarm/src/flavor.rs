//! The two flavors: what is prepared, checked and drained, by way of the engine that a group names.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::boot;
use spi::boot::DEFER_TAG;
use spi::steps::Step;
use spi::volumes::{VolumeQuery, VolumeReport};
use spi::workloads::Snapshot;
use spi::{Attachment, Class, Error, Flavors, Index, InstanceSpec, Review, Source, Verdict};
use types::boot::DEFERRED_STEP;
use types::tags;
use types::{Allocation, Description, Health, LogicalId, Opaque};

use crate::drain::Drain;
use crate::engine::{Engine, Membership, Node, Role, State, Swarm, Trouble};
use crate::engines::{Engines, has_first_slot};
use crate::link::{self, Link};
use crate::properties::Properties;
use crate::script::{self, Entry, Machine};
use crate::scripts::{self, Facts, Join};
use crate::token::JoinToken;
use crate::verdict::{Who, judge};
use crate::{
    address_pool, hardware, inheritance, maintenance, node_labels, pinning, prune, reconnect, services,
    volumes, workloads,
};

/// The flavor of managers or of workers.
pub(crate) struct Nodes {
    pub(crate) role: Role,
    pub(crate) engines: Arc<Engines>,
}

/// The Swarm to join, and its nodes.
type Joined = (Swarm, Vec<Node>);

fn not_yet(why: impl std::fmt::Display) -> Error {
    Error::new(Class::Unavailable, format!("swarm: {why}"))
}

const NOT_INITIALIZED: &str = "waiting for the first manager to initialize the Swarm and take over";

impl Nodes {
    /// Whether the Swarm is being created. The engine on this host then has nothing to do with it.
    fn is_initializing(&self, properties: &Properties) -> bool {
        self.engines.config.initialize && properties.join.is_none() && properties.engine.is_none()
    }

    /// The Swarm that a new instance joins; none if the instance is to make it.
    async fn to_join(
        &self,
        engine: &dyn Engine,
        properties: &Properties,
        logical_id: &str,
        allocation: &Allocation,
    ) -> Result<Option<Joined>, Error> {
        let is_first = self.role == Role::Manager && properties.is_first(logical_id);
        let address = properties.engine.as_ref().unwrap_or(&self.engines.config.engine);
        let membership = match engine.about().await {
            Ok(about) => about.membership,
            // It is the engine of the machine that is to be made.
            Err(Trouble::Unreachable(_))
                if is_first && properties.join.is_some_and(|it| address.is_at(it)) =>
            {
                Membership::None
            }
            Err(trouble) => return Err(trouble.into()),
        };
        match membership {
            Membership::Manager => Ok(Some((engine.swarm().await?, engine.nodes().await?))),
            Membership::None if is_first => {
                // The engine may have left, or be the wrong one: a second Swarm would be made beside the first.
                for other in managers(allocation).filter(|it| Some(*it) != properties.join) {
                    if engine.is_manager(other).await {
                        return Err(not_yet(format!(
                            "the configured Docker Engine is not in a Swarm, but a Swarm manager is \
                             listening at {other}; set Docker.Host to that manager, or destroy that \
                             manager to start a new Swarm"
                        )));
                    }
                }
                Ok(None)
            }
            Membership::None => Err(not_yet(match properties.join {
                Some(join) => format!(
                    "there is no Swarm yet: waiting for the manager {join} to initialize it; the Docker Engine \
                     in Docker.Host must be part of that Swarm"
                ),
                None => {
                    "the configured Docker Engine is not in a Swarm; set Docker.Host to a Swarm manager, or \
                         create a new cluster with `infrakit bootstrap`"
                        .to_owned()
                }
            })),
            Membership::Worker => Err(not_yet(
                "the configured Docker Engine is a Swarm worker; set Docker.Host to the address of a \
                 manager",
            )),
            Membership::Locked => Err(not_yet(
                "the Swarm is locked on this Docker Engine; run `docker swarm unlock` on its machine",
            )),
            Membership::Unsettled(why) => {
                Err(not_yet(format!("the configured Docker Engine is not connected to its Swarm: {why}")))
            }
        }
    }

    /// What a template is told while nothing is made from it.
    fn example<'a>(
        &self,
        properties: &'a Properties,
        allocation: &'a Allocation,
        token: &'a JoinToken,
    ) -> Facts<'a> {
        let join = Join { cluster: "(the cluster id)", manager: "(the address of a manager)", token };
        Facts {
            spec: &properties.written,
            role: self.role,
            logical_id: "",
            allocation,
            index: None,
            labels: &[],
            join: Some(join),
        }
    }

    /// The script of a new instance: that of the group's template, or the built-in one.
    async fn script(
        &self,
        properties: &Properties,
        facts: &Facts<'_>,
        joined: Option<&Joined>,
        link: &str,
    ) -> Result<(String, Vec<Source>), Error> {
        if let Some(url) = &properties.script {
            return scripts::script(&self.engines.config.scripts, url, facts).await;
        }
        let address = facts.logical_id.parse().ok();
        let entry = match joined {
            None => {
                let others = managers(facts.allocation).filter(|it| Some(*it) != properties.join);
                let pool = properties
                    .address_pool
                    .or_else(|| address_pool::avoiding(&Vec::from_iter(managers(facts.allocation))));
                Entry::First { others: others.collect(), pool }
            }
            Some((swarm, nodes)) => {
                let managers = script::managers_to_join(properties.join, address, nodes);
                if managers.is_empty() {
                    return Err(not_yet(
                        "the new machine cannot join the Swarm, because no other Swarm manager is \
                         reachable",
                    ));
                }
                Entry::Join { cluster: &swarm.id, token: swarm.token(self.role), managers }
            }
        };
        let gpus = properties.gpus.as_ref().map(|it| it.count);
        let is_assigned = self.role == Role::Manager && properties.join.is_none();
        Ok((
            script::built_in(&Machine { address, is_assigned, labels: facts.labels, link, gpus, entry }),
            Vec::new(),
        ))
    }

    /// Whether the members run the script of [`reconnect`].
    fn reconnects(&self, properties: &Properties) -> bool {
        self.role == Role::Worker && properties.written.boot_service.is_some()
    }

    /// The boot steps around the built-in script. Without it, the step that joins is deferred.
    fn boot_steps(&self, properties: &Properties, script: Option<String>) -> Vec<String> {
        if properties.written.boot_service.is_none() {
            return Vec::from_iter(script);
        }
        let mut steps = vec![properties.written.installation.clone().unwrap_or_default().step()];
        steps.extend(self.reconnects(properties).then(reconnect::step));
        steps.push(match script {
            Some(script) => boot::named_step("join the Swarm", &script),
            None => boot::named_step(DEFERRED_STEP, ""),
        });
        steps
    }
}

fn managers(allocation: &Allocation) -> impl Iterator<Item = IpAddr> {
    let ids: &[LogicalId] = match allocation {
        Allocation::Size(_) => &[],
        Allocation::LogicalIds(ids) => ids,
    };
    ids.iter().filter_map(|id| id.as_str().parse().ok())
}

#[async_trait]
impl Flavors for Nodes {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        let read = Properties::read(properties)?;
        read.check(self.role, allocation)?;
        let known = self.engines.of(&read)?;
        if let Some(url) = &read.script {
            let token = JoinToken::new("(the join token)");
            let facts = self.example(&read, allocation, &token);
            scripts::script(&self.engines.config.scripts, url, &facts).await?;
        }
        if self.is_initializing(&read) {
            return Ok(());
        }
        match known.engine.about().await {
            Err(Trouble::Refused(why)) => Err(Error::invalid(format!("swarm: Docker.Host: {why}"))),
            // What an engine that is not there would say, nobody knows: the next calls ask again.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn sources(&self, properties: &Opaque, allocation: &Allocation) -> Result<Vec<Source>, Error> {
        let read = Properties::read(properties)?;
        let Some(url) = &read.script else { return Ok(Vec::new()) };
        let token = JoinToken::new("(the join token)");
        let facts = self.example(&read, allocation, &token);
        scripts::sources(&self.engines.config.scripts, url, &facts).await
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        mut spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let read = Properties::read(properties)?;
        read.check(self.role, allocation)?;
        if let Some(probe) = spec.tags.get_mut(spi::PROBE_TAG) {
            if read.written.boot_service.is_some() && read.script.is_none() {
                *probe = read.written.installation.unwrap_or_default().probe();
            }
            return Ok(spec);
        }
        let known = self.engines.of(&read)?;
        let logical_id = spec.logical_id.as_ref().map_or("", |id| id.as_str()).to_owned();
        if self.role == Role::Manager
            && read.join.is_some()
            && !managers(allocation).any(|it| logical_id.parse() == Ok(it))
        {
            let why = format!("swarm: the instance's logical ID `{logical_id}` is not in LogicalIDs");
            return Err(Error::invalid(why));
        }

        let _held = known.tokens.lock().await;
        let is_first = has_first_slot(&spec.tags) || !spec.tags.contains_key(tags::SLOT);
        let is_deferred =
            spec.tags.contains_key(DEFER_TAG) && read.written.boot_service.is_some() && read.script.is_none();
        let joined = match self.is_initializing(&read) {
            _ if is_deferred => None,
            true if self.role == Role::Manager && is_first => None,
            true => return Err(not_yet(NOT_INITIALIZED)),
            false => self.to_join(&*known.engine, &read, &logical_id, allocation).await?,
        };
        let cluster = joined.as_ref().map(|(swarm, _)| swarm.id.as_str());
        let link = Link::new(&spec.tags, cluster, self.role.as_str(), jiff::Timestamp::now());
        let own = read.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let labels: Vec<String> =
            own.chain(link.pairs()).map(|(key, value)| format!("{key}={value}")).collect();
        let manager = joined.as_ref().and_then(|(_, nodes)| {
            script::managers_to_join(read.join, logical_id.parse().ok(), nodes).into_iter().next()
        });
        let facts = Facts {
            spec: &read.written,
            role: self.role,
            logical_id: &logical_id,
            allocation,
            index: Some(index),
            labels: &labels,
            join: joined.as_ref().map(|(swarm, _)| Join {
                cluster: &swarm.id,
                manager: manager.as_deref().unwrap_or_default(),
                token: swarm.token(self.role),
            }),
        };
        let (script, sources) = self.script(&read, &facts, joined.as_ref(), &link.value).await?;
        spec.tags.extend(Source::tags(&sources));
        let script = match read.script {
            Some(_) => script::followed_by(&script, &spec.init),
            None => boot::join(&[
                (
                    "the Swarm flavor",
                    &boot::supervise(&self.boot_steps(&read, (!is_deferred).then_some(script))),
                ),
                ("Init", &spec.init),
            ])
            .map_err(|why| why.to_string()),
        };
        spec.init = script.map_err(|why| Error::invalid(format!("swarm: {why}")))?;
        if let Some(cluster) = cluster {
            spec.tags.insert(link::CLUSTER.to_owned(), cluster.to_owned());
            if self.engines.config.rotate && !spec.tags.contains_key(spi::DRY_RUN_TAG) {
                known.issued.given(&link.value, (cluster.to_owned(), self.role));
            }
        }
        spec.tags.extend(link.pairs().map(|(key, value)| (key.to_owned(), value.to_owned())));
        if self.role == Role::Manager {
            spec.tags.insert(tags::QUORUM.to_owned(), "true".to_owned());
        }
        if read.gpus.is_some() {
            spec.tags.entry(tags::SCARCE.to_owned()).or_insert_with(|| "true".to_owned());
        }
        for it in read.attached(spec.logical_id.as_ref().map(|id| id.as_str())) {
            // Nothing can be attached twice.
            if spec.attachments.iter().all(|there| there.id != it.id) {
                spec.attachments.push(Attachment { id: it.id.clone(), kind: it.kind.clone() });
            }
        }
        spec.share_attachments(allocation);
        Ok(spec)
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let read = Properties::read(properties)?;
        let known = self.engines.of(&read)?;
        if self.is_initializing(&read) {
            return Ok(Verdict::new(Health::Unknown, NOT_INITIALIZED.to_owned()));
        }
        let nodes = match known.nodes.recent(&*known.engine).await {
            Ok(nodes) => nodes,
            // That nobody can be asked says nothing about the instance.
            Err(trouble) => return Ok(Verdict::new(Health::Unknown, trouble.to_string())),
        };
        known.bury(self.role, instance, &nodes, self.engines.config.drain);
        let who = Who::is(instance);
        if self.reconnects(&read) {
            reconnect::contact(&known.engine, &who, &nodes);
        }
        let age = link::created(&instance.tags).map(|at| jiff::Timestamp::now().duration_since(at));
        let past = known.observe(&who, &nodes, age.and_then(|age| Duration::try_from(age).ok()));
        let verdict = judge(self.role, &who, &nodes, past);
        if let (true, Health::Healthy, Who::Link(link)) = (self.engines.config.rotate, verdict.health, &who) {
            known.rotate(link).await;
        }
        if let (Who::Node(_), Some(link), [node]) =
            (&who, link::derived(&instance.tags), &who.among(&nodes)[..])
            && node.labels.get(link::KEY) != Some(&link)
        {
            // The next health check repeats an attempt that has failed.
            let _ = node_labels::link(&*known.engine, node, link).await;
            known.nodes.forget().await;
            return Ok(verdict);
        }
        // Only a manager of the Swarm can label a node, and a successor must have its labels before its predecessor is drained.
        if verdict.health == Health::Healthy
            && let Some(node) = who.among(&nodes).into_iter().find(|it| it.state == State::Ready)
            && node_labels::is_unlabelled(node, &read.node_labels)
            && let Err(error) = node_labels::apply(&*known.engine, node, &read.node_labels).await
        {
            return Ok(Verdict::new(Health::Unknown, error.message));
        }
        if verdict.health == Health::Healthy {
            known.inherit_once(instance).await;
        }
        if verdict.health == Health::Healthy
            && let Some(gpus) = &read.gpus
            && let Some(node) = who.among(&nodes).into_iter().find(|it| it.state == State::Ready)
            && let Some(fault) = hardware::gpu_fault(node, Some(gpus))
        {
            return Ok(Verdict::new(
                Health::Unhealthy,
                format!("node {} ({}) {fault}", node.id, node.hostname),
            ));
        }
        if verdict.health == Health::Healthy
            && let Some(node) = who.among(&nodes).into_iter().find(|it| it.state == State::Ready)
            && let Some(fault) = known.overlays.fault(&*known.engine, node, &nodes).await
        {
            return Ok(Verdict::impaired(&fault));
        }
        Ok(verdict)
    }

    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let read = Properties::read(properties)?;
        let engine = &self.engines.of(&read)?.engine;
        let schedule = engine.schedule().await?;
        if schedule.nodes.is_empty() {
            return Err(not_yet("Docker Engine returned no nodes, not even its own"));
        }
        let mut statuses = services::statuses(&schedule, jiff::Timestamp::now());
        // The history is several times larger.
        if statuses.iter().any(|it| it.is_short() && it.problem.is_empty()) {
            statuses = services::statuses(&engine.history().await?, jiff::Timestamp::now());
        }
        Ok(Snapshot { services: Some(statuses), ..workloads::snapshot(self.role, &read, members, &schedule) })
    }

    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        let read = Properties::read(properties)?;
        if members.is_empty() || self.is_initializing(&read) {
            return Ok(Some(Vec::new()));
        }
        Ok(Some(volumes::report(&*self.engines.of(&read)?.engine, members).await?))
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let read = Properties::read(properties)?;
        if self.is_initializing(&read) {
            return Ok(());
        }
        let known = self.engines.of(&read)?;
        let who = Who::is(instance);
        if who == Who::Nobody {
            let left = "the instance has no link tag (the tag that matches it to a Swarm node), so its node, if any, cannot be identified and is not \
                 removed from the Swarm";
            tracing::warn!(instance = %instance.id, "{left}");
            return Ok(());
        }
        let drain = Drain::new(&*known.engine, self.engines.config.drain, &known.demotion);
        if instance.tags.contains_key(tags::HAS_VOLUMES) {
            drain.check_forks_nothing(&who).await?;
        }
        // A refusal, as by an engine without configs, must not keep the member.
        if instance.tags.contains_key(tags::PASSES_LABELS)
            && let Err(trouble) = inheritance::leave(&*known.engine, &instance.tags).await
            && trouble.may_pass()
        {
            return Err(not_yet(trouble));
        }
        drain.run(&who).await
    }

    /// An instance without a link is known only by its address, which its successor may have by now.
    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        match Who::is(instance) {
            Who::Link(_) | Who::Node(_) => self.drain(properties, instance).await,
            Who::Address(_) | Who::Nobody => Ok(()),
        }
    }

    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let known = self.engines.of(&Properties::read(properties)?)?;
        let who = Who::is(instance);
        Drain::new(&*known.engine, self.engines.config.drain, &known.demotion).rest(&who).await
    }

    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let read = Properties::read(properties)?;
        let known = self.engines.of(&read)?;
        let who = Who::is(instance);
        let drain = Drain::new(&*known.engine, self.engines.config.drain, &known.demotion);
        let keep_contacting = async {
            loop {
                tokio::time::sleep(reconnect::CONTACT_INTERVAL).await;
                if let Ok(nodes) = known.nodes.recent(&*known.engine).await {
                    reconnect::contact(&known.engine, &who, &nodes);
                }
            }
        };
        tokio::select! {
            result = drain.resume(&who) => result,
            never = keep_contacting, if self.reconnects(&read) => never,
        }
    }

    async fn check_workloads(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let known = self.engines.of(&Properties::read(properties)?)?;
        // The error of a task that keeps failing is only in the history.
        let history = known.engine.history().await?;
        let nodes = Who::is(instance).among(&history.nodes);
        let Some(node) = nodes.into_iter().find(|it| it.state == State::Ready) else {
            return Err(not_yet("the instance has no Swarm node in the Ready state"));
        };
        maintenance::missing_workload(&history, node, jiff::Timestamp::now())
            .map_or(Ok(()), |it| Err(not_yet(it)))
    }

    async fn upkeep(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        let services = self.engines.of(&Properties::read(properties)?)?.engine.list_services().await?;
        Ok(vec![prune::script(&services)])
    }

    /// The flavor has no scope, so only `infrakit doctor` calls this. The managers' group reports for the whole Swarm.
    async fn review(&self, properties: &Opaque, _: &Allocation) -> Result<Review, Error> {
        let read = Properties::read(properties)?;
        let mut review = Review::default();
        if self.role == Role::Manager && !self.is_initializing(&read) {
            review.findings = pinning::findings(&self.engines.of(&read)?.engine.schedule().await?);
        }
        Ok(review)
    }

    /// Which engine is asked, and which manager others join, is nothing of an instance that runs.
    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        Ok(Properties::read(from)?.makes_the_same(&Properties::read(to)?))
    }

    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let read = Properties::read(properties)?;
        let known = self.engines.of(&read)?;
        for node in Who::is(instance).among(&known.engine.nodes().await?) {
            node_labels::check_forks_nothing(&*known.engine, node, &read.node_labels).await?;
            node_labels::apply(&*known.engine, node, &read.node_labels).await?;
        }
        known.nodes.forget().await;
        Ok(())
    }

    async fn steps(&self, properties: &Opaque) -> Result<Vec<Step>, Error> {
        let properties = Properties::read(properties)?;
        let mut steps = properties.steps();
        if self.reconnects(&properties) {
            steps.extend(reconnect::agent_steps());
        }
        Ok(steps)
    }
}

#[cfg(test)]
mod tests;
