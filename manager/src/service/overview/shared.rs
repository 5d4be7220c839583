//! What all watchers share.

use std::sync::Arc;

use api::proto as pb;
use model::status::SlotStatus;
use model::{GroupId, GroupState};

use super::feed::Feeds;
use super::history::History;
use crate::controllers::Assessment;

#[derive(Default)]
pub(in crate::service) struct Shared {
    pub(super) board: Feeds<(), Board>,
    pub(super) groups: Feeds<GroupId, Members>,
    pub(super) history: History,
}

pub(super) struct Board {
    /// Without rows.
    pub(super) overview: pb::ClusterOverview,
    /// Problems first, and otherwise by name.
    pub(super) rows: Vec<Arc<pb::OverviewRow>>,
}

pub(super) struct Members {
    pub(super) group: Arc<GroupState>,
    pub(super) assessment: Option<Arc<Assessment>>,
    /// With their zones. Members that are not ready come first.
    pub(super) slots: Vec<(SlotStatus, Arc<str>)>,
    pub(super) counts: Vec<pb::MemberCount>,
    pub(super) owner: String,
    pub(super) samples: Vec<pb::GroupSample>,
}
