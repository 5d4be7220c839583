//! A replicated service, and a writer that keeps storing numbered objects through the orchestrator's API.
//!
//! The writer runs on this machine, because the record of what was acknowledged has to outlive the cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use model::Description;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::failure::Failure;
use crate::lifecycle::growth;
use crate::provider::account::Account;
use crate::spec::file::ClusterFile;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Stopping or starting the runtime can take as long as systemd allows.
const WORKER_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WriteStatistics {
    pub writes: u64,
    /// Between two acknowledged writes.
    pub longest_pause_seconds: u64,
}

pub(crate) struct Workload<'a> {
    file: &'a ClusterFile,
    account: &'a Account,
    /// The machine that has last answered.
    machine: RefCell<Option<Description>>,
    turn: Cell<usize>,
    /// `None` until the writer starts.
    last_write: Cell<Option<Instant>>,
    statistics: Cell<WriteStatistics>,
    /// The writes that the cluster must have.
    pub(crate) acknowledged: RefCell<BTreeSet<u64>>,
}

impl<'a> Workload<'a> {
    pub(crate) fn new(file: &'a ClusterFile, account: &'a Account) -> Self {
        Self {
            file,
            account,
            machine: RefCell::default(),
            turn: Cell::default(),
            last_write: Cell::default(),
            statistics: Cell::default(),
            acknowledged: RefCell::default(),
        }
    }

    fn script(&self, command: &str) -> String {
        let is_kubernetes = self.file.cluster.is_kubernetes();
        [if is_kubernetes { include_str!("kubernetes.sh") } else { include_str!("swarm.sh") }, command]
            .concat()
    }

    /// The control-plane machine that has last answered, or else the next one.
    async fn machine(&self) -> Result<Description, Failure> {
        if let Some(known) = self.machine.borrow().clone() {
            return Ok(known);
        }
        let all = self.account.control_plane_in(&self.account.machines().await?);
        let turn = self.turn.replace(self.turn.get() + 1);
        let next = all.get(turn % all.len().max(1)).cloned();
        next.ok_or_else(|| Failure::new("the drill's cluster has no control-plane machine"))
    }

    /// Runs a command on a control-plane machine. After a failure, the next call uses another one.
    pub(crate) async fn call(&self, command: &str) -> Result<String, Failure> {
        let machine = self.machine().await?;
        let remote = self.file.logins().remote(&machine, None)?;
        let result = timeout(CALL_TIMEOUT, remote.run(&self.script(command))).await;
        let result = result.unwrap_or_else(|_| Err(Failure::new(format!("{} does not answer", machine.id))));
        self.machine.replace(result.is_ok().then_some(machine));
        result
    }

    pub(crate) async fn test_network(&self) -> Result<String, Failure> {
        growth::test_network(self.file, &self.file.logins().remote(&self.machine().await?, None)?).await
    }

    /// Runs a command on a worker, through a control-plane machine.
    pub(crate) async fn call_on(&self, worker: &Description, command: &str) -> Result<String, Failure> {
        let jump = self.machine().await?;
        let remote = self.file.logins().remote(worker, Some(&jump))?;
        let result = timeout(WORKER_TIMEOUT, remote.run(&self.script(command))).await;
        result.unwrap_or_else(|_| Err(Failure::new(format!("{} does not answer", worker.id))))
    }

    pub(crate) fn start_writing(&self) {
        self.last_write.set(Some(Instant::now()));
    }

    pub(crate) async fn keep_writing(&self) -> Infallible {
        let mut number = 0;
        loop {
            sleep(WRITE_INTERVAL).await;
            let Some(last) = self.last_write.get() else { continue };
            // A write without a reply may have succeeded, so its number is not used again.
            number += 1;
            if self.call(&format!("write {number}")).await.is_ok() {
                self.acknowledged.borrow_mut().insert(number);
                self.last_write.set(Some(Instant::now()));
                self.statistics.update(|it| WriteStatistics {
                    writes: it.writes + 1,
                    longest_pause_seconds: it.longest_pause_seconds.max(last.elapsed().as_secs()),
                });
            }
        }
    }

    /// Since the last call.
    pub(crate) fn take_statistics(&self) -> Option<WriteStatistics> {
        let pause = self.last_write.get()?.elapsed().as_secs();
        let taken = self.statistics.take();
        Some(WriteStatistics { longest_pause_seconds: taken.longest_pause_seconds.max(pause), ..taken })
    }

    /// Fails until the service runs and a write has succeeded after `since`. Returns how many acknowledged writes are missing.
    pub(crate) async fn lost_writes(&self, since: Instant) -> Result<usize, Failure> {
        // A follower may not have the very latest write yet, so this is read well before the listing.
        let expected = self.acknowledged.borrow().clone();
        self.call("has_replicas")
            .await
            .map_err(|it| Failure { what: "a replica of the test workload is missing".to_owned(), ..it })?;
        if self.last_write.get() <= Some(since) {
            return Err(Failure::new("no write has succeeded yet"));
        }
        let listing = self.call("written").await?;
        let found = listing.lines().filter_map(|it| it.split_once("infrakit-drill-")?.1.parse().ok());
        Ok(expected.difference(&found.collect()).count())
    }
}
