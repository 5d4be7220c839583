//! Healing while leaders are killed: a few unhealthy members are replaced, a flapping one is too, and many at once are not.

use std::collections::BTreeSet;
use std::time::Duration;

use model::spec::Healing;
use model::{GroupId, InstanceRef, Millis};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::judge;
use crate::rollout::{BOOTS, rolls};
use crate::story::{Run, Story};

/// How long the group bears a member that is of no use.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long it is waited whether anything is done that must not be.
const LEFT_ALONE: Duration = Duration::from_secs(90);

/// Within which time a few ill members have successors: everybody is asked, the group is patient, and leaders die.
const HEALED_IN: Duration = Duration::from_secs(240);

/// A slot gets no more new members than this within an hour.
const ILLNESSES: u64 = 3;

/// What befalls members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Illness {
    Few,
    Many,
    /// One is well and ill in turns.
    Flaps,
}

fn impatient() -> Healing {
    let patience = Some(Millis::seconds(PATIENCE.as_secs()));
    let check_every = Some(Millis::seconds(2));
    // Whoever falls ill before it was ever called healthy has as long.
    Healing { unhealthy_for: patience, boot_deadline: patience, check_every, ..Healing::default() }
}

impl Story {
    /// Declares one group, whose members fall ill again and again, and kills leaders meanwhile.
    pub(crate) async fn heal(mut self) -> Run {
        let mut cluster = self.found().await;
        cluster.provider().boots = BOOTS;
        self.groups.truncate(1);
        self.groups[0].size = raft::between(4, 12) as u32;
        self.groups[0].most = self.groups[0].size;
        self.groups[0].healing = impatient();
        self.declare(&mut cluster, 0).await;
        let mut damage = Damage::none();
        self.until_whole(&mut cluster, &mut damage, false).await;
        // The first leader began before anybody had told a time: the next one's clock goes on from what is agreed on.
        self.end_leader(&mut cluster, &mut damage);
        for _ in 0..ILLNESSES {
            match [Illness::Few, Illness::Many, Illness::Flaps][raft::between(0, 2) as usize] {
                Illness::Few => self.few_fall_ill(&mut cluster, &mut damage).await,
                Illness::Many => self.many_fall_ill(&mut cluster, &mut damage).await,
                Illness::Flaps => self.one_flaps(&mut cluster, &mut damage).await,
            }
        }
        let settled_in = self.settle(&mut cluster).await;
        Run { settled_in, ..self.judge(&cluster) }
    }

    async fn few_fall_ill(&mut self, cluster: &mut Cluster, damage: &mut Damage) {
        self.count("a few members ill");
        let members = members(cluster);
        let ill = some_of(&members, raft::between(1, 2) as usize);
        let group = &mut self.groups[0];
        // The successor goes again when one gets well first, or when it was made twice.
        group.may_destroy += 2 * ill.len() as u32;
        {
            let mut provider = cluster.provider();
            provider.restarted = true;
            provider.failing_check.clone_from(&ill);
        }
        self.until_whole(cluster, damage, true).await;
        let left: Vec<InstanceRef> = self::members(cluster).intersection(&ill).cloned().collect();
        if !left.is_empty() {
            self.break_promise(format!("{left:?} are ill and stay after {HEALED_IN:?}"));
        }
        cluster.provider().failing_check.clear();
    }

    async fn many_fall_ill(&mut self, cluster: &mut Cluster, damage: &mut Damage) {
        self.count("many members ill at once");
        let members = members(cluster);
        let ill = some_of(&members, raft::between(3, members.len() as u64) as usize);
        cluster.provider().failing_check = ill;
        self.is_left_alone(cluster, damage, "many were ill at once").await;
        cluster.provider().failing_check.clear();
        let until = Instant::now() + PATIENCE;
        self.pass(cluster, damage, until).await;
    }

    async fn one_flaps(&mut self, cluster: &mut Cluster, damage: &mut Damage) {
        self.count("a member that flaps");
        let Some(flapping) = some_of(&members(cluster), 1).pop_first() else { return };
        self.groups[0].may_destroy += 2;
        {
            let mut provider = cluster.provider();
            provider.restarted = true;
            provider.flaps = Some(flapping.clone());
        }
        let until = Instant::now() + HEALED_IN;
        let mut deaths = raft::between(0, 2);
        while Instant::now() < until && members(cluster).contains(&flapping) {
            self.pass_with_a_death(cluster, damage, &mut deaths).await;
        }
        if members(cluster).contains(&flapping) {
            self.break_promise(format!("{flapping} flaps and stays after {HEALED_IN:?}"));
        }
        cluster.provider().flaps = None;
        self.until_whole(cluster, damage, false).await;
    }

    /// Whatever leaders die meanwhile, nobody is made and nobody destroyed.
    async fn is_left_alone(&mut self, cluster: &mut Cluster, damage: &mut Damage, why: &str) {
        let count = |cluster: &Cluster| {
            let provider = cluster.provider();
            (provider.instances.len(), provider.existing().count())
        };
        let before = count(cluster);
        let until = Instant::now() + LEFT_ALONE;
        let mut deaths = raft::between(0, 3);
        while Instant::now() < until {
            self.pass_with_a_death(cluster, damage, &mut deaths).await;
        }
        let after = count(cluster);
        if after != before {
            self.break_promise(format!("{before:?} instances became {after:?} while {why}"));
        }
    }

    /// Some time, after which the leader may die. Whoever leads next counts for how long somebody is ill by its own clock.
    async fn pass_with_a_death(&mut self, cluster: &mut Cluster, damage: &mut Damage, left: &mut u64) {
        let pause = Instant::now() + Duration::from_millis(raft::between(2000, 20_000));
        self.pass(cluster, damage, pause).await;
        if *left > 0 && raft::between(0, 1) == 0 {
            *left -= 1;
            self.end_leader(cluster, damage);
        }
    }

    pub(crate) fn end_leader(&mut self, cluster: &mut Cluster, damage: &mut Damage) {
        let Some(leader) = cluster.leader() else { return };
        self.count("the leader killed");
        cluster.crash(leader);
        damage.dead.push((leader, Instant::now() + Duration::from_millis(raft::between(100, 4000))));
    }

    /// Until nobody is ill and everybody is there, or for too long.
    async fn until_whole(&mut self, cluster: &mut Cluster, damage: &mut Damage, dies: bool) {
        let mut deaths = if dies { raft::between(0, 3) } else { 0 };
        let until = Instant::now() + HEALED_IN;
        while Instant::now() < until {
            let is_ill = {
                let ill = cluster.provider().failing_check.clone();
                members(cluster).iter().any(|it| ill.contains(it))
            };
            if !is_ill && !rolls(cluster) && judge::missing(cluster, &self.groups).is_empty() {
                return;
            }
            self.pass_with_a_death(cluster, damage, &mut deaths).await;
        }
    }
}

/// The members as the newest replica has them.
fn members(cluster: &Cluster) -> BTreeSet<InstanceRef> {
    let replicas = (0..cluster.size()).filter_map(|node| cluster.replica(node));
    let newest = replicas.map(|replica| replica.published()).max_by_key(|published| published.index);
    let group = newest.and_then(|newest| newest.state.group(&GroupId::new("cattle")).cloned());
    group.map(|group| group.members().cloned().collect()).unwrap_or_default()
}

fn some_of(all: &BTreeSet<InstanceRef>, count: usize) -> BTreeSet<InstanceRef> {
    let mut left: Vec<&InstanceRef> = all.iter().collect();
    let mut some = BTreeSet::new();
    while some.len() < count && !left.is_empty() {
        some.insert(left.swap_remove(raft::between(0, left.len() as u64 - 1) as usize).clone());
    }
    some
}
