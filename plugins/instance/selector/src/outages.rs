//! Remembers which choices do not answer, so that a zone that hangs does not slow down every call for the other zones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use spi::Error;
use types::PluginName;

/// How long a caller waits for a choice that was down. The call continues in the background, and ends the outage if it succeeds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Outages(Mutex<BTreeMap<PluginName, Outage>>);

struct Outage {
    error: Error,
    /// A call is finding out whether the choice is back.
    is_probed: bool,
}

impl Outages {
    fn all(&self) -> MutexGuard<'_, BTreeMap<PluginName, Outage>> {
        self.0.lock()
    }

    /// The error of the choice's last listing, if that listing failed.
    pub(crate) fn error_of(&self, choice: &PluginName) -> Option<Error> {
        self.all().get(choice).map(|it| it.error.clone())
    }

    /// Runs `listing` for a choice. If the choice was down, at most one listing runs at a time and is not awaited for long.
    pub(crate) async fn list<T: Send + 'static>(
        self: &Arc<Self>,
        choice: &PluginName,
        listing: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let outage = self
            .all()
            .get_mut(choice)
            .map(|it| (it.error.clone(), std::mem::replace(&mut it.is_probed, true)));
        let (outages, choice) = (self.clone(), choice.clone());
        let recorded = async move {
            let listed = listing.await;
            match &listed {
                Ok(_) => outages.all().remove(&choice),
                Err(error) => outages.all().insert(choice, Outage { error: error.clone(), is_probed: false }),
            };
            listed
        };
        match outage {
            None => recorded.await,
            Some((error, true)) => Err(error),
            Some((error, false)) => match tokio::time::timeout(PROBE_TIMEOUT, tokio::spawn(recorded)).await {
                Ok(Ok(listed)) => listed,
                Ok(Err(_)) | Err(_) => Err(error),
            },
        }
    }
}
