//! Describes claimed hosts as instances.

use std::time::Duration;

use spi::Location;
use types::{Description, InstanceState, Opaque, RunStatus, tags};

use crate::fleet::Fleet;
use crate::host::Host;
use crate::record::{Claim, ClaimPhase};

/// A spare host counts during an outage this short, because a rollout that has begun to replace in place keeps doing so.
const SPARE_OUTAGE: Duration = Duration::from_secs(60);

pub(crate) fn describe(fleet: &Fleet, with_properties: bool) -> Vec<Description> {
    let members: Vec<_> = fleet.members().collect();
    let spares: Vec<_> = (0..fleet.hosts.len()).filter(|at| is_spare(fleet, &members, *at)).collect();
    let describe = |(at, claim): (usize, &Claim)| {
        let (host, mut tags) = (&fleet.hosts[at].declared, claim.tags.clone());
        if spares.iter().all(|it| fleet.hosts[*it].declared.pool != host.pool) {
            tags.entry(tags::EXCLUSIVE.to_owned()).or_insert_with(|| "true".to_owned());
        }
        tags.insert(tags::KEEPS_VOLUMES.to_owned(), "true".to_owned());
        let mut properties = serde_json::json!({"Host": host.name, "Pool": host.pool});
        Location::new(host.private_address.iter().chain([&host.address]), &host.zone).add_to(&mut properties);
        Description {
            id: claim.id(&host.name),
            logical_id: claim.logical_id.as_deref().map(Into::into),
            tags,
            properties: with_properties.then(|| Opaque::from_json(properties.to_string())),
            state: Some(state(&fleet.hosts[at], claim)),
        }
    };
    members.into_iter().map(describe).collect()
}

/// Whether a host is free, or a host becomes free when the current replacement ends.
fn is_spare(fleet: &Fleet, members: &[(usize, &Claim)], at: usize) -> bool {
    let host = &fleet.hosts[at];
    let is_usable = host.problem().is_none() || host.outage().is_some_and(|it| it < SPARE_OUTAGE);
    let shares_slot = |claim: &Claim| {
        let slot = [tags::OWNER, tags::GROUP, tags::SLOT];
        claim.tags.contains_key(tags::SLOT)
            && members.iter().any(|(other, it)| *other != at && it.shares(claim, &slot))
    };
    match &fleet.record(at).claim {
        None => is_usable,
        Some(claim) if claim.phase == ClaimPhase::InUse => shares_slot(claim),
        Some(_) => host.problem().is_none(),
    }
}

fn state(host: &Host, claim: &Claim) -> InstanceState {
    let (status, exit_code, message) = match host.report.boot_exit_code {
        _ if !host.answers() => (RunStatus::Unknown, None, ""),
        _ if claim.phase != ClaimPhase::InUse => (RunStatus::Stopped, None, "its host is being reset"),
        _ if host.report.is_restarting => (RunStatus::Unknown, None, "its host is restarting"),
        None | Some(0) => (RunStatus::Running, None, ""),
        code => (RunStatus::Failed, code, "its boot script failed; see `infrakit logs`"),
    };
    let message = host.problem().unwrap_or_else(|| message.to_owned());
    InstanceState { status, ended: false, exit_code, since: None, message }
}
