//! Instances as their plugins describe them.

mod compressed;

use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;

use crate::ids::{GroupId, InstanceId, LogicalId};
use crate::part::Opaque;
use crate::tags::{self, Packed, Tags};
use crate::time::Timestamp;

pub use compressed::Compressed;

/// One instance as its plugin describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description<T = Tags, P = Opaque, S = InstanceState> {
    pub id: InstanceId,
    pub logical_id: Option<LogicalId>,
    pub tags: T,
    pub properties: Option<P>,
    /// Whether it runs, when its plugin says so.
    pub state: Option<S>,
}

/// A description as a listing keeps it.
pub type Item = Description<Packed, Compressed, Arc<InstanceState>>;

/// The instances of a listing. One that is made by changing the one before shares the rest with it, and all work on it goes
/// with the size of the change.
pub type Items = OrdMap<InstanceId, Arc<Item>>;

impl Description {
    /// As a listing keeps it.
    pub fn pack(&self) -> Arc<Item> {
        self.pack_like(None)
    }

    /// The same in less memory, if `other` is much like it.
    pub fn pack_like(&self, other: Option<&Item>) -> Arc<Item> {
        let properties = |it| Compressed::of(it, other.and_then(|it| it.properties.as_ref()));
        let state = |state: &InstanceState| {
            let same = other.and_then(|it| it.state.as_ref()).filter(|it| ***it == *state);
            same.cloned().unwrap_or_else(|| Arc::new(state.clone()))
        };
        Arc::new(Item {
            id: self.id.clone(),
            logical_id: self.logical_id.clone(),
            tags: Packed::of(&self.tags, other.map(|it| &it.tags)),
            properties: self.properties.as_ref().map(properties),
            state: self.state.as_ref().map(state),
        })
    }

    /// These as a listing has them. Of several with one id, the last holds.
    pub fn listed(all: impl IntoIterator<Item = impl std::borrow::Borrow<Self>>) -> Items {
        all.into_iter().map(|it| (it.borrow().id.clone(), it.borrow().pack())).collect()
    }
}

impl Item {
    pub fn unpack(&self) -> Description {
        Description {
            id: self.id.clone(),
            logical_id: self.logical_id.clone(),
            tags: self.tags.unpack(),
            properties: self.properties.as_ref().map(Compressed::text),
            state: self.state.as_deref().cloned(),
        }
    }

    /// The group that it is tagged with.
    pub fn group(&self) -> Option<GroupId> {
        self.tags.get(tags::GROUP).map(GroupId::new)
    }

    /// Its plugin knows that it is there, and nothing else about it.
    pub fn is_unreadable(&self) -> bool {
        self.tags.is_empty() && self.state.as_ref().is_some_and(|it| it.status == RunStatus::Unknown)
    }
}

/// Whether an instance runs, as its plugin says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceState {
    pub status: RunStatus,
    /// What ran in it has ended, however, and can be started again. One that is stopped always can.
    pub ended: bool,
    /// The exit code of what ran in it, once that has ended.
    pub exit_code: Option<i64>,
    /// Since when, by the plugin's clock: for people only.
    pub since: Option<Timestamp>,
    /// Why, when the plugin says; may be empty.
    pub message: String,
}

impl InstanceState {
    /// Whether starting it is of any use.
    pub fn can_be_started(&self) -> bool {
        self.status == RunStatus::Stopped || self.status == RunStatus::Failed && self.ended
    }
}

impl fmt::Display for InstanceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.status {
            RunStatus::Running => "is running",
            RunStatus::Starting => "is starting",
            RunStatus::Stopped => "is stopped",
            RunStatus::Paused => "is paused",
            RunStatus::Failed => "has failed",
            RunStatus::Unknown => "is in an unknown state",
        })?;
        if let Some(code) = self.exit_code.filter(|code| !self.message.contains(&code.to_string())) {
            write!(f, " with exit code {code}")?;
        }
        if self.message.is_empty() { Ok(()) } else { write!(f, ": {}", self.message) }
    }
}

/// The states of instances, which providers call by many names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunStatus {
    Running,
    /// It is being made or started, and has not failed.
    Starting,
    /// It was stopped or has ended without an error, and can be started.
    Stopped,
    Paused,
    /// It ended with an error, restarts again and again, or cannot be read.
    Failed,
    /// Its plugin does not know.
    Unknown,
}

impl RunStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            RunStatus::Running => "Running",
            RunStatus::Starting => "Starting",
            RunStatus::Stopped => "Stopped",
            RunStatus::Paused => "Paused",
            RunStatus::Failed => "Failed",
            RunStatus::Unknown => "Unknown",
        }
    }
}
