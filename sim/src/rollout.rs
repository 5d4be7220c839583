//! Rollouts under leaders that die: a group changes its template, and never has fewer members ready than are
//! wanted and may be away, nor more than it may surge.

use std::collections::BTreeSet;
use std::time::Duration;

use model::command::{Steer, Verb};
use model::spec::{Amount, Disruption, Window, Windows};
use model::state::Member;
use model::{Change, GroupId, Millis, ObjectKey, Revision, Slot, Timestamp, tags};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::judge;
use crate::story::{Run, Story};

/// How many templates follow each other in one run.
const TEMPLATES: u64 = 4;

/// How long an instance takes to be healthy, in milliseconds.
pub(crate) const BOOTS: (u64, u64) = (200, 4000);

/// What one rollout of five members may take with a leader that dies in it: each is made, is healthy, and is looked
/// at for it; its predecessor is destroyed; and an election comes in between.
const ROLLED_IN: Duration = Duration::from_secs(120);

/// For how many minutes update windows are open, and then shut: for longer than the clocks of managers differ.
const OPEN: u16 = 2;
const SHUT: u16 = 3;

/// How much more it may take where there are windows: two of them are waited for.
const WAITED_FOR: Duration = Duration::from_secs(2 * 60 * (OPEN + SHUT) as u64);

/// By how much the clock of a manager may be ahead within a day; and behind, for after a leader whose clock was days ahead
/// the next one begins at the latest time that was agreed on, however long ago that was.
const AHEAD: Millis = Millis::seconds(60);
const BEHIND: Millis = Millis::seconds(60);

/// Windows that are open and shut in turns from now on.
fn some_windows(now: Timestamp) -> Windows {
    let first = (now.0 / 60_000 % (24 * 60)) as u16;
    let most = Windows::MOST as u16;
    let window = |n: u16| {
        let from = first + n * (OPEN + SHUT);
        // The last one stays open.
        Window::new(0x7f, from, if n + 1 == most { 24 * 60 } else { from + OPEN }).expect("it opens")
    };
    Windows::new(&(0..most).map(window).collect::<Vec<_>>()).expect("no more than there may be")
}

impl Story {
    /// Declares one group, changes its template again and again, and kills leaders meanwhile.
    pub(crate) async fn roll(mut self) -> Run {
        let mut cluster = self.found().await;
        cluster.provider().boots = BOOTS;
        self.groups.truncate(1);
        let size = self.groups[0].size;
        if raft::between(0, 2) == 0 {
            self.groups[0].updating.batch = Some(Amount::Members(raft::between(1, size.into()) as u32));
        }
        if raft::between(0, 3) == 0 {
            self.count("a group with update windows");
            self.groups[0].updating.windows = some_windows(cluster.now());
        }
        self.declare(&mut cluster, 0).await;
        let mut damage = Damage::none();
        self.until_declared(&mut cluster, &mut damage, false).await;
        let from = Instant::now();
        for _ in 0..TEMPLATES {
            self.groups[0].may_destroy += self.groups[0].size + self.groups[0].may().surge as u32;
            if raft::between(0, 4) == 0 {
                self.count("a restart");
                cluster.provider().restarted = true;
                let key = ObjectKey::group(&GroupId::new(self.groups[0].name));
                let restart = Change::Object { key, verb: Verb::Rollout(Steer::Restart) };
                self.propose(&mut cluster, restart).await;
            } else {
                self.groups[0].changes(true);
                self.count("a new template");
                self.declare(&mut cluster, 0).await;
            }
            if raft::between(0, 3) > 0 {
                self.until_declared(&mut cluster, &mut damage, true).await;
            } else {
                // Somebody changes their mind in the middle of it.
                let until = Instant::now() + Duration::from_millis(raft::between(0, 15_000));
                self.pass(&mut cluster, &mut damage, until).await;
            }
        }
        self.until_declared(&mut cluster, &mut damage, true).await;
        let settled_in = self.settle(&mut cluster).await;
        let (size, may) = (self.groups[0].size as usize, self.groups[0].may());
        let capacity = capacity(&cluster, from, size, may);
        let run = self.judge(&cluster);
        Run { settled_in, violations: run.violations.into_iter().chain(capacity).collect(), ..run }
    }

    /// Lets time pass until the group is as declared; its leaders are killed on the way, when they are to.
    async fn until_declared(&mut self, cluster: &mut Cluster, damage: &mut Damage, kills: bool) {
        let windows = self.groups[0].updating.windows;
        let within = if windows.iter().next().is_some() { ROLLED_IN + WAITED_FOR } else { ROLLED_IN };
        let deadline = Instant::now() + within;
        let mut before = Untouched::of(cluster);
        let mut left = if kills { raft::between(0, 3) } else { 0 };
        loop {
            let mut missing = judge::missing(cluster, &self.groups);
            if missing.is_empty() && rolls(cluster) {
                missing.push("not everybody is ready".into());
            }
            if missing.is_empty() {
                return;
            }
            if Instant::now() > deadline {
                let missing = missing.join("; ");
                self.break_promise(format!("a rollout did not end within {within:?}: {missing}"));
                return;
            }
            let pause = Instant::now() + Duration::from_millis(raft::between(100, 3000));
            self.pass(cluster, damage, pause).await;
            let after = Untouched::of(cluster);
            if let Some(touched) = before.touched_while_shut(&after, &windows) {
                self.break_promise(format!("slot {touched} was replaced outside of the update windows"));
            }
            before = after;
            if left == 0 || raft::between(0, 1) == 0 {
                continue;
            }
            let Some(leader) = cluster.leader() else { continue };
            left -= 1;
            if raft::between(0, 1) == 0 {
                self.count("the leader killed");
                cluster.crash(leader);
                let back = Instant::now() + Duration::from_millis(raft::between(100, 8000));
                damage.dead.push((leader, back));
            } else {
                self.count("the leader is to die at a call");
                let after = raft::between(0, 1) == 0;
                cluster.provider().terminating = Some((leader, after));
            }
        }
    }
}

/// The slots that still have the member of before, alone, as far as anybody knows.
struct Untouched {
    at: Timestamp,
    target: Revision,
    slots: BTreeSet<Slot>,
}

impl Untouched {
    fn of(cluster: &Cluster) -> Self {
        let replicas = (0..cluster.size()).filter_map(|node| cluster.replica(node));
        let newest = replicas.map(|replica| replica.published()).max_by_key(|published| published.index);
        let mut it = Untouched { at: cluster.now(), target: Revision(0), slots: BTreeSet::new() };
        for group in newest.iter().flat_map(|newest| newest.state.groups.values()) {
            it.target = group.target;
            let is_old = |member: &Member| {
                let old = member.occupied().filter(|it| it.template != group.target);
                member.incoming.is_none() && old.is_some_and(|it| it.terminating.is_none())
            };
            let old = group.roster.iter().filter(|(_, member)| is_old(member));
            it.slots.extend(old.map(|(slot, _)| slot.clone()));
        }
        it
    }

    /// A slot that was replaced by then, though no manager can have taken a window for open.
    fn touched_while_shut(&self, after: &Untouched, windows: &Windows) -> Option<Slot> {
        let is_newer = after.target == self.target && after.at > self.at;
        let opens = windows.open_next(self.at - BEHIND)?;
        let is_shut = is_newer && opens > after.at + AHEAD;
        self.slots.difference(&after.slots).next().filter(|_| is_shut).cloned()
    }
}

/// Whether a rollout is under way, as the leader has it.
pub(crate) fn rolls(cluster: &Cluster) -> bool {
    let Some(replica) = cluster.leader().and_then(|leader| cluster.replica(leader)) else { return true };
    let groups = replica.published().state.groups.clone();
    groups.values().any(|group| !group.phase.is_over())
}

/// How many were ready and how many were there, at each moment at which that changed.
fn capacity(cluster: &Cluster, from: Instant, size: usize, may: Disruption) -> Vec<String> {
    let provider = cluster.provider();
    let group =
        |it: &&crate::provider::Instance| it.tags.get(tags::GROUP).is_some_and(|group| group == "cattle");
    let all: Vec<_> = provider.instances.iter().filter(group).collect();
    let moments: BTreeSet<Instant> = all
        .iter()
        .flat_map(|it| [Some(it.created_at), it.gone_at])
        .flatten()
        .filter(|at| *at >= from)
        .collect();
    let there = |at: Instant| {
        all.iter().filter(move |it| it.created_at <= at && it.gone_at.is_none_or(|gone| gone > at))
    };
    let mut violations = Vec::new();
    for at in moments {
        let total = there(at).count();
        let ready = there(at).filter(|it| it.booted_at <= at).count();
        let after = at - from;
        if ready + may.unavailable < size {
            violations.push(format!("after {after:?} only {ready} of {size} were ready"));
        }
        if total > size + may.surge {
            violations.push(format!("after {after:?} {total} were there where {size} are wanted"));
        }
    }
    violations
}
