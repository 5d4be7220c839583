//! The summary of one object of the kind `cluster`.

use api::last_backup::{LastBackup, location};
use api::{Error, proto as pb};
use model::boot::BootEnd;
use model::objects::cluster::{Cluster, NodePool, Orchestrator, PoolSize};
use model::state::ObjectState;
use model::status::{SlotState, SlotStatus, slots};
use model::{GroupState, State};

use crate::service::group::instance_in;
use crate::service::{Service, queue};

const MAX_UNREADY: usize = 10;

pub(super) async fn describe(
    service: &Service,
    state: &State,
    object: &ObjectState,
) -> Result<pb::ClusterObjectOverview, Error> {
    let spec = object.spec.read(Cluster::read);
    let members: usize =
        spec.groups.iter().filter_map(|it| state.group(it)).map(|it| it.desired().max(it.roster.len())).sum();
    queue::take_turn_for(members).await?;
    let (orchestrator, version) = match &spec.orchestrator {
        Orchestrator::Kubernetes { version, .. } => ("Kubernetes", version.clone()),
        Orchestrator::Swarm { version, .. } => ("Swarm", version.clone().unwrap_or_default()),
    };
    // The stored spec may have its pools in another order than the file had, so a worker pool's group is found by its name.
    let group_of = |pool: &NodePool| {
        let name = format!("{}-{}", object.spec.key.name, pool.name);
        state.group(spec.groups.iter().find(|it| pool.is_control_plane() || it.as_str() == name)?)
    };
    let pools = spec.pools().filter_map(|it| Some(pool(service, state, it, group_of(it)?))).collect();
    Ok(pb::ClusterObjectOverview {
        orchestrator: orchestrator.to_owned(),
        version,
        provider: spec.provider.plugin.to_string(),
        location: spec.provider.location.clone().unwrap_or_default(),
        pools,
        observed: spec.is_observed(),
        backup_location: spec.backups.as_ref().map(location).unwrap_or_default(),
        backup_interval_ms: spec.backups.as_ref().map_or(0, |it| it.interval.0),
        last_backup: LastBackup::of(state).filter(|it| !it.is_missing()).map(|it| pb::VerifiedBackup {
            location: it.place(),
            name: it.name,
            at_ms: it.at_ms,
            bytes: it.bytes,
        }),
    })
}

fn pool(service: &Service, state: &State, spec: &NodePool, group: &GroupState) -> pb::PoolOverview {
    let assessment = service.assessment(group);
    let mut unready =
        slots(group, assessment.as_ref().map(|it| (&it.observed, &it.plan)), None, usize::MAX).slots;
    unready.retain(|it| it.state != SlotState::Ready);
    let has_failed_boot = |slot: &SlotStatus| {
        let boot = instance_in(group, slot).and_then(|it| state.boot_of(group, it));
        boot.is_some_and(|(_, it)| matches!(it.end, Some(BootEnd::Failed { .. })))
    };
    unready.sort_by_cached_key(|it| {
        !matches!(it.state, SlotState::Failed | SlotState::Unhealthy) && !has_failed_boot(it)
    });
    let shown = &unready[..unready.len().min(MAX_UNREADY)];
    let failed = shown.iter().filter(|it| has_failed_boot(it)).filter_map(|it| it.instance.as_ref());
    let (min, max) = match spec.size {
        PoolSize::Fixed(_) => (None, None),
        PoolSize::Autoscaled { min, max } => (Some(min), Some(max)),
    };
    pb::PoolOverview {
        name: spec.name.clone(),
        group: group.spec.id.to_string(),
        machine_type: Vec::from_iter(spec.types()).join(", "),
        min,
        max,
        unready: service.group_with(group, assessment.as_deref(), shown).slots,
        failed_boots: failed.map(ToString::to_string).collect(),
        unready_count: unready.len() as u64,
    }
}
