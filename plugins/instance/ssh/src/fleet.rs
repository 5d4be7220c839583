//! All declared hosts, and the copies that they keep of each other's records. Hosts are identified by their index.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use spi::{Class, Error};
use types::tags::{self, Tags};
use types::{InstanceId, Millis};

use crate::failure::HostFailure;
use crate::host::Host;
use crate::record::{Claim, ClaimPhase, HostRecord};

/// How many hosts an error names. `infrakit doctor` shows the others.
const MAX_PROBLEMS: usize = 2;
/// Long enough for a second login after one that has timed out.
const SHORT_OUTAGE: Duration = Duration::from_secs(10);

pub(crate) struct Fleet {
    pub(crate) hosts: Vec<Host>,
    surveyed_at: Option<Instant>,
}

impl Fleet {
    pub(crate) fn new(hosts: Vec<Host>) -> Self {
        Self { hosts, surveyed_at: None }
    }

    /// Half of the hosts, rather than a majority, so that one of two hosts can replace the other.
    fn quorum(&self) -> usize {
        self.hosts.len().div_ceil(2)
    }

    /// Reads all hosts and continues unfinished work, unless that was begun after `since`.
    pub(crate) async fn survey(&mut self, since: Instant) {
        if self.surveyed_at.is_some_and(|it| it > since) {
            return;
        }
        self.surveyed_at = Some(Instant::now());
        join_all(self.hosts.iter_mut().map(|it| it.update(&["report"]))).await;
        for at in 0..self.hosts.len() {
            if let Some(record) = self.correction(at) {
                self.swap(at, &record).await;
            }
        }
        let records: Vec<_> =
            self.hosts.iter().filter(|it| it.answers()).map(|it| it.report.record.clone()).collect();
        join_all(self.hosts.iter_mut().map(|it| it.store_copies(&records))).await;
    }

    /// Fails if the hosts that answer may lack the copy of a claim.
    pub(crate) fn require_quorum(&self) -> Result<(), Error> {
        let (answering, all) = (self.hosts.iter().filter(|it| it.answers()).count(), self.hosts.len());
        if answering >= self.quorum() {
            return Ok(());
        }
        let problems = problems(self.hosts.iter().filter(|it| !it.answers()));
        Err(Error::unsure(format!(
            "only {answering} of {all} hosts answer over SSH, and the plugin needs at least half{problems}"
        )))
    }

    /// The same for a listing. It changes nothing, so its error can tell the caller whether to wait.
    pub(crate) fn require_quorum_to_list(&self) -> Result<(), Error> {
        let is_quorum =
            |counts: fn(&Host) -> bool| self.hosts.iter().filter(|it| counts(it)).count() >= self.quorum();
        let class = if is_quorum(|it| it.answers() || it.outage().is_some_and(|it| it < SHORT_OUTAGE)) {
            Class::Unsure
        } else if is_quorum(|it| !it.failure.as_ref().is_some_and(HostFailure::is_definite)) {
            Class::Internal
        } else {
            Class::InvalidSpec
        };
        self.require_quorum().map_err(|it| Error::new(class, it.message))
    }

    /// The record that a host should have instead of its own.
    fn correction(&self, at: usize) -> Option<HostRecord> {
        let report = &Some(&self.hosts[at]).filter(|it| it.answers())?.report;
        // One host alone must not be able to have another one reset.
        let is_abandoned = |claim: &Claim| {
            let copies = self.copies(at).filter_map(|it| it.claim.as_ref());
            copies.filter(|it| it.key == claim.key && it.phase == ClaimPhase::Abandoned).count()
                >= self.quorum()
        };
        let claim = match report.record.member() {
            _ if report.is_reset => None,
            Some(claim) if is_abandoned(claim) => Some(claim.in_phase(ClaimPhase::Abandoned)),
            // A claim was copied and not made, or the host was reinstalled. With a new version, that claim can no longer be made.
            _ if self.newest(at).any(|it| *it != report.record) => report.record.claim.clone(),
            _ => return None,
        };
        Some(self.next_record(at, claim))
    }

    fn copies(&self, at: usize) -> impl Iterator<Item = &HostRecord> {
        self.hosts.iter().filter_map(move |it| it.report.copies.get(&self.hosts[at].declared.name))
    }

    fn newest_version(&self, at: usize) -> u64 {
        self.copies(at).map(|it| it.version).fold(self.hosts[at].report.record.version, u64::max)
    }

    /// The records of a host with the highest version. They differ only if two processes have raced for the host.
    pub(crate) fn newest(&self, at: usize) -> impl Iterator<Item = &HostRecord> {
        let version = self.newest_version(at);
        std::iter::once(&self.hosts[at].report.record)
            .chain(self.copies(at))
            .filter(move |it| it.version == version)
    }

    /// A host's own record, or the newest copy while the host does not answer.
    pub(crate) fn record(&self, at: usize) -> &HostRecord {
        let own = &self.hosts[at].report.record;
        if self.hosts[at].answers() { own } else { self.newest(at).next().unwrap_or(own) }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (usize, &Claim)> {
        (0..self.hosts.len()).filter_map(|at| Some((at, self.record(at).member()?)))
    }

    pub(crate) fn member(&self, id: &InstanceId) -> Result<(usize, Claim), Error> {
        let found = self.members().find(|(at, claim)| claim.id(&self.hosts[*at].declared.name) == *id);
        found
            .map(|(at, it)| (at, it.clone()))
            .ok_or_else(|| Error::not_found(format!("no host has the member `{id}`")))
    }

    pub(crate) fn next_record(&self, at: usize, claim: Option<Claim>) -> HostRecord {
        let version = self.newest_version(at).saturating_add(1);
        HostRecord { host: self.hosts[at].declared.name.clone(), version, claim }
    }

    /// Copies a record to all hosts. Returns whether a quorum has it, and no host has a competing record.
    pub(crate) async fn announce(&mut self, at: usize, record: &HostRecord) -> bool {
        join_all(self.hosts.iter_mut().map(|it| it.store_copies(std::slice::from_ref(record)))).await;
        self.copies(at).filter(|it| *it == record).count() >= self.quorum()
            && self.newest(at).all(|it| it == record)
    }

    async fn swap(&mut self, at: usize, record: &HostRecord) -> bool {
        let host = &mut self.hosts[at];
        host.answers() && host.swap(host.report.record.version, record, ["", ""]).await
    }

    async fn change(&mut self, at: usize, claim: Claim) -> Result<(), Error> {
        let record = self.next_record(at, Some(claim));
        if !self.swap(at, &record).await {
            return Err(self.unsure(at));
        }
        // The next survey adds any missing copies.
        self.announce(at, &record).await;
        Ok(())
    }

    pub(crate) fn unsure(&self, at: usize) -> Error {
        let raced = || format!("another call is changing host `{}`", self.hosts[at].declared.name);
        Error::unsure(self.hosts[at].problem().unwrap_or_else(raced))
    }

    pub(crate) async fn label(&mut self, id: &InstanceId, labels: Tags) -> Result<(), Error> {
        if self.member(id).is_err() && labels.get(tags::ORIGIN).is_some_and(|it| it == tags::ADOPTED) {
            return self.adopt(id, labels).await;
        }
        let (at, mut claim) = self.member(id)?;
        claim.tags.extend(labels);
        self.change(at, claim).await
    }

    /// Claims a host that is a node already, for `infrakit cluster adopt`. Nothing boots, and a later reset makes the host leave its cluster.
    async fn adopt(&mut self, id: &InstanceId, tags: Tags) -> Result<(), Error> {
        let part = if tags.contains_key(tags::KUBERNETES_NODE) { "kubernetes" } else { "swarm" };
        let claim = Claim { key: tags::ADOPTED.to_owned(), phase: ClaimPhase::InUse, logical_id: None, tags };
        let at = self.hosts.iter().position(|it| claim.id(&it.declared.name) == *id);
        let at = at.ok_or_else(|| Error::not_found(format!("no host has the member `{id}`")))?;
        if self.record(at).claim.is_some() {
            return Err(Error::new(
                Class::Conflict,
                format!("host `{}` has another member", self.hosts[at].declared.name),
            ));
        }
        let record = self.next_record(at, Some(claim));
        let host = &mut self.hosts[at];
        let expected = host.report.record.version.to_string();
        host.update(&["adopt", &expected, &record.to_line(), part]).await;
        if !host.answers() || host.report.record != record {
            return Err(self.unsure(at));
        }
        self.announce(at, &record).await;
        Ok(())
    }

    /// Begins the restart of a member's host. The managers do not repeat a restart whose outcome is unknown, so the error is
    /// [`Class::Unsure`] only if the request was sent.
    pub(crate) async fn restart(&mut self, id: &InstanceId) -> Result<(), Error> {
        let (at, _) = self.member(id)?;
        let host = &mut self.hosts[at];
        if let Some(problem) = host.problem() {
            return Err(Error::new(Class::Unavailable, problem));
        }
        let version = host.report.record.version.to_string();
        host.call(&["restart", &version]).await.map(drop).map_err(|failure| {
            let class =
                if matches!(failure, HostFailure::Command(_)) { Class::Internal } else { Class::Unsure };
            Error::new(class, format!("host `{}`: {failure}", host.declared.name))
        })
    }

    /// Takes the next step of a member's destruction. Returns whether the member is gone.
    pub(crate) async fn release(
        &mut self,
        id: &InstanceId,
        abandon_after: Option<Duration>,
    ) -> Result<bool, Error> {
        let Ok((at, claim)) = self.member(id) else { return Ok(true) };
        if let Some((outage, limit)) = self.hosts[at].outage().zip(abandon_after) {
            let record = self.next_record(at, Some(claim.in_phase(ClaimPhase::Abandoned)));
            if outage >= limit && self.announce(at, &record).await {
                tracing::warn!(instance = %id, "the host is unreachable, so its member counts as destroyed; the host will be reset when it is reachable again");
                return Ok(true);
            }
            let limit = Millis(limit.as_millis() as u64);
            return Err(Error::unsure(format!(
                "{}. After {limit} without a connection, the host's member counts as destroyed (the option `abandon-after`)",
                self.unsure(at)
            )));
        }
        if claim.phase == ClaimPhase::InUse {
            self.change(at, claim.in_phase(ClaimPhase::Resetting)).await?;
        }
        self.hosts[at].problem().map_or(Ok(false), |it| Err(Error::unsure(it)))
    }
}

/// The first problems of these hosts, to be appended to a message.
pub(crate) fn problems<'a>(hosts: impl Iterator<Item = &'a Host>) -> String {
    hosts.filter_map(Host::problem).take(MAX_PROBLEMS).fold(String::new(), |all, it| all + ". On " + &it)
}
