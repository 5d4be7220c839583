//! What exists at the provider, its current faults, and the record of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use model::ids::{IntentId, LogicalId};
use model::{
    Description, GroupId, Health, InstanceId, InstanceRef, LogIndex, Outcome, PluginName, Slot, Task,
};
use tokio::time::Instant;

use super::instance::{Behaviour, Instance};
use super::limits::Limits;
use super::local_data::LocalData;
use super::orchestrator::Orchestrator;
use super::site::Site;

/// One effect that a manager has asked for.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) at: Instant,
    pub(crate) node: usize,
    /// The term of the leader that makes it.
    pub(crate) term: u64,
    pub(crate) group: GroupId,
    /// The position of its intent in the log.
    pub(crate) claim: IntentId,
    pub(crate) token: String,
    pub(crate) task: Task,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.task {
            Task::Provision { slot, .. } => write!(f, "provision {}/{slot} {}", self.group, self.token),
            Task::Destroy { instance, reason, .. } => {
                write!(f, "destroy {instance} ({reason:?}) {}", self.token)
            }
            Task::Label { instance, .. } => write!(f, "label {instance} {}", self.token),
        }
    }
}

#[derive(Default)]
pub(crate) struct Provider {
    // What a run sets up.
    /// The shortest and the longest boot, in milliseconds.
    pub(crate) boots: (u64, u64),
    /// Whether the creation of a machine outlasts its call, and needs a last step from the plugin.
    pub(crate) has_open_creations: bool,
    /// The longest time that a listing takes after it has read the instances, in milliseconds.
    pub(crate) listing_time: u64,
    /// The behaviour of each version of the machines in zones, by its number.
    pub(crate) versions: Vec<Behaviour>,
    /// Whether every slot has a data disk that only one machine can use at a time.
    pub(crate) has_disks: bool,
    /// The guarantees of a single group are checked by `limits`, and those of a whole stack also by `site`.
    pub(crate) limits: Limits,
    pub(crate) site: Option<Site>,
    /// Set if workloads store data on the machines' own disks.
    pub(crate) local_data: Option<LocalData>,
    /// Set if the machines belong to a `cluster`.
    pub(crate) orchestrator: Option<Orchestrator>,

    // What exists.
    pub(crate) instances: Vec<Instance>,
    pub(crate) by_token: BTreeMap<(PluginName, String), InstanceRef>,
    /// The zone of each slot's disk.
    pub(crate) disks: BTreeMap<Slot, Option<usize>>,
    /// The volumes with contents that the operator has not given up.
    pub(crate) contents: BTreeSet<InstanceRef>,
    /// The instances that the cluster has neither created nor imported.
    pub(crate) foreign: BTreeSet<InstanceRef>,
    pub(crate) removed_nodes: BTreeSet<InstanceId>,
    pub(crate) drained: BTreeSet<InstanceRef>,

    // The current faults.
    /// How many of a hundred calls go wrong.
    pub(crate) trouble: u64,
    /// The zone that is down, and since when.
    pub(crate) outage: Option<(usize, Instant)>,
    pub(crate) full_zone: Option<usize>,
    /// The API of all zones does not answer. The machines still serve.
    pub(crate) is_api_down: bool,
    /// Listings have no tags.
    pub(crate) tags_lost: bool,
    /// The next listing of this machine lacks its rack.
    pub(crate) rack_lost: Option<InstanceRef>,
    /// All instances with a logical ID are listed with this one.
    pub(crate) one_name: Option<LogicalId>,
    /// Instances that are not listed, and until when.
    pub(crate) hidden: BTreeMap<InstanceRef, Instant>,
    pub(crate) drains_refused: bool,
    /// Instances that fail the flavor's check whatever they do, and one that fails it for five seconds in every ten.
    pub(crate) failing_check: BTreeSet<InstanceRef>,
    pub(crate) flaps: Option<InstanceRef>,
    /// An instance that has exited, whatever its flavor says.
    pub(crate) exited: Option<InstanceRef>,
    /// Managers whose calls continue only when they wake.
    pub(crate) frozen: Vec<usize>,
    /// A manager that is to die right before, or right after, its next call takes effect.
    pub(crate) terminating: Option<(usize, bool)>,
    /// How often a manager could have died like this, and at which of these moments one is to die.
    pub(crate) moments: u64,
    pub(crate) dies_at: Option<u64>,
    /// The managers that have died like this.
    pub(crate) died: Vec<usize>,

    // The record of the run.
    pub(crate) calls: Vec<Call>,
    /// How often each fault has happened.
    pub(crate) faults: BTreeMap<&'static str, usize>,
    /// The tokens of calls that took effect after the managers had given them up, and how many such calls are still to come.
    pub(crate) given_up: BTreeSet<String>,
    pub(crate) to_come: usize,
    /// Instances that their plugin removes again before it replies.
    pub(crate) half_made: BTreeSet<InstanceRef>,
    /// Every claim to destroy an instance. A refused claim has the index of the log entry that closed it.
    pub(crate) destroy_claims: BTreeMap<InstanceRef, BTreeMap<IntentId, Option<LogIndex>>>,
    /// Since when the drain of each instance has been refused, and since when it would be granted.
    pub(crate) undrained_since: BTreeMap<InstanceRef, (Instant, Option<Instant>)>,
    /// When a group was last freed. Until its members are known again, only their tags show their group.
    pub(crate) freed: Option<Instant>,
    /// A group was restarted, so members may be replaced by others of the same template.
    pub(crate) restarted: bool,
    pub(crate) violations: BTreeSet<String>,
    /// What has happened since the log was last read.
    pub(crate) log: Vec<(Instant, String)>,
}

pub(crate) fn refused(message: &str) -> Outcome {
    Outcome::Refused { message: format!("simulated: {message}"), retryable: true }
}

impl Provider {
    pub(crate) fn existing(&self) -> impl Iterator<Item = &Instance> {
        let now = Instant::now();
        self.instances.iter().filter(move |it| it.exists(now))
    }

    /// The machine with this ID in any zone, also if it no longer exists.
    pub(crate) fn find(&self, id: &str) -> Option<&Instance> {
        self.instances.iter().find(|it| it.zone.is_some() && it.at.id.as_str() == id)
    }

    /// The instance, if it exists.
    pub(crate) fn get_mut(&mut self, at: &InstanceRef) -> Option<&mut Instance> {
        let now = Instant::now();
        self.instances.iter_mut().find(|it| it.at == *at && it.exists(now))
    }

    /// Whether the instance serves now, or stopped no more than `grace` ago.
    pub(crate) fn serves(&self, instance: &Instance, grace: Duration) -> bool {
        let now = Instant::now();
        let outage = self.outage.filter(|_| self.is_down(instance.zone)).map(|(_, since)| since);
        !instance.is_stopped
            && instance
                .service(now)
                .is_some_and(|(_, end)| now - outage.map_or(end, |it| it.min(end)) <= grace)
    }

    /// The flavor's verdict.
    pub(crate) fn health(&mut self, at: &InstanceRef, described: &Description) -> Health {
        if self.half_made.contains(at) {
            self.violate(format!("{at} was half made, and became a member"));
        }
        match &self.site {
            Some(site) if !site.has_probe => return Health::Healthy,
            // Only a listing has the address to probe.
            Some(_) if described.properties.is_none() => return Health::Unhealthy,
            _ => {}
        }
        let Some(it) = self.existing().find(|it| it.at == *at) else { return Health::Unknown };
        let flaps = self.flaps.as_ref() == Some(at) && it.created_at.elapsed().as_secs() % 10 < 5;
        match it.behaviour {
            _ if flaps || self.failing_check.contains(at) => Health::Unhealthy,
            _ if self.local_data.as_ref().is_some_and(|it| !it.is_healthy(at)) => Health::Unhealthy,
            _ if self.serves(it, Duration::ZERO) => Health::Healthy,
            Behaviour::NeverRuns => Health::Healthy,
            Behaviour::FallsSilent => Health::Unknown,
            _ => Health::Unhealthy,
        }
    }

    /// Whether a claim to destroy the instance was open at this position in the log.
    pub(crate) fn was_terminating(&self, instance: &InstanceRef, at: IntentId) -> bool {
        let mut claims = self.destroy_claims.get(instance).into_iter().flatten();
        claims.any(|(claim, refused)| *claim < at && refused.is_none_or(|refused| at.index < refused))
    }

    pub(crate) fn note(&mut self, what: String) {
        self.log.push((Instant::now(), what));
    }

    pub(crate) fn violate(&mut self, what: String) {
        self.note(format!("VIOLATION: {what}"));
        self.violations.insert(what);
    }
}
