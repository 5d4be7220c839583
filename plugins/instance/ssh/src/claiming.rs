//! Chooses a free host and claims it, at most once for each token.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::time::Instant;

use schemars::JsonSchema;
use serde::Deserialize;
use spi::{Call, Error, InstanceSpec, Shortage};
use types::problem::excerpt;
use types::{InstanceId, Opaque, tags};

use crate::declaration::DeclaredHost;
use crate::fleet::{Fleet, problems};
use crate::record::{Claim, ClaimPhase, HostRecord};
use crate::session::quoted;

/// An attempt fails if another process races for the host, or if the host fails at that moment.
const MAX_ATTEMPTS: usize = 4;
/// Every report of a host includes the tags of all members.
const MAX_TAG_BYTES: usize = 16 << 10;

/// Which hosts a group takes, and how they are cleaned afterwards.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SshProperties {
    /// Uses only hosts that have this `pool` in the hosts file. By default, uses only hosts without a `pool`.
    pool: String,
    /// Shell commands that undo your own boot script. They run as root with `sh -e` before the built-in reset, until they succeed.
    reset: Vec<String>,
    /// Upgrades the host's packages with apt, and reboots it, before the boot script runs.
    patch: bool,
}

impl SshProperties {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        spi::properties::read_opaque::<Option<Self>>("ssh", properties).map(Option::unwrap_or_default)
    }

    /// The hosts that a member may take.
    pub(crate) fn candidates(&self, hosts: &[DeclaredHost], logical_id: &str) -> Result<Vec<usize>, Error> {
        let pool = excerpt(&self.pool);
        let mut found: Vec<usize> = (0..hosts.len()).filter(|at| hosts[*at].pool == self.pool).collect();
        if found.is_empty() {
            return Err(Error::invalid(format!(
                "no host has the pool `{pool}`; set Pool to a pool in the hosts file"
            )));
        }
        if logical_id.parse::<IpAddr>().is_ok() || hosts.iter().any(|it| it.is_called(logical_id)) {
            found.retain(|at| hosts[*at].is_called(logical_id));
        }
        if found.is_empty() {
            return Err(Error::invalid(format!(
                "the logical ID `{logical_id}` is not a host of the group's pool; correct the logical ID, Pool or the hosts file"
            )));
        }
        Ok(found)
    }
}

/// A checked request for a host.
pub(crate) struct ClaimRequest {
    claim: Claim,
    candidates: Vec<usize>,
    boot: String,
    reset: String,
}

impl ClaimRequest {
    pub(crate) fn new(spec: &InstanceSpec, call: &Call, hosts: &[DeclaredHost]) -> Result<Self, Error> {
        let properties = SshProperties::read(&spec.properties)?;
        let (boot, reset) = (kit::boot::user_data(&spec.init), properties.reset.join("\n"));
        if !kit::boot::format(&boot).is_script() {
            return Err(Error::invalid(kit::boot::NotAScript.to_string()));
        }
        if boot.contains('\0') || reset.contains('\0') {
            return Err(Error::invalid("the boot script or Reset has a NUL character; remove it"));
        }
        if !spec.attachments.is_empty() {
            return Err(Error::invalid(
                "this plugin supports no attachments; remove the flavor's Attachments",
            ));
        }
        if serde_json::to_string(&spec.tags).map_err(Error::internal)?.len() > MAX_TAG_BYTES {
            return Err(Error::invalid("the tags have more than 16 KiB; shorten them"));
        }
        let claim = Claim {
            key: spec.name(call).as_str().trim_start_matches("instance-").to_owned(),
            phase: ClaimPhase::InUse,
            logical_id: spec.logical_id.as_ref().map(ToString::to_string),
            tags: spec.tags.clone(),
        };
        let candidates = properties.candidates(hosts, claim.logical_id.as_deref().unwrap_or_default())?;
        let boot = match properties.patch {
            true => format!("#!/bin/sh\nboot={}\n{}", quoted(&[boot]), include_str!("patch.sh")),
            false => boot,
        };
        Ok(Self { claim, candidates, boot, reset })
    }

    pub(crate) async fn fulfil(&self, fleet: &mut Fleet) -> Result<InstanceId, Error> {
        let mut error = Error::unsure("no host was tried");
        for attempt in 0..MAX_ATTEMPTS {
            if let Some(&at) = self.holders(fleet).first() {
                let host = &fleet.hosts[at];
                if host.answers() && self.is_in(&host.report.record) {
                    return Ok(self.claim.id(&host.declared.name));
                }
                return Err(fleet.unsure(at));
            }
            let at = self.choose(fleet, attempt)?;
            let expected = fleet.hosts[at].report.record.version;
            let record = fleet.next_record(at, Some(self.claim.clone()));
            // Announcing also reads the copies. Of two processes that announce one token for two hosts, at least one sees the other.
            if fleet.announce(at, &record).await
                && self.holders(fleet) == [at]
                && fleet.hosts[at].swap(expected, &record, [&self.boot, &self.reset]).await
            {
                return Ok(self.claim.id(&record.host));
            }
            error = fleet.unsure(at);
            fleet.survey(Instant::now()).await;
            fleet.require_quorum()?;
        }
        Err(error)
    }

    fn is_in(&self, record: &HostRecord) -> bool {
        record.member().is_some_and(|it| it.key == self.claim.key)
    }

    /// The hosts that have this claim, or may have it.
    fn holders(&self, fleet: &Fleet) -> Vec<usize> {
        let holds = |at: &usize| fleet.newest(*at).chain([fleet.record(*at)]).any(|it| self.is_in(it));
        (0..fleet.hosts.len()).filter(holds).collect()
    }

    /// A free host in the zone with the fewest other members of the group. The token decides a tie, so that a faulty host is not
    /// chosen every time.
    fn choose(&self, fleet: &Fleet, attempt: usize) -> Result<usize, Error> {
        let is_peer = |it: &Claim| {
            it.shares(&self.claim, &[tags::OWNER, tags::GROUP]) && !it.shares(&self.claim, &[tags::SLOT])
        };
        let zone = |at: usize| &fleet.hosts[at].declared.zone;
        let rank = |at: &usize| {
            let peers =
                fleet.members().filter(|(other, it)| zone(*other) == zone(*at) && is_peer(it)).count();
            (peers, BuildHasherDefault::<DefaultHasher>::default().hash_one((&self.claim.key, at, attempt)))
        };
        self.candidates.iter().copied().filter(|at| fleet.hosts[*at].is_free()).min_by_key(rank).ok_or_else(
            || {
                let problems = problems(self.candidates.iter().map(|at| &fleet.hosts[*at]));
                let reason = if problems.is_empty() { "; add one to the hosts file" } else { &problems };
                Error::exhausted(Shortage::Capacity, None, format!("no suitable host is free{reason}"))
            },
        )
    }
}
