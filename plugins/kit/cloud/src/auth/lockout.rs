//! Keeps a wrong password from locking an account, which other tools may share.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use spi::Error;
use tokio::sync::MutexGuard as Turn;
use tokio::time::{Instant, timeout_at};

use crate::errors::unavailable;

/// By default, vCenter counts failed logins that are less than three minutes apart.
const PAUSE: Duration = Duration::from_secs(300);

/// What the provider last answered to a set of credentials.
#[derive(Default)]
enum Verdict {
    #[default]
    Untested,
    Accepted,
    Rejected {
        message: String,
        until: Instant,
    },
}

/// Decides when credentials may be sent.
#[derive(Default)]
pub(crate) struct LockoutGuard {
    verdict: Mutex<Verdict>,
    trial: tokio::sync::Mutex<()>,
}

fn paused(message: &str, left: Duration) -> Error {
    unavailable(format!(
        "{message} (to avoid a locked account, the next attempt is in {} min, and restarting the plugin tries immediately)",
        left.as_secs().div_ceil(60).max(1)
    ))
}

impl LockoutGuard {
    fn verdict(&self) -> MutexGuard<'_, Verdict> {
        self.verdict.lock()
    }

    /// Fails during the pause after a rejection.
    pub(crate) fn check(&self) -> Result<(), Error> {
        match &*self.verdict() {
            Verdict::Rejected { message, until } if Instant::now() < *until => {
                Err(paused(message, *until - Instant::now()))
            }
            _ => Ok(()),
        }
    }

    /// Until the provider has accepted the credentials, requests take turns. The caller holds its turn until it has recorded the reply.
    pub(crate) async fn admit(&self, until: Instant) -> Result<Option<Turn<'_, ()>>, Error> {
        let is_accepted = || matches!(*self.verdict(), Verdict::Accepted);
        if is_accepted() {
            return Ok(None);
        }
        let turn = timeout_at(until, self.trial.lock()).await.map_err(|_| {
            unavailable("timed out waiting for the provider to verify the password; check the network")
        })?;
        self.check()?;
        Ok((!is_accepted()).then_some(turn))
    }

    /// A slow reply to a request from before a rejection does not end the pause.
    pub(crate) fn accepted(&self) {
        let mut verdict = self.verdict();
        if !matches!(*verdict, Verdict::Rejected { until, .. } if Instant::now() < until) {
            *verdict = Verdict::Accepted;
        }
    }

    /// Begins the pause, and returns the error for the caller.
    pub(crate) fn rejected(&self, error: &Error) -> Error {
        *self.verdict() = Verdict::Rejected { message: error.message.clone(), until: Instant::now() + PAUSE };
        paused(&error.message, PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_the_pause_one_request_tries_the_password_again() {
        let (guard, soon) = (LockoutGuard::default(), || Instant::now() + Duration::from_secs(1));
        assert!(guard.rejected(&unavailable("wrong")).message.contains("in 5 min"));
        guard.accepted();
        tokio::time::advance(PAUSE / 2).await;
        assert!(guard.admit(soon()).await.is_err_and(|it| it.message.contains("in 3 min")));
        tokio::time::advance(PAUSE / 2).await;
        let first = guard.admit(soon()).await;
        assert!(first.is_ok() && guard.admit(soon()).await.is_err());
        guard.accepted();
        assert!(guard.admit(soon()).await.is_ok_and(|it| it.is_none()));
    }
}
