//! The summary of one group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use api::proto as pb;
use model::status::{SlotState, SlotStatus, slots};
use model::{GroupState, InstanceId};

use super::routes::RouteReport;
use super::row;
use super::shared::Members;
use crate::service::Service;
use crate::service::group::instance_in;
use crate::service::rollout::rollout;

const MAX_STRAYS: usize = 20;

#[derive(Default)]
pub(super) struct MembersBuilder {
    last: Option<Arc<Members>>,
    /// Finding a zone parses the instance's properties, and an instance stays in its zone.
    zones: HashMap<InstanceId, Arc<str>>,
}

impl MembersBuilder {
    pub(super) fn build(
        &mut self,
        service: &Service,
        group: &Arc<GroupState>,
        owner: String,
        route: Option<RouteReport>,
        samples: Vec<pb::GroupSample>,
    ) -> Arc<Members> {
        let assessment = service.assessment(group);
        let is_current = |it: &Arc<Members>| {
            Arc::ptr_eq(&it.group, group)
                && it.assessment.as_ref().map(Arc::as_ptr) == assessment.as_ref().map(Arc::as_ptr)
                && it.samples == samples
                && it.route == route
        };
        if let Some(last) = self.last.clone().filter(is_current) {
            return last;
        }
        let mut known = std::mem::take(&mut self.zones);
        let mut zone_of = |slot: &SlotStatus| {
            let id = slot.instance.as_ref()?;
            let listed = || Some(Arc::from(service.location(group, assessment.as_ref()?, slot)?.zone));
            let zone = known.remove(id).or_else(listed)?;
            self.zones.insert(id.clone(), zone.clone());
            Some(zone)
        };
        let all =
            slots(group, assessment.as_ref().map(|it| (&it.observed, &it.plan)), None, usize::MAX).slots;
        let with_zone = |it: SlotStatus| {
            let zone = zone_of(&it).unwrap_or_default();
            (it, zone)
        };
        let (mut slots, ready): (Vec<_>, Vec<_>) =
            all.into_iter().map(with_zone).partition(|(it, _)| it.state != SlotState::Ready);
        slots.extend(ready);
        let mut counts = BTreeMap::new();
        slots.iter().for_each(|(it, zone)| *counts.entry((it.state, it.template, &**zone)).or_insert(0) += 1);
        let counts = counts
            .into_iter()
            .map(|((state, revision, zone), count)| pb::MemberCount {
                state: state.as_str().to_owned(),
                revision: revision.0,
                zone: zone.to_owned(),
                count,
            })
            .collect();
        let members = Members { group: group.clone(), assessment, slots, counts, owner, route, samples };
        self.last.insert(Arc::new(members)).clone()
    }
}

impl Members {
    pub(super) fn view(&self, service: &Service, request: &pb::GroupOverviewRequest) -> pb::GroupOverview {
        let selected = self.slots.iter().filter(|(it, zone)| {
            (request.state.is_empty() || it.state.as_str() == request.state)
                && request.revision.is_none_or(|revision| it.template.0 == revision)
                && (request.zone.is_empty() || **zone == request.zone)
                && (request.slot.is_empty() || it.slot.to_string() == request.slot)
        });
        let page = selected.clone().skip(request.offset as usize).take(request.limit as usize);
        let page: Vec<SlotStatus> = page.map(|(it, _)| it.clone()).collect();
        let mut group = service.group_with(&self.group, self.assessment.as_deref(), &page);
        group.more_strays += group.strays.len().saturating_sub(MAX_STRAYS) as u64;
        for list in [&mut group.strays, &mut group.own_strays, &mut group.preserved] {
            list.truncate(MAX_STRAYS);
        }
        let instances = page.iter().filter_map(|it| instance_in(&self.group, it));
        let own = row::of_group(&group);
        let row = self.route.as_ref().and_then(|it| it.applied_to(&own)).unwrap_or(own);
        pb::GroupOverview {
            matching: selected.count() as u64,
            counts: self.counts.clone(),
            samples: self.samples.clone(),
            protected: instances
                .filter(|it| self.group.care.mark(it).protected)
                .map(|it| it.id.to_string())
                .collect(),
            health: row.health.clone(),
            row: Some(row),
            owner: self.owner.clone(),
            rollout: Some(rollout(&self.group, group.clone(), service.clock.now())),
            group: Some(group),
        }
    }
}
