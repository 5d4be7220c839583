//! What an autoscaler does next, and why.

use model::Timestamp;
use model::objects::change::GroupResize;

use crate::memory::Memory;

#[derive(Debug, Clone, Default)]
pub struct Decision {
    /// To be stored together with the resizes, all or nothing.
    pub memory: Memory,
    pub resizes: Vec<GroupResize>,
    pub events: Vec<String>,
    /// Each signal with its arithmetic, and whatever holds the autoscaler back.
    pub notes: Vec<Note>,
    /// The number of members that the signals ask for, within the limits.
    pub desired: u32,
    /// When a timer ends.
    pub wake_at: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    pub name: String,
    pub level: Level,
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Steady,
    /// It ends by itself.
    Waiting,
    /// It probably needs an operator.
    Trouble,
}

/// Such as `1 member` or `2 members`.
pub(crate) fn members(count: u32) -> String {
    format!("{count} member{}", if count == 1 { "" } else { "s" })
}
