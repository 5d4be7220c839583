//! The limits of the cluster for one group, at one entry of the log.

use std::collections::BTreeMap;

use crate::command::Machine;
use crate::ids::{GroupId, InstanceId, InstanceRef, LogIndex};
use crate::objects::Target;

/// The limits of the cluster for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bounds {
    /// The highest feature level that all managers support.
    pub level: u32,
    /// How many more instances may be created before the cluster reaches `infrakit/max-instances`.
    pub instances: usize,
    /// How many more plugin calls (intents) the group may start.
    pub open: usize,
    /// Whether the cluster has more instances than `infrakit/max-instances` allows.
    pub overfull: bool,
    /// The instances that managers run on. An instance is never destroyed while it hosts a manager.
    pub hosts: Hosts,
    /// Those of `hosts` whose managers have been demoted, or removed while they are still Raft members.
    pub nonvoting_hosts: Hosts,
    /// Whether an operator has confirmed that members with data may be destroyed.
    pub allows_data_loss: bool,
    /// A resource with data that the group uses, and that its provider no longer lists.
    pub missing_resource: Option<Target>,
    /// Whether all members that the group's flavor checks are unhealthy, across all groups.
    pub probes_fail: bool,
    /// The pool of the same `cluster` for which an update that drains a member has to wait.
    pub turn: Option<Turn>,
    /// The number of groups in the cluster.
    pub groups: usize,
    /// The last applied log entry. No valid intent token comes from a later entry.
    pub index: LogIndex,
    /// The last log entry before the most recent cluster recovery, or 0 if the cluster was never recovered.
    pub since: LogIndex,
}

/// Another pool, whose turn it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    pub group: GroupId,
    pub reason: TurnReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnReason {
    /// One of its members is out of service.
    Busy,
    /// It is the control plane, and has outdated members.
    ControlPlane,
    /// A failure has stopped its rollout.
    Failed,
    /// It was rolled back after this group's rollout had begun.
    TakenBack,
}

/// The machines of managers, with the names of the managers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hosts(BTreeMap<InstanceId, Vec<(Machine, String)>>);

impl Hosts {
    /// The manager that runs on this instance.
    pub fn manager_on(&self, instance: &InstanceRef) -> Option<&str> {
        let all = self.0.get(&instance.id)?;
        all.iter().find(|(machine, _)| machine.may_be(instance)).map(|(_, manager)| manager.as_str())
    }

    /// The ids of all these machines.
    pub fn ids(&self) -> impl Iterator<Item = &InstanceId> {
        self.0.keys()
    }

    pub fn has(&self, instance: &InstanceRef) -> bool {
        self.manager_on(instance).is_some()
    }
}

impl FromIterator<(Machine, String)> for Hosts {
    fn from_iter<T: IntoIterator<Item = (Machine, String)>>(all: T) -> Self {
        let mut hosts = Hosts::default();
        for (machine, manager) in all {
            hosts.0.entry(machine.id.clone()).or_default().push((machine, manager));
        }
        hosts
    }
}

impl Bounds {
    /// No limits, at this feature level.
    pub fn at_level(level: u32) -> Self {
        Self { level, ..Self::default() }
    }

    /// How many more intents a group may open that has so many open: one in any case, whatever the others hold.
    pub fn open_for(&self, open: usize) -> usize {
        if open == 0 { self.open.max(1) } else { self.open }
    }
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds {
            level: crate::command::LEVEL,
            instances: usize::MAX,
            open: usize::MAX,
            overfull: false,
            hosts: Hosts::default(),
            nonvoting_hosts: Hosts::default(),
            allows_data_loss: false,
            missing_resource: None,
            probes_fail: false,
            turn: None,
            groups: 1,
            index: LogIndex(u64::MAX),
            since: LogIndex(0),
        }
    }
}
