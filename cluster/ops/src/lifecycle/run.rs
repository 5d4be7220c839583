//! The state that the phases of a creation, a restore or a recovery share.

use std::rc::Rc;
use std::time::{Duration, Instant};

use model::Description;
use model::boot::MAX_BLOCKED_MACHINES;

use super::handover::Seed;
use super::restore_steps::Restore;
use super::runner::{self, Operation, Phase, Progress};
use super::{growth, seed};
use crate::access::home::{self, Record, StoredPhase};
use crate::console::{self, Steps};
use crate::control_plane::old_machines::OldMachine;
use crate::exit;
use crate::failure::Failure;
use crate::login::session::{self, Session};
use crate::provider::account::{Account, Asset, summary};
use crate::provider::teardown;
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;

const SUMMARY_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Run {
    pub(crate) file: Rc<ClusterFile>,
    pub(crate) account: Account,
    pub(crate) record: Record,
    pub(crate) timeout: Duration,
    pub(crate) until: Instant,
    pub(crate) steps: Steps,
    /// The checked objects for the temporary manager. `None` if an earlier run has created the seed.
    pub(crate) declared: Option<Declared>,
    pub(crate) restore: Option<Restore>,
    pub(crate) recovery: Option<Recovery>,
    /// The connection to the seed, from the start of its boot until its end.
    pub(crate) seed: Option<Seed>,
    /// See [`Progress::has_replaced_seed`].
    pub(crate) has_replaced_seed: bool,
    pub(crate) session: Option<Session>,
    /// The cluster's machines at the time of the login.
    pub(crate) machines: Vec<Asset>,
    /// The cluster as its managers store it.
    pub(crate) applied: Option<ClusterFile>,
    /// The commands with which the operator can use the cluster, as indented lines.
    pub(crate) commands: String,
}

/// What a recovery starts from.
pub(crate) struct Recovery {
    /// The machine whose data is kept.
    pub(crate) survivor: Description,
    /// The other control-plane machines.
    pub(crate) others: Vec<OldMachine>,
    pub(crate) allows_data_loss: bool,
}

impl Recovery {
    /// See [`OldMachine::fate`].
    pub(crate) fn consent(&self) -> &[OldMachine] {
        if self.allows_data_loss { &self.others } else { &[] }
    }
}

/// A value that the command, or an earlier phase of the same list, has stored in [`Run`].
#[track_caller]
pub(crate) fn provided<T>(value: Option<T>) -> T {
    value.expect("the command or an earlier phase provides this value")
}

impl Operation for Run {
    fn progress(&self) -> Progress<'_> {
        Progress {
            applied: self.applied.as_ref().unwrap_or(&*self.file),
            has_replaced_seed: self.has_replaced_seed,
            ..Progress::new(&self.file, &self.record, self.restore.as_ref())
        }
    }

    fn steps(&mut self) -> &mut Steps {
        &mut self.steps
    }

    fn store(&mut self, phase: StoredPhase) -> Result<(), Failure> {
        self.record.enter(&self.file.name, phase)
    }

    /// Two attempts share no resource.
    fn begin_next_attempt(&mut self) -> Result<bool, Failure> {
        if self.declared.is_none()
            || self.restore.is_some()
            || self.record.abandoned.len() >= MAX_BLOCKED_MACHINES
        {
            return Ok(false);
        }
        self.steps
            .done("a download site blocks the first machine's address; starting again with another machine");
        let mut abandoned = std::mem::take(&mut self.record.abandoned);
        abandoned.push(self.record.id.clone());
        self.record = Record { abandoned, ..Record::default() };
        self.store(StoredPhase::Absent)?;
        home::remove_directory(&seed::data_directory(&self.file.name)?)?;
        Ok(true)
    }

    async fn discard(&mut self) -> Result<(), Failure> {
        // The network and the surviving workers are not a restore's own.
        if self.record.restores.is_some() {
            self.store(StoredPhase::Fencing)?;
            let is_seed = |asset: &Asset| {
                asset.name() == self.file.control_plane() && asset.instance.id.as_str() == self.record.seed
            };
            return teardown::destroy(&self.account, is_seed, self.until, &mut self.steps).await.map(drop);
        }
        self.store(StoredPhase::Discarding)?;
        let is_own = |asset: &Asset| {
            (asset.owner() == self.record.id || self.record.has_abandoned(asset.owner())) && !asset.holds_data
        };
        teardown::destroy(&self.account, is_own, self.until, &mut self.steps).await?;
        session::forget(&self.file.name, &mut self.record)
    }
}

impl Run {
    /// Begins to show progress, so call it after the last prompt.
    pub(crate) fn new(file: ClusterFile, account: Account, record: Record, timeout: Duration) -> Self {
        Self {
            file: Rc::new(file),
            account,
            record,
            timeout,
            until: Instant::now() + timeout,
            steps: console::steps(),
            declared: None,
            restore: None,
            recovery: None,
            seed: None,
            has_replaced_seed: false,
            session: None,
            machines: Vec::new(),
            applied: None,
            commands: String::new(),
        }
    }

    /// Runs the phases of a creation or a restore, and returns the closing message. A failure says how to continue.
    pub(crate) async fn build(mut self, phases: &[Phase<Self>]) -> Result<String, Failure> {
        let result = tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => None,
            result = runner::run(phases, &mut self) => Some(result),
        };
        match result {
            Some(Ok(())) => {}
            // The cluster is complete, so nothing remains to continue.
            Some(Err(failure)) if failure.remedy == growth::STRANDED_REMEDY => return Err(failure),
            Some(Err(failure)) => return Err(self.explain(failure).await),
            None => {
                return Err(Failure::new("interrupted").remedy(self.next_steps()).exit(exit::INTERRUPTED));
            }
        }
        if let Some(restore) = &self.restore {
            self.steps.done(&format!("restored {}", restore.backup.name));
        }
        Ok(format!(
            "cluster `{}` is ready, and no longer needs this machine; try:\n{}",
            self.file.name, self.commands
        ))
    }

    fn next_steps(&self) -> String {
        if self.restore.as_ref().is_some_and(|it| !it.old.is_empty()) && self.record.destroys.is_none() {
            return format!(
                "the old control plane is untouched; run this command again to continue, or give the restore up with `infrakit cluster \
                 login {}`, and delete its new machine, if any, at the provider",
                self.file.argument()
            );
        }
        if self.restore.is_some() && self.record.restores.is_none() {
            return format!(
                "the data is restored; `infrakit cluster create {}` waits for the remaining machines",
                self.file.argument()
            );
        }
        format!(
            "run this command again to continue, or remove everything with `infrakit cluster delete {}`",
            self.file.argument()
        )
    }

    /// Adds what exists, and how to continue.
    async fn explain(&self, failure: Failure) -> Failure {
        if self.record.phase == StoredPhase::Absent && self.record.abandoned.is_empty() {
            return failure;
        }
        let exists = match tokio::time::timeout(SUMMARY_TIMEOUT, self.account.list()).await {
            Ok(Ok(assets)) => format!("the cluster has {}", summary(&assets)),
            _ => "the cluster may have machines and other resources".to_owned(),
        };
        let cause = format!("{}\n{exists}", failure.cause);
        let remedy =
            format!("{}\n{}", failure.remedy.trim_end_matches("; nothing was changed"), self.next_steps());
        failure.cause(cause.trim()).remedy(remedy.trim())
    }
}
