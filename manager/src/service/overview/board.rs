//! The summary of the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::proto as pb;
use model::objects::cluster::is_cluster;
use model::objects::{Target, reference};
use model::{GroupId, GroupState, ObjectKey, State};

use super::graph::Graph;
use super::routes::RouteReport;
use super::row::{self, ATTENTION, CHANGING, HEALTHS, HEALTHY, UNKNOWN};
use super::shared::Board;
use crate::controllers::Assessment;
use crate::service::Service;

const MAX_LISTED: usize = 10;
const MAX_EVENTS: usize = 12;

/// Keeps each group's row until the group or its assessment changes.
#[derive(Default)]
pub(super) struct BoardBuilder {
    groups: BTreeMap<GroupId, CachedRow>,
    ignores_routes: bool,
}

struct CachedRow {
    group: Arc<GroupState>,
    assessment: Option<Arc<Assessment>>,
    row: Arc<pb::OverviewRow>,
    uses: BTreeSet<Target>,
}

impl BoardBuilder {
    /// Its rows have each group's own health.
    pub(super) fn without_routes() -> Self {
        Self { ignores_routes: true, ..Self::default() }
    }

    fn refresh_groups(&mut self, service: &Service, state: &State) {
        let mut count = 0;
        for (id, group) in state.groups.iter().filter(|(id, _)| !state.owners.contains_key(*id)) {
            count += 1;
            let assessment = service.assessments.of(id);
            let is_current = |it: &CachedRow| {
                Arc::ptr_eq(&it.group, group)
                    && it.assessment.as_ref().map(Arc::as_ptr) == assessment.as_ref().map(Arc::as_ptr)
            };
            if self.groups.get(id).is_some_and(is_current) {
                continue;
            }
            let same_spec = self.groups.remove(id).filter(|it| Arc::ptr_eq(&it.group.spec, &group.spec));
            let uses = same_spec.map_or_else(|| reference::targets_of(&group.spec.template), |it| it.uses);
            let row = Arc::new(row::of_group(&service.group_with(group, assessment.as_deref(), &[])));
            self.groups.insert(id.clone(), CachedRow { group: group.clone(), assessment, row, uses });
        }
        if self.groups.len() > count {
            self.groups.retain(|id, _| state.groups.contains_key(id) && !state.owners.contains_key(id));
        }
    }

    fn rows(&mut self, service: &Service, state: &State) -> (Vec<Arc<pb::OverviewRow>>, Graph) {
        self.refresh_groups(service, state);
        let groups = self.groups.iter().map(|(id, it)| (ObjectKey::group(id), &it.uses));
        let objects = state.objects.iter().map(|(key, it)| (key.clone(), &it.spec.relations.uses));
        let graph = Graph::new(&Vec::from_iter(groups.chain(objects)));
        let mut rows = Vec::from_iter(self.groups.values().map(|it| it.row.clone()));
        rows.extend(state.objects.values().map(|it| Arc::new(row::of_object(service.brief_object(it)))));
        for (at, row) in rows.iter_mut().enumerate().filter(|_| !self.ignores_routes) {
            let users = graph.users[at].iter().map(|it| graph.keys[*it].clone());
            let report =
                RouteReport::worst(&service.assessments, &service.world, state, &graph.keys[at], users);
            if let Some(worse) = report.and_then(|it| it.applied_to(row)) {
                *row = Arc::new(worse);
            }
        }
        (rows, graph)
    }

    pub(super) fn build(&mut self, service: &Service) -> Board {
        let published = service.replica.published();
        let state = &published.state;
        let (rows, mut graph) = self.rows(service, state);
        // A page may hold only some users of a shared resource.
        graph.users.iter_mut().for_each(|all| all.sort_by_key(|it| row::rank(&rows[*it].health)));
        let mut order = Vec::from_iter(0..rows.len());
        order.sort_by_cached_key(|it| row::rank(&rows[*it].health));
        let ordered = Vec::from_iter(order.iter().map(|it| &*rows[*it]));
        let clusters = state.objects.keys().filter(|it| is_cluster(it)).take(MAX_LISTED);
        let status = service.managers_at(&published, None);
        let is_rolling = |it: &pb::OverviewRow| {
            it.revision > 1 && ["Running", "Baking", "Paused", "RollingBack"].contains(&it.phase.as_str())
        };
        let (attention, attention_count) = first(&ordered, |it| it.health == ATTENTION);
        let (rollouts, rollout_count) = first(&ordered, is_rolling);
        let mut overview = pb::ClusterOverview {
            cluster: status.cluster,
            cluster_objects: clusters.map(|it| it.name.to_string()).collect(),
            groups: self.groups.len() as u64,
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
                .map(|it| crate::service::events::shown(state, it))
                .collect(),
            ..Default::default()
        };
        let count = |health: &str| rows.iter().filter(|it| it.health == health).count() as u64;
        let (health, summary) = verdict(&overview, count(CHANGING), count(UNKNOWN));
        (overview.health, overview.summary) = (health.to_owned(), summary);
        Board { overview, rows, order, graph }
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
                && (request.name.is_empty() || request.name.split_once('/') == Some((&*it.kind, &*it.name)))
        };
        let mut selected =
            Vec::from_iter(self.order.iter().copied().filter(|it| is_selected(&self.rows[*it])));
        let count =
            |health: &str| selected.iter().filter(|it| self.rows[**it].health == health).count() as u64;
        let health_counts = HEALTHS.into_iter().map(|it| (it.to_owned(), count(it))).collect();
        selected.retain(|it| request.health.is_empty() || self.rows[*it].health == request.health);
        if request.related {
            selected = self.graph.around(&selected);
        }
        let page = Vec::from_iter(
            selected.iter().copied().skip(request.offset as usize).take(request.limit as usize),
        );
        pb::ClusterOverview {
            rows: page.iter().map(|it| (*self.rows[*it]).clone()).collect(),
            matching: selected.len() as u64,
            relations: if request.related { self.graph.relations_between(&page) } else { Vec::new() },
            health_counts,
            ..self.overview.clone()
        }
    }
}

/// The first of the selected rows, and the number of all selected rows.
fn first(
    rows: &[&pb::OverviewRow],
    is_selected: impl Fn(&pb::OverviewRow) -> bool,
) -> (Vec<pb::OverviewRow>, u64) {
    let selected = rows.iter().copied().filter(|it| is_selected(it));
    (selected.clone().take(MAX_LISTED).cloned().collect(), selected.count() as u64)
}

/// Without the values that differ at every heartbeat, so that an idle cluster sends no messages.
fn steady(node: pb::Node) -> pb::Node {
    pb::Node { last_ack_ms: None, clock_ahead_ms: None, ..node }
}

/// The cluster's health, and the sentence about it.
fn verdict(overview: &pb::ClusterOverview, changing: u64, unknown: u64) -> (&'static str, String) {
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
            None if unknown > 0 => (
                CHANGING,
                format!("The health of {} is unknown", counted(unknown, one, many).unwrap_or_default()),
            ),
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
