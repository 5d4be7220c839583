//! Creates a machine, whether this is the first call with its token or a repeated one.

mod job;

use std::sync::Arc;
use std::time::Duration;

use kit::memo::Memo;
use spi::{Class, Creation, Error, Shortage, Turns};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use types::{InstanceId, tags};

use crate::deadline::{self, as_one_call, at_most};
use crate::deletion::Target;
use crate::errors::retryable;
use crate::fleet::{Fleet, MEMORY, Polling, still_running};
use crate::machine::{Machine, Phase};
use crate::order::Order;
use crate::provider::Created;
use job::{Goal, Job, OVERLAP_TIME, Stage};

/// How long `Instance.Provision` waits for the steps of a creation.
const WAIT_TIME: Duration = Duration::from_secs(6);
/// The part of a call's time that is left after waiting, to ask whether the machine exists.
const LOOKUP_TIME: Duration = Duration::from_secs(4);

/// The creations of a plugin, by token.
pub(crate) struct Creations {
    /// A repeated call joins the job instead of ordering again. The failure of the first order would otherwise delete the second
    /// machine, or be reported although that one exists.
    jobs: Memo<Job>,
    running: Arc<()>,
    turns: Turns,
    /// When the latest order without a reply ended.
    unanswered: Memo<Instant>,
    /// When the provider first reported a conflict with a machine that it does not show.
    conflicts: Memo<Instant>,
}

impl Creations {
    pub(crate) fn new() -> Self {
        Self {
            jobs: Memo::new(MEMORY),
            running: Arc::default(),
            turns: Turns::default(),
            unanswered: Memo::new(MEMORY),
            conflicts: Memo::new(MEMORY),
        }
    }

    /// Begins or resumes a creation.
    pub(crate) async fn begin(self: &Arc<Self>, fleet: &Arc<Fleet>, order: Order) -> Result<Creation, Error> {
        self.job_for(fleet, &order, Goal::Started).await?;
        self.poll(fleet, &order.token).await
    }

    /// The state of a creation. A failed machine is deleted only here, because without a caller it may be a member by now.
    pub(crate) async fn poll(&self, fleet: &Arc<Fleet>, token: &str) -> Result<Creation, Error> {
        let interrupted = || Error::unsure("the machine's creation was interrupted; a retry resumes it");
        let Job { id, is_exclusive, stage } = self.jobs.get(token).ok_or_else(interrupted)?;
        let current = stage.borrow().clone();
        match current {
            Stage::Running => Ok(Creation::Pending(id)),
            Stage::Retrying(error) => {
                Err(Error::unsure(format!("the creation of `{id}` is blocked: {error}")))
            }
            Stage::Done => Ok(Creation::Done(id)),
            Stage::Abandoned => Err(interrupted()),
            Stage::Discarded(error) => Ok(Creation::Failed(error)),
            Stage::Failed(error) => {
                let target = Target::FailedCreation { token: token.to_owned(), is_exclusive };
                match at_most(WAIT_TIME, fleet.delete(&id, target)).await {
                    Ok(true) => {
                        stage.send_replace(Stage::Discarded(error.clone()));
                        Ok(Creation::Failed(error))
                    }
                    Ok(false) => Ok(Creation::Pending(id)),
                    Err(other) => Err(Error::unsure(format!("{error}; {other}"))),
                }
            }
        }
    }

    /// For callers that cannot poll. They get the ID once the machine exists, and see a later failure in the listings.
    pub(crate) async fn provision(
        self: &Arc<Self>,
        fleet: &Arc<Fleet>,
        order: Order,
    ) -> Result<InstanceId, Error> {
        let Job { id, stage, .. } = self.job_for(fleet, &order, Goal::Ordered).await?;
        let until = (Instant::now() + WAIT_TIME).min(deadline::current() - LOOKUP_TIME);
        let is_running = timeout_at(until, stage.subscribe().wait_for(|it| !it.is_running())).await.is_err();
        // A busy provider may not answer a lookup within the call.
        if is_running && fleet.profile.exists_when_accepted && !fleet.deletions.has_begun(&id) {
            fleet.record(&Machine::starting(id.as_str(), &order.tags));
            return Ok(id);
        }
        if is_running {
            let _turn = fleet.turn(&id).await.map_err(Error::unsure)?;
            let machine = fleet.lookup(&id).await.ok().flatten().filter(|it| it.has_token(&order.token));
            let is_alive = !fleet.deletions.has_begun(&id) && fleet.failures.get(id.as_str()).is_none();
            if let Some(machine) = machine.filter(|_| is_alive) {
                fleet.record(&machine);
                return Ok(id);
            }
        }
        match self.poll(fleet, &order.token).await? {
            Creation::Done(id) => Ok(id),
            Creation::Pending(id) => Err(still_running("creation", &id)),
            Creation::Failed(error) => {
                self.jobs.remove(&order.token);
                Err(error)
            }
        }
    }

    /// The job that answers a repeated call.
    fn current(&self, fleet: &Fleet, token: &str) -> Option<Job> {
        self.jobs.get(token).filter(|job| match *job.stage.borrow() {
            Stage::Running | Stage::Retrying(_) => !fleet.deletions.has_begun(&job.id),
            // Later, the provider is asked whether the machine still exists.
            Stage::Done => fleet.listing.is_young(&job.id),
            Stage::Failed(_) | Stage::Discarded(_) => true,
            Stage::Abandoned => false,
        })
    }

    async fn job_for(self: &Arc<Self>, fleet: &Arc<Fleet>, order: &Order, goal: Goal) -> Result<Job, Error> {
        let turn = self.turns.turn(&order.token, deadline::current()).await;
        let _turn =
            turn.ok_or_else(|| Error::unsure("an earlier request to create this machine has not finished"))?;
        fleet.provider.check(order)?;
        if let Some(job) = self.current(fleet, &order.token) {
            return Ok(job);
        }
        fleet.provider.check_sources(order).await?;
        if !fleet.profile.class.dedupes()
            && let Some(machine) = self.earlier(fleet, order).await?
        {
            return Ok(self.start_job(fleet, order, Created::with_steps(machine.id), goal));
        }
        // The recovery also starts if this future is dropped, as it is when the manager gives up on the call.
        let (known, outcome) = oneshot::channel();
        tokio::spawn(Arc::clone(self).recover(Arc::clone(fleet), order.clone(), goal, outcome));
        let placed = self.place(fleet, order).await;
        let _ = known.send(!placed.as_ref().is_err_and(|it| it.class == Class::Unsure));
        Ok(self.start_job(fleet, order, placed?, goal))
    }

    fn start_job(&self, fleet: &Arc<Fleet>, order: &Order, created: Created, goal: Goal) -> Job {
        let job = Job::start(fleet, order, created, goal, Arc::clone(&self.running));
        self.jobs.insert(&order.token, job.clone());
        job
    }

    /// Asks for the machine, or finds the one that an earlier call asked for.
    async fn place(&self, fleet: &Fleet, order: &Order) -> Result<Created, Error> {
        let provider = &fleet.provider;
        if !fleet.profile.class.dedupes() {
            return provider.create(order).await.map_err(retryable);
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
                "{refusal}; the machine `{}` already exists, but was not created for this request",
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

    /// Continues a creation whose first reply was lost, without waiting for a repeated call. A caller without `Creation/0.1.0`,
    /// such as a controller of Docker's InfraKit, does not repeat the call for a machine that is listed.
    async fn recover(
        self: Arc<Self>,
        fleet: Arc<Fleet>,
        order: Order,
        goal: Goal,
        is_known: oneshot::Receiver<bool>,
    ) {
        if is_known.await == Ok(true) {
            return;
        }
        let (began, mut polling) = (Instant::now(), Polling::new());
        self.unanswered.insert(&order.token, began);
        while began.elapsed() < fleet.listing.lag() + OVERLAP_TIME {
            tokio::time::sleep(polling.next_pause()).await;
            let Some(_turn) = self.turns.turn(&order.token, deadline::current()).await else { continue };
            if self.jobs.get(&order.token).is_some() {
                return;
            }
            if let Ok(Some(machine)) = as_one_call(self.earlier(&fleet, &order)).await {
                if !fleet.deletions.has_begun(&fleet.instance_id(&machine.id, &order.token)) {
                    self.start_job(&fleet, &order, Created::with_steps(machine.id), goal);
                }
                return;
            }
        }
    }

    /// The machine of an earlier call with this token.
    async fn earlier(&self, fleet: &Arc<Fleet>, order: &Order) -> Result<Option<Machine>, Error> {
        let found = if fleet.profile.finds_by_listing {
            let is_current = self.unanswered.get(&order.token).is_none_or(|at| fleet.listing.began_after(at));
            let mut all = fleet.instances().await?.into_values();
            match all.find(|it| it.tags.get(tags::INTENT) == Some(&order.token)) {
                Some(listed) => fleet.lookup(&listed.id).await?,
                None if is_current => None,
                None => {
                    return Err(Error::unsure(
                        "waiting for the provider's machine list to show whether the previous attempt created the machine",
                    ));
                }
            }
        } else {
            fleet.provider.find(order).await?
        };
        Ok(found.filter(|it| it.has_token(&order.token) && it.phase != Phase::Deleting))
    }
}
