//! The agent's calls to the managers.

use std::sync::LazyLock;
use std::time::Duration;

use api::{Addresses, Client, JoinToken, proto as pb, tls};

use super::enrollment::Enrollment;
use crate::error::Error;

const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(10);

static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

struct Connection {
    managers: Vec<String>,
    token: String,
    client: Client,
}

#[derive(Default)]
pub(super) struct Link {
    /// The address that the next call uses instead of the known ones. The handshake shows whether it is a manager of this cluster.
    pub(super) guess: Option<String>,
    connection: Option<Connection>,
    token_index: usize,
    pause: Duration,
    has_failed: bool,
    sequence: u64,
}

impl Link {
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

    /// Sends the report with the agent's credential.
    pub(super) async fn sync(
        &mut self,
        known: &Enrollment,
        report: pb::AgentReport,
    ) -> Result<pb::AgentAssignment, Error> {
        if !std::mem::take(&mut self.has_failed) {
            self.pause = Duration::ZERO;
        }
        let tokens = &known.credential.tokens;
        let token = tokens.get(self.token_index % tokens.len().max(1)).cloned().unwrap_or_default();
        let managers = self.guess.take().map_or_else(|| known.managers.clone(), |it| vec![it]);
        let client = self.client(&managers, &token)?;
        self.sequence += 1;
        let report = pb::AgentReport {
            subject: known.credential.subject.clone(),
            token,
            process: *PROCESS,
            sequence: self.sequence,
            ..report
        };
        Ok(client.call(async |it| it.agents().sync(report.clone()).await).await?)
    }

    /// The pause grows with each failure in a row.
    pub(super) async fn pause_after(&mut self, error: &Error) {
        // An outage gets a few lines in the journal, however long it lasts.
        if self.pause < MAX_RETRY_INTERVAL {
            error.warn();
        }
        // After a rotation of the certificate authority, only the other token works.
        self.token_index += 1;
        self.has_failed = true;
        self.pause = (self.pause * 2).clamp(MIN_RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        tokio::time::sleep(self.pause.mul_f64(rand::random_range(0.5..1.0))).await;
    }
}
