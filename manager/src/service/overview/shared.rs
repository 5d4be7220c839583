//! What all watchers share.

use std::sync::Arc;

use api::proto as pb;
use model::status::SlotStatus;
use model::{GroupId, GroupState};

use super::feed::Feeds;
use super::graph::Graph;
use super::history::History;
use super::routes::RouteReport;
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
    /// The groups, and then the other objects, by name.
    pub(super) rows: Vec<Arc<pb::OverviewRow>>,
    /// The indexes of the rows, problems first.
    pub(super) order: Vec<usize>,
    pub(super) graph: Graph,
}

pub(super) struct Members {
    pub(super) group: Arc<GroupState>,
    pub(super) assessment: Option<Arc<Assessment>>,
    /// With their zones. Members that are not ready come first.
    pub(super) slots: Vec<(SlotStatus, Arc<str>)>,
    pub(super) counts: Vec<pb::MemberCount>,
    pub(super) owner: String,
    pub(super) route: Option<RouteReport>,
    pub(super) samples: Vec<pb::GroupSample>,
}
