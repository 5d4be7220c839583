//! Creates a machine, whether this is the first call with its token or a repeated one.

use std::sync::Arc;
use std::time::Duration;

use kit::memo::Memo;
use kit::operations::Operations;
use model::InstanceId;
use serde_json::Value;
use spi::{Class, Error, Shortage};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::deadline::{self, as_one_call};
use crate::fleet::{Fleet, Polling};
use crate::machine::{Machine, Phase};
use crate::order::Order;
use crate::provider::{Created, Progress};

/// Providers report a lack of capacity within seconds, but take minutes for a machine. A call waits only for the former.
const WAIT_TIME: Duration = Duration::from_secs(6);
/// The part of a call's time that is left after waiting, to ask whether the machine exists.
const LOOKUP_TIME: Duration = Duration::from_secs(4);
/// Longer than a disk copy or a firmware update. The group's `BootDeadline` usually ends a creation earlier.
const MAX_CREATION_TIME: Duration = Duration::from_secs(3600);

/// An earlier request with the same token may still be on its way for this long.
const OVERLAP_TIME: Duration = Duration::from_secs(30);

/// The creations of a plugin. The memos are by token.
pub(crate) struct Creations {
    /// The remaining steps of each machine.
    steps: Operations<()>,
    /// The creations in progress whose instance ID no call has returned. A repeated call waits for the outcome instead of ordering
    /// again: the failure of the first order would otherwise delete the second machine, or be reported although that one exists.
    pending: Memo<Created>,
    /// The orders whose instance ID was returned before their last step.
    announced: Memo<()>,
    /// The failures that no call has reported yet.
    refusals: Memo<Error>,
    /// When the provider first reported a conflict with a machine that it does not show.
    conflicts: Memo<Instant>,
}

impl Creations {
    pub(crate) fn new() -> Self {
        let lifetime = MAX_CREATION_TIME;
        Self {
            steps: Operations::default(),
            pending: Memo::new(lifetime),
            announced: Memo::new(lifetime),
            refusals: Memo::new(lifetime),
            conflicts: Memo::new(lifetime),
        }
    }

    pub(crate) async fn provision(
        self: &Arc<Self>,
        fleet: &Arc<Fleet>,
        order: Order,
    ) -> Result<InstanceId, Error> {
        fleet.provider.check(&order)?;
        fleet.provider.check_sources(&order).await?;
        // In this order, because a creation records its failure before it stops being pending.
        let pending = self.pending.get(&order.token);
        if let Some(refusal) = self.refusals.get(&order.token) {
            self.refusals.remove(&order.token);
            return Err(refusal);
        }
        if let Some(id) = fleet.listing.young_with(&order.token) {
            return Ok(id);
        }
        let Created { id: own_id, operation } = match pending {
            Some(created) => created,
            None => self.start(fleet, &order).await?,
        };
        let id = fleet.instance_id(&own_id, &order.token);
        if let Some(operation) = operation {
            let until = (Instant::now() + WAIT_TIME).min(deadline::current() - LOOKUP_TIME);
            let work = Arc::clone(self).complete(Arc::clone(fleet), order.clone(), id.clone(), operation);
            match self.steps.run(id.as_str(), &format!("the creation of `{id}`"), until, work).await {
                Err(error) if error.class == Class::Unsure => {
                    // The managers follow a machine that exists through the listings.
                    let _turn = fleet.turn(&id).await.map_err(Error::unsure)?;
                    let machine =
                        fleet.lookup(&id).await.ok().flatten().filter(|it| it.has_token(&order.token));
                    fleet.record(&machine.filter(|_| fleet.doomed.get(id.as_str()).is_none()).ok_or(error)?);
                    self.announced.insert(&order.token, ());
                    self.pending.remove(&order.token);
                    return Ok(id);
                }
                result => {
                    self.pending.remove(&order.token);
                    result.inspect_err(|_| self.refusals.remove(&order.token))?;
                }
            }
        }
        fleet.record(&Machine {
            id: own_id,
            tags: order.tags,
            phase: Phase::Starting,
            addresses: Vec::new(),
            zone: String::new(),
            details: Value::Null,
            raw: Value::Null,
        });
        Ok(id)
    }

    /// Begins a creation, and prepares for its remaining steps.
    async fn start(self: &Arc<Self>, fleet: &Arc<Fleet>, order: &Order) -> Result<Created, Error> {
        // The recovery also starts if this future is dropped, as it is when the manager gives up on the call.
        let (known, outcome) = oneshot::channel();
        tokio::spawn(Arc::clone(self).recover(Arc::clone(fleet), order.clone(), outcome));
        let begun = self.begin(fleet, order).await;
        let _ = known.send(!begun.as_ref().is_err_and(|it| it.class == Class::Unsure));
        let created = begun?;
        if created.operation.is_some() {
            let id = fleet.instance_id(&created.id, &order.token);
            // These may be about an earlier machine of the same name.
            self.steps.discard_result(id.as_str());
            fleet.doomed.remove(id.as_str());
            self.pending.insert(&order.token, created.clone());
        }
        Ok(created)
    }

    /// Asks for the machine, or finds the one that an earlier call asked for.
    async fn begin(&self, fleet: &Fleet, order: &Order) -> Result<Created, Error> {
        let provider = &fleet.provider;
        if !fleet.profile.class.dedupes() {
            return match earlier(fleet, order).await? {
                Some(machine) => Ok(Created::with_steps(machine.id)),
                None => provider.create(order).await.map_err(retryable),
            };
        }
        let refusal = match provider.create(order).await {
            // The first machine may have used up the quota, which some providers check before the name.
            Err(error)
                if error.class == Class::Conflict
                    || matches!(error.shortage(), Some(Shortage::Quota | Shortage::Capacity)) =>
            {
                error
            }
            result => return result.map_err(retryable),
        };
        match provider.find(order).await {
            Ok(Some(machine)) if machine.has_token(&order.token) => Ok(Created::with_steps(machine.id)),
            Ok(Some(other)) => Err(Error::internal(format!(
                "{refusal}; the machine `{}` was not created for this request",
                other.id
            ))),
            Ok(None) if refusal.class == Class::Conflict => {
                let since = self.conflicts.get(&order.token).unwrap_or_else(Instant::now);
                self.conflicts.insert(&order.token, since);
                // A machine with this name would be shown by now, so the conflict is about something else, such as an address.
                Err(if since.elapsed() > fleet.listing.lag() + OVERLAP_TIME {
                    retryable(refusal)
                } else {
                    Error::unsure(refusal)
                })
            }
            Ok(None) => Err(refusal),
            Err(error) => Err(Error::unsure(format!("{refusal}; {error}"))),
        }
    }

    /// Continues a creation whose first reply was lost. The managers adopt a machine that is listed, and do not repeat the call.
    async fn recover(self: Arc<Self>, fleet: Arc<Fleet>, order: Order, is_known: oneshot::Receiver<bool>) {
        if is_known.await == Ok(true) {
            return;
        }
        let (began, mut polling) = (Instant::now(), Polling::new());
        while began.elapsed() < fleet.listing.lag() + OVERLAP_TIME {
            polling.pause().await;
            if let Ok(Some(machine)) = as_one_call(earlier(&fleet, &order)).await {
                let id = fleet.instance_id(&machine.id, &order.token);
                self.announced.insert(&order.token, ());
                let work = Arc::clone(&self).complete(fleet, order, id.clone(), String::new());
                // No call waits for the result.
                let _ = self.steps.run(id.as_str(), "", Instant::now(), work).await;
                return;
            }
        }
    }

    /// Takes the remaining steps.
    async fn complete(
        self: Arc<Self>,
        fleet: Arc<Fleet>,
        order: Order,
        id: InstanceId,
        operation: String,
    ) -> Result<(), Error> {
        let result = self.take_steps(&fleet, &order, &id, &operation).await;
        self.pending.remove(&order.token);
        result
    }

    async fn take_steps(
        &self,
        fleet: &Fleet,
        order: &Order,
        id: &InstanceId,
        operation: &str,
    ) -> Result<(), Error> {
        let (began, mut polling, mut was_seen) = (Instant::now(), Polling::new(), false);
        let mut confirmed = began;
        while began.elapsed() < MAX_CREATION_TIME {
            let turn = as_one_call(fleet.turn(id)).await;
            if fleet.doomed.get(id.as_str()).is_some() {
                break;
            }
            let step = as_one_call(async {
                turn.as_ref().map_err(Clone::clone)?;
                let machine = fleet.lookup(id).await?;
                was_seen |= machine.is_some();
                match machine {
                    Some(it) if it.phase == Phase::Deleting && operation.is_empty() => Ok(Progress::Done),
                    None if was_seen && operation.is_empty() => Ok(Progress::Done),
                    _ => fleet.provider.advance(order, operation, machine.as_ref()).await,
                }
            });
            match step.await {
                Ok(Progress::Done) => return Ok(()),
                Ok(Progress::Pending) if !operation.is_empty() => confirmed = Instant::now(),
                Ok(Progress::Pending) => {}
                Ok(Progress::Failed(error)) => {
                    return Err(as_one_call(self.fail(fleet, order, id, error)).await);
                }
                Err(error) => tracing::debug!(%id, %error, "a step of the creation failed; retrying"),
            }
            // The provider may have lost the order, so a repeated call may place it again.
            if confirmed.elapsed() > fleet.listing.lag() + OVERLAP_TIME {
                self.pending.remove(&order.token);
            }
            drop(turn);
            polling.pause().await;
        }
        Err(Error::unsure(format!("the creation of `{id}` was abandoned")))
    }

    /// Lists a machine that the managers know as failed. Deletes any other, so that the error means that nothing was created.
    async fn fail(&self, fleet: &Fleet, order: &Order, id: &InstanceId, error: Error) -> Error {
        tracing::warn!(%id, %error, "cannot create the machine");
        if self.announced.get(&order.token).is_some() {
            fleet.failures.insert(id.as_str(), error.message.clone());
            return Error::unsure(error);
        }
        // A machine can fail before it has the part that holds its tags.
        let is_own = |it: &Machine| {
            it.has_token(&order.token) || it.tags.is_empty() && matches!(it.phase, Phase::Failed(_))
        };
        match async { fleet.delete(id, fleet.lookup(id).await?.filter(is_own)).await }.await {
            Ok(()) => {
                self.refusals.insert(&order.token, retryable(error.clone()));
                retryable(error)
            }
            Err(other) => Error::unsure(format!("{error}; {other}")),
        }
    }
}

/// The machine of an earlier call with this token.
async fn earlier(fleet: &Fleet, order: &Order) -> Result<Option<Machine>, Error> {
    Ok(fleet
        .provider
        .find(order)
        .await?
        .filter(|it| it.has_token(&order.token) && it.phase != Phase::Deleting))
}

/// To the managers, `Conflict` means a newer leader and `NotFound` a missing instance. Here both are about something else.
pub(crate) fn retryable(error: Error) -> Error {
    if matches!(error.class, Class::Conflict | Class::NotFound) { Error::internal(error) } else { error }
}
