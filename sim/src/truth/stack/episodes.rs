//! The faults and changes that a stack goes through.

use std::time::Duration;

use model::command::{Declaration, Steer, Verb};
use model::{Change, InstanceId, ObjectKey, tags};
use tokio::time::Instant;

use super::specs::closed_windows;
use super::{QUIET_TIME, Stack};
use crate::provider::Behaviour;
use crate::truth::one_of;

/// A provider takes an interrupted machine away after the first time. Its drain must begin after the second.
const NOTICE: (Duration, Duration) = (Duration::from_secs(120), Duration::from_secs(55));

/// How long after a call its effect can come.
const LATEST_EFFECT: Duration = Duration::from_secs(30);

/// `Plan::only_faults` has positions in this list.
const EPISODES: [Episode; 19] = [
    Episode::Failover,
    Episode::BrokenCheck,
    Episode::ZoneOutage,
    Episode::Interruptions,
    Episode::PortChange,
    Episode::PendingResource,
    Episode::Restart,
    Episode::Rollout,
    Episode::ClosedWindow,
    Episode::SilentBalancer,
    Episode::FullZone,
    Episode::ApiOutage,
    Episode::Handover,
    Episode::UnreliableApi,
    Episode::MovedMember,
    Episode::Rename,
    Episode::Prune,
    Episode::Volume,
    Episode::Restore,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Episode {
    Failover,
    BrokenCheck,
    ZoneOutage,
    Interruptions,
    PortChange,
    PendingResource,
    Restart,
    Rollout,
    ClosedWindow,
    SilentBalancer,
    FullZone,
    ApiOutage,
    Handover,
    UnreliableApi,
    MovedMember,
    Rename,
    Prune,
    Volume,
    Restore,
}

impl Episode {
    fn name(self) -> &'static str {
        match self {
            Episode::Failover => "a leader change at rest",
            Episode::BrokenCheck => "a broken health check",
            Episode::ZoneOutage => "a zone outage",
            Episode::Interruptions => "interruptions",
            Episode::PortChange => "a change of the port",
            Episode::PendingResource => "a pending resource",
            Episode::Restart => "a restart",
            Episode::Rollout => "a rollout",
            Episode::ClosedWindow => "a closed update window",
            Episode::SilentBalancer => "a load balancer that does not answer",
            Episode::FullZone => "a full zone",
            Episode::ApiOutage => "an outage of the provider's API",
            Episode::Handover => "a handover of the route",
            Episode::UnreliableApi => "lost and late calls",
            Episode::MovedMember => "a member with other values",
            Episode::Rename => "a rename",
            Episode::Prune => "a prune",
            Episode::Volume => "a threat or a change to a volume",
            Episode::Restore => "a restore",
        }
    }
}

impl Stack {
    /// Returns the episode's name, unless it ends the run. Its fault has ended by then.
    pub(super) async fn run_episode(&mut self) -> Option<&'static str> {
        let episode = match self.story.plan.only_faults {
            [] if self.shape.has_dependents && raft::between(0, 3) == 0 => Episode::Volume,
            [] => one_of(&EPISODES),
            only => *EPISODES.get(one_of(only) as usize).expect("--episodes names a position in this list"),
        };
        let name = episode.name();
        self.story.count(name);
        match episode {
            Episode::Failover => self.change_leader_at_rest().await,
            Episode::BrokenCheck => self.break_check(name).await,
            Episode::ZoneOutage => self.cut_off_zone(name).await,
            Episode::Interruptions => self.interrupt().await,
            Episode::PortChange | Episode::Rollout => {
                self.port += u32::from(episode == Episode::PortChange);
                self.apply(one_of(&[
                    Behaviour::Works,
                    Behaviour::Works,
                    Behaviour::NeverHealthy,
                    Behaviour::NeverRuns,
                ]))
                .await;
                self.act(true).await;
            }
            Episode::PendingResource => {
                let version = self.new_version(Behaviour::Works);
                let spec = self.group(&self.files.group, version);
                self.site(|it| it.pending = Some(spec.template.clone()));
                self.commit(Declaration { unvalidated: true, ..Declaration::of(spec) }).await;
                self.act_and_expect_demand(name).await;
                self.site(|it| it.pending = None);
            }
            Episode::Restart => self.restart().await,
            Episode::ClosedWindow => self.wait_for_window(name).await,
            Episode::SilentBalancer => {
                self.balancer(0).is_silent = true;
                self.check_other_balancer_is_synced().await;
                self.act_and_expect_demand(name).await;
                self.balancer(0).is_silent = false;
            }
            Episode::FullZone => {
                self.cluster.provider().full_zone = Some(0);
                self.act_and_expect_demand(name).await;
                self.cluster.provider().full_zone = None;
            }
            Episode::ApiOutage => {
                self.cluster.provider().is_api_down = true;
                self.act(true).await;
                self.cluster.provider().is_api_down = false;
            }
            Episode::Rename => {
                self.rename().await;
                self.act(true).await;
            }
            Episode::Prune => {
                self.prune().await;
                self.act(true).await;
            }
            Episode::Volume => self.endanger_volume().await,
            Episode::Restore => self.restore().await,
            Episode::Handover => self.hand_route_over().await,
            Episode::MovedMember => self.move_member().await,
            Episode::UnreliableApi => {
                self.cluster.provider().trouble = raft::between(10, 40);
                self.damage.healed_at =
                    Instant::now() + Duration::from_millis(raft::between(30_000, 150_000));
                if one_of(&[true, false]) {
                    self.apply(Behaviour::Works).await;
                }
                self.act(true).await;
                self.pass(self.damage.healed_at.saturating_duration_since(Instant::now()) + LATEST_EFFECT)
                    .await;
            }
        }
        (episode != Episode::Restore).then_some(name)
    }

    /// A few random actions and small faults.
    async fn act(&mut self, mut may_fail: bool) {
        for _ in 0..raft::between(1, 4) {
            self.pass(Duration::from_millis(raft::between(100, 30_000))).await;
            match raft::between(0, 5) {
                0 => self.kill_leader(),
                1 if std::mem::take(&mut may_fail) => self.fail_a_machine(),
                2 => {
                    self.story.count("a signal without data");
                    self.site(|it| it.is_signal_silent = true);
                    self.pass(Duration::from_secs(40)).await;
                    self.site(|it| it.is_signal_silent = false);
                }
                _ => self.change_demand(raft::between(2, 7) as usize).await,
            }
        }
    }

    async fn act_and_expect_demand(&mut self, fault: &str) {
        self.act(true).await;
        self.expect_demand(fault).await;
    }

    async fn expect_demand(&mut self, fault: &str) {
        self.expect(&format!("the demand is not met during {fault}"), Self::is_demand_met).await;
    }

    async fn change_demand(&mut self, demand: usize) {
        self.story.count("a new demand");
        self.story.tell(format!("the demand is {demand}"));
        self.site(|it| it.set_demand(demand));
        if !self.shape.is_autoscaled {
            let resize = Change::Resize {
                group: self.files.group.as_str().into(),
                size: demand as u32,
                if_revision: None,
            };
            self.story.propose(&mut self.cluster, resize).await;
        }
    }

    fn machines(&self) -> Vec<InstanceId> {
        let provider = self.cluster.provider();
        provider
            .running_machines()
            .filter(|it| provider.serves(it, Duration::ZERO))
            .map(|it| it.at.id.clone())
            .collect()
    }

    /// Without a probe, the managers notice only a machine that disappears.
    fn fail_a_machine(&mut self) {
        let (machines, now) = (self.machines(), Instant::now());
        if machines.is_empty() {
            return;
        }
        let (id, disappears) = (one_of(&machines), !self.shape.has_probe || one_of(&[true, false]));
        self.story.count(if disappears { "a member that disappeared" } else { "an unhealthy member" });
        self.story.tell(format!("{id} fails"));
        self.site(|it| it.lose(&id, now));
        for it in self.cluster.provider().instances.iter_mut().filter(|it| it.at.id == id) {
            (it.fails_at, it.gone_at) = (Some(now), disappears.then_some(now));
        }
    }

    /// The route moves to the other ingress: alone, together with a new port, or during the rollout for one.
    async fn hand_route_over(&mut self) {
        let (has_new_port, is_together) = one_of(&[(false, false), (true, true), (true, false)]);
        if has_new_port {
            self.port += 1;
            self.route_owner ^= usize::from(is_together);
            self.apply(one_of(&[Behaviour::Works, Behaviour::NeverHealthy])).await;
        }
        if !is_together {
            self.pass(Duration::from_millis(raft::between(0, 40_000))).await;
            self.route_owner ^= 1;
            self.apply_objects(Vec::new()).await;
        }
        if one_of(&[true, false]) {
            self.pass(Duration::from_millis(raft::between(0, 1500))).await;
            self.kill_leader();
        }
        self.act(true).await;
    }

    /// One machine moves to another rack, and one listing lacks the rack of another machine.
    async fn move_member(&mut self) {
        let machines = Vec::from_iter(self.cluster.provider().running_machines().map(|it| it.at.clone()));
        self.cluster.provider().rack_lost = machines.last().cloned();
        self.cluster.provider().get_mut(&machines[0]).into_iter().for_each(|it| it.rack += 1);
        self.expect("the machines are not listed", |it| it.cluster.provider().rack_lost.is_none()).await;
        self.pass(QUIET_TIME).await;
        self.act(true).await;
    }

    /// While the first load balancer hangs, the ingress is busy and syncs the second one every few seconds.
    async fn check_other_balancer_is_synced(&mut self) {
        if self.shape.balancers > 1 {
            let before = self.balancer(1).descriptions;
            self.pass(QUIET_TIME).await;
            let count = self.balancer(1).descriptions - before;
            if count < 10 {
                self.violate(format!("lb-1 was synced {count} times in {QUIET_TIME:?} while lb-0 hung"));
            }
        }
    }

    async fn change_leader_at_rest(&mut self) {
        let before = self.await_quiet().await;
        self.kill_leader();
        self.expect_no_change(before, "a leader change").await;
    }

    async fn break_check(&mut self, name: &str) {
        let has_probe = self.shape.has_probe;
        let machines = Vec::from_iter(self.cluster.provider().running_machines().map(|it| it.at.clone()));
        self.cluster.provider().failing_check.extend(machines.into_iter().filter(|_| has_probe));
        self.pass(Duration::from_secs(20)).await;
        self.act(false).await;
        self.expect_demand(name).await;
        let now = Instant::now();
        let misjudged = std::mem::take(&mut self.cluster.provider().failing_check);
        self.site(|site| misjudged.iter().for_each(|it| site.lose(&it.id, now)));
    }

    /// A group of a fixed size waits for its zone, so only an autoscaler must meet the demand meanwhile.
    async fn cut_off_zone(&mut self, name: &str) {
        let now = Instant::now();
        self.cluster.provider().outage = Some((0, now));
        let cut_off = Vec::from_iter(
            self.cluster.provider().machines().filter(|it| it.zone == Some(0)).map(|it| it.at.id.clone()),
        );
        self.site(|site| cut_off.iter().for_each(|id| site.lose(id, now)));
        self.act(false).await;
        if self.shape.is_autoscaled {
            self.expect_demand(name).await;
        }
        self.cluster.provider().outage = None;
    }

    async fn interrupt(&mut self) {
        let (now, machines) = (Instant::now(), self.machines());
        let count = raft::between(1, machines.len().max(1) as u64) as usize;
        // Spot capacity is often short when machines are taken away.
        let is_full = self.shape.has_fallback && one_of(&[true, false]);
        self.cluster.provider().full_zone = is_full.then_some(0);
        for id in machines.iter().take(count) {
            self.story.tell(format!("{id} is interrupted"));
            self.site(|it| it.lose(id, now + NOTICE.1));
            for it in self.cluster.provider().instances.iter_mut().filter(|it| it.at.id == *id) {
                it.tags.insert(tags::INTERRUPTED.to_owned(), "soon".to_owned());
                it.gone_at = Some(now + NOTICE.0);
            }
        }
        self.act(false).await;
        self.pass(NOTICE.0).await;
        self.cluster.provider().full_zone = None;
    }

    /// Afterwards the group grows, so that it uses its warm pool.
    async fn restart(&mut self) {
        let change = Change::Object {
            key: ObjectKey::group(&self.files.group.as_str().into()),
            verb: Verb::Rollout(Steer::Restart),
        };
        self.restarted_at = Some(Instant::now());
        self.story.propose(&mut self.cluster, change).await;
        // A failed member would roll the restart back.
        self.act(false).await;
        self.come_to_rest("a restart").await;
        self.change_demand(self.site(|it| it.demand()) + 1).await;
    }

    /// The group follows the demand in both directions while its rollout waits.
    async fn wait_for_window(&mut self, name: &str) {
        let version = self.new_version(Behaviour::Works);
        let spec = |it: &Self| {
            let mut spec = it.group(&it.files.group, version);
            spec.updating.windows = closed_windows();
            Declaration::of(spec)
        };
        self.commit(spec(self)).await;
        self.act_and_expect_demand(name).await;
        let has_no_surplus = |it: &Self| it.running() <= it.site(|it| it.demand());
        self.expect(&format!("the surplus stays during {name}"), has_no_surplus).await;
        self.commit(Declaration { ignores_windows: true, ..spec(self) }).await;
        self.come_to_rest("a rollout that ignores the windows").await;
        self.commit(Declaration::of(self.group(&self.files.group, version))).await;
    }
}
