//! Deletes machines. A deletion ends when the provider has finished, so that a successor can have the address and disks.

use std::sync::Arc;

use spi::{Class, Error};
use types::InstanceId;

use crate::deadline::{self, as_one_change, with_timeout};
use crate::deletion_records::Step;
use crate::errors::retryable;
use crate::fleet::{Fleet, Polling};
use crate::machine::{Machine, Phase};
use crate::provider::Progress;

/// Which machine a deletion may remove.
#[derive(Clone)]
pub(crate) enum Target {
    /// One in the plugin's namespace.
    Instance,
    /// The one of this failed creation. Unless it is exclusive, the caller waits only until the provider has begun to delete it.
    FailedCreation { token: String, is_exclusive: bool },
}

impl Fleet {
    /// Takes steps for as long as the call has time, and returns whether the deletion has ended. A slow step outlives the call.
    pub(crate) async fn delete(self: &Arc<Self>, id: &InstanceId, target: Target) -> Result<bool, Error> {
        let (mut polling, mut is_accepted) = (Polling::new(), false);
        loop {
            let (fleet, own_id, target) = (Arc::clone(self), id.clone(), target.clone());
            let step = with_timeout(self.profile.step_timeout, async move {
                Ok(fleet.deletion_step(&own_id, &target).await.unwrap_or_else(Step::Failed))
            });
            let Ok(step) = self.deletions.steps.run(id.as_str(), "", deadline::current(), step).await else {
                return Ok(false);
            };
            let error = match step {
                Step::Done => return Ok(true),
                Step::Failed(error) => error,
                step if polling.pause_in_call().await => {
                    is_accepted |= matches!(step, Step::Pending);
                    continue;
                }
                Step::Pending => return Ok(false),
                Step::Blocked(error) => error,
            };
            return Err(if is_accepted { Error::unsure(error) } else { retryable(error) });
        }
    }

    async fn deletion_step(&self, id: &InstanceId, target: &Target) -> Result<Step, Error> {
        let _turn = self.turn(id).await?;
        let machine = self.deletable(id, target).await?;
        let is_awaited = !matches!(target, Target::FailedCreation { is_exclusive: false, .. });
        if machine.is_some() {
            self.deletions.begun.insert(id.as_str(), false);
        }
        let progress = match &machine {
            Some(it) if is_awaited || it.phase != Phase::Deleting => {
                as_one_change(self.provider.delete(it)).await
            }
            None if is_awaited => self.provider.after_deletion(id.as_str()).await,
            _ => Ok(Progress::Done),
        };
        match progress {
            Ok(Progress::Done) => {
                self.deletions.begun.insert(id.as_str(), true);
                self.failures.remove(id.as_str());
                self.listing.record(id, None);
                Ok(Step::Done)
            }
            Ok(Progress::Pending) => Ok(Step::Pending),
            Err(error) if matches!(error.class, Class::Conflict | Class::NotFound) => {
                Ok(Step::Blocked(error))
            }
            Ok(Progress::Failed(error)) | Err(error) => Err(error),
        }
    }

    async fn deletable(&self, id: &InstanceId, target: &Target) -> Result<Option<Machine>, Error> {
        let machine = self.lookup(id).await?;
        // An earlier step may have deleted the machine, or the part that holds its tags.
        let continues = self.deletions.is_running(id);
        match target {
            _ if continues && machine.as_ref().is_none_or(|it| it.tags.is_empty()) => Ok(machine),
            Target::Instance => self.own(id, machine),
            // A machine can also fail before it has that part.
            Target::FailedCreation { token, .. } => Ok(machine.filter(|it| {
                it.has_token(token) || it.tags.is_empty() && matches!(it.phase, Phase::Failed(_))
            })),
        }
    }
}
