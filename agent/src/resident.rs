//! `infrakit agent`: the service that keeps a running machine at its steps. It only dials out, and changes nothing without managers.

mod edits;
mod enrollment;
mod files;
mod machine;

use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use api::{Addresses, Client, JoinToken, proto as pb, tls};
use spi::boot::AgentCredential;
use spi::steps::{Step, digest};

use crate::console;
use crate::error::Error;
use enrollment::Enrollment;
pub use enrollment::{MANAGERS, STATE_DIR, install, install_command};
use machine::Machine;

/// How often the agent corrects what has drifted, and tries a failed step again.
const CONVERGE_INTERVAL: Duration = Duration::from_secs(300);
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Applies a JSON list of steps once, as a boot does.
pub async fn apply(state_dir: &Path, steps: &str) -> Result<(), Error> {
    let steps: Vec<Step> = serde_json::from_str(steps).map_err(Error::DamagedAgentData)?;
    Machine::open(state_dir)?.apply(&steps).await
}

/// Removes everything that steps have added.
pub async fn undo(state_dir: &Path) -> Result<(), Error> {
    Machine::open(state_dir)?.remove_all().await
}

pub async fn run(state_dir: &Path) -> Result<Infallible, Error> {
    let mut agent = Agent {
        machine: Machine::open(state_dir)?,
        connection: None,
        token_index: 0,
        version: String::new(),
        converged_at: Instant::now(),
        failure: None,
    };
    let mut pause = Duration::ZERO;
    loop {
        // `cluster restore` changes these files while the agent runs.
        let Err(error) = agent.sync(Enrollment::read(state_dir)?, state_dir).await else {
            pause = Duration::ZERO;
            continue;
        };
        // An outage gets a few lines in the journal, however long it lasts.
        if pause < MAX_RETRY_INTERVAL {
            console::warn(&describe(&error));
        }
        // After a rotation of the certificate authority, only the other token works.
        agent.token_index += 1;
        pause = (pause * 2).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        tokio::time::sleep(pause.mul_f64(rand::random_range(0.5..1.0))).await;
    }
}

fn describe(error: &Error) -> String {
    match error.cause_text().as_str() {
        "" => error.to_string(),
        cause => format!("{error}: {cause}"),
    }
}

struct Connection {
    managers: Vec<String>,
    token: String,
    client: Client,
}

/// Steps that the agent could not apply.
#[derive(Clone, Default)]
struct Failure {
    digest: String,
    message: String,
    attempt: u64,
}

struct Agent {
    machine: Machine,
    connection: Option<Connection>,
    token_index: usize,
    /// The version of the latest assignment.
    version: String,
    converged_at: Instant,
    failure: Option<Failure>,
}

impl Agent {
    fn client(&mut self, managers: &[String], token: &str) -> Result<Client, Error> {
        if let Some(open) = self.connection.as_ref().filter(|it| it.managers == managers && it.token == token)
        {
            return Ok(open.client.clone());
        }
        let parsed: JoinToken = token.parse().map_err(|why: String| Error::InvalidToken(why.into()))?;
        let tls = tls::newcomer(parsed.authority).map_err(|error| Error::InvalidToken(error.into()))?;
        // This spreads the agents over the managers.
        let mut addresses = managers.to_vec();
        addresses.sort_by_cached_key(|_| rand::random::<u32>());
        let client = Client::with_tls(&Addresses::parse(&addresses.join(","))?, Some(tls))?;
        self.connection =
            Some(Connection { managers: managers.to_vec(), token: token.to_owned(), client: client.clone() });
        Ok(client)
    }

    /// Reports the machine's state, waits for an assignment, and carries it out.
    async fn sync(&mut self, known: Enrollment, state_dir: &Path) -> Result<(), Error> {
        let tokens = &known.credential.tokens;
        let token = tokens.get(self.token_index % tokens.len().max(1)).cloned().unwrap_or_default();
        if self.converged_at.elapsed() >= CONVERGE_INTERVAL {
            self.version.clear();
        }
        let failure = self.failure.clone().unwrap_or_default();
        let (lineage, index) = self.machine.generation();
        let client = self.client(&known.managers, &token)?;
        let report = pb::AgentReport {
            subject: known.credential.subject.clone(),
            token,
            version: self.version.clone(),
            applied: self.machine.applied(),
            failed: failure.digest,
            failure: failure.message,
            attempt: failure.attempt,
            lineage,
            index,
        };
        let assignment = client.call(async |it| it.agents().sync(report.clone()).await).await?;
        if assignment.version.is_empty() {
            return Ok(());
        }
        let generation = (assignment.lineage, assignment.index);
        if generation < self.machine.generation() {
            return Err(Error::OutdatedAssignment);
        }
        let credential = AgentCredential { subject: assignment.subject, tokens: assignment.tokens };
        let enrollment = Enrollment { credential, managers: assignment.managers };
        if enrollment != known {
            enrollment.write(state_dir)?;
        }
        if !assignment.steps.is_empty() {
            let steps: Vec<Step> =
                serde_json::from_str(&assignment.steps).map_err(Error::DamagedAgentData)?;
            self.machine.set_generation(generation);
            self.failure = self.machine.apply(&steps).await.err().map(|error| {
                console::warn(&describe(&error));
                Failure { digest: digest(&steps), message: describe(&error), attempt: assignment.attempt }
            });
        }
        self.version = assignment.version;
        self.converged_at = Instant::now();
        Ok(())
    }
}
