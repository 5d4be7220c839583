//! The summary of the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::proto as pb;
use model::{GroupId, GroupState};

use super::row::{self, ATTENTION, CHANGING, HEALTHY};
use super::shared::Board;
use crate::controllers::Assessment;
use crate::service::Service;

const MAX_LISTED: usize = 10;
const MAX_EVENTS: usize = 12;

/// Keeps each group's row until the group or its assessment changes.
#[derive(Default)]
pub(super) struct BoardBuilder(BTreeMap<GroupId, CachedRow>);

struct CachedRow {
    group: Arc<GroupState>,
    assessment: Option<Arc<Assessment>>,
    row: Arc<pb::OverviewRow>,
}

impl BoardBuilder {
    pub(super) fn build(&mut self, service: &Service) -> Board {
        let published = service.replica.published();
        let (state, mut rows) = (&published.state, Vec::new());
        for (id, group) in state.groups.iter().filter(|(id, _)| !state.owners.contains_key(*id)) {
            let assessment = service.assessments.of(id);
            let is_current = |it: &&CachedRow| {
                Arc::ptr_eq(&it.group, group)
                    && it.assessment.as_ref().map(Arc::as_ptr) == assessment.as_ref().map(Arc::as_ptr)
            };
            rows.push(self.0.get(id).filter(is_current).map(|it| it.row.clone()).unwrap_or_else(|| {
                let row = Arc::new(row::of_group(&service.group_with(group, assessment.as_deref(), &[])));
                self.0.insert(id.clone(), CachedRow { group: group.clone(), assessment, row: row.clone() });
                row
            }));
        }
        let groups = rows.len();
        if self.0.len() > groups {
            self.0.retain(|id, _| state.groups.contains_key(id));
        }
        rows.extend(state.objects.values().map(|it| Arc::new(row::of_object(service.brief_object(it)))));
        rows.sort_by_cached_key(|it| {
            [ATTENTION, CHANGING].iter().position(|health| it.health == *health).unwrap_or(2)
        });
        let status = service.managers_at(&published, None);
        let is_rolling = |it: &pb::OverviewRow| {
            it.revision > 1 && ["Running", "Baking", "Paused", "RollingBack"].contains(&it.phase.as_str())
        };
        let (attention, attention_count) = first(&rows, |it| it.health == ATTENTION, 0, MAX_LISTED);
        let (rollouts, rollout_count) = first(&rows, is_rolling, 0, MAX_LISTED);
        let mut overview = pb::ClusterOverview {
            cluster: status.cluster,
            groups: groups as u64,
            objects: state.objects.len() as u64,
            desired: rows.iter().map(|it| it.desired).sum(),
            ready: rows.iter().map(|it| it.ready.min(it.desired)).sum(),
            attention,
            attention_count,
            rollouts,
            rollout_count,
            managers: status.nodes.into_iter().map(steady).collect(),
            events: service
                .replica
                .events()
                .0
                .iter()
                .rev()
                .take(MAX_EVENTS)
                .map(|it| api::event(it))
                .collect(),
            ..Default::default()
        };
        let (health, summary) =
            verdict(&overview, rows.iter().filter(|it| it.health == CHANGING).count() as u64);
        (overview.health, overview.summary) = (health.to_owned(), summary);
        Board { overview, rows }
    }
}

impl Board {
    pub(super) fn view(&self, request: &pb::ClusterOverviewRequest) -> pb::ClusterOverview {
        if request.limit == 0 {
            return self.overview.clone();
        }
        let is_selected = |it: &pb::OverviewRow| {
            (request.scope.is_empty() || (request.scope == "group") == (it.kind == "group"))
                && it.name.contains(&request.search)
        };
        let (rows, matching) =
            first(&self.rows, is_selected, request.offset as usize, request.limit as usize);
        pb::ClusterOverview { rows, matching, ..self.overview.clone() }
    }
}

/// A page of the selected rows, and the number of all selected rows.
fn first(
    rows: &[Arc<pb::OverviewRow>],
    is_selected: impl Fn(&pb::OverviewRow) -> bool,
    offset: usize,
    limit: usize,
) -> (Vec<pb::OverviewRow>, u64) {
    let selected = rows.iter().map(|it| &**it).filter(|it| is_selected(it));
    (selected.clone().skip(offset).take(limit).cloned().collect(), selected.count() as u64)
}

/// Without the values that differ at every heartbeat, so that an idle cluster sends no messages.
fn steady(node: pb::Node) -> pb::Node {
    pb::Node { last_ack_ms: None, clock_ahead_ms: None, ..node }
}

/// The cluster's health, and the sentence about it.
fn verdict(overview: &pb::ClusterOverview, changing: u64) -> (&'static str, String) {
    let counted = |count: u64, one: &str, many: &str| match count {
        0 => None,
        1 => Some(format!("1 {one}")),
        _ => Some(format!("{count} {many}")),
    };
    let unreachable = overview.managers.iter().filter(|it| it.status != "Reachable").count() as u64;
    let (one, many) = if overview.objects == 0 { ("group", "groups") } else { ("object", "objects") };
    let problems = [
        counted(
            overview.attention_count,
            &format!("{one} needs attention"),
            &format!("{many} need attention"),
        ),
        counted(unreachable, "manager is unreachable", "managers are unreachable"),
    ];
    let problems = problems.into_iter().flatten().collect::<Vec<_>>().join(" and ");
    let (health, state) =
        match counted(changing, &format!("{one} is changing"), &format!("{many} are changing")) {
            _ if !problems.is_empty() => (ATTENTION, problems),
            Some(changing) => (CHANGING, changing),
            None if overview.groups + overview.objects == 0 => {
                (HEALTHY, "The cluster has no groups yet".to_owned())
            }
            None => (HEALTHY, "Everything is healthy".to_owned()),
        };
    match (overview.ready, overview.desired) {
        (_, 0) => (health, format!("{state}.")),
        (ready, desired) => (health, format!("{state}; {ready} of {desired} members ready.")),
    }
}
