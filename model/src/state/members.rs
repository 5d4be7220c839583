//! The members of the cluster, and their roles.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::GroupState;
use crate::access::{Authorities, Authority, Token, TokenId};
use crate::answer::{Answer, Refusal};
use crate::command::{Machine, Manager, MemberRole};
use crate::event::Kind;
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{ClusterId, NodeId};

impl State {
    pub(super) fn bootstrap(
        &mut self,
        context: &mut Context<'_>,
        cluster: &ClusterId,
        lineage: u32,
        manager: &Manager,
        authority: Option<&Authority>,
    ) -> Answer {
        if self.cluster.is_some() {
            return Answer::Refused(Refusal::AlreadyBootstrapped);
        }
        self.cluster = Some(cluster.clone());
        self.lineages = lineage.into();
        self.level = manager.program.level;
        self.authorities = authority.map(|it| Authorities::new(it.clone(), context.log.index));
        // The log index of this entry could be the id, but the first manager must know its id before
        // there is a log. No entry before this one can be a join, so 1 is never assigned again.
        self.managers.insert(NodeId(1), manager.clone());
        context.emit(
            None,
            Kind::ClusterBootstrapped,
            format!("manager `{}` bootstrapped the cluster", manager.name),
        );
        Answer::Joined(NodeId(1))
    }

    pub(super) fn join(
        &mut self,
        context: &mut Context<'_>,
        manager: &Manager,
        token: Option<&TokenId>,
    ) -> Answer {
        if let Some((id, _)) = self.removed.iter().find(|(_, storage)| **storage == manager.storage) {
            return Answer::Refused(Refusal::Removed { node: *id });
        }
        let whom = manager.newcomer();
        // Also for a known manager: another one might claim to be it.
        if let Some(Err(why)) = token.map(|token| self.admits(token, &whom)) {
            return Answer::Refused(Refusal::Token(why));
        }
        if manager.program.level < self.level {
            return Answer::Refused(Refusal::TooOld { level: self.level });
        }
        self.make_room_for(context, manager);
        for known in self.managers.values().filter(|known| known.storage != manager.storage) {
            if known.name == manager.name {
                return Answer::Refused(Refusal::NameTaken { name: manager.name.clone() });
            }
            if known.address == manager.address {
                return Answer::Refused(Refusal::AddressTaken {
                    address: manager.address.clone(),
                    name: known.name.clone(),
                });
            }
        }
        let known = self.managers.iter().find(|(_, known)| known.storage == manager.storage);
        if let Some((id, before)) = known.map(|(id, known)| (*id, known.clone())) {
            // Whoever joined as the member of a group need not know as which.
            let as_before = before.instance.clone().filter(|it| it.by_group);
            self.moves_in(
                id,
                &Manager { instance: manager.instance.clone().or(as_before), ..manager.clone() },
            );
            if before.address != manager.address {
                let what = format!("manager `{}` has the new address {}", manager.name, manager.address);
                context.emit(None, Kind::ManagerMoved, what);
            }
            self.levels_up(context);
            return Answer::Joined(id);
        }
        let id = NodeId(context.log.index.0);
        let seat = token.and_then(|token| self.tokens.get(token)?.seat.clone());
        let made = seat.as_ref().and_then(|seat| self.on_seat(seat).ok());
        let machine =
            made.map(|it| Machine { id: it.id.clone(), plugin: Some(it.plugin.clone()), by_group: true });
        if let Some(token) = token {
            self.use_up(token, &whom);
        }
        // Another attempt may have had a token of its own.
        let is_spare = |it: &Token| it.seat.is_some() && it.seat == seat && it.used.is_none();
        let spare: Vec<TokenId> =
            self.tokens.iter().filter(|(_, it)| is_spare(it)).map(|(id, _)| id.clone()).collect();
        spare.iter().for_each(|it| drop(self.tokens.remove(it)));
        self.moves_in(
            id,
            &Manager { instance: machine.or_else(|| manager.instance.clone()), ..manager.clone() },
        );
        context.emit(None, Kind::ManagerJoined, format!("manager `{}` joined as node {id}", manager.name));
        self.levels_up(context);
        Answer::Joined(id)
    }

    /// Whoever had the name or the address of a newcomer, and has lost its machine, does not come back: a machine with a
    /// name of its own has the address of the one before.
    fn make_room_for(&mut self, context: &mut Context<'_>, manager: &Manager) {
        let is_alike = |it: &Manager| it.name == manager.name || it.address == manager.address;
        let before: Vec<NodeId> = self
            .managers
            .iter()
            .filter(|(node, it)| {
                it.storage != manager.storage && is_alike(it) && self.has_lost_its_machine(**node)
            })
            .map(|(node, _)| *node)
            .collect();
        if !before.is_empty() {
            self.set_member_role(context, &before, MemberRole::Removed);
        }
    }

    /// Raises the feature level to the lowest one of all managers.
    fn levels_up(&mut self, context: &mut Context<'_>) {
        let all = self.managers.values().map(|manager| manager.program.level).min();
        if let Some(level) = all.filter(|level| *level > self.level) {
            self.rises_to(level);
            let what = format!("feature level {level} is enabled, because all managers support it");
            context.emit(None, Kind::LevelRaised, what);
        }
    }

    /// Migrates the groups to a higher feature level.
    ///
    /// From level 2 on, instances are known with their plugins. Until then only the ids are written, and the plugin of a stray
    /// that is being destroyed follows from its template. From level 3 on, a group stores its stable template.
    pub(crate) fn rises_to(&mut self, level: u32) {
        type Migration = fn(&mut GroupState);
        let migrations: [(u32, Migration); 2] =
            [(2, GroupState::name_plugins_of_strays), (3, GroupState::derive_stable_template)];
        for (_, migrate) in migrations.into_iter().filter(|(at, _)| self.level < *at && *at <= level) {
            let ids: Vec<_> = self.groups.keys().cloned().collect();
            for id in ids {
                if let Some(group) = self.groups.get_mut(&id) {
                    migrate(Arc::make_mut(group));
                }
            }
        }
        self.level = level;
    }

    /// Records a manager. A manager that ran on its machine before no longer runs there.
    fn moves_in(&mut self, id: NodeId, manager: &Manager) {
        let mut manager = manager.clone();
        if let Some(machine) = &mut manager.instance {
            if self.level < 2 {
                machine.plugin = None;
            }
            machine.by_group |= self.level >= 2 && self.is_member(machine);
            let before = |known: &Manager| known.instance.as_ref().is_some_and(|it| it.may_equal(machine));
            let gone: Vec<NodeId> =
                self.managers.iter().filter(|(_, known)| before(known)).map(|(id, _)| *id).collect();
            for gone in gone {
                self.managers[&gone].instance = None;
            }
        }
        self.managers.insert(id, manager);
    }

    /// Whether the machine of this manager was made by a group that has it no more.
    pub fn has_lost_its_machine(&self, node: NodeId) -> bool {
        let machine = self.managers.get(&node).and_then(|it| it.instance.as_ref());
        machine.is_some_and(|machine| machine.by_group && !self.is_member(machine))
    }

    /// Whether this machine holds a slot of any group.
    fn is_member(&self, machine: &Machine) -> bool {
        self.groups.values().any(|group| group.roster.with_id(&machine.id).any(|it| machine.may_be(it)))
    }

    /// Machines of managers that a group has adopted are known as its own from then on.
    pub(super) fn knows_its_machines(&mut self) {
        let adopted =
            |it: &Manager| it.instance.as_ref().is_some_and(|it| !it.by_group && self.is_member(it));
        let nodes: Vec<NodeId> =
            self.managers.iter().filter(|(_, it)| adopted(it)).map(|(node, _)| *node).collect();
        for node in nodes {
            if let Some(machine) = &mut self.managers[&node].instance {
                machine.by_group = true;
            }
        }
    }

    /// Releases the machines of removed managers that are not in the committed Raft membership. A replica calls this after every
    /// log entry. Learners count as members, because a promotion that began before the removal can still follow.
    pub fn apply_membership(&mut self, is_member: impl Fn(NodeId) -> bool) {
        while let Some(left) = self.leaving.keys().copied().find(|it| !is_member(*it)) {
            self.leaving.remove(&left);
        }
    }

    /// The managers with the role of a voter.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.managers.keys().copied().filter(|id| !self.learners.contains(id))
    }

    pub(super) fn lead(&mut self, context: &mut Context<'_>, node: NodeId) -> Answer {
        let Some(manager) = self.managers.get(&node) else {
            return Answer::Refused(Refusal::NoManager { node });
        };
        let what = format!("manager `{}` became the leader in term {}", manager.name, context.log.term);
        context.emit(None, Kind::LeaderElected, what);
        Answer::Done
    }

    pub(super) fn duplicate(&mut self, context: &mut Context<'_>, node: NodeId) -> Answer {
        let Some(manager) = self.managers.get(&node) else {
            return Answer::Refused(Refusal::NoManager { node });
        };
        let what = format!(
            "two processes are running as manager `{}`; one uses a copy of the data directory",
            manager.name
        );
        context.emit(None, Kind::ManagerDuplicated, what);
        Answer::Done
    }

    pub(super) fn set_member_role(
        &mut self,
        context: &mut Context<'_>,
        nodes: &[NodeId],
        role: MemberRole,
    ) -> Answer {
        // All or nothing: everything is checked before anything is stored.
        if let Some(node) = nodes.iter().find(|node| !self.managers.contains_key(*node)) {
            return Answer::Refused(Refusal::NoManager { node: *node });
        }
        if role != MemberRole::Voter && self.voters().all(|voter| nodes.contains(&voter)) {
            return Answer::Refused(Refusal::LastVoter);
        }
        for node in nodes {
            let name = self.managers[node].name.clone();
            let (kind, what) = match role {
                MemberRole::Voter if self.learners.remove(node).is_some() => {
                    (Kind::ManagerPromoted, "was promoted to voter")
                }
                MemberRole::Learner if self.learners.insert(*node).is_none() => {
                    (Kind::ManagerDemoted, "was demoted to learner")
                }
                MemberRole::Removed => {
                    self.learners.remove(node);
                    if let Some(gone) = self.managers.remove(node) {
                        self.removed.insert(*node, gone.storage.clone());
                        if context.level >= 4
                            && gone.instance.is_some()
                            && !is_left_out(Protection::RemovalCommitted)
                        {
                            self.leaving.insert(*node, gone);
                        }
                    }
                    (Kind::ManagerRemoved, "was removed from the cluster")
                }
                MemberRole::Voter | MemberRole::Learner => continue,
            };
            context.emit(None, kind, format!("manager `{name}` ({node}) {what}"));
        }
        self.levels_up(context);
        Answer::Done
    }
}
