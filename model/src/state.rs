//! The replicated state machine: desired state, intents and verdicts, never observations.
//!
//! Its collections share structure between versions, so that a clone for readers is cheap,
//! whatever its size.

mod access;
mod admission;
mod answers;
mod boots;
pub mod bounds;
mod breaker;
mod clusters;
mod context;
mod creation_rate;
mod data;
mod deletion;
mod destroyed;
mod disruption;
mod group;
mod groups;
mod holds;
mod import;
mod in_place;
mod invariants;
mod key_rotation;
mod last_managers;
mod lifecycle;
mod members;
mod object_resize;
mod object_state;
mod objects;
mod observed;
mod order;
mod people;
mod protection;
mod prune;
mod rebuild;
mod records;
mod recovery;
mod relations;
mod rename;
mod report;
mod resize;
mod rollout;
mod roster;
mod runs;
mod secrets;
mod settings;
mod settle;
mod slot;
mod strays;
mod switches;
mod terraform;
mod tombstones;
mod trial;
mod volumes;

use std::sync::Arc;

use context::{Context, accepted};
use imbl::{OrdMap, OrdSet, Vector};

use crate::ObjectKey;
use crate::access::secret::SecretName;
use crate::access::{Authorities, Token, TokenId};
use crate::answer::{Answer, Refusal};
use crate::command::{Actor, Change, Command, Manager, Verb};
use crate::event::Event;
use crate::ids::{ClusterId, GroupId, LogId, LogIndex, NodeId, PluginName, RequestId, Revision};
use crate::lineage::Lineages;
use crate::objects::Target;
use crate::terraform::{StateName, StoredState};
use crate::time::Timestamp;

pub use answers::Answers;
pub use destroyed::Destroyed;
pub use destroyed::Tombstone;
pub use group::{Accepted, GroupState, Lifecycle, Paused, Recorded, TemplateRecord};
pub use groups::Groups;
pub use invariants::Broken;
pub use object_state::{ObjectRevision, ObjectState};
pub use protection::{GroupProtection, ProtectionTag};
pub use prune::PruneStep;
pub use rebuild::Rebuild;
pub use records::{BackupKey, FormerSecret, Prune, StoredSecret, Variable};
pub use roster::Roster;
pub use settings::{RESERVED, setting_defaults};
pub use slot::{Incarnation, Member, Occupied, Verdict};
pub use volumes::Danger;

/// Everything the managers agree on.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct State {
    /// Empty until the cluster is bootstrapped.
    pub cluster: Option<ClusterId>,
    pub lineages: Lineages,
    /// The latest time in an applied entry, by the clocks of proposers. Never runs backwards.
    pub time: Timestamp,
    pub groups: Groups,
    /// The objects of other kinds. Since feature level 3.
    pub objects: OrdMap<ObjectKey, Arc<ObjectState>>,
    /// The reverse of [`ObjectState::owned`].
    pub owners: OrdMap<GroupId, ObjectKey>,
    /// The resources with data that their providers no longer list. Their users get no new members. Since feature level 4.
    pub missing_data: OrdSet<Target>,
    /// The types whose plugins declare that they hold data. Since feature level 4.
    pub data_types: OrdSet<PluginName>,
    /// The deletions that wait, by the log entry that asked for them. Since feature level 4.
    pub prunes: OrdMap<LogIndex, Prune>,
    /// The groups and objects with deletion protection. Since feature level 4.
    pub protected: OrdSet<ObjectKey>,
    /// Revision numbers outlive their object: one that is declared again goes on counting, so
    /// that an old `--if-revision` never fits by accident.
    pub revisions: OrdMap<ObjectKey, Revision>,
    /// The groups that were destroyed last, oldest first. Since feature level 3.
    pub tombstones: Vector<Tombstone>,
    pub managers: OrdMap<NodeId, Manager>,
    /// Managers that receive the log and do not vote.
    pub learners: OrdSet<NodeId>,
    /// Managers that are no longer members, with the identity of their data directory: they are rejected.
    pub removed: OrdMap<NodeId, String>,
    /// The removed managers that the committed Raft membership still lists. Raft may need their votes, so their machines stay.
    /// Since feature level 4.
    pub leaving: OrdMap<NodeId, Manager>,
    pub variables: OrdMap<String, Variable>,
    pub authorities: Option<Authorities>,
    pub tokens: OrdMap<TokenId, Token>,
    /// The members that use the boot service and are not ready yet. Since feature level 4.
    pub boots: crate::boot::Boots,
    pub secrets: OrdMap<SecretName, StoredSecret>,
    /// Terraform's states. Since feature level 2.
    pub terraform: OrdMap<StateName, Arc<StoredState>>,
    /// The feature level that all managers have reached; never lowered. Changes of a higher level are not
    /// proposed.
    pub level: u32,
    pub answers: Answers,
    /// Created when it is first needed. Since feature level 3.
    pub backup_key: Option<BackupKey>,
}

/// The result of applying one command.
#[derive(Debug, Clone, PartialEq)]
pub struct Applied {
    pub answer: Answer,
    pub events: Vec<Event>,
}

impl State {
    pub fn group(&self, id: &GroupId) -> Option<&Arc<GroupState>> {
        self.groups.get(id)
    }

    /// Applies one entry. Cannot fail: a command that no longer fits is answered, not refused, so
    /// that every replica stays in step.
    pub fn apply(&mut self, log: LogId, command: &Command) -> Applied {
        self.time = self.time.max(command.at);
        if let Some(answer) = self.answers.get(command.id) {
            return Applied { answer: answer.clone(), events: Vec::new() };
        }
        let mut context = Context {
            log,
            at: self.time,
            said: command.at,
            by: &command.by,
            level: self.level,
            events: Vec::new(),
        };
        let answer = self.change(&mut context, &command.change);
        // Each of a thousand new machines has several such entries, and none of them changes a group.
        if !matches!(command.change, Change::Boot { .. }) {
            self.update_boots();
        }
        if !matches!(command.change, Change::Report(_) | Change::ReportObject(_) | Change::ReportVolumes(_)) {
            self.answers.keep(command.id, answer.clone());
        }
        Applied { answer, events: context.events }
    }

    /// The state after a change, computed on a copy. `index` is that of the last applied entry.
    pub fn dry_run(&self, index: LogIndex, at: Timestamp, change: Change) -> Result<State, Refusal> {
        // No request is repeated to the copy, and one more answer would copy the latest ones.
        let mut copy = State { answers: Answers::default(), ..self.clone() };
        let command = Command { id: RequestId(0), by: Actor("plan".into()), at: at.max(self.time), change };
        match copy.apply(LogId { index: LogIndex(index.0 + 1), ..LogId::default() }, &command).answer {
            Answer::Refused(refusal) => Err(refusal),
            _ => Ok(State { answers: Answers::default(), ..copy }),
        }
    }

    fn change(&mut self, context: &mut Context<'_>, change: &Change) -> Answer {
        if let Err(refusal) =
            self.check_against_objects(change).and_then(|()| self.check_keeps_a_manager(change))
        {
            return Answer::Refused(refusal);
        }
        match change {
            Change::Bootstrap { cluster, lineage, manager, authority } => {
                self.bootstrap(context, cluster, *lineage, manager, authority.as_ref())
            }
            Change::Join { manager, token } => self.join(context, manager, token.as_ref()),
            // An import can be refused after its group was stored.
            Change::Declare { items } if items.iter().any(|it| !it.imports.is_empty()) => {
                self.atomically(context, |it, context| accepted(it.declare(context, items)))
            }
            Change::Declare { items } => self.declare(context, items),
            Change::Object { key, verb: verb @ (Verb::Destroy | Verb::Release) }
                if key.as_group().is_none() =>
            {
                self.atomically(context, |it, context| {
                    it.delete_objects(context, std::slice::from_ref(key), *verb == Verb::Release)
                })
            }
            Change::Object { key, verb: verb @ (Verb::Pause | Verb::Resume) }
                if key.as_group().is_none() && self.level >= 4 =>
            {
                self.set_paused(context, key, *verb)
            }
            Change::Boot { token, change } => self
                .change_boot(token, change)
                .map_or_else(|why| Answer::Refused(Refusal::Token(why)), |()| Answer::Done),
            Change::ReportVolumes(news) => self.report_volumes(context, news),
            Change::ForgetVolumes(volumes) => {
                self.atomically(context, |it, context| it.forget_volumes(context, volumes))
            }
            Change::AllowDataLoss { volumes, change } => {
                self.atomically(context, |it, context| it.allow_data_loss(context, volumes, change))
            }
            Change::WithSecrets { secrets, change } => self.atomically(context, |it, context| {
                for (name, value) in secrets {
                    accepted(it.set_secret(context, name, value))?;
                }
                accepted(it.change(context, change))
            }),
            Change::AddDataType { plugin } => self.add_data_type(plugin),
            Change::IfVersion { group, version, changes } => self.atomically(context, |it, context| {
                it.check_version(group, *version)?;
                changes.iter().try_fold(Answer::Done, |_, change| accepted(it.change(context, change)))
            }),
            Change::SetProtection { key, protected } => {
                self.set_protected(context, key, *protected).unwrap_or_else(Answer::Refused)
            }
            Change::DecideRollout { group, promotes, revision } => {
                self.decide_rollout(context, group, *promotes, *revision)
            }
            Change::Object { key, verb } => self.steer_group(context, key, *verb),
            Change::DeclareObjects { objects, groups, origin, prune, renames } => self
                .atomically(context, |it, context| {
                    it.declare_objects(context, objects, groups, origin, prune.as_ref(), renames)
                }),
            Change::DeleteObjects { keys, orphan } => {
                self.atomically(context, |it, context| it.delete_objects(context, keys, *orphan))
            }
            Change::ReportObject(report) => {
                self.atomically(context, |it, context| it.report_object(context, report))
            }
            Change::FinishPrune { id } => {
                self.atomically(context, |it, context| it.finish_prune(context, *id))
            }
            Change::Resize { group, size, if_revision } => self.resize(context, group, *size, *if_revision),
            Change::Report(report) => self.report(context, report),
            Change::SetVariable { key, value } => self.set_variable(context, key, value),
            Change::Settle(settle) => self.settle(context, settle),
            Change::Strays(strays) => self.strays(context, strays),
            Change::Member(order) => self.order(context, order),
            Change::SetMemberRole { nodes, role } => self.set_member_role(context, nodes, *role),
            Change::Lead { node } => self.lead(context, *node),
            Change::Duplicate { node } => self.duplicate(context, *node),
            Change::CreateToken(new) if new.login_rules.owner.is_some() => {
                self.atomically(context, |it, context| accepted(it.create_token(context, new)))
            }
            Change::CreateToken(new) => self.create_token(context, new),
            Change::RevokeToken { id } => self.revoke_token(context, id),
            Change::Login { token, name, key } => self.log_in(context, token, name, key),
            Change::Rotate { next, bridge } => self.rotate(context, next, bridge),
            Change::StepRotation { after } => self.step_rotation(context, *after),
            Change::SetSecret { name, value } => self.set_secret(context, name, value),
            Change::RemoveSecret { name } => self.remove_secret(context, name),
            Change::RemoveVariable { key } => self.remove_variable(context, key),
            Change::ChangeVariables { changes, if_version } => {
                self.change_variables(context, changes, *if_version)
            }
            Change::Terraform { name, step } => self.change_terraform(context, name, step),
            Change::Disclose { what } => {
                context.emit(None, crate::event::Kind::SecretsDisclosed, format!("{what} was fetched"));
                Answer::Done
            }
            Change::RotateBackupKey { key } => self.rotate_backup_key(context, key),
            Change::UseBackupKey { key, export } => self.use_backup_key(context, key, *export),
        }
    }
}

#[cfg(test)]
mod tests;
