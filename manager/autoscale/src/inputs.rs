//! What a decision is made from.

use std::collections::BTreeSet;

use model::spec::SizeLimits;
use model::{GroupId, InstanceRef, Millis, Timestamp};
use spi::workloads::{Node, Workload};

/// The settings of an autoscaler. `docs/autoscaling.md` describes each.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    pub min: u32,
    pub max: u32,
    pub follows_workloads: bool,
    pub spare: u32,
    pub warm_pool: u32,
    pub scale_up_delay: Millis,
    pub scale_down_delay: Millis,
    pub capacity_backoff: Millis,
    pub returns_to_preferred: bool,
    pub all_or_nothing: Option<Millis>,
    pub dry_run: bool,
}

pub struct Inputs<'a> {
    pub now: Timestamp,
    /// In the order of preference.
    pub groups: &'a [Group],
    pub signals: &'a [Signal],
    /// `None` if the groups have no orchestrator.
    pub cluster: Option<Reading<Cluster<'a>>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Reading<T> {
    /// This leader has no answer yet. The timers keep running.
    Awaited,
    /// The reason why there is no value. The timers start again.
    Missing(String),
    Value(T),
}

#[derive(Debug, Clone)]
pub struct Signal {
    pub name: String,
    pub reading: Reading<Measure>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Measure {
    /// A load, of which one member should get `target`.
    Total { value: f64, target: f64 },
    /// An average over the ready members. It takes `warmup` to reflect new members.
    Average { value: f64, target: f64, warmup: Millis },
    /// The size that a schedule asks for, if it is active.
    Scheduled(Option<u32>),
}

/// The orchestrator that the groups' members are nodes of.
pub struct Cluster<'a> {
    pub nodes: Vec<&'a Node>,
    pub pending: Vec<&'a Workload>,
    /// The names of nodes that are being removed. Their workloads will need room elsewhere.
    pub departing: BTreeSet<&'a str>,
}

#[derive(Debug, Clone)]
pub struct Group {
    pub id: GroupId,
    pub size: u32,
    pub limits: SizeLimits,
    /// One for each slot that has an instance and stays, except those in `unreachable` and `drained`.
    pub members: Vec<Member>,
    /// Members in a lasting outage of their zone or provider. They are no capacity, and cannot be removed.
    pub unreachable: u32,
    /// Members that an operator has drained. They are no capacity either, but count toward `Max`.
    pub drained: u32,
    /// Slots with a create call under way.
    pub creating: u32,
    /// How many of those calls repeat one that was refused for lack of capacity.
    pub retrying: u32,
    /// Instances that are still being drained.
    pub leaving: u32,
    /// The provider's message, while it has no capacity or quota for an empty slot, or has long refused one.
    pub refusal: Option<String>,
    pub is_paused: bool,
    /// Why the group cannot grow now.
    pub no_growth: Option<String>,
    /// Why the group cannot lose members now.
    pub no_shrink: Option<String>,
    /// The node of a new member.
    pub template: Node,
    /// Its rollout is not complete, so a new member might not have the template that the warm pool needs.
    pub is_rolling: bool,
    /// The instances in its warm pool, including those that are still stopping.
    pub warm: u32,
    /// Those that can be started now.
    pub startable: Vec<InstanceRef>,
}

#[derive(Debug, Clone)]
pub struct Member {
    pub instance: InstanceRef,
    pub state: MemberState,
    pub since: Timestamp,
    /// The number of its slot.
    pub slot: u32,
    /// It is protected, a manager runs on it, it cannot be reached, or it is being replaced.
    pub stays: bool,
    /// It has the group's target template, so it may go to the warm pool.
    pub is_current: bool,
    /// The name of its node.
    pub node: Option<String>,
    /// It was not ready yet when the nodes were read, so its node may be missing from them.
    pub is_new: bool,
}

/// In the order in which members are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberState {
    /// It has never been ready, and has missed its boot deadline.
    Failed,
    /// Unhealthy or stopped.
    Unusable,
    Booting,
    /// Healthy, but a load balancer does not serve it, or an outage has just begun.
    Doubtful,
    /// Healthy and new. Its load balancers are not known to serve it yet.
    Registering,
    /// It serves.
    Ready,
}

impl MemberState {
    /// Whether the member is healthy, so that it can have workloads and is part of an average.
    pub(crate) fn is_healthy(self) -> bool {
        self >= MemberState::Doubtful
    }
}

impl Group {
    /// A group without members or limits.
    pub fn new(id: GroupId) -> Self {
        Self {
            id,
            size: 0,
            limits: SizeLimits::default(),
            members: Vec::new(),
            unreachable: 0,
            drained: 0,
            creating: 0,
            retrying: 0,
            leaving: 0,
            refusal: None,
            is_paused: false,
            no_growth: None,
            no_shrink: None,
            template: Node::default(),
            is_rolling: false,
            warm: 0,
            startable: Vec::new(),
        }
    }

    /// The slots whose member is no capacity, and is not replaced.
    pub(crate) fn absent(&self) -> u32 {
        self.unreachable + self.drained
    }

    /// The slots that have or are getting an instance.
    pub(crate) fn filled(&self) -> u32 {
        self.members.len() as u32 + self.absent() + self.creating
    }

    /// The smallest size at which `Allocation.Min` members can serve.
    pub(crate) fn min_size(&self) -> u32 {
        self.limits.nearest(0) + self.absent()
    }

    /// How many members are in this state or a better one.
    pub(crate) fn count(&self, state: MemberState) -> u32 {
        self.members.iter().filter(|it| it.state >= state).count() as u32
    }

    /// The members that have failed to boot. There are none while the group must not lose members.
    pub(crate) fn failed(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| it.state == MemberState::Failed && self.no_shrink.is_none())
    }

    /// Nothing is on its way in or out.
    pub(crate) fn is_settled(&self) -> bool {
        let is_coming = |it: &Member| matches!(it.state, MemberState::Booting | MemberState::Registering);
        self.filled() == self.size && self.creating + self.leaving == 0 && !self.members.iter().any(is_coming)
    }
}
