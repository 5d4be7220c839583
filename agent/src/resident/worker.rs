//! Carries out the latest assignment, and says how far it is.

use std::convert::Infallible;
use std::path::Path;

use api::proto as pb;
use api::proto::agent_assignment::Mode;
use api::proto::component_update::Stage;
use spi::steps::{Step, digest};
use tokio::sync::watch;

use super::components::Components;
use super::machine::{Machine, parse_steps};
use super::script::Installer;
use super::system::System;
use crate::error::Error;

/// Steps that the agent could not apply.
#[derive(Clone, Default)]
struct Failure {
    digest: String,
    message: String,
    attempt: u64,
}

pub(super) struct Worker<'a> {
    state_dir: &'a Path,
    status: &'a watch::Sender<pb::AgentReport>,
    assignments: watch::Receiver<pb::AgentAssignment>,
    machine: Machine,
    components: Components,
    system: Option<System>,
    failure: Option<Failure>,
    /// The attempt whose downloads are complete.
    prepared: Option<u64>,
}

impl<'a> Worker<'a> {
    pub(super) fn open(
        state_dir: &'a Path,
        status: &'a watch::Sender<pb::AgentReport>,
        assignments: watch::Receiver<pb::AgentAssignment>,
    ) -> Result<Self, Error> {
        let worker = Self {
            state_dir,
            status,
            assignments,
            machine: Machine::open(state_dir)?,
            components: Components::open(state_dir)?,
            system: System::open(state_dir)?,
            failure: None,
            prepared: None,
        };
        worker.publish();
        Ok(worker)
    }

    pub(super) fn generation(&self) -> (u32, u64) {
        self.machine.generation()
    }

    pub(super) async fn run(mut self) -> Result<Infallible, Error> {
        if let Some(system) = &mut self.system {
            system.finish_reboot().await?;
            self.publish();
        }
        while self.assignments.changed().await.is_ok() {
            let assignment = self.assignments.borrow_and_update().clone();
            if let Err(error) = self.carry_out(&assignment).await {
                error.warn();
            }
            self.publish();
        }
        std::future::pending().await
    }

    fn publish(&self) {
        let Failure { digest, message, attempt } = self.failure.clone().unwrap_or_default();
        // A later assignment may already permit the installation.
        let prepared = self.prepared.filter(|_| !self.assignments.has_changed().unwrap_or(true));
        let prepared = prepared.map(|attempt| pb::ComponentUpdate {
            attempt,
            stage: Stage::Prepared.into(),
            failure: String::new(),
        });
        let report = pb::AgentReport {
            applied: self.machine.applied(),
            failed: digest,
            failure: message,
            attempt,
            components: self.components.digest(),
            update: self.components.update().or(prepared),
            system: self.system.as_ref().map(System::report),
            backup: self.status.borrow().backup.clone(),
            ..Default::default()
        };
        self.status.send_if_modified(|it| std::mem::replace(it, report.clone()) != report);
    }

    async fn carry_out(&mut self, assignment: &pb::AgentAssignment) -> Result<(), Error> {
        let environment = assignment.environment.clone().into_iter().collect();
        let installer = Installer { state_dir: self.state_dir, environment };
        if !assignment.steps.is_empty() {
            let steps = parse_steps(&assignment.steps)?;
            self.machine.set_generation((assignment.lineage, assignment.index));
            self.failure = self.machine.apply(&steps).await.err().map(|error| Failure {
                digest: digest(&steps),
                message: error.warn(),
                attempt: assignment.attempt,
            });
            self.components.observe(&steps)?;
            self.update(assignment, &steps, &installer).await?;
            self.publish();
        }
        let Some(system) = &mut self.system else { return Ok(()) };
        system.patch(assignment.patch, &installer).await?;
        system.reboot(assignment.reboot, &installer).await?;
        system.download(assignment.download, &installer).await;
        for script in &assignment.upkeep {
            let result = installer.run_upkeep(script).await;
            result.map_err(|source| Error::CannotApply { step: "upkeep".to_owned(), source })?;
        }
        Ok(())
    }

    async fn update(
        &mut self,
        assignment: &pb::AgentAssignment,
        steps: &[Step],
        installer: &Installer<'_>,
    ) -> Result<(), Error> {
        let (attempt, mode) = (assignment.attempt, assignment.mode());
        self.prepared.take_if(|it| *it != attempt);
        self.components.forget_other_than(attempt)?;
        let stage = self.components.update().map(|it| it.stage());
        if mode == Mode::Unspecified || stage == Some(Stage::Failed) {
            return Ok(());
        }
        // The member stays drained until an interrupted installation has ended, whoever leads now.
        if stage != Some(Stage::Installing) {
            if let Some(failure) = self.failure.as_ref().filter(|it| it.digest != self.machine.applied()) {
                return self.components.fail(attempt, failure.message.clone());
            }
            if !self.components.differ_from(steps) {
                return Ok(());
            }
            if mode == Mode::Prepare {
                if self.prepared.is_none() && self.components.prepare(attempt, steps, installer).await? {
                    self.prepared = Some(attempt);
                }
                return Ok(());
            }
            self.components.begin(attempt)?;
        }
        self.prepared = None;
        self.publish();
        self.components.install(attempt, steps, installer).await
    }
}
