//! A random stack of groups, ingresses, an autoscaler and other objects, checked against the ground truth.
//!
//! A run is a series of episodes. Each has one lasting fault or one change, with random actions on top, and ends at rest. The load
//! balancers check every call against the serving floor, and the provider checks that no machine goes while requests reach it.

mod changes;
mod dependents;
mod episodes;
mod files;
mod shape;
mod specs;

use std::sync::MutexGuard;
use std::time::Duration;

use model::event::Kind;
use model::{Allocation, GroupState, InstanceRef};
use tokio::time::Instant;

use self::files::Files;
use self::shape::{MAX_SIZE, Shape};
use super::one_of;
use crate::balancer::Balancer;
use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::provider::{Behaviour, Instance, Site};
use crate::rollout::BOOTS;
use crate::story::{Run, Story};

const EPISODES: usize = 3;

/// How long the stack may take to meet the demand or to come to rest, besides the time of its listings.
const TIMEOUT: Duration = Duration::from_secs(600);
/// An idle plugin is listed for a tenth of the time, and the return from a fallback group needs listings for every member.
const LISTINGS_PER_TIMEOUT: u32 = 40;
/// Longer than an autoscaler's delays, and than an election with a slow first listing.
const QUIET_TIME: Duration = Duration::from_secs(90);

struct Stack {
    story: Story,
    cluster: Cluster,
    damage: Damage,
    shape: Shape,
    files: Files,
    /// The volume that users have written to.
    written: Option<InstanceRef>,
    /// The `Port` of the route.
    port: u32,
    /// The number of the ingress that has the route.
    route_owner: usize,
    /// No running machine may be older than this when the stack is at rest.
    restarted_at: Option<Instant>,
    /// What the managers last did to the provider or a load balancer, and when.
    last_change: (Instant, String),
}

impl Story {
    pub(crate) async fn check_stack(mut self) -> Run {
        self.groups.clear();
        let shape = Shape::random();
        let cluster = self.found().await;
        for at in 0..shape.balancers {
            cluster.outside.balancer(at).machines = Some(Box::new(cluster.outside.provider.clone()));
        }
        {
            let mut provider = cluster.provider();
            provider.listing_time = one_of(&[20, 4000, 4000, 30_000]);
            provider.boots = (BOOTS.0, BOOTS.1 + one_of(&[0, 20_000]));
            provider.limits.updating = shape.updating();
            provider.limits.allow(Allocation::Size(MAX_SIZE));
            let site = provider.site.insert(Site::default());
            (site.has_probe, site.unavailable) = (shape.has_probe, shape.unavailable as usize);
            site.set_demand(raft::between(2, 5) as usize);
            self.tell(format!("{shape:?}, listings take up to {} ms", provider.listing_time));
        }
        let mut stack = Stack {
            story: self,
            cluster,
            damage: Damage::none(),
            shape,
            files: Files::new(),
            written: None,
            port: 8080,
            route_owner: 0,
            restarted_at: None,
            last_change: (Instant::now(), String::new()),
        };
        stack.add_foreign_volumes();
        stack.apply(Behaviour::Works).await;
        let mut settled_in = stack.come_to_rest("the first apply").await;
        // The first leader may have a clock that is days behind the commands. The next one continues from the time in the log.
        stack.kill_leader();
        for _ in 0..EPISODES {
            if stack.cluster.provider().violations.is_empty() {
                let Some(name) = stack.run_episode().await else { break };
                settled_in = settled_in.max(stack.come_to_rest(name).await);
            }
        }
        Run { settled_in, ..stack.result() }
    }
}

impl Stack {
    fn site<T>(&self, read: impl FnOnce(&mut Site) -> T) -> T {
        read(self.cluster.provider().site.as_mut().expect("a stack has a site"))
    }

    fn balancer(&self, at: usize) -> MutexGuard<'_, Balancer> {
        self.cluster.outside.balancer(at)
    }

    fn violate(&self, what: String) {
        self.cluster.provider().violate(what);
    }

    fn kill_leader(&mut self) {
        self.site(Site::hasten_losses);
        self.story.end_leader(&mut self.cluster, &mut self.damage);
    }

    /// How many machines cost money.
    fn running(&self) -> usize {
        self.cluster.provider().running_machines().count()
    }

    fn is_demand_met(&self) -> bool {
        let demand = self.site(|it| it.demand());
        (0..self.shape.balancers).map(|it| self.balancer(it)).all(|it| it.is_silent || it.serving() >= demand)
    }

    /// At rest, exactly the demand runs and serves in the preferred group, and the managers agree that nothing is left to do.
    fn why_not_at_rest(&self) -> Option<String> {
        let (demand, is_met) = (self.site(|it| it.demand()), self.is_demand_met());
        let provider = self.cluster.provider();
        let is_wanted = |it: &Instance| {
            it.behaviour == Behaviour::Works && it.group() == self.files.group && it.fails_at.is_none()
        };
        let is_exact = provider.running_machines().count() == demand
            && provider.running_machines().all(is_wanted)
            && provider.machines().count() == demand + self.shape.warm_pool as usize;
        let Some((state, statuses)) = self.cluster.leaders_view().filter(|_| is_met && is_exact) else {
            return Some("other machines than the wanted ones run or serve".to_owned());
        };
        // The managers may not have noticed a loss yet.
        let is_done = |it: &GroupState| {
            it.phase.is_complete()
                && it.intents.is_empty()
                && it.roster.ready() == it.desired()
                && it.members().all(|member| provider.existing().any(|it| it.at == *member))
        };
        let busy = state
            .groups
            .values()
            .find(|it| !is_done(it))
            .map(|it| format!("{} has not converged", it.spec.id));
        busy.or_else(|| statuses.unconverged(&state)).or_else(|| {
            self.shape
                .has_dependents
                .then(|| dependents::unfinished(&provider, &self.files, &state))
                .flatten()
        })
    }

    fn is_at_rest(&self) -> bool {
        self.why_not_at_rest().is_none()
    }

    async fn come_to_rest(&mut self, after: &str) -> Duration {
        let began = Instant::now();
        self.expect(&format!("the stack is not at rest after {after}"), Self::is_at_rest).await;
        let old = self
            .cluster
            .provider()
            .running_machines()
            .find(|it| Some(it.created_at) < self.restarted_at)
            .map(|it| it.at.id.clone());
        if let Some(id) = old {
            self.violate(format!("{id} runs, although it was created before the restart"));
        }
        self.use_volumes();
        self.site(Site::end_losses);
        began.elapsed()
    }

    /// Waits until nothing has changed for a while, and returns the last change.
    async fn await_quiet(&mut self) -> (Instant, String) {
        let is_quiet = |it: &Self| it.is_at_rest() && it.last_change.0.elapsed() > QUIET_TIME;
        self.expect("the stack does not stay at rest", is_quiet).await;
        self.last_change.clone()
    }

    async fn expect_no_change(&mut self, before: (Instant, String), cause: &str) {
        self.pass(QUIET_TIME).await;
        if self.last_change != before {
            self.violate(format!("{cause} alone has changed something: {}", self.last_change.1));
        }
    }

    /// Waits until the condition holds, and reports `failure` if it never does.
    async fn expect(&mut self, failure: &str, holds: impl Fn(&Self) -> bool) {
        let listing = Duration::from_millis(self.cluster.provider().listing_time);
        let deadline = Instant::now() + TIMEOUT + listing * LISTINGS_PER_TIMEOUT;
        while !holds(self) && self.cluster.provider().violations.is_empty() {
            if Instant::now() > deadline {
                let serving = Vec::from_iter((0..self.shape.balancers).map(|it| self.balancer(it).serving()));
                let (demand, running) = (self.site(|it| it.demand()), self.running());
                let open = self.cluster.leaders_view().and_then(|(state, all)| all.unconverged(&state));
                let why = open.or_else(|| self.why_not_at_rest()).unwrap_or_default();
                return self.violate(format!(
                    "{failure}: the demand is {demand}, {running} run, and {serving:?} serve; {why}"
                ));
            }
            self.pass(Duration::from_secs(2)).await;
        }
    }

    /// Lets time pass, and collects what has happened.
    async fn pass(&mut self, span: Duration) {
        self.story.pass(&mut self.cluster, &mut self.damage, Instant::now() + span).await;
        if self.shape.has_dependents {
            dependents::remove_many_orphans(&mut self.cluster.provider());
        }
        let mut log = std::mem::take(&mut self.cluster.provider().log);
        for at in 0..self.shape.balancers {
            let mut balancer = self.balancer(at);
            log.extend(balancer.log.drain(..).map(|(when, what)| (when, format!("lb-{at}: {what}"))));
            balancer.violations.drain(..).for_each(|it| self.violate(format!("lb-{at}: {it}")));
        }
        log.sort();
        for (at, what) in log {
            self.story.tell_at(at, &what);
            self.last_change = (at, what);
        }
    }

    fn result(mut self) -> Run {
        if let Some(replica) =
            self.cluster.leader().and_then(|it| self.cluster.replica(it)).filter(|_| self.story.plan.loud)
        {
            for event in replica.events().0.iter().filter(|it| it.kind != Kind::VariableSet) {
                self.story.tell(format!("event at {}: {:?} {}", event.at.0, event.kind, event.message));
            }
        }
        let mut run = self.story.judge(&self.cluster);
        if self.shape.has_dependents {
            run.violations.extend(dependents::violations(&self.cluster.provider()));
        }
        run
    }
}
