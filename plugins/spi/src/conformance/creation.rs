//! The check of `Creation/0.1.0`.

use std::time::{Duration, Instant};

use types::{InstanceId, tags};

use super::{Bench, LISTING_INTERVAL, has};
use crate::call::Call;
use crate::interface::instance::{Creation, InstanceSpec, Instances};

/// A bare-metal creation includes the installation of the operating system.
const CREATION_TIMEOUT: Duration = Duration::from_secs(45 * 60);
/// A poll may fail while the provider is throttling, but not for ever.
const MAX_FAILED_POLLS: u32 = 60;

impl<P: Instances> Bench<P> {
    pub(super) async fn creation_ends_and_resumes(&self) -> Result<(), String> {
        let token = format!("conf-creation-{}", self.mark);
        let wanted = [(tags::INTENT, token.as_str())];
        let spec = self.spec(&wanted);
        let first = self.create(&spec, &token).await?;
        if !has(&first)(&self.list_until(&wanted, has(&first)).await?) {
            return Err(format!("the creation of {first} is Done, but that instance is not listed"));
        }
        // A plugin of any class must recognize the token of a listed instance.
        let again = self.create(&spec, &token).await?;
        let listed = self.list_settled(&wanted).await?.len();
        if first != again || listed != 1 {
            return Err(format!(
                "BeginCreation with the token of the listed instance {first} must create nothing, but it returned {again}; \
                 {listed} instances are listed"
            ));
        }
        self.destroy(&first).await
    }

    /// Follows a creation to its end.
    async fn create(&self, spec: &InstanceSpec, token: &str) -> Result<InstanceId, String> {
        let call = Call { token: Some(token.to_owned()), ..Call::default() };
        let begun = self.patiently(self.repeats, || self.plugin.begin_creation(spec, &call)).await;
        let mut state = begun.map_err(|error| format!("BeginCreation: {error}"))?;
        let (began, mut failed_polls) = (Instant::now(), 0);
        loop {
            let id = match state {
                Creation::Done(id) => return Ok(id),
                Creation::Failed(error) => return Err(format!("the creation failed: {error}")),
                Creation::Pending(id) if began.elapsed() < CREATION_TIMEOUT => id,
                Creation::Pending(id) => {
                    return Err(format!("the creation of {id} is still pending after {CREATION_TIMEOUT:?}"));
                }
            };
            tokio::time::sleep(LISTING_INTERVAL).await;
            state = match self.plugin.poll_creation(&id, token, &call).await {
                Ok(Creation::Pending(other) | Creation::Done(other)) if other != id => {
                    return Err(format!("PollCreation of {id} returned another ID, {other}"));
                }
                Ok(state) => state,
                Err(error) if failed_polls == MAX_FAILED_POLLS => {
                    return Err(format!("PollCreation: {error}"));
                }
                Err(_) => {
                    failed_polls += 1;
                    Creation::Pending(id)
                }
            };
        }
    }
}
