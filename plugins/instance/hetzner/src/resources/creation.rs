//! Creates a resource, whether this is the first call with its token or a repeated one.

use std::sync::Arc;
use std::time::Duration;

use cloud::json::text;
use cloud::{Order, Progress, Request, retryable};
use kit::memo::Memo;
use serde_json::Value;
use spi::{Class, Creation, Error, InstanceSpec, Turns};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use types::{InstanceId, tags};

use super::inventory::{Inventory, tags_of};
use crate::pace::Pace;
use crate::project::progress;

/// Longer than any creation.
const MEMORY: Duration = Duration::from_secs(3600);

#[derive(Clone)]
struct Job {
    state: Creation,
    /// The action that completes the creation. It outlives a resource that Hetzner removes after a failure.
    action: Option<u64>,
    pace: Pace,
}

/// The creations of one type, by token.
pub(super) struct Creations {
    inventory: Arc<Inventory>,
    jobs: Memo<Job>,
    /// When the API first reported a conflict with a resource that it does not show.
    conflicts: Memo<Instant>,
    turns: Turns,
}

impl Creations {
    pub(super) fn new(inventory: Arc<Inventory>) -> Self {
        Self { inventory, jobs: Memo::new(MEMORY), conflicts: Memo::new(MEMORY), turns: Turns::default() }
    }

    async fn turn(&self, token: &str) -> Result<OwnedMutexGuard<()>, Error> {
        let turn = self.turns.turn(token, cloud::current_deadline()).await;
        turn.ok_or_else(|| Error::unsure("an earlier request to create this resource has not finished"))
    }

    pub(super) async fn begin(&self, spec: &InstanceSpec, order: &Order) -> Result<Creation, Error> {
        let definition = self.inventory.definition;
        let request = definition.creation_request(spec, order)?;
        let _turn = self.turn(&order.token).await?;
        if let Some(job) = self.jobs.get(&order.token).filter(|it| !matches!(it.state, Creation::Done(_))) {
            return Ok(job.state);
        }
        let placed = self.place(&request, &order.token).await;
        self.inventory.pace().note_change();
        let (resource, action) = placed?;
        let id = self.inventory.record(&resource);
        let state = if definition.is_ready.is_some() { Creation::Pending(id) } else { Creation::Done(id) };
        self.jobs.insert(&order.token, Job { state: state.clone(), action, pace: *self.inventory.pace() });
        Ok(state)
    }

    /// The resource of this token, and the ID of its action if it is new.
    async fn place(&self, request: &Value, token: &str) -> Result<(Value, Option<u64>), Error> {
        let (project, collection) = (&self.inventory.project, self.inventory.definition.collection);
        let name = text(&request["name"]);
        // The lookup comes first, because the earlier resource may have used up the quota, which hides the conflict of names.
        if let Some(found) = project.find(collection, &name).await.map_err(retryable)? {
            let tags = tags_of(&found);
            let is_own = tags.get(tags::INTENT).is_some_and(|it| it == token)
                && kit::tags::has_all(&tags, &self.inventory.namespace);
            return is_own.then_some((found, None)).ok_or_else(|| {
                Error::internal(format!(
                    "the {} `{name}` already exists, and was not created for this request; rename it, or delete it if it is unused",
                    collection.noun()
                ))
            });
        }
        match project.api.json(Request::post(collection.0).json(request)).await {
            Ok(reply) if reply[collection.singular()]["id"].is_u64() => {
                Ok((reply[collection.singular()].clone(), reply["action"]["id"].as_u64()))
            }
            Ok(_) => Err(Error::unsure(format!("the reply lacks the ID of the new {}", collection.noun()))),
            Err(error) if error.class == Class::Conflict => {
                let since = self.conflicts.get(token).unwrap_or_else(Instant::now);
                self.conflicts.insert(token, since);
                // By then the lookup would show the name, so the conflict is about something else, such as a fingerprint.
                let is_lasting = since.elapsed() > 2 * self.inventory.pace().idle.lag;
                Err(if is_lasting { retryable(error) } else { Error::unsure(error) })
            }
            Err(error) => Err(retryable(error)),
        }
    }

    pub(super) async fn poll(&self, token: &str) -> Result<Creation, Error> {
        let _turn = self.turn(token).await?;
        let interrupted = || Error::unsure("the creation was interrupted; the managers will resume it");
        let mut job = self.jobs.get(token).ok_or_else(interrupted)?;
        if let Creation::Pending(id) = job.state.clone()
            && job.pace.is_due()
        {
            job.state = self.advance(id, job.action).await.map_err(Error::unsure)?;
            job.pace.note_read();
            self.jobs.insert(token, job.clone());
        }
        Ok(job.state)
    }

    async fn advance(&self, id: InstanceId, action: Option<u64>) -> Result<Creation, Error> {
        let error = match self.progress(&id, action).await? {
            Progress::Pending => return Ok(Creation::Pending(id)),
            Progress::Failed(error) => retryable(error),
            Progress::Done => match self.inventory.get(&id).await? {
                Some(resource) => return Ok(Creation::Done(self.inventory.record(&resource))),
                None => Error::internal(format!("`{id}` was removed during its creation")),
            },
        };
        self.inventory.delete(&id).await.map_err(|other| Error::unsure(format!("{error}; {other}")))?;
        Ok(Creation::Failed(error))
    }

    async fn progress(&self, id: &InstanceId, action: Option<u64>) -> Result<Progress, Error> {
        let (project, collection) = (&self.inventory.project, self.inventory.definition.collection);
        if let Some(action) = action {
            return project.progress(collection, action).await;
        }
        let listed = project.actions(&format!("{}/{id}", collection.0), "id:asc").await;
        let mut actions = cloud::unless_missing(listed)?.unwrap_or_default();
        // The failure of a later action, such as a resize, must not delete the resource.
        actions.retain(|it| text(&it["command"]) == format!("create_{}", collection.singular()));
        Ok(progress(&actions))
    }
}
