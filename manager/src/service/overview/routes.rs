//! Includes the routes to a group in the group's health.

use api::proto as pb;
use model::objects::owned;
use model::{ObjectKey, State};

use super::row::{ATTENTION, CHANGING, UNKNOWN, rank};
use crate::controllers::Assessments;
use crate::controllers::status::RouteState;
use crate::plugins::Plugins;

/// What one ingress reports about the routes to a group.
#[derive(Clone, PartialEq)]
pub(super) struct RouteReport {
    state: RouteState,
    ingress: ObjectKey,
    reason: String,
}

impl RouteReport {
    /// The worst report of the ingresses among the `users` of a group or a pool. `None` if there is no ready member to serve.
    pub(super) fn worst(
        assessments: &Assessments,
        world: &Plugins,
        state: &State,
        target: &ObjectKey,
        users: impl Iterator<Item = ObjectKey>,
    ) -> Option<Self> {
        let report = |ingress: ObjectKey| {
            let group = target.as_group().unwrap_or_else(|| owned::group_id(target, ""));
            state.group(&group).filter(|it| it.roster.ready() > 0)?;
            let object = state.objects.get(&ingress).filter(|it| !it.deleting)?;
            let (state, reason) = match assessments.current_status(object) {
                _ if object.paused.is_some() => (RouteState::Unknown, "the ingress is paused".to_owned()),
                None => (RouteState::Unknown, "the ingress has not been checked yet".to_owned()),
                Some(it) => it.routes.get(&group).cloned().unwrap_or_else(|| {
                    (RouteState::Unknown, "the ingress has not reported on this group".to_owned())
                }),
            };
            Some(Self { state, ingress, reason })
        };
        let worst =
            users.filter(|it| it.kind.as_str() == "ingress").filter_map(report).max_by_key(|it| it.state)?;
        Some(Self { reason: world.redact(&worst.reason), ..worst })
    }

    /// The row with this report, if the report is worse than the row's own health.
    pub(super) fn applied_to(&self, row: &pb::OverviewRow) -> Option<pb::OverviewRow> {
        let ingress = self.ingress.path();
        let (health, route, what) = match self.state {
            RouteState::Serving => return None,
            RouteState::Pending => (CHANGING, "Pending", format!("waiting for {ingress}")),
            RouteState::Unknown => {
                (UNKNOWN, "Unknown", format!("cannot tell whether {ingress} serves the members"))
            }
            RouteState::Degraded => {
                (ATTENTION, "Degraded", format!("a route of {ingress} serves only some members"))
            }
            RouteState::Down => (ATTENTION, "Down", format!("a route of {ingress} is down")),
        };
        (rank(health) < rank(&row.health)).then(|| pb::OverviewRow {
            health: health.to_owned(),
            route: route.to_owned(),
            message: format!("{what} ({})", self.reason),
            next: format!("infrakit why {ingress}"),
            ..row.clone()
        })
    }
}
