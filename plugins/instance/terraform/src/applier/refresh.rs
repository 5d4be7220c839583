//! Asks the providers what still exists, and reports a failing refresh and drift.

use std::collections::BTreeSet;
use std::sync::Arc;

use spi::{Class, Error};

use super::{Applier, log_failure};
use crate::program::{LOCK, Turn};
use crate::state::State;

/// After this many failed refreshes in a row, listings fail. A single failure is common, for example when throttled.
const MAX_FAILED_REFRESHES: u32 = 2;

impl Applier {
    /// Refreshes the state. If that fails, the round continues with the old state.
    pub(super) async fn refresh_state(
        &self,
        turn: &mut Turn,
        before: Arc<State>,
    ) -> Result<Arc<State>, Error> {
        if !before.can_be_refreshed() {
            self.note_refresh(Ok(()));
            self.recheck_drift().await?;
            return Ok(before);
        }
        let words = ["apply", "-refresh-only", "-auto-approve", "-json", LOCK];
        let mut log = self.terraform.run(turn, &words).await?;
        if log.wants_init() {
            self.init().await?;
            log = self.terraform.run(turn, &words).await?;
        }
        let state = self.look().await?;
        let mut own = BTreeSet::new();
        for entry in self.directory.all()? {
            own.extend(self.exclusive_addresses(&entry)?);
        }
        let gone = before.addresses().filter(|it| !state.has(it) && !own.contains(*it));
        self.directory.change_drift(|all| all.extend(gone.cloned()))?;
        self.settle(turn, &state, false).await?;
        if log.succeeded {
            self.note_refresh(Ok(()));
            self.recheck_drift().await?;
        } else {
            let error = Error::new(Class::Unavailable, log.why(""));
            log_failure("refreshing the Terraform state failed", &error);
            self.note_refresh(Err(error));
        }
        Ok(state)
    }

    pub(super) fn note_refresh(&self, result: Result<(), Error>) {
        let mut failed = self.failed_refreshes.lock();
        let count = failed.as_ref().map_or(0, |(count, _)| *count);
        *failed = result.err().map(|error| (count.saturating_add(1), error));
    }

    /// Fails while the state cannot be refreshed: it would list dead machines as running.
    pub(crate) fn check_fresh(&self) -> Result<(), Error> {
        match &*self.failed_refreshes.lock() {
            Some((MAX_FAILED_REFRESHES.., error)) => Err(Error::new(
                Class::Unavailable,
                format!(
                    "refreshing the Terraform state keeps failing, so the status of the machines is \
                     unknown: {error}"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// A sentence about the shared resources that were changed outside Terraform; empty if there are none.
    pub(crate) fn drift(&self) -> Result<String, Error> {
        let all = self.directory.drift()?;
        let Some(first) = all.first() else { return Ok(String::new()) };
        let more = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
        let place = self.directory.path().display();
        Ok(format!("drift in {first}{more} was left unchanged; review it with `terraform plan` in {place}"))
    }
}
