//! The plugin's interfaces. Calls take turns on the fleet, and those that wait together share one survey.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::operations::deadline;
use spi::{Call, Class, Error, Finding, InstanceSpec, Instances, LogChunk, Preflight};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use crate::claiming::{ClaimRequest, SshProperties};
use crate::declaration::DeclaredHost;
use crate::fleet::Fleet;
use crate::host::Host;
use crate::listing;
use crate::probe::{Probe, ProbeProgress};
use crate::session::Connector;

/// A plan must end within the deadline of its client, which then repeats it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// `infrakit doctor` waits four seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(3500);

pub(crate) struct SshInstances {
    declared: Vec<DeclaredHost>,
    fleet: Arc<Mutex<Fleet>>,
    abandon_after: Option<Duration>,
}

fn still_running(what: &str) -> Error {
    Error::unsure(format!("{what} {}", spi::STILL_RUNNING))
}

/// Waits for work that continues if the call ends first, because cancelling a request would close its session.
async fn detached<T: Send + 'static>(
    until: Instant,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Error> {
    let finished = timeout_at(until, tokio::spawn(work)).await;
    finished.map_err(|_| still_running("a request to the hosts"))?.map_err(Error::unsure)
}

impl SshInstances {
    pub(crate) fn new(
        declared: Vec<DeclaredHost>,
        connector: Connector,
        abandon_after: Option<Duration>,
    ) -> Self {
        let connector = Arc::new(connector);
        let hosts = declared.iter().map(|it| Host::new(it.clone(), Arc::clone(&connector))).collect();
        Self { declared, fleet: Arc::new(Mutex::new(Fleet::new(hosts))), abandon_after }
    }

    async fn surveyed(&self, until: Instant) -> Result<OwnedMutexGuard<Fleet>, Error> {
        let arrived = std::time::Instant::now();
        let turn = timeout_at(until, Arc::clone(&self.fleet).lock_owned()).await;
        let mut fleet = turn.map_err(|_| still_running("an earlier request to the hosts"))?;
        detached(until, async move {
            fleet.survey(arrived).await;
            fleet
        })
        .await
    }

    async fn with_quorum(&self, until: Instant) -> Result<OwnedMutexGuard<Fleet>, Error> {
        let fleet = self.surveyed(until).await?;
        fleet.require_quorum()?;
        Ok(fleet)
    }
}

#[async_trait]
impl Instances for SshInstances {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        SshProperties::read(properties)?.candidates(&self.declared, "").map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (request, until) = (ClaimRequest::new(spec, call, &self.declared)?, deadline(call));
        let mut fleet = self.with_quorum(until).await?;
        detached(until, async move { request.fulfil(&mut fleet).await }).await?
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        let (id, labels, until) = (id.clone(), labels.clone(), deadline(call));
        let mut fleet = self.with_quorum(until).await?;
        detached(until, async move { fleet.label(&id, labels).await }).await?
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        let (until, abandon_after) = (deadline(call), self.abandon_after);
        while Instant::now() < until {
            let (mut fleet, id) = (self.with_quorum(until).await?, id.clone());
            if detached(until, async move { fleet.release(&id, abandon_after).await }).await?? {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(still_running(&format!("the reset of `{id}`")))
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        let id = id.clone();
        let until = deadline(&Call::default());
        let surveyed = self.with_quorum(until).await;
        let mut fleet = surveyed.map_err(|it| Error::new(Class::Unavailable, it.message))?;
        detached(until, async move { fleet.restart(&id).await }).await?
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let fleet = self.surveyed(deadline(&Call::default())).await?;
        fleet.require_quorum_to_list()?;
        let mut all = listing::describe(&fleet, properties);
        all.retain(|it| kit::tags::has_all(&it.tags, wanted));
        Ok(all)
    }

    async fn logs(&self, id: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let until = deadline(&Call::default());
        let mut fleet = self.with_quorum(until).await?;
        let (at, _) = fleet.member(id)?;
        let encoded = detached(until, async move { fleet.hosts[at].call(&["print_log"]).await }).await?;
        let log = data_encoding::BASE64.decode(encoded.map_err(Error::internal)?.as_bytes());
        Ok(kit::instance_log::of_buffer(&log.map_err(Error::internal)?, cursor))
    }
}

#[async_trait]
impl Preflight for SshInstances {
    async fn check(&self, _: &str, spec: &InstanceSpec) -> Result<(), Error> {
        ClaimRequest::new(spec, &Call::default(), &self.declared).map(drop)
    }

    async fn probe(&self, _: &str, spec: &InstanceSpec, script: &str) -> Result<(), Error> {
        let probe = Probe::new(spec, script, &self.declared)?;
        let until = Instant::now() + PROBE_TIMEOUT;
        while Instant::now() < until {
            let mut fleet = self.surveyed(until).await?;
            // Without a quorum, the hosts of the group's members may be unknown.
            fleet.require_quorum().map_err(|it| Error::invalid(it.message))?;
            let probe = probe.clone();
            if detached(until, async move { probe.poll(&mut fleet).await }).await?? == ProbeProgress::Passed {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(still_running("the check that the hosts can install the new members' packages"))
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        let fleet = self.surveyed(Instant::now() + DIAGNOSIS_TIMEOUT).await?;
        let free = fleet.hosts.iter().filter(|it| it.is_free()).count();
        let mut findings = vec![Finding::good(format!("{free} of {} hosts are free", fleet.hosts.len()))];
        for problem in fleet.hosts.iter().filter_map(Host::problem) {
            let (what, remedy) = problem.rsplit_once("; ").unwrap_or((&problem, "check the host"));
            findings.push(Finding::bad(what, remedy));
        }
        Ok(findings)
    }
}
