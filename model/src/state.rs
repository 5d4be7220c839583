//! The replicated state machine: desired state, intents and verdicts, never observations.
//!
//! Its collections share structure between versions, so that a clone for readers is cheap,
//! whatever its size.

mod access;
mod admission;
mod answers;
mod context;
mod destroyed;
mod group;
mod groups;
mod in_place;
mod invariants;
mod members;
mod objects;
mod order;
mod records;
mod recovery;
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
mod terraform;
mod tombstones;
mod trial;

use std::sync::Arc;

use context::Context;
use imbl::{OrdMap, OrdSet, Vector};

use crate::ObjectKey;
use crate::access::{Authorities, Token, TokenId};
use crate::answer::Answer;
use crate::command::{Change, Command, Manager};
use crate::event::Event;
use crate::ids::{ClusterId, GroupId, LogId, NodeId, Revision};
use crate::lineage::Lineages;
use crate::secret::SecretName;
use crate::terraform::{Kept, StateName};
use crate::time::Timestamp;

pub use answers::Answers;
pub use destroyed::Destroyed;
pub use destroyed::Tombstone;
pub use group::{Accepted, GroupState, Lifecycle, Paused, Recorded, TemplateRecord};
pub use groups::Groups;
pub use invariants::Broken;
pub use records::{BackupKey, FormerSecret, StoredSecret, Variable};
pub use roster::Roster;
pub use settings::{RESERVED, setting_defaults};
pub use slot::{Incarnation, Member, Occupied, Verdict};

/// Everything the managers agree on.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct State {
    /// Empty until the cluster is bootstrapped.
    pub cluster: Option<ClusterId>,
    pub lineages: Lineages,
    /// The latest time in an applied entry, by the clocks of proposers. Never runs backwards.
    pub time: Timestamp,
    pub groups: Groups,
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
    pub variables: OrdMap<String, Variable>,
    pub authorities: Option<Authorities>,
    pub tokens: OrdMap<TokenId, Token>,
    pub secrets: OrdMap<SecretName, StoredSecret>,
    /// Terraform's states. Since feature level 2.
    pub terraform: OrdMap<StateName, Arc<Kept>>,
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
        let answer = match &command.change {
            Change::Bootstrap { cluster, lineage, manager, authority } => {
                self.bootstrap(&mut context, cluster, *lineage, manager, authority.as_ref())
            }
            Change::Join { manager, token } => self.join(&mut context, manager, token.as_ref()),
            Change::Declare { items } => self.declare(&mut context, items),
            Change::Object { key, verb } => self.object(&mut context, key, *verb),
            Change::Resize { group, size, if_revision } => {
                self.resize(&mut context, group, *size, *if_revision)
            }
            Change::Report(report) => self.report(&mut context, report),
            Change::SetVariable { key, value } => self.set_variable(&mut context, key, value),
            Change::Settle(settle) => self.settle(&mut context, settle),
            Change::Strays(strays) => self.strays(&mut context, strays),
            Change::Member(order) => self.order(&mut context, order),
            Change::SetMemberRole { nodes, role } => self.set_member_role(&mut context, nodes, *role),
            Change::Lead { node } => self.lead(&mut context, *node),
            Change::Duplicate { node } => self.duplicate(&mut context, *node),
            Change::CreateToken(new) => self.create_token(&mut context, new),
            Change::RevokeToken { id } => self.revoke_token(&mut context, id),
            Change::Login { token, name, key } => self.log_in(&mut context, token, name, key),
            Change::Rotate { next, bridge } => self.rotate(&mut context, next, bridge),
            Change::StepRotation { after } => self.step_rotation(&mut context, *after),
            Change::SetSecret { name, value } => self.set_secret(&mut context, name, value),
            Change::RemoveSecret { name } => self.remove_secret(&mut context, name),
            Change::RemoveVariable { key } => self.remove_variable(&mut context, key),
            Change::ChangeVariables { changes, if_version } => {
                self.change_variables(&mut context, changes, *if_version)
            }
            Change::Terraform { name, step } => self.change_terraform(&mut context, name, step),
            Change::UseBackupKey { key, export } => self.use_backup_key(&mut context, key, *export),
        };
        if !matches!(command.change, Change::Report(_)) {
            self.answers.keep(command.id, answer.clone());
        }
        Applied { answer, events: context.events }
    }
}

#[cfg(test)]
mod tests;
