//! One host: its connection, and what it last reported.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use crate::declaration::DeclaredHost;
use crate::failure::HostFailure;
use crate::record::HostRecord;
use crate::session::{Connector, Session};

const RECONNECT_INTERVAL: Duration = Duration::from_secs(2);
/// Frequent refused logins get a client banned.
const REFUSED_INTERVAL: Duration = Duration::from_secs(60);
/// A longer gap between two requests means that this manager did not lead, and so did not watch the host.
const MAX_GAP: Duration = Duration::from_secs(120);
const MAX_MESSAGE: usize = 300;

/// The output of `report` in `host.sh`.
#[derive(Default)]
pub(crate) struct HostReport {
    pub(crate) record: HostRecord,
    /// Why a free host cannot be claimed.
    pub(crate) obstacle: Option<String>,
    pub(crate) boot_exit_code: Option<i64>,
    pub(crate) is_restarting: bool,
    pub(crate) is_reset: bool,
    pub(crate) reset_error: Option<String>,
    /// By the names of their hosts.
    pub(crate) copies: BTreeMap<String, HostRecord>,
}

pub(crate) struct Host {
    pub(crate) declared: DeclaredHost,
    pub(crate) report: HostReport,
    /// Why `report` is out of date.
    pub(crate) failure: Option<HostFailure>,
    /// The first and the latest request of the current outage.
    outage: Option<(Instant, Instant)>,
    connector: Arc<Connector>,
    session: Option<Session>,
    logins: Option<mpsc::Receiver<Result<Session, HostFailure>>>,
}

impl Host {
    pub(crate) fn new(declared: DeclaredHost, connector: Arc<Connector>) -> Self {
        let report = HostReport::default();
        Self { declared, report, failure: None, outage: None, connector, session: None, logins: None }
    }

    pub(crate) fn answers(&self) -> bool {
        self.failure.is_none()
    }

    pub(crate) fn is_free(&self) -> bool {
        self.answers() && self.report.record.claim.is_none() && self.report.obstacle.is_none()
    }

    /// How long the host has been unreachable.
    pub(crate) fn outage(&self) -> Option<Duration> {
        self.outage.map(|(first, latest)| latest - first)
    }

    /// What an operator should know, as `WHAT; REMEDY`.
    pub(crate) fn problem(&self) -> Option<String> {
        let reset = || {
            let error = self.report.reset_error.as_ref()?;
            Some(format!("its reset failed ({error}); fix the cause, and the reset continues"))
        };
        let problem = self.failure.as_ref().map(ToString::to_string).or_else(|| self.report.obstacle.clone());
        Some(format!("host `{}`: {}", self.declared.name, problem.or_else(reset)?))
    }

    /// Only a host without a known failure is waited for. The others connect in the background, and delay no call.
    async fn connect(&mut self) -> Result<Session, HostFailure> {
        let logins = self.logins.get_or_insert_with(|| log_in(&self.connector, &self.declared));
        let result = match &self.failure {
            None => logins.recv().await.unwrap_or(Err(HostFailure::TimedOut)),
            Some(failure) => logins.try_recv().unwrap_or_else(|_| Err(failure.clone())),
        };
        result.inspect(|_| self.logins = None)
    }

    /// Calls a function of `host.sh`, and returns its output.
    pub(crate) async fn call(&mut self, words: &[&str]) -> Result<String, HostFailure> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.connect().await?,
        };
        let reply = session.call(words).await;
        let reply = reply.inspect_err(|_| self.logins = Some(log_in(&self.connector, &self.declared)))?;
        self.session = Some(session);
        if reply.is_success { Ok(reply.text) } else { Err(HostFailure::Command(message(&reply.text))) }
    }

    /// Calls a function that prints a report, and stores the report or the failure.
    pub(crate) async fn update(&mut self, words: &[&str]) {
        let failure = match self.call(words).await.and_then(|it| parse(&self.declared.name, &it)) {
            Ok(report) => {
                (self.report, self.failure, self.outage) = (report, None, None);
                return;
            }
            Err(failure) => failure,
        };
        if self.answers() {
            tracing::warn!(host = %self.declared.name, error = %failure, "cannot use the host");
        }
        let now = Instant::now();
        let first = self.outage.filter(|(_, latest)| now - *latest < MAX_GAP).map_or(now, |(first, _)| first);
        self.outage = failure.is_outage().then_some((first, now));
        self.failure = Some(failure);
    }

    /// Replaces the host's record, unless that no longer has the version `expected`. Returns whether that is known to have happened.
    pub(crate) async fn swap(
        &mut self,
        expected: u64,
        record: &HostRecord,
        [boot, reset]: [&str; 2],
    ) -> bool {
        self.update(&["swap", &expected.to_string(), &record.to_line(), boot, reset]).await;
        self.answers() && self.report.record == *record
    }

    /// Stores those of the records that are newer than the host's copies.
    pub(crate) async fn store_copies(&mut self, records: &[HostRecord]) {
        let mut lines = vec!["store_copies".to_owned()];
        for record in records {
            if self.report.copies.get(&record.host).map_or(0, |it| it.version) < record.version {
                lines.push(record.to_line());
            }
        }
        if self.answers() && lines.len() > 1 {
            let words: Vec<&str> = lines.iter().map(String::as_str).collect();
            self.update(&words).await;
        }
    }
}

/// Logs in until that succeeds. The attempts pause while their results are not read.
fn log_in(connector: &Arc<Connector>, host: &DeclaredHost) -> mpsc::Receiver<Result<Session, HostFailure>> {
    let (connector, host, (results, receiver)) = (Arc::clone(connector), host.clone(), mpsc::channel(1));
    tokio::spawn(async move {
        while let Ok(place) = results.reserve().await {
            let result = connector.open(&host).await;
            let is_outage = result.as_ref().err().map(HostFailure::is_outage);
            place.send(result);
            let Some(is_outage) = is_outage else { return };
            tokio::time::sleep(if is_outage { RECONNECT_INTERVAL } else { REFUSED_INTERVAL }).await;
        }
    });
    receiver
}

pub(crate) fn message(text: &str) -> String {
    kit::escape::line(&kit::process::tail(text.as_bytes(), MAX_MESSAGE))
}

fn parse(name: &str, text: &str) -> Result<HostReport, HostFailure> {
    let mut report = HostReport::default();
    let damaged = || {
        HostFailure::Command(
            "/var/lib/infrakit-ssh/record is damaged, so the plugin cannot read whether \
             the host is claimed"
                .to_owned(),
        )
    };
    for (key, value) in text.lines().filter_map(|it| it.split_once(' ')) {
        match key {
            "record" => report.record = HostRecord::from_line(value).ok_or_else(damaged)?,
            "copy" => report.copies.extend(HostRecord::from_line(value).map(|it| (it.host.clone(), it))),
            "obstacle" => report.obstacle = Some(message(value)),
            "boot-exit" => report.boot_exit_code = value.parse().ok(),
            "restarting" => report.is_restarting = true,
            "reset-exit" => report.is_reset = value == "0",
            "reset-error" => report.reset_error = Some(message(value)),
            _ => {}
        }
    }
    if report.record.claim.is_some() && report.record.host != name {
        return Err(HostFailure::Renamed(message(&report.record.host)));
    }
    name.clone_into(&mut report.record.host);
    Ok(report)
}
