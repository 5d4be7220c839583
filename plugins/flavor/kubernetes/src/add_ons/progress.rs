//! Applies the objects of one add-on. A pass can be cut off at any call, and the next one continues.

use std::collections::BTreeMap;
use std::time::Duration;

use spi::AddOnStatus;
use tokio::time::Instant;

use super::manifest::Object;
use super::objects::ObjectClient;
use super::readiness::{FAILED, Observation, Observations};

/// Manual changes are undone after this long, or immediately for a workload.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// An object may be refused until another add-on's CRD exists, or its webhook runs.
const ERROR_TIMEOUT: Duration = Duration::from_secs(120);
const READY_TIMEOUT: Duration = Duration::from_secs(600);

/// A new webhook could refuse the pods of its own server. It waits only this long for them, because some servers wait for it.
const WEBHOOK_DELAY: Duration = Duration::from_secs(20);

struct Attempt {
    at: Instant,
    result: Result<Observation, String>,
}

pub(super) enum NotReady {
    Waits(String),
    Fails(String),
}

#[derive(Default)]
pub(super) struct Progress {
    /// By the digest of the object.
    attempts: BTreeMap<String, Attempt>,
    unready_since: Option<Instant>,
}

impl Progress {
    /// Forgets the earlier versions of the objects.
    pub(super) fn keep_only(&mut self, objects: &[&Object]) {
        let mut old = std::mem::take(&mut self.attempts);
        self.attempts.extend(objects.iter().filter_map(|it| old.remove_entry(&it.digest)));
        if !old.is_empty() {
            self.unready_since = None;
        }
    }

    /// Takes a workload's state from the watch. Returns whether the object has to be applied.
    fn is_due(&mut self, object: &Object, watched: &Observations) -> bool {
        let Some(Attempt { at, result }) = self.attempts.get_mut(&object.digest) else { return true };
        let is_settled = match result {
            Ok(applied) if object.id.is_workload() => {
                let seen = watched.get(&applied.uid).filter(|it| it.generation == applied.generation);
                seen.inspect(|it| applied.waits.clone_from(&it.waits)).is_some()
            }
            Ok(applied) => applied.waits.is_none(),
            Err(_) => false,
        };
        at.elapsed() >= if is_settled { RESYNC_INTERVAL } else { RETRY_INTERVAL }
    }

    /// Updates those of the objects that have changed, and creates none.
    pub(super) async fn correct(&mut self, objects: &[&Object], client: &ObjectClient) {
        for object in objects {
            if !self.attempts.contains_key(&object.digest)
                && matches!(client.observe(&object.id).await, Ok(Some(_)))
            {
                let attempt = Attempt { at: Instant::now(), result: client.apply(object).await };
                self.attempts.insert(object.digest.clone(), attempt);
            }
        }
    }

    pub(super) async fn apply(&mut self, objects: &[&Object], client: &ObjectClient, watched: &Observations) {
        let mut due = Vec::from_iter(objects.iter().copied().filter(|it| self.is_due(it, watched)));
        // An object whose webhook hangs must not take every pass.
        due.sort_by_key(|it| self.attempts.get(&it.digest).map(|it| it.at));
        let workloads = Vec::from_iter(objects.iter().copied().filter(|it| it.id.is_workload()));
        for object in due {
            if object.id.is_webhook()
                && self.unready_since.is_none_or(|it| it.elapsed() < WEBHOOK_DELAY)
                && self.obstacle(&workloads).is_some()
            {
                continue;
            }
            let unanswered = Attempt { at: Instant::now(), result: Err("no response yet".to_owned()) };
            let attempt = self.attempts.entry(object.digest.clone()).or_insert(unanswered);
            attempt.at = Instant::now();
            match &mut attempt.result {
                // A Job with a time to live disappears when it ends, and must run again only after a failure.
                Ok(job) if object.id.is("batch", "Job") && job.waits.as_deref() != Some(FAILED) => {
                    if let Ok(seen) = client.observe(&object.id).await {
                        job.waits = seen.and_then(|it| it.waits);
                    }
                }
                result => *result = client.apply(object).await,
            }
        }
    }

    pub(super) fn uids(&self) -> impl Iterator<Item = String> {
        self.attempts.values().filter_map(|it| Some(it.result.as_ref().ok()?.uid.clone()))
    }

    /// The first error, or else the first wait.
    pub(super) fn obstacle(&self, objects: &[&Object]) -> Option<NotReady> {
        let of = |Object { id, digest, .. }: &Object| match self.attempts.get(digest).map(|it| &it.result) {
            None => Some(NotReady::Waits(format!("{id} is not applied yet"))),
            Some(Err(why)) => Some(NotReady::Fails(format!("cannot apply {id}: {why}"))),
            Some(Ok(it)) => it.waits.as_ref().map(|why| NotReady::Waits(format!("{id} {why}"))),
        };
        objects.iter().copied().filter_map(of).min_by_key(|it| matches!(it, NotReady::Waits(_)))
    }

    pub(super) fn status(&mut self, name: &str, obstacle: Option<NotReady>) -> AddOnStatus {
        let (message, limit, remedy) = match obstacle {
            None => {
                self.unready_since = None;
                return AddOnStatus::new(name, true, "ready", "");
            }
            Some(NotReady::Waits(why)) => (why, READY_TIMEOUT, "examine it with `kubectl describe`"),
            Some(NotReady::Fails(why)) => (why, ERROR_TIMEOUT, "remove the cause, or correct AddOns"),
        };
        let is_late = self.unready_since.get_or_insert_with(Instant::now).elapsed() > limit;
        AddOnStatus::new(name, false, &message, if is_late { remedy } else { "" })
    }
}
