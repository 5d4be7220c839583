//! Runs a list of phases, as k0sctl does. Every phase can be repeated, so a command continues wherever an earlier run was interrupted.

use futures_util::future::LocalBoxFuture;

use super::restore_steps::Restore;
use crate::access::home::{Record, StoredPhase};
use crate::console::Steps;
use crate::failure::Failure;
use crate::spec::file::ClusterFile;

/// What decides whether a phase is done. It gives no access to the provider or to a machine, so a dry run cannot act.
pub(crate) struct Progress<'a> {
    pub(crate) file: &'a ClusterFile,
    pub(crate) record: &'a Record,
    pub(crate) restore: Option<&'a Restore>,
    /// The cluster as its managers store it. Until they answer, this is `file`.
    pub(crate) applied: &'a ClusterFile,
    /// The cluster has replaced its seed since an earlier run handed the state over.
    pub(crate) has_replaced_seed: bool,
}

impl<'a> Progress<'a> {
    /// The progress before the first phase of this run.
    pub(crate) fn new(file: &'a ClusterFile, record: &'a Record, restore: Option<&'a Restore>) -> Self {
        Self { file, record, restore, applied: file, has_replaced_seed: false }
    }
}

#[derive(Debug)]
pub(crate) enum PhaseError {
    /// Everything stays, and the next run continues with this phase.
    Failed(Failure),
    /// The seed cannot boot, but another machine may. If the operation allows no further attempt, this counts as `Discard`.
    Retry(Failure),
    /// The seed must never form a cluster, so what this attempt has created is removed.
    Discard(Failure),
}

impl<E: Into<Failure>> From<E> for PhaseError {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

pub(crate) type PhaseResult = Result<(), PhaseError>;

type Action<O> = for<'a> fn(&'a mut O) -> LocalBoxFuture<'a, PhaseResult>;

pub(crate) struct Phase<O> {
    title: &'static str,
    act: Action<O>,
    is_done: fn(&Progress<'_>) -> bool,
    stored_before: Option<StoredPhase>,
    stored_after: Option<StoredPhase>,
    summary: Option<fn(&Progress<'_>) -> String>,
}

impl<O> Phase<O> {
    /// A phase that acts in every run.
    pub(crate) const fn new(title: &'static str, act: Action<O>) -> Self {
        Self { title, act, is_done: |_| false, stored_before: None, stored_after: None, summary: None }
    }

    /// Skips the phase if it has nothing to do.
    pub(crate) const fn done_if(self, is_done: fn(&Progress<'_>) -> bool) -> Self {
        Self { is_done, ..self }
    }

    /// The phase acts only after this has been stored.
    pub(crate) const fn stores_before(self, phase: StoredPhase) -> Self {
        Self { stored_before: Some(phase), ..self }
    }

    /// This is stored after the phase has succeeded.
    pub(crate) const fn stores_after(self, phase: StoredPhase) -> Self {
        Self { stored_after: Some(phase), ..self }
    }

    /// This is reported after the phase's success has been stored.
    pub(crate) const fn reports(self, summary: fn(&Progress<'_>) -> String) -> Self {
        Self { summary: Some(summary), ..self }
    }
}

/// What the phases work on.
pub(crate) trait Operation {
    fn progress(&self) -> Progress<'_>;
    fn steps(&mut self) -> &mut Steps;
    /// Writes the record durably.
    fn store(&mut self, phase: StoredPhase) -> Result<(), Failure>;
    /// Sets the current attempt aside, so that the phases begin again. Returns false if no further attempt is allowed.
    fn begin_next_attempt(&mut self) -> Result<bool, Failure>;
    /// Removes what the unfinished attempts have created.
    async fn discard(&mut self) -> Result<(), Failure>;
}

/// Runs the phases that are not done, in their order.
pub(crate) async fn run<O: Operation>(phases: &[Phase<O>], operation: &mut O) -> Result<(), Failure> {
    loop {
        match attempt(phases, operation).await {
            Ok(()) => return Ok(()),
            Err(PhaseError::Failed(failure)) => return Err(failure),
            Err(PhaseError::Retry(_)) if operation.begin_next_attempt()? => {}
            Err(PhaseError::Retry(failure) | PhaseError::Discard(failure)) => {
                operation.discard().await?;
                return Err(failure);
            }
        }
    }
}

async fn attempt<O: Operation>(phases: &[Phase<O>], operation: &mut O) -> PhaseResult {
    for phase in phases {
        if (phase.is_done)(&operation.progress()) {
            continue;
        }
        if let Some(stored) = phase.stored_before {
            operation.store(stored)?;
        }
        operation.steps().waits(phase.title, "");
        (phase.act)(operation).await?;
        if let Some(stored) = phase.stored_after {
            operation.store(stored)?;
        }
        if let Some(summary) = phase.summary {
            let summary = summary(&operation.progress());
            operation.steps().done(&summary);
        }
    }
    Ok(())
}

/// The titles of the phases that are not done.
pub(crate) fn pending<O>(phases: &[Phase<O>], progress: &Progress<'_>) -> Vec<&'static str> {
    phases.iter().filter(|phase| !(phase.is_done)(progress)).map(|phase| phase.title).collect()
}

/// The output of `--dry-run`: the plan, and the phases that a real run would go through.
pub(crate) fn dry_run<O>(phases: &[Phase<O>], progress: &Progress<'_>, plan: &str) -> String {
    format!("{}\n\nPhases:\n  {}", plan.trim_end(), pending(phases, progress).join("\n  "))
}

#[cfg(test)]
pub(crate) mod tests;
