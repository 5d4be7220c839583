//! The log entries about objects. Since feature level 3.

use super::spec::ObjectSpec;
use crate::ids::{GroupId, InstanceRef, ObjectKey, Revision, Term};
use crate::spec::GroupSpec;

/// A spec to accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectDeclaration {
    pub spec: ObjectSpec,
    /// Refuse when the stored revision is another; 0 means that the object must not exist.
    pub if_revision: Option<Revision>,
    /// The operator confirms that resources with data may be destroyed for this change.
    pub allow_data_loss: bool,
}

impl From<ObjectSpec> for ObjectDeclaration {
    fn from(spec: ObjectSpec) -> Self {
        Self { spec, if_revision: None, allow_data_loss: false }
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
    /// Groups that the object owns from now on.
    pub declare: Vec<GroupSpec>,
    pub destroy: Vec<GroupId>,
    /// Members that must not be destroyed until the object releases them. A member that is already being destroyed cannot be held.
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
