//! The machines of one plugin: their instance IDs, their namespace, and their deletion.

use std::time::Duration;

use kit::memo::Memo;
use kit::tags::has_all;
use model::InstanceId;
use model::tags::{self, Tags};
use spi::{Class, Error, Turns};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};

use crate::deadline;
use crate::listing::{Instances, Listing};
use crate::machine::{Machine, Phase};
use crate::provider::{Profile, Progress, Provider};

/// Longer than any creation.
const MEMORY: Duration = Duration::from_secs(2 * 3600);
const FIRST_POLL: Duration = Duration::from_millis(250);
const MAX_POLL: Duration = Duration::from_secs(15);
/// The part of a call's time that one more round of requests needs.
const ROUND_TIME: Duration = Duration::from_secs(3);
/// If more machines are missing from a listing, a second listing confirms that instead of a request for each.
const MAX_SINGLE_CHECKS: usize = 10;

/// Pauses that grow while a change takes long.
pub(crate) struct Polling(Duration);

impl Polling {
    pub(crate) fn new() -> Self {
        Self(FIRST_POLL)
    }

    pub(crate) async fn pause(&mut self) {
        sleep(self.0).await;
        self.0 = (self.0 * 2).min(MAX_POLL);
    }

    /// Pauses, unless the call would then be out of time. The error says that `what` is still running.
    pub(crate) async fn pause_in_call(&mut self, what: &str) -> Result<(), Error> {
        if Instant::now() + self.0 + ROUND_TIME > deadline::current() {
            return Err(Error::unsure(format!("{what} {}", spi::STILL_RUNNING)));
        }
        self.pause().await;
        Ok(())
    }
}

pub(crate) struct Fleet {
    pub(crate) provider: Box<dyn Provider>,
    pub(crate) profile: &'static Profile,
    pub(crate) namespace: Tags,
    pub(crate) listing: Listing,
    /// The machines whose deletion has begun, and whose creation must not continue.
    pub(crate) doomed: Memo<()>,
    /// Why the creation of a machine failed after its ID was returned.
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
            doomed: Memo::new(MEMORY),
            failures: Memo::new(MEMORY),
            turns: Turns::default(),
        }
    }

    /// Changes of one machine must not overlap: each reads the machine, and then acts on what it has read.
    pub(crate) async fn turn(&self, id: &InstanceId) -> Result<OwnedMutexGuard<()>, Error> {
        let turn = self.turns.turn(id.as_str(), deadline::current()).await;
        turn.ok_or_else(|| Error::internal(format!("another change of `{id}` has not finished")))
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

    /// Hardware without a token is free, or belongs to someone else.
    fn is_listed(&self, machine: &Machine) -> bool {
        let has_tenant = !self.profile.reuses_ids || machine.tags.contains_key(tags::INTENT);
        has_tenant && machine.phase != Phase::Deleting && has_all(&machine.tags, &self.namespace)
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

    /// The machine of an instance that the plugin may change. None if it certainly does not exist.
    async fn own(&self, id: &InstanceId) -> Result<Option<Machine>, Error> {
        match self.lookup(id).await? {
            None if self.listing.is_young(id) => {
                Err(Error::internal(format!("the provider does not show the new machine `{id}` yet")))
            }
            Some(it) if !has_all(&it.tags, &self.namespace) => Err(Error::internal(format!(
                "the machine `{id}` lacks the tags of the option `namespace`, so it was not changed"
            ))),
            found => Ok(found),
        }
    }

    pub(crate) async fn existing(&self, id: &InstanceId) -> Result<Machine, Error> {
        let found = self.own(id).await?.filter(|it| it.phase != Phase::Deleting);
        found.ok_or_else(|| Error::not_found(format!("there is no machine `{id}`")))
    }

    /// Shows a machine that the plugin has just created or changed in the next listings.
    pub(crate) fn record(&self, machine: &Machine) {
        let id = self.id_of(machine);
        self.listing.record(&id, Some(machine.described(id.clone())));
    }

    pub(crate) async fn instances(&self) -> Result<Instances, Error> {
        self.listing.instances(|before| self.list_checked(before)).await
    }

    /// The managers replace a member that is missing from a listing, so the provider has to confirm each absence.
    async fn list_checked(&self, before: Instances) -> Result<Instances, Error> {
        let described = |machines: Vec<Machine>| {
            let listed =
                machines.into_iter().map(|it| self.corrected(it, &before)).filter(|it| self.is_listed(it));
            listed.map(|it| it.described(self.id_of(&it))).map(|it| (it.id.clone(), it))
        };
        let mut all: Instances = described(self.provider.list().await?).collect();
        let mut missing: Vec<&InstanceId> = before.keys().filter(|id| !all.contains_key(id)).collect();
        while let Some(id) = missing.last().filter(|_| missing.len() <= MAX_SINGLE_CHECKS) {
            match self.lookup(id).await {
                Ok(found) => all.extend(described(found.into_iter().collect())),
                // Some providers refuse to show a deleted machine, and would refuse again at every listing.
                Err(error) if error.class == Class::Internal => break,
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

    /// Succeeds once the machine is gone, so that a successor can have its address and disks.
    pub(crate) async fn destroy(&self, id: &InstanceId) -> Result<(), Error> {
        let _turn = self.turn(id).await?;
        self.delete(id, self.own(id).await?).await
    }

    /// The caller has the machine's turn, and has checked that the plugin may delete it.
    pub(crate) async fn delete(&self, id: &InstanceId, mut machine: Option<Machine>) -> Result<(), Error> {
        self.doomed.insert(id.as_str(), ());
        let (mut polling, mut has_begun) = (Polling::new(), false);
        while let Some(it) = &machine {
            match deadline::as_one_change(self.provider.delete(it)).await {
                Ok(Progress::Done) => break,
                Ok(Progress::Pending) => has_begun = true,
                // The machine is busy or has just gone, and the next round shows which.
                Err(error) if matches!(error.class, Class::Conflict | Class::NotFound) => {
                    tracing::debug!(%id, %error, "cannot delete the machine yet");
                }
                Ok(Progress::Failed(error)) | Err(error) => {
                    return Err(if has_begun { Error::unsure(error) } else { error });
                }
            }
            polling.pause_in_call(&format!("the deletion of `{id}`")).await?;
            machine = self.lookup(id).await.map_err(Error::unsure)?;
        }
        self.failures.remove(id.as_str());
        self.listing.record(id, None);
        Ok(())
    }
}
