//! The calls of a booting machine to the managers. Only a refusal of the token ends their retries.

use std::time::Duration;

use api::{Addresses, Client, JoinToken, Reason, proto as pb, tls};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::directory::{Directory, MANAGERS, OWN_MANAGER};
use super::log::Tail;
use crate::console;
use crate::error::Error;

const REPORT_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Link<'a> {
    directory: &'a Directory,
    credential: pb::BootCredential,
    managers: String,
    client: Client,
    output: Tail,
}

fn connect(managers: &str, token: &str) -> Result<Client, Error> {
    let token: JoinToken = token.parse().map_err(|why: String| Error::InvalidToken(why.into()))?;
    let tls = tls::newcomer(token.authority).map_err(|error| Error::InvalidToken(error.into()))?;
    Ok(Client::with_tls(&Addresses::parse(&managers.replace(' ', ","))?, Some(tls))?)
}

/// Whether the leader has refused the token. The error's code does not show that, because a failed handshake, as with a wrong
/// clock, has the same code. A leader of 0.5.0 reports no reason, so the machine keeps retrying until that leader is upgraded.
fn is_refusal(error: &api::Error) -> bool {
    error.reason == Some(Reason::BootTokenRefused)
}

impl<'a> Link<'a> {
    pub(super) fn open(directory: &'a Directory) -> Result<Self, Error> {
        let credential =
            pb::BootCredential { token: directory.read("token")?, caller: directory.read("caller")? };
        let managers = directory.read(MANAGERS)?;
        let client = connect(&managers, &credential.token)?;
        Ok(Self { directory, credential, managers, client, output: Tail::default() })
    }

    pub(super) async fn fetch(&self) -> Result<String, Error> {
        loop {
            match self.client.call(async |it| it.boots().fetch(self.credential.clone()).await).await {
                Ok(data) => return Ok(data.document),
                Err(error) if is_refusal(&error) => return Err(error.into()),
                Err(error) => console::line(&format!("infrakit: cannot fetch the boot steps yet: {error}")),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits until the machine may join. `show` gets each new reason for the wait.
    pub(super) async fn fetch_step(&self, mut show: impl FnMut(&str)) -> Result<String, Error> {
        let mut shown = String::new();
        loop {
            let why =
                match self.client.call(async |it| it.boots().fetch_step(self.credential.clone()).await).await
                {
                    Ok(step) if !step.script.is_empty() => return Ok(step.script),
                    Ok(step) => step.waiting,
                    Err(error) if is_refusal(&error) => return Err(error.into()),
                    Err(error) => {
                        sleep(RETRY_INTERVAL).await;
                        error.to_string()
                    }
                };
            if why != shown {
                show(&why);
                shown = why;
            }
        }
    }

    /// Reports the current step. The steps continue whatever the reply is, because a recovered cluster has forgotten the token.
    pub(super) async fn keep_reporting(
        &mut self,
        mut current: watch::Receiver<String>,
    ) -> std::convert::Infallible {
        loop {
            let step = current.borrow_and_update().clone();
            let _ = self.report(pb::BootReport { step, ..Default::default() }).await;
            let _ = timeout(REPORT_INTERVAL, current.changed()).await;
        }
    }

    /// The managers forget the token when the member is ready, so a repeated report may be refused.
    pub(super) async fn report_end(&mut self, end: pb::BootReport) {
        while let Some(error) = self.report(end.clone()).await.err().filter(|it| !is_refusal(it)) {
            console::line(&format!("infrakit: cannot report the end of the boot yet: {error}"));
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn report(&mut self, mut report: pb::BootReport) -> Result<(), api::Error> {
        // The temporary manager of `bootstrap --outside` leaves as soon as this machine's manager has joined, even between two reports.
        if let Ok(own) = self.directory.read(OWN_MANAGER)
            && !self.managers.split(' ').any(|it| it == own)
            && let Ok(client) = connect(&format!("{} {own}", self.managers), &self.credential.token)
        {
            self.client = client;
        }
        // The log does not exist before the first step.
        let _ = self.output.update(&self.directory.log());
        report.output.insert_str(0, &self.output.text());
        report.credential = Some(self.credential.clone());
        report.skipped_lines = self.output.skipped_lines;
        let reply = self.client.call(async |it| it.boots().report(report.clone()).await).await?;
        let managers = reply.managers.join(" ");
        if managers != self.managers
            && let Ok(client) = connect(&managers, &self.credential.token)
            && self.directory.write(MANAGERS, &managers).is_ok()
        {
            self.client = client;
            self.managers = managers;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::{Code, Error};

    use super::*;

    #[test]
    fn only_the_reason_of_an_error_ends_the_retries() {
        assert!(is_refusal(&Error::new(Code::Forbidden, "any words").reason(Reason::BootTokenRefused)));
        assert!(!is_refusal(&Error::new(Code::Forbidden, "the handshake failed; log in with a token")));
    }
}
