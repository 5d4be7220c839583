//! Takes the remaining steps of one creation in the background, and waits for the machine to start.

use std::sync::Arc;
use std::time::Duration;

use spi::{Class, Error};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use types::{InstanceId, RunStatus};

use crate::deadline::with_timeout;
use crate::errors::retryable;
use crate::fleet::{Fleet, Polling};
use crate::machine::{Machine, Phase};
use crate::order::Order;
use crate::provider::{Created, Progress};

/// An earlier request with the same token may still be on its way for this long.
pub(super) const OVERLAP_TIME: Duration = Duration::from_secs(30);
/// After this time a job ends, in case no caller is left. A repeated call begins another one.
const MAX_JOB_TIME: Duration = Duration::from_secs(3600);
/// The shared listing shows when a machine has started, so the machine itself is rarely read.
const BOOT_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How often a waiting job looks at the shared listing.
const TICK: Duration = Duration::from_millis(200);
/// When the steps have failed for this long, callers get the error.
const QUIET_TIME: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) enum Stage {
    Running,
    /// The steps keep failing with this error, and are still retried.
    Retrying(Error),
    Done,
    /// The machine may still exist.
    Failed(Error),
    /// The creation has failed, and its machine is deleted.
    Discarded(Error),
    /// The job has ended without a result.
    Abandoned,
}

impl Stage {
    pub(super) fn is_running(&self) -> bool {
        matches!(self, Self::Running | Self::Retrying(_))
    }
}

/// Where a job ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The plugin has sent its last request. This is for `Instance.Provision`, whose callers follow the listings.
    Ordered,
    /// The provider has started the machine.
    Started,
}

/// One creation.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) id: InstanceId,
    /// Whether a successor needs the machine's name, address or disks.
    pub(super) is_exclusive: bool,
    pub(super) stage: watch::Sender<Stage>,
}

impl Job {
    /// Every running job holds a clone of `running`.
    pub(super) fn start(
        fleet: &Arc<Fleet>,
        order: &Order,
        created: Created,
        goal: Goal,
        running: Arc<()>,
    ) -> Self {
        let id = fleet.instance_id(&created.id, &order.token);
        fleet.forget(&id);
        // A selector's next tier can be another namespace of this account, where the same token gives the same unique name.
        let shares_name = fleet.profile.shares_names && !fleet.namespace.is_empty();
        let is_exclusive = shares_name || order.logical_id().is_some() || !order.attachments.is_empty();
        let job = Self { id, is_exclusive, stage: watch::Sender::new(Stage::Running) };
        let mut worker = Worker {
            fleet: Arc::clone(fleet),
            order: order.clone(),
            job: job.clone(),
            goal,
            running,
            machine_id: created.id,
            has_steps: true,
            operation: created.operation.clone().unwrap_or_default(),
            confirmed_at: Instant::now(),
            was_seen: false,
            is_starting: created.operation.is_none(),
            listed: Some(RunStatus::Starting),
            polling: Polling::new(),
        };
        if created.operation.is_none() && matches!(worker.end_steps(), Progress::Done) {
            job.stage.send_replace(Stage::Done);
        } else {
            tokio::spawn(async move {
                let end = worker.run().await;
                worker.job.stage.send_replace(end);
            });
        }
        job
    }
}

struct Worker {
    fleet: Arc<Fleet>,
    order: Order,
    job: Job,
    goal: Goal,
    running: Arc<()>,
    machine_id: String,
    has_steps: bool,
    operation: String,
    /// When the provider last showed the machine or, before it first did, the running operation.
    confirmed_at: Instant,
    was_seen: bool,
    /// Whether the machine was starting at the last step.
    is_starting: bool,
    /// The machine's status in the latest listing.
    listed: Option<RunStatus>,
    polling: Polling,
}

impl Worker {
    async fn run(&mut self) -> Stage {
        let (fleet, id) = (Arc::clone(&self.fleet), self.job.id.clone());
        let (began, mut failing_since) = (Instant::now(), None);
        while began.elapsed() < MAX_JOB_TIME {
            if !self.has_steps && self.pause().await == Some(RunStatus::Running) {
                return Stage::Done;
            }
            let Ok(turn) = fleet.turn(&id).await else { continue };
            if fleet.deletions.has_begun(&id) {
                break;
            }
            let stage = match with_timeout(fleet.profile.step_timeout, self.step()).await {
                Ok(Progress::Done) => return Stage::Done,
                Ok(Progress::Failed(error)) => {
                    tracing::warn!(%id, %error, "cannot create the machine");
                    fleet.failures.insert(id.as_str(), error.message.clone());
                    return Stage::Failed(retryable(error));
                }
                Ok(Progress::Pending) => {
                    failing_since = None;
                    Stage::Running
                }
                Err(error) => {
                    tracing::debug!(%id, %error, "a step of the creation failed; retrying");
                    // An outage is no sign that the order or the machine is lost.
                    if matches!(error.class, Class::Unavailable | Class::Exhausted) {
                        self.confirmed_at = Instant::now();
                    }
                    let is_lasting = failing_since.get_or_insert_with(Instant::now).elapsed() > QUIET_TIME;
                    if is_lasting { Stage::Retrying(error) } else { Stage::Running }
                }
            };
            self.job.stage.send_replace(stage);
            drop(turn);
            if self.has_steps {
                // The provider may have lost the order, so a repeated call may place it again.
                if !self.was_seen && self.confirmed_at.elapsed() > fleet.listing.lag() + OVERLAP_TIME {
                    break;
                }
                self.pause().await;
            }
        }
        Stage::Abandoned
    }

    async fn step(&mut self) -> Result<Progress, Error> {
        self.is_starting = false;
        let found = self.fleet.lookup(&self.job.id).await?;
        let machine = found.as_ref().filter(|it| it.phase != Phase::Deleting);
        self.was_seen |= found.is_some();
        if machine.is_some() {
            self.confirmed_at = Instant::now();
        }
        let has_vanished = machine.is_none() && self.was_seen;
        if self.has_steps && !(has_vanished && self.operation.is_empty()) {
            match self.fleet.provider.advance(&self.order, &self.operation, machine).await? {
                failed @ Progress::Failed(_) => return Ok(failed),
                _ if has_vanished => {}
                Progress::Done => return Ok(self.end_steps()),
                Progress::Pending => {
                    if !self.operation.is_empty() {
                        self.confirmed_at = Instant::now();
                    }
                    return Ok(Progress::Pending);
                }
            }
        }
        self.judge(machine).await
    }

    fn end_steps(&mut self) -> Progress {
        (self.has_steps, self.polling, self.confirmed_at) = (false, Polling::new(), Instant::now());
        self.fleet.record(&Machine::starting(&self.machine_id, &self.order.tags));
        let waits = self.goal == Goal::Started && self.fleet.profile.reports_start;
        if waits { Progress::Pending } else { Progress::Done }
    }

    /// The progress of a machine that needs no further step, or has vanished.
    async fn judge(&mut self, machine: Option<&Machine>) -> Result<Progress, Error> {
        let phase = machine.map(|it| &it.phase);
        self.is_starting = phase == Some(&Phase::Starting);
        let outcome = match phase {
            Some(Phase::Running) => Progress::Done,
            Some(Phase::Starting) => Progress::Pending,
            _ => self.fleet.provider.outcome(&self.order, &self.machine_id, machine).await?,
        };
        // An operation can report its failure some time after its machine has vanished.
        let may_follow = !self.was_seen || self.has_steps && !self.operation.is_empty();
        let grace = self.fleet.listing.lag() + if may_follow { OVERLAP_TIME } else { Duration::ZERO };
        let failed = |why: &str| {
            Progress::Failed(Error::internal(format!("the creation of `{}` failed: {why}", self.machine_id)))
        };
        Ok(match (outcome, phase) {
            (Progress::Done, Some(Phase::Failed(why))) => failed(why),
            (Progress::Done, None) if self.confirmed_at.elapsed() < grace => Progress::Pending,
            (Progress::Done, None) => failed("the provider removed the machine, and gave no reason"),
            (outcome, _) => outcome,
        })
    }

    /// Waits for the next step. If a new listing shows another status before that, it returns that status.
    async fn pause(&mut self) -> Option<RunStatus> {
        let pause = match self.polling.next_pause() {
            _ if self.is_starting => BOOT_POLL_INTERVAL,
            // The listing may not show the end of an operation.
            pause if !self.operation.is_empty() => {
                pause.min(self.fleet.listing.poll_interval(Arc::strong_count(&self.running) - 1))
            }
            pause => pause,
        };
        if self.is_starting {
            self.listed = self.listed.map(|_| RunStatus::Starting);
        }
        let began = Instant::now();
        while began.elapsed() < pause && !self.fleet.deletions.has_begun(&self.job.id) {
            sleep_until((began + pause).min(Instant::now() + TICK)).await;
            if self.goal == Goal::Started {
                self.fleet.refresh();
            }
            if self.fleet.listing.began_after(began) {
                let status = self.fleet.listing.status_of(&self.job.id);
                if std::mem::replace(&mut self.listed, status) != status {
                    self.polling = Polling::new();
                    return status;
                }
            }
        }
        None
    }
}
