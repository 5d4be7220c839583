//! Deletes a machine with its own parts, and keeps the disks that were attached later.

use std::sync::Arc;
use std::time::Duration;

use cloud::json::text;
use cloud::{Machine, Phase, Progress, Request};
use spi::{Class, Error};
use tokio::time::{Instant, sleep};

use super::orphans::Orphans;
use super::{Compute, DIALECT, Deletion};

/// Each step reads the machine, and Azure allows 12 such reads a minute.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// How long a machine's deletion waits for the deletion of its orphans.
const ORPHANS_TIMEOUT: Duration = Duration::from_secs(120);

impl Compute {
    pub(super) async fn deletion_step(&self, machine: &Machine) -> Result<Progress, Error> {
        let mut deletion = self
            .deletions
            .get(&machine.id)
            .unwrap_or_else(|| Deletion { began: Instant::now(), operation: String::new() });
        let result = match self.observed_deletion(machine, &deletion).await {
            Some(Progress::Pending) => {
                sleep((deletion.began.elapsed() / 4).min(MAX_PAUSE)).await;
                Ok(Progress::Pending)
            }
            Some(failed) => {
                deletion.operation.clear();
                Ok(failed)
            }
            None => self.request_deletion(machine, &mut deletion).await.map(|()| Progress::Pending),
        };
        self.deletions.insert(&machine.id, deletion);
        match result {
            // A lock has the same HTTP status as a busy machine, but does not pass.
            Err(error) if error.message.ends_with("[ScopeLocked]") => {
                Ok(Progress::Failed(Error::internal(format!("{error}; see `az lock list`"))))
            }
            result => result,
        }
    }

    /// None unless a deletion is known to be running or to have failed.
    async fn observed_deletion(&self, machine: &Machine, deletion: &Deletion) -> Option<Progress> {
        if machine.phase == Phase::Deleting {
            return Some(Progress::Pending);
        }
        let url = cloud::json::non_empty(&deletion.operation)?;
        let operation = self.api.json(Request::get(url)).await.ok()?;
        let (code, message) = (text(&operation["error"]["code"]), text(&operation["error"]["message"]));
        match operation["status"].as_str()? {
            "InProgress" => Some(Progress::Pending),
            "Failed" => Some(Progress::Failed(DIALECT.failure("the deletion", &code, &message))),
            _ => None,
        }
    }

    async fn request_deletion(&self, machine: &Machine, deletion: &mut Deletion) -> Result<(), Error> {
        let url = self.url(&machine.id, "")?;
        if self.protect_foreign_disks(machine).await? {
            return Ok(());
        }
        let orphans = Orphans::of(machine, Arc::clone(&self.api), self.group()?);
        if let Some(orphans) = &orphans
            && deletion.began.elapsed() < ORPHANS_TIMEOUT
        {
            let result = match orphans.delete(&machine.raw).await {
                // Azure refuses to delete an interface that is still reserved for the machine.
                Err(error) if error.class.is_refusal() => orphans.mark().await.and(Err(error)),
                result => result,
            };
            match result {
                Ok(true) => return Ok(()),
                Err(error)
                    if matches!(error.class, Class::Unsure | Class::Unavailable | Class::Exhausted) =>
                {
                    return Err(error);
                }
                Ok(false) | Err(_) => {}
            }
        }
        // A creation that failed or was interrupted has not taken this step.
        self.bind_image_disks(machine).await?;
        let result = self.api.send(Request::delete(&url)).await;
        if let Some(orphans) = orphans
            && !result.as_ref().is_err_and(|it| it.class.is_refusal())
        {
            tokio::spawn(orphans.delete_after());
        }
        deletion.operation = result?.header("azure-asyncoperation").to_owned();
        Ok(())
    }
}
