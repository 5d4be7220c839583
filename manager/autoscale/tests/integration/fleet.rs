//! Groups that do what a decision says, one step later.

use autoscale::{
    Cluster, Decision, Group, Inputs, Measure, Member, MemberState, Memory, Policy, Reading, Signal,
};
use model::{InstanceRef, Millis, Timestamp};
use spi::workloads::{CPU, Node, Workload};

pub(crate) const DELAY: u64 = 600;

pub(crate) struct Fleet {
    pub(crate) policy: Policy,
    pub(crate) groups: Vec<Group>,
    /// For each group, how many instances its provider has.
    pub(crate) capacity: Vec<u32>,
    pub(crate) signals: Vec<Reading<Measure>>,
    /// `None` without an orchestrator.
    pub(crate) nodes: Option<Vec<Node>>,
    pub(crate) pending: Vec<Workload>,
    pub(crate) now: Timestamp,
    pub(crate) created: u32,
    memory: Memory,
}

pub(crate) fn instance(id: &str) -> InstanceRef {
    InstanceRef { plugin: "p".into(), id: id.into() }
}

pub(crate) fn task(cpu: u64) -> Workload {
    Workload { name: format!("task-{cpu}"), requests: [(CPU.into(), cpu)].into(), ..Workload::default() }
}

pub(crate) fn load(members: f64) -> Reading<Measure> {
    Reading::Value(Measure::Total { value: members * 10.0, target: 10.0 })
}

impl Fleet {
    /// Empty groups of machines with 1,000 millicores.
    pub(crate) fn of(groups: usize) -> Self {
        let template = Node { capacity: [(CPU.into(), 1000)].into(), ..Node::default() };
        Self {
            policy: Policy {
                max: 100,
                scale_down_delay: Millis::seconds(DELAY),
                capacity_backoff: Millis::seconds(300),
                returns_to_preferred: true,
                ..Policy::default()
            },
            groups: (0..groups)
                .map(|n| Group { template: template.clone(), ..Group::new(format!("g{n}").into()) })
                .collect(),
            capacity: vec![u32::MAX; groups],
            signals: Vec::new(),
            nodes: None,
            pending: Vec::new(),
            now: Timestamp(1_000_000_000),
            created: 0,
            memory: Memory::default(),
        }
    }

    pub(crate) fn with_workloads(mut self) -> Self {
        (self.policy.follows_workloads, self.nodes) = (true, Some(Vec::new()));
        self
    }

    pub(crate) fn sizes(&self) -> Vec<u32> {
        self.groups.iter().map(|it| it.size).collect()
    }

    pub(crate) fn node(&mut self, at: usize) -> &mut Node {
        &mut self.nodes.as_mut().expect("an orchestrator")[at]
    }

    /// Decides and applies the resizes. Each decision is made by a new leader, which has only the stored memory.
    pub(crate) fn decide(&mut self) -> Decision {
        let signals: Vec<_> =
            self.signals.iter().map(|it| Signal { name: "metric".into(), reading: it.clone() }).collect();
        let cluster = self.nodes.as_ref().map(|nodes| {
            Reading::Value(Cluster {
                nodes: nodes.iter().collect(),
                pending: self.pending.iter().collect(),
                departing: Default::default(),
            })
        });
        let inputs = Inputs { now: self.now, groups: &self.groups, signals: &signals, cluster };
        let decision = autoscale::decide(&self.policy, &inputs, &self.memory);
        self.memory =
            serde_json::from_value(serde_json::to_value(&decision.memory).expect("JSON")).expect("a memory");
        for resize in &decision.resizes {
            let group = self.groups.iter_mut().find(|it| it.id == resize.group).expect("a group");
            let leaves = |it: &InstanceRef| resize.remove.contains(it) || resize.park.contains(it);
            assert!(!group.members.iter().any(|it| it.stays && leaves(&it.instance)), "{resize:?}");
            group.members.retain(|it| !leaves(&it.instance));
            self.nodes.iter_mut().for_each(|all| all.retain(|it| !leaves(&instance(&it.name))));
            group.startable.extend(resize.park.iter().cloned());
            group.startable.retain(|it| !resize.unpark.contains(it));
            group.members.extend(resize.unpark.iter().map(|it| booting(it.clone(), self.now)));
            (group.size, group.warm) = (resize.to, group.startable.len() as u32);
            assert!(
                group.limits.allows(group.size) && group.members.len() as u32 + group.creating <= group.size,
                "{resize:?}"
            );
            group.refusal.take_if(|_| group.members.len() as u32 == group.size);
        }
        decision
    }

    /// Booting members become ready, and empty slots get an instance or a refusal.
    pub(crate) fn provision(&mut self) {
        for (group, capacity) in self.groups.iter_mut().zip(&self.capacity) {
            for member in group.members.iter_mut().filter(|it| it.state == MemberState::Booting) {
                let name = member.instance.id.to_string();
                (member.state, member.is_new, member.node) = (MemberState::Ready, false, Some(name.clone()));
                self.nodes.iter_mut().for_each(|it| {
                    it.push(Node { name: name.clone(), schedulable: true, ..group.template.clone() })
                });
            }
            while (group.members.len() as u32) < group.size.min(*capacity) {
                self.created += 1;
                group.members.push(booting(instance(&format!("i{}", self.created)), self.now));
            }
            group.refusal = (group.size > group.members.len() as u32).then(|| "out of capacity".to_owned());
        }
    }

    /// Steps of one second. Returns the notes of the last decision.
    pub(crate) fn run(&mut self, seconds: u64) -> String {
        let mut notes = String::new();
        for _ in 0..seconds {
            notes = format!("{:?}", self.decide().notes);
            self.provision();
            self.now = self.now + Millis::seconds(1);
        }
        notes
    }
}

fn booting(instance: InstanceRef, since: Timestamp) -> Member {
    Member {
        instance,
        state: MemberState::Booting,
        since,
        slot: 0,
        stays: false,
        is_current: true,
        node: None,
        is_new: true,
    }
}
