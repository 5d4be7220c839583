//! The machines of one plugin: their instance IDs, their namespace, and their listing.

use std::sync::Arc;
use std::time::Duration;

use kit::memo::Memo;
use kit::tags::has_all;
use spi::{Class, Error, Shortage, Turns};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};
use types::tags::{self, Tags};
use types::{Description, InstanceId, RunStatus};

use crate::deadline::{self, Lane};
use crate::deletion_records::Deletions;
use crate::listing::{Instances, Listing};
use crate::machine::{Machine, Phase};
use crate::provider::{Profile, Progress, Provider};

/// Longer than any creation.
pub(crate) const MEMORY: Duration = Duration::from_secs(2 * 3600);
const FIRST_POLL: Duration = Duration::from_millis(250);
const MAX_POLL: Duration = Duration::from_secs(15);
/// The part of a call's time that one more round of requests needs.
const ROUND_TIME: Duration = Duration::from_secs(3);
/// If more machines are missing from a listing, a second listing confirms that instead of a request for each.
const MAX_SINGLE_CHECKS: usize = 10;

/// Pauses that grow while a change takes long.
pub(crate) struct Polling(spi::Backoff);

impl Polling {
    pub(crate) fn new() -> Self {
        Self(spi::Backoff::new(FIRST_POLL, MAX_POLL))
    }

    pub(crate) fn next_pause(&mut self) -> Duration {
        self.0.next_pause()
    }

    /// Pauses, unless the call would then be out of time. Returns whether it did.
    pub(crate) async fn pause_in_call(&mut self) -> bool {
        let pause = self.next_pause();
        let has_time = Instant::now() + pause + ROUND_TIME <= deadline::current();
        if has_time {
            sleep(pause).await;
        }
        has_time
    }
}

/// The error for a change that a repeated call continues.
pub(crate) fn still_running(change: &str, id: &InstanceId) -> Error {
    Error::unsure(format!("the {change} of `{id}` {}", spi::STILL_RUNNING))
}

pub(crate) struct Fleet {
    pub(crate) provider: Box<dyn Provider>,
    pub(crate) profile: &'static Profile,
    pub(crate) namespace: Tags,
    pub(crate) listing: Listing,
    pub(crate) deletions: Deletions,
    /// Why the creation of a machine failed.
    pub(crate) failures: Memo<String>,
    turns: Turns,
}

impl Fleet {
    pub(crate) fn new(
        provider: Box<dyn Provider>,
        profile: &'static Profile,
        namespace: Tags,
        listing: Listing,
    ) -> Self {
        Self {
            provider,
            profile,
            namespace,
            listing,
            deletions: Deletions::new(MEMORY),
            failures: Memo::new(MEMORY),
            turns: Turns::default(),
        }
    }

    /// Forgets what is known about an earlier machine of the same name.
    pub(crate) fn forget(&self, id: &InstanceId) {
        self.deletions.forget(id);
        self.failures.remove(id.as_str());
    }

    /// Changes of one machine must not overlap: each reads the machine, and then acts on what it has read.
    pub(crate) async fn turn(&self, id: &InstanceId) -> Result<OwnedMutexGuard<()>, Error> {
        let turn = self.turns.turn(id.as_str(), deadline::current()).await;
        turn.ok_or_else(|| {
            Error::internal(format!("another operation on the machine `{id}` has not finished"))
        })
    }

    /// On bare metal the ID includes the token, so that a late call for one tenant cannot reach the next.
    pub(crate) fn instance_id(&self, machine: &str, token: &str) -> InstanceId {
        InstanceId::new(if self.profile.reuses_ids {
            format!("{machine}@{token}")
        } else {
            machine.to_owned()
        })
    }

    fn id_of(&self, machine: &Machine) -> InstanceId {
        self.instance_id(&machine.id, machine.tags.get(tags::INTENT).map_or("", String::as_str))
    }

    /// Hardware without a token is free, or belongs to someone else. A virtual machine is listed until its deletion has
    /// ended, because the managers then give its address and disks to a successor.
    fn is_listed(&self, machine: &Machine) -> bool {
        let has_tenant = !self.profile.reuses_ids || machine.tags.contains_key(tags::INTENT);
        let is_released = machine.phase == Phase::Deleting
            && (self.profile.reuses_ids || self.deletions.has_ended(&self.id_of(machine)));
        // A machine whose tags cannot be read may be a member, which the managers recognize by its ID.
        let is_unreadable = self.profile.can_hide_tags
            && machine.tags.is_empty()
            && matches!(machine.phase, Phase::Unknown(_));
        has_tenant && !is_released && (is_unreadable || has_all(&machine.tags, &self.namespace))
    }

    /// The machine of an instance, in any namespace.
    pub(crate) async fn lookup(&self, id: &InstanceId) -> Result<Option<Machine>, Error> {
        let own = match id.as_str().split_once('@') {
            Some((_, "")) | None if self.profile.reuses_ids => return Ok(None),
            Some((own, _)) if self.profile.reuses_ids => own,
            // An empty ID would address the whole collection.
            _ if id.as_str().is_empty() => return Ok(None),
            _ => id.as_str(),
        };
        Ok(self.provider.get(own).await?.filter(|it| self.id_of(it) == *id))
    }

    /// The result of a lookup, if the plugin may change that machine. None if it certainly does not exist.
    pub(crate) fn own(&self, id: &InstanceId, found: Option<Machine>) -> Result<Option<Machine>, Error> {
        match found {
            None if self.listing.is_young(id) => {
                Err(Error::internal(format!("the provider does not show the new machine `{id}` yet")))
            }
            Some(it) if !has_all(&it.tags, &self.namespace) => Err(Error::internal(format!(
                "the machine `{id}` lacks the tags of the option `namespace`, so it was not \
                 changed; it may belong to another InfraKit installation"
            ))),
            found => Ok(found),
        }
    }

    pub(crate) async fn existing(&self, id: &InstanceId) -> Result<Machine, Error> {
        let found = self.own(id, self.lookup(id).await?)?.filter(|it| it.phase != Phase::Deleting);
        found.ok_or_else(|| Error::not_found(format!("there is no machine `{id}`")))
    }

    /// Shows a machine that the plugin has just created or changed in the next listings.
    pub(crate) fn record(&self, machine: &Machine) {
        let id = self.id_of(machine);
        self.listing.record(&id, Some(machine.described(id.clone())));
    }

    pub(crate) async fn instances(self: &Arc<Self>) -> Result<Instances, Error> {
        self.listing.instances(|before| Arc::clone(self).list_checked(before)).await
    }

    /// Begins a new listing if one is due. After a failure, the managers' back-off decides when that is.
    pub(crate) fn refresh(self: &Arc<Self>) {
        if !self.listing.has_failed() {
            self.listing.refresh(|before| Arc::clone(self).list_checked(before));
        }
    }

    /// The managers replace a member that is missing from a listing, so the provider has to confirm each absence.
    async fn list_checked(self: Arc<Self>, before: Instances) -> Result<Instances, Error> {
        let described = |machines: Vec<Machine>| {
            let listed =
                machines.into_iter().map(|it| self.corrected(it, &before)).filter(|it| self.is_listed(it));
            listed.map(|it| it.described(self.id_of(&it))).map(|it| (it.id.clone(), it))
        };
        let mut all: Instances = described(self.provider.list().await?).collect();
        // A provider can hide a machine before it has released the machine's volumes.
        for it in before.values().filter(|it| self.deletions.is_running(&it.id)) {
            if !all.contains_key(&it.id)
                && matches!(self.provider.after_deletion(it.id.as_str()).await, Ok(Progress::Pending))
            {
                let state = Some(kit::listing::state(RunStatus::Stopped, "it is being deleted"));
                all.insert(it.id.clone(), Description { state, ..it.clone() });
            }
        }
        let mut missing: Vec<&InstanceId> = before.keys().filter(|id| !all.contains_key(id)).collect();
        while let Some(id) = missing.last().filter(|_| missing.len() <= MAX_SINGLE_CHECKS) {
            // Reads of one machine can have their own rate limit, which must not hold up the listing.
            match deadline::in_lane(Lane::Other, deadline::as_one_call(self.lookup(id))).await {
                Ok(found) => all.extend(described(found.into_iter().collect())),
                // Some providers refuse to show a deleted machine, and would refuse again at every listing.
                Err(error)
                    if error.class == Class::Internal || error.shortage() == Some(Shortage::Throttled) =>
                {
                    break;
                }
                Err(error) => return Err(error),
            }
            missing.pop();
        }
        if !missing.is_empty() {
            all.extend(described(self.provider.list().await?));
        }
        Ok(all)
    }

    /// Adds what the plugin knows and the provider does not show.
    fn corrected(&self, machine: Machine, before: &Instances) -> Machine {
        let id = self.id_of(&machine);
        match (self.failures.get(id.as_str()), before.get(&id)) {
            _ if machine.phase == Phase::Deleting => machine,
            (Some(why), _) => Machine { phase: Phase::Failed(why), ..machine },
            // Tags that are stored apart from the machine can be unreadable, as on a datastore that is offline.
            (None, Some(known)) if machine.tags.is_empty() && !known.tags.is_empty() => Machine {
                tags: known.tags.clone(),
                phase: Phase::Unknown("tags unreadable".into()),
                ..machine
            },
            (None, _) => machine,
        }
    }
}
