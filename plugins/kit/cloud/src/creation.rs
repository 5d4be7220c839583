//! Creates a machine, whether this is the first call with its token or a repeated one.

use std::sync::Arc;
use std::time::Duration;

use kit::operations::Operations;
use model::InstanceId;
use serde_json::Value;
use spi::{Class, Error, Shortage};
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

/// The creations that have further steps.
#[derive(Default)]
pub(crate) struct Creations(Operations<()>);

impl Creations {
    pub(crate) async fn provision(&self, fleet: &Arc<Fleet>, order: Order) -> Result<InstanceId, Error> {
        fleet.provider.check(&order)?;
        fleet.provider.check_sources(&order).await?;
        if let Some(id) = fleet.listing.young_with(&order.token) {
            return Ok(id);
        }
        let Created { id: own_id, operation } = begin(fleet, &order).await?;
        let id = fleet.instance_id(&own_id, &order.token);
        if let Some(operation) = operation {
            let until = (Instant::now() + WAIT_TIME).min(deadline::current() - LOOKUP_TIME);
            let work = complete(Arc::clone(fleet), order.clone(), id.clone(), operation);
            match self.0.run(id.as_str(), &format!("the creation of `{id}`"), until, work).await {
                Err(error) if error.class == Class::Unsure => {
                    // The managers follow a machine that exists through the listings.
                    let machine =
                        fleet.lookup(&id).await.ok().flatten().filter(|it| it.has_token(&order.token));
                    fleet.record(&machine.ok_or(error)?);
                    return Ok(id);
                }
                result => result?,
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
}

/// Asks for the machine, or finds the one that an earlier call asked for.
async fn begin(fleet: &Fleet, order: &Order) -> Result<Created, Error> {
    let provider = &fleet.provider;
    let resumed = |machine: Machine| Created::with_steps(machine.id);
    if !fleet.profile.class.dedupes() {
        return match provider
            .find(order)
            .await?
            .filter(|it| it.has_token(&order.token) && it.phase != Phase::Deleting)
        {
            Some(machine) => Ok(resumed(machine)),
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
        Ok(Some(machine)) if machine.has_token(&order.token) => Ok(resumed(machine)),
        Ok(Some(other)) => Err(Error::internal(format!(
            "{refusal}; the machine `{}` was not created for this request",
            other.id
        ))),
        Ok(None) if refusal.class == Class::Conflict => Err(Error::unsure(refusal)),
        Ok(None) => Err(refusal),
        Err(error) => Err(Error::unsure(format!("{refusal}; {error}"))),
    }
}

/// To the managers, `Conflict` means a newer leader and `NotFound` a missing instance. Here both are about something else.
pub(crate) fn retryable(error: Error) -> Error {
    if matches!(error.class, Class::Conflict | Class::NotFound) { Error::internal(error) } else { error }
}

/// Takes the remaining steps. If one fails for good, the machine is deleted, so that the error means that nothing was created.
async fn complete(fleet: Arc<Fleet>, order: Order, id: InstanceId, operation: String) -> Result<(), Error> {
    let (began, mut polling, mut was_seen) = (Instant::now(), Polling::new(), false);
    while began.elapsed() < MAX_CREATION_TIME && !(was_seen && fleet.listing.was_destroyed(&id)) {
        let step = as_one_call(async {
            let machine = fleet.lookup(&id).await?;
            was_seen |= machine.is_some();
            match machine {
                Some(it) if it.phase == Phase::Deleting && operation.is_empty() => Ok(Progress::Done),
                None if was_seen && operation.is_empty() => Ok(Progress::Done),
                _ => fleet.provider.advance(&order, &operation, machine.as_ref()).await,
            }
        });
        match step.await {
            Ok(Progress::Done) => return Ok(()),
            Ok(Progress::Pending) => {}
            Ok(Progress::Failed(error)) => {
                tracing::warn!(%id, %error, "cannot create the machine; deleting what exists of it");
                return Err(match as_one_call(discard(&fleet, &order, &id)).await {
                    Ok(()) => retryable(error),
                    Err(other) => Error::unsure(format!("{error}; {other}")),
                });
            }
            Err(error) => tracing::debug!(%id, %error, "a step of the creation failed; retrying"),
        }
        polling.pause().await;
    }
    Err(Error::unsure(format!("the creation of `{id}` was abandoned")))
}

async fn discard(fleet: &Fleet, order: &Order, id: &InstanceId) -> Result<(), Error> {
    match fleet.lookup(id).await? {
        Some(machine) if machine.has_token(&order.token) => fleet.destroy(id).await,
        Some(_) | None => {
            fleet.listing.record(id, None);
            Ok(())
        }
    }
}
