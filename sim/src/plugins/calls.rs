//! The calls that create and destroy instances. Their effects and replies can be late or lost, and their caller can die.

use std::time::Duration;

use manager::Work;
use model::{InstanceId, InstanceRef, Outcome, Task};
use raft::Published;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{Plugins, sleep_between};
use crate::provider::{Call, Fate, class, refused};

/// After how many seconds a call takes effect that the managers have given up. That is longer than any call may take.
const TOO_LATE: (u64, u64) = (31, 40);
/// How long a manager waits for a plugin's reply.
const TIMEOUT: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn unsure(message: &str) -> Outcome {
    Outcome::Unsure { message: format!("simulated: {message}") }
}

impl Plugins {
    /// Drains the instance if it is to be destroyed, and calls the provider.
    pub(super) async fn call(&self, work: &Work) -> Outcome {
        self.die_if_due(false).await;
        // As with the real plugins, a call waits for its turn and then checks the lease.
        let _turn = self.turns.acquire().await;
        self.awake().await;
        if let Task::Destroy { instance, reason, .. } = &work.intent.task {
            work.lease.held().await;
            self.provider().check_availability(instance);
            sleep_between(1, 500).await;
            let has_failed = !self.provider().drain(instance);
            work.notes.has_failed_drain.store(has_failed, std::sync::atomic::Ordering::Relaxed);
            if has_failed && work.stays_undrained(false) {
                return refused("not drained");
            }
            if reason.preserves() {
                return Outcome::Done(instance.id.clone());
            }
        }
        self.awake().await;
        work.lease.held().await;
        let (fate, takes) = self.record(work);
        let outcome = self.carry_out(work, fate, takes).await;
        self.die_if_due(true).await;
        self.awake().await;
        outcome
    }

    /// Creates an instance, and waits for the end of an open creation. If the manager dies, its plugin leaves the creation open.
    pub(super) async fn create(&self, work: &Work) -> Outcome {
        let id = match self.call(work).await {
            Outcome::Done(id) if self.provider().has_open_creations => id,
            outcome => return outcome,
        };
        let mut published = self.published.clone();
        let is_unwanted = |it: &Published| {
            it.state.group(&work.group).is_none_or(|group| !group.awaits_creation(&work.intent))
        };
        tokio::select! {
            biased;
            outcome = self.clone().finish_creation(work.clone(), id.clone()) => return outcome,
            _ = published.wait_for(is_unwanted) => {}
            () = tokio::time::sleep(Duration::from_millis(work.spec.healing.boots_within().0)) => {}
        }
        // The plugin continues after the manager has stopped waiting.
        tokio::spawn(self.clone().finish_creation(work.clone(), id));
        unsure("the creation is still running")
    }

    async fn finish_creation(self, work: Work, id: InstanceId) -> Outcome {
        loop {
            if let Some(outcome) = self.provider().continue_creation(&work, &id) {
                return outcome;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Never returns if this manager is to die before, or `after`, the call.
    async fn die_if_due(&self, after: bool) {
        let dies = {
            let mut provider = self.provider();
            let moment = provider.moments;
            provider.moments += 1;
            let terminating = provider.terminating == Some((self.node, after));
            let dies = terminating || provider.dies_at == Some(moment);
            if dies {
                provider.terminating = provider.terminating.filter(|_| !terminating);
                provider.died.push(self.node);
                provider.count(if after { "a death after a call" } else { "a death before a call" });
            }
            dies
        };
        if dies {
            std::future::pending::<()>().await;
        }
    }

    /// Records a call. Returns what happens to it, and how long it takes.
    fn record(&self, work: &Work) -> (Fate, Duration) {
        let mut provider = self.provider();
        provider.calls.push(Call {
            at: Instant::now(),
            node: self.node,
            term: work.intent.term.0,
            group: work.group.clone(),
            claim: work.intent.id,
            token: work.token.clone(),
            task: work.intent.task.clone(),
        });
        (provider.fate(&work.known.template.instance.plugin), Duration::from_millis(raft::between(20, 1500)))
    }

    /// Records the log entry that closes a refused destroy. From that entry on, the instance counts as a member again.
    pub(super) async fn record_refusal(mut self, work: Work, instance: InstanceRef) {
        let claim = work.intent.id;
        let is_closed = |it: &Published| {
            it.state.group(&work.group).is_none_or(|group| !group.intents.contains_key(&claim))
        };
        let Ok(index) = self.published.wait_for(is_closed).await.map(|it| it.index) else { return };
        self.provider().destroy_claims.entry(instance).or_default().insert(claim, Some(index));
    }

    async fn carry_out(&self, work: &Work, fate: Fate, takes: Duration) -> Outcome {
        let (wait, outcome) = match fate {
            Fate::Well => return self.take_effect(work, takes).await.unwrap_or_else(|_| unsure("no answer")),
            Fate::HalfMade => return self.half_make(work).await,
            Fate::Refused => (takes, refused("refused")),
            Fate::Hung => (TIMEOUT, unsure("no answer")),
            Fate::Lost => {
                drop(self.take_effect(work, takes));
                (TIMEOUT, unsure("no answer"))
            }
            Fate::Late => {
                drop(self.take_effect(work, Duration::from_millis(raft::between(1000, 25_000))));
                (takes, unsure("no answer"))
            }
            Fate::TooLate => {
                self.take_effect_too_late(work);
                (takes, unsure("no answer"))
            }
        };
        tokio::time::sleep(wait).await;
        outcome
    }

    /// An instance is created and listed. Then a later step fails, and the plugin removes the instance. Our plugins then refuse
    /// the call, and a foreign plugin returns an error that proves nothing.
    async fn half_make(&self, work: &Work) -> Outcome {
        let Task::Provision { slot, .. } = &work.intent.task else { return refused("half made") };
        sleep_between(20, 500).await;
        let made = match self.provider().provision(work, slot) {
            Ok(made) => made,
            Err(outcome) => return outcome,
        };
        self.provider().half_made.insert(made.clone());
        // The plugin continues, whatever happens to its caller.
        let (plugins, shown) = (self.clone(), Duration::from_millis(raft::between(200, 5000)));
        let removed = tokio::spawn(async move {
            tokio::time::sleep(shown).await;
            plugins.provider().unmake(&made);
        });
        drop(removed.await);
        if class(&work.known.template.instance.plugin).dedupes() {
            refused("half made")
        } else {
            unsure("half made")
        }
    }

    /// The plugin's process carries the call out after a delay, whatever happens to its caller.
    fn take_effect(&self, work: &Work, delay: Duration) -> JoinHandle<Outcome> {
        let (plugins, work) = (self.clone(), work.clone());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let destroyed = match &work.intent.task {
                Task::Destroy { instance, .. } => plugins.outside.requests_cut_by_stop(instance),
                Task::Provision { .. } | Task::Label { .. } => None,
            };
            let mut provider = plugins.provider();
            let outcome = provider.take_effect(&work);
            destroyed
                .filter(|_| matches!(outcome, Outcome::Done(_)))
                .into_iter()
                .for_each(|it| provider.violate(it));
            outcome
        })
    }

    fn take_effect_too_late(&self, work: &Work) {
        let delay = Duration::from_secs(raft::between(TOO_LATE.0, TOO_LATE.1));
        {
            let mut provider = self.provider();
            provider.given_up.insert(work.token.clone());
            provider.to_come += 1;
        }
        let (effect, plugins) = (self.take_effect(work, delay), self.clone());
        tokio::spawn(async move {
            drop(effect.await);
            plugins.provider().to_come -= 1;
        });
    }
}
