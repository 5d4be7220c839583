//! The provider as a manager's plugins show it: listings and answers that are late, wrong or lost.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use manager::{InstanceEvent, Listed, ListingError, Rejection, Verdict, Work, World};
use model::plugin::{Guarantees, PluginClass};
use model::state::TemplateRecord;
use model::tags;
use model::{
    Description, GroupSpec, Health, InstanceId, InstanceRef, InstanceState, Opaque, Outcome, Part,
    PluginName, RunStatus,
};
use raft::Published;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::provider::{Call, Fate, Provider, class, lags};

/// When a call takes effect that everybody has given up: after the longest time it may take, in seconds.
const TOO_LATE: (u64, u64) = (31, 40);
/// What a plugin's answer is waited for.
const DEADLINE: Duration = Duration::from_secs(15);
/// How many calls of one manager are under way at once.
const TURNS: usize = 8;

/// The provider as one manager's plugins show it.
#[derive(Clone)]
pub(crate) struct Plugins {
    provider: Arc<Mutex<Provider>>,
    node: usize,
    turns: Arc<Semaphore>,
    published: watch::Receiver<Published>,
}

impl Plugins {
    pub(crate) fn new(
        provider: Arc<Mutex<Provider>>,
        node: usize,
        published: watch::Receiver<Published>,
    ) -> Self {
        Self { provider, node, turns: Arc::new(Semaphore::new(TURNS)), published }
    }

    pub(crate) fn provider(&self) -> MutexGuard<'_, Provider> {
        self.provider.lock().expect("the lock is not poisoned")
    }

    /// Dies here, when it is to.
    async fn fateful(&self, after: bool) {
        let dies = {
            let mut provider = self.provider();
            let moment = provider.moments;
            provider.moments += 1;
            let terminating = provider.terminating == Some((self.node, after));
            let dies = terminating || provider.dies_at == Some(moment);
            if dies {
                provider.terminating = provider.terminating.filter(|_| !terminating);
                provider.died.push(self.node);
                *provider
                    .faults
                    .entry(if after { "a death after a call" } else { "a death before a call" })
                    .or_default() += 1;
            }
            dies
        };
        if dies {
            std::future::pending::<()>().await;
        }
    }

    /// A frozen process goes on, in the middle of whatever it did, when it is woken.
    async fn awake(&self) {
        while self.provider().frozen.contains(&self.node) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Writes a call down. What happens to it, and how long it takes.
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

    /// Drains the instance if it is to be destroyed, and calls the provider.
    async fn call(&self, work: &Work) -> Outcome {
        self.fateful(false).await;
        // As with the real plugins: a call waits for its turn, and then asks whether it may be made.
        let _turn = self.turns.acquire().await;
        self.awake().await;
        if let model::Task::Destroy { instance, .. } = &work.intent.task {
            tokio::time::sleep(Duration::from_millis(raft::between(1, 500))).await;
            if !self.provider().drain(instance) && work.stays_undrained(false) {
                return Outcome::Refused { message: "simulated: not drained".into(), retryable: true };
            }
        }
        self.awake().await;
        work.lease.held().await;
        let (fate, takes) = self.record(work);
        let outcome = self.carry_out(work, fate, takes).await;
        self.fateful(true).await;
        self.awake().await;
        outcome
    }

    /// Records the log entry that closes a refused destroy. From that entry on, the instance counts as a member again.
    async fn record_refusal(mut self, work: Work, instance: InstanceRef) {
        let claim = work.intent.id;
        let is_closed = |it: &Published| {
            it.state.group(&work.group).is_none_or(|group| !group.intents.contains_key(&claim))
        };
        let Ok(index) = self.published.wait_for(is_closed).await.map(|it| it.index) else { return };
        self.provider().destroy_claims.entry(instance).or_default().insert(claim, Some(index));
    }

    /// Carries a call out as its fate says.
    async fn carry_out(&self, work: &Work, fate: Fate, takes: Duration) -> Outcome {
        let unsure = || Outcome::Unsure { message: "simulated: no answer".into() };
        match fate {
            Fate::Well => match self.takes_effect(work, takes).await {
                Ok(id) => Outcome::Done(id),
                Err(_) => unsure(),
            },
            Fate::Refused => {
                tokio::time::sleep(takes).await;
                Outcome::Refused { message: "simulated: refused".into(), retryable: true }
            }
            Fate::Lost => {
                drop(self.takes_effect(work, takes));
                tokio::time::sleep(DEADLINE).await;
                unsure()
            }
            Fate::Late => {
                drop(self.takes_effect(work, Duration::from_millis(raft::between(1000, 25_000))));
                tokio::time::sleep(takes).await;
                unsure()
            }
            Fate::TooLate => {
                self.takes_effect_too_late(work);
                tokio::time::sleep(takes).await;
                unsure()
            }
            Fate::HalfMade => self.half_make(work).await,
            Fate::Hung => {
                tokio::time::sleep(DEADLINE).await;
                unsure()
            }
        }
    }

    /// An instance is made and listed, then a later step fails, and the plugin removes it and says no: one of ours as a
    /// refusal, a foreign one with an error that says nothing.
    async fn half_make(&self, work: &Work) -> Outcome {
        let refused = || Outcome::Refused { message: "simulated: half made".into(), retryable: true };
        if !matches!(work.intent.task, model::Task::Provision { .. }) {
            return refused();
        }
        tokio::time::sleep(Duration::from_millis(raft::between(20, 500))).await;
        let made = self.provider().half_make(work);
        // The plugin goes on, whatever becomes of its caller.
        let (plugins, shown) = (self.clone(), Duration::from_millis(raft::between(200, 5000)));
        let removed = tokio::spawn(async move {
            tokio::time::sleep(shown).await;
            plugins.provider().unmake(&made);
        });
        drop(removed.await);
        if class(&work.known.template.instance.plugin).dedupes() {
            refused()
        } else {
            Outcome::Unsure { message: "simulated: half made".into() }
        }
    }

    /// The plugin's process carries it out after a delay, whatever becomes of its caller.
    fn takes_effect(&self, work: &Work, delay: Duration) -> JoinHandle<InstanceId> {
        let (plugins, work) = (self.clone(), work.clone());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            plugins.provider().take_effect(&work)
        })
    }

    fn takes_effect_too_late(&self, work: &Work) {
        let delay = Duration::from_secs(raft::between(TOO_LATE.0, TOO_LATE.1));
        {
            let mut provider = self.provider();
            provider.given_up.insert(work.token.clone());
            provider.to_come += 1;
        }
        let (effect, plugins) = (self.takes_effect(work, delay), self.clone());
        tokio::spawn(async move {
            drop(effect.await);
            plugins.provider().to_come -= 1;
        });
    }
}

fn stopped() -> InstanceState {
    InstanceState {
        status: RunStatus::Stopped,
        ended: true,
        exit_code: Some(0),
        since: None,
        message: String::new(),
    }
}

impl World for Plugins {
    async fn list(&self, plugin: &PluginName, _: &manager::Lease) -> Result<Listed, ListingError> {
        self.awake().await;
        tokio::time::sleep(Duration::from_millis(raft::between(1, 50))).await;
        self.awake().await;
        let mut provider = self.provider();
        let now = Instant::now();
        if raft::between(1, 100) <= provider.trouble / 2 {
            *provider.faults.entry("a look that failed").or_default() += 1;
            return Err("simulated: it cannot be looked at".into());
        }
        let items = provider
            .existing()
            .filter(|it| {
                it.at.plugin == *plugin
                    && it.listed_from <= now
                    && provider.hidden.get(&it.at).is_none_or(|until| *until <= now)
            })
            .map(|it| {
                let own = it.tags.get(tags::LOGICAL_ID).map(|id| id.as_str().into());
                Arc::new(Description {
                    id: it.at.id.clone(),
                    logical_id: own.map(|own| provider.one_name.clone().unwrap_or(own)),
                    tags: provider.shown_tags(it, now),
                    properties: Some(Opaque::null()),
                    state: (provider.stopped.as_ref() == Some(&it.at)).then(stopped),
                })
            });
        let mut items: Vec<_> = items.collect();
        if raft::between(1, 100) <= provider.trouble / 4 {
            if raft::between(0, 1) == 0 {
                items.clear();
                *provider.faults.entry("an empty listing").or_default() += 1;
            } else {
                items.truncate(items.len() * raft::between(0, 45) as usize / 100);
                *provider.faults.entry("a truncated listing").or_default() += 1;
            }
        }
        let lists_within = match class(plugin) {
            PluginClass::A | PluginClass::B | PluginClass::C => Some(lags(plugin).unwrap_or_default()),
            PluginClass::D => None,
        };
        let items = Description::listed(items);
        let guarantees = Guarantees { class: class(plugin), lists_within, restarts: false };
        Ok(Listed { items, guarantees, unreachable: Default::default(), min_interval: Duration::ZERO })
    }

    async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
        std::future::pending().await
    }

    async fn perform(&self, work: &Work) -> Outcome {
        let model::Task::Destroy { instance, .. } = &work.intent.task else { return self.call(work).await };
        self.provider()
            .destroy_claims
            .entry(instance.clone())
            .or_default()
            .entry(work.intent.id)
            .or_default();
        let outcome = self.call(work).await;
        if matches!(outcome, Outcome::Refused { .. }) {
            tokio::spawn(self.clone().record_refusal(work.clone(), instance.clone()));
        }
        outcome
    }

    async fn tend(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        what: manager::Upkeep,
        lease: &manager::Lease,
    ) -> Result<(), String> {
        self.awake().await;
        lease.held().await;
        let at = InstanceRef::new(&known.template.instance.plugin, &instance.id);
        let mut provider = self.provider();
        if what == manager::Upkeep::Start && provider.stopped.as_ref() == Some(&at) {
            provider.stopped = None;
        }
        Ok(())
    }

    async fn can_update(&self, _: &Part, _: &Part) -> Result<bool, String> {
        self.awake().await;
        Ok(false)
    }

    async fn health(&self, flavor: &Part, instance: &Description) -> Verdict {
        self.awake().await;
        tokio::time::sleep(Duration::from_millis(raft::between(1, 20))).await;
        if flavor.plugin.as_str() == model::objects::owned::NO_FLAVOR {
            return Verdict::healthy();
        }
        let mut provider = self.provider();
        // The flavor's properties name the instances' plugin.
        let plugin = flavor.properties.as_json().trim_matches('"').into();
        let at = InstanceRef::new(&plugin, &instance.id);
        if provider.half_made.contains(&at) {
            provider.violations.insert(format!("{at} was half made, and became a member"));
        }
        let Some(it) = provider.existing().find(|it| it.at == at) else {
            return Verdict::new(Health::Unknown, String::new());
        };
        let healthy = provider.is_healthy(it, Instant::now());
        Verdict::new(if healthy { Health::Healthy } else { Health::Unhealthy }, String::new())
    }

    async fn balancer(&self, _: &PluginName) -> Result<Arc<dyn manager::Balancers>, manager::PluginError> {
        Ok(Arc::new(crate::balancer::Remote(self.provider().balancer.clone())))
    }

    async fn validate(&self, _: &GroupSpec) -> Vec<Rejection> {
        Vec::new()
    }
}
