//! `infrakit agent`: the service that keeps a running machine at its steps. It only dials out, and changes nothing without managers.

mod accounts;
mod backups;
mod components;
mod disks;
mod edits;
mod enrollment;
mod files;
mod link;
mod machine;
mod peers;
mod record;
mod script;
mod system;
mod worker;

use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use api::proto as pb;
use api::proto::component_update::Stage;
use spi::boot::AgentCredential;
use tokio::sync::watch;

use crate::error::Error;
use components::Components;
pub(crate) use components::packages_boot_script;
pub(crate) use enrollment::connect_command;
use enrollment::{Enrollment, is_service};
pub use enrollment::{MANAGERS, STATE_DIR, install, install_command};
use link::Link;
use machine::{Machine, parse_steps};
pub(crate) use script::{ADDRESS, run_script};
use worker::Worker;

/// How often the agent corrects what has drifted, and tries a failed step again.
const CONVERGE_INTERVAL: Duration = Duration::from_secs(300);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(180);

/// Applies a JSON list of steps once, as a boot does. The boot has installed the components.
pub async fn apply(state_dir: &Path, steps: &str) -> Result<(), Error> {
    let steps = parse_steps(steps)?;
    Machine::open(state_dir)?.apply(&steps).await?;
    Components::open(state_dir)?.observe(&steps)
}

/// Removes everything that steps have added, except components.
pub async fn undo(state_dir: &Path) -> Result<(), Error> {
    let of_users = Machine::open_access(state_dir)?.remove_all().await;
    Machine::open(state_dir)?.remove_all().await.and(of_users)
}

/// Applies the steps of the cluster's network once, so that a booting machine can reach the other nodes.
pub async fn connect(state_dir: &Path, credential: &str) -> Result<(), Error> {
    let known = Enrollment::with_credential(state_dir, credential)?;
    let (mut link, mut deadline) = (Link::default(), Instant::now() + CONNECT_TIMEOUT);
    loop {
        // The managers refuse the credential until the provider has reported the machine.
        match link.sync(&known, pb::AgentReport::default()).await {
            Ok(assignment) if assignment.network.is_empty() => link.pause_after(&Error::NoNetwork).await,
            Ok(assignment) => {
                return Machine::open_network(state_dir)?.apply(&parse_steps(&assignment.network)?).await;
            }
            Err(error) => {
                // The first machine stops its manager after a failed step, until `cluster create` runs again.
                if matches!(&error, Error::Managers(it) if it.code == api::Code::Unavailable) {
                    deadline = Instant::now() + CONNECT_TIMEOUT;
                }
                link.pause_after(&error).await;
            }
        }
        if Instant::now() > deadline {
            return Err(Error::NoNetwork);
        }
    }
}

/// An update may take half an hour, so one task talks to the managers while another changes the machine.
pub async fn run(state_dir: &Path) -> Result<Infallible, Error> {
    let status = watch::Sender::default();
    let (assignments, received) = watch::channel(pb::AgentAssignment::default());
    let backups = backups::serve(&status, received.clone(), backups::start_unit);
    let worker = Worker::open(state_dir, &status, received)?;
    let mut agent = Agent {
        state_dir,
        network: Machine::open_network(state_dir)?,
        access: Machine::open_access(state_dir)?,
        generation: worker.generation(),
        status: &status,
        assignments,
        link: Link::default(),
        version: String::new(),
        converged_at: Instant::now(),
        network_failure: String::new(),
        access_failure: String::new(),
    };
    tokio::select! {
        result = worker.run() => result,
        result = agent.run() => result,
        never = backups => Ok(never),
    }
}

struct Agent<'a> {
    state_dir: &'a Path,
    network: Machine,
    access: Machine,
    /// The lineage and the log index of the latest assignment with steps.
    generation: (u32, u64),
    /// The worker's part of the report.
    status: &'a watch::Sender<pb::AgentReport>,
    assignments: watch::Sender<pb::AgentAssignment>,
    link: Link,
    /// The version of the latest assignment.
    version: String,
    converged_at: Instant,
    network_failure: String,
    access_failure: String,
}

impl Agent<'_> {
    async fn run(&mut self) -> Result<Infallible, Error> {
        loop {
            // `cluster restore` changes these files while the agent runs.
            let known = Enrollment::read(self.state_dir)?;
            if let Err(error) = self.sync(&known).await {
                self.link.pause_after(&error).await;
                if is_service(self.state_dir) && rand::random_bool(0.5) {
                    self.link.guess = peers::guess_manager(&known.managers);
                }
            }
        }
    }

    /// Reports the machine's state, waits for an assignment or for a change of that state, and passes the assignment on.
    async fn sync(&mut self, known: &Enrollment) -> Result<(), Error> {
        if self.converged_at.elapsed() >= CONVERGE_INTERVAL {
            self.version.clear();
        }
        let mut status = self.status.subscribe();
        let report = pb::AgentReport {
            version: self.version.clone(),
            lineage: self.generation.0,
            index: self.generation.1,
            disk: is_service(self.state_dir).then(disks::fullest).flatten(),
            network_failure: [&self.access_failure, &self.network_failure]
                .into_iter()
                .find(|it| !it.is_empty())
                .cloned()
                .unwrap_or_default(),
            ..status.borrow_and_update().clone()
        };
        let assignment = tokio::select! {
            assignment = self.link.sync(known, report) => assignment?,
            _ = status.changed() => return Ok(()),
        };
        if assignment.version.is_empty() {
            return Ok(());
        }
        let generation = (assignment.lineage, assignment.index);
        if generation < self.generation {
            return Err(Error::OutdatedAssignment);
        }
        let credential =
            AgentCredential { subject: assignment.subject.clone(), tokens: assignment.tokens.clone() };
        let enrollment = Enrollment { credential, managers: assignment.managers.clone() };
        if enrollment != *known {
            enrollment.write(self.state_dir)?;
        }
        if !assignment.access.is_empty() {
            let apply =
                async { self.access.apply(&accounts::expand_homes(parse_steps(&assignment.access)?)?).await };
            self.access_failure = apply.await.err().map(|error| error.warn()).unwrap_or_default();
        }
        if !assignment.network.is_empty() {
            let applied = self.network.apply(&parse_steps(&assignment.network)?).await;
            self.network_failure = applied.err().map(|error| error.warn()).unwrap_or_default();
        }
        if !assignment.steps.is_empty() || !assignment.access.is_empty() {
            self.generation = generation;
        }
        self.version.clone_from(&assignment.version);
        self.converged_at = Instant::now();
        // The assignment may permit an installation, so the next leader must not hear that the machine is unchanged.
        self.status.send_if_modified(|it| it.update.take_if(|it| it.stage() == Stage::Prepared).is_some());
        self.assignments.send_replace(assignment);
        Ok(())
    }
}
