//! The log entries about objects. Since feature level 3.

use std::collections::BTreeSet;

use super::cluster::Requirement;
use super::spec::ObjectSpec;
use crate::group::spec::GroupSpec;
use crate::ids::{GroupId, InstanceRef, ObjectKey, Revision, Term};

/// A spec to accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectDeclaration {
    pub spec: ObjectSpec,
    /// Refuse when the stored revision is another; 0 means that the object must not exist.
    pub if_revision: Option<Revision>,
    /// The operator confirms that resources with data may be destroyed for this change.
    pub allow_data_loss: bool,
    /// The resources or entries that the confirmation covers. Since feature level 4.
    pub lost_parts: Vec<String>,
    /// Its plan has shown drift, which the controller is to repair. Since feature level 4.
    pub repair: bool,
    /// The instance with which each of these owned groups starts when it is declared. Since feature level 4.
    pub imports: Vec<(GroupId, InstanceRef)>,
    /// For a cluster: the requirements that its client has met. Since feature level 5.
    pub confirmed: BTreeSet<Requirement>,
}

impl From<ObjectSpec> for ObjectDeclaration {
    fn from(spec: ObjectSpec) -> Self {
        Self {
            spec,
            if_revision: None,
            allow_data_loss: false,
            lost_parts: Vec::new(),
            repair: false,
            imports: Vec::new(),
            confirmed: BTreeSet::new(),
        }
    }
}

/// What the controller of an object changes in the state, all or nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectReport {
    pub key: ObjectKey,
    /// The report is refused if the object or the leader has changed since it was planned.
    pub revision: Revision,
    pub term: Term,
    pub changes: ReportedChanges,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedChanges {
    /// Owned groups that get other names, in this order and before anything else changes. Since feature level 4.
    pub rename: Vec<(GroupId, GroupId)>,
    /// The records have the new names of all renamed groups from now on. Since feature level 4.
    pub follows_renames: bool,
    /// Groups that the object owns from now on.
    pub declare: Vec<GroupSpec>,
    /// Owned groups whose instances were changed in place, and now match these specs. Since feature level 4.
    pub amend: Vec<GroupSpec>,
    pub destroy: Vec<GroupId>,
    /// Whether the instances of each of these owned groups hold data. Since feature level 4.
    pub holds_data: Vec<(GroupId, bool)>,
    /// Whether each of these parts is missing at its provider. Since feature level 4.
    pub missing: Vec<(String, bool)>,
    /// For groups whose size the object has claimed.
    pub resize: Vec<GroupResize>,
    /// Members that must not be destroyed until the object releases them. A member that is already being destroyed can be held
    /// only while another object holds it.
    pub hold: Vec<(GroupId, InstanceRef)>,
    pub release: Vec<InstanceRef>,
    /// `None` removes a record.
    pub records: Vec<(String, Option<String>)>,
    /// The messages of events.
    pub events: Vec<String>,
    /// The object matches its spec, so a confirmation of data loss is used up, and it needs nothing that it used before.
    pub settled: bool,
    /// The deletion is complete. The instances of groups that the object still owns are left running.
    pub deleted: bool,
}

impl ReportedChanges {
    pub(crate) fn needs_level_4(&self) -> bool {
        self.follows_renames
            || self.rename.len() + self.amend.len() + self.holds_data.len() + self.missing.len() > 0
    }
}

/// A new size together with the members that it affects. The group never has to choose which members go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupResize {
    pub group: GroupId,
    /// The report is refused if the group has another size.
    pub from: u32,
    pub to: u32,
    /// Members to drain and destroy.
    pub remove: Vec<InstanceRef>,
    /// Members that leave their slots and are preserved.
    pub park: Vec<InstanceRef>,
    /// Preserved instances of the target template that become members again.
    pub unpark: Vec<InstanceRef>,
    /// Members or preserved instances to destroy without a change of the size.
    pub discard: Vec<InstanceRef>,
}

impl GroupResize {
    pub fn new(group: GroupId, from: u32, to: u32) -> Self {
        Self {
            group,
            from,
            to,
            remove: Vec::new(),
            park: Vec::new(),
            unpark: Vec::new(),
            discard: Vec::new(),
        }
    }

    /// The claim that allows an object to resize the group.
    pub fn claim(group: &GroupId) -> String {
        format!("the size of group/{group}")
    }
}

/// What an apply deletes from its apply set once the applied specs serve. Since feature level 4.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PruneRequest {
    /// The apply is refused if one of these has another revision, or has left the set.
    pub keys: Vec<(ObjectKey, Revision)>,
    pub allow_data_loss: bool,
}
