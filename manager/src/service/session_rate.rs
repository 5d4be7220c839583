//! Limits how fast a token creates dashboard sessions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{Code, Error};
use model::access::TokenId;
use parking_lot::Mutex;

/// Each new session is written to the Raft log.
const MAX_NEW_SESSIONS: usize = 10;
const RATE_WINDOW: Duration = Duration::from_secs(60);

/// For each token, when its window began and how many sessions it has created in it.
#[derive(Default)]
pub(super) struct SessionRate(Mutex<BTreeMap<TokenId, (Instant, usize)>>);

impl SessionRate {
    pub(super) fn count(&self, token: &TokenId) -> Result<(), Error> {
        let mut all = self.0.lock();
        all.retain(|_, (since, _)| since.elapsed() < RATE_WINDOW);
        let (_, count) = all.entry(token.clone()).or_insert((Instant::now(), 0));
        *count += 1;
        let error = || {
            Error::new(
                Code::Busy,
                format!("this token has created {MAX_NEW_SESSIONS} sessions within a minute"),
            )
        };
        if *count > MAX_NEW_SESSIONS { Err(error().remedy("wait a minute, and try again")) } else { Ok(()) }
    }
}
