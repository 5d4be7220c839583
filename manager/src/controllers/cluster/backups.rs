//! Requests a backup whenever one is due.

use std::time::Duration;

use api::last_backup::LastBackup;
use model::objects::cluster::Backups;
use model::{GroupId, Millis, Timestamp};

use crate::cluster_backup::holds_rollout;
use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::controllers::status::Problem;
use crate::world::World;

/// A backup that an operator takes causes no pass.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Millis = Millis::seconds(30);

pub(super) enum BackupStatus {
    /// With the backup's name.
    Current(String),
    /// With a problem if an attempt has failed, or a whole interval has passed.
    Due(Option<Problem>),
}

pub(super) struct BackupSchedule {
    spec: Backups,
    control_plane: GroupId,
    running: Option<Background<Result<(), String>>>,
    error: Option<String>,
    not_before: Timestamp,
    began: Option<Timestamp>,
}

impl BackupSchedule {
    pub(super) fn new(spec: Backups, control_plane: GroupId) -> Self {
        Self { spec, control_plane, running: None, error: None, not_before: Timestamp(0), began: None }
    }

    pub(super) fn spec(&self) -> &Backups {
        &self.spec
    }

    pub(super) fn advance<W: World>(&mut self, context: &mut Context<W>) -> BackupStatus {
        context.wake_in(POLL_INTERVAL);
        let (now, state) = (context.now(), context.state.clone());
        if let Some(result) = self.running.as_mut().and_then(Background::take) {
            // After a success, this pass may still have the state from before it.
            self.not_before = now + if result.is_ok() { Millis::seconds(1) } else { RETRY_INTERVAL };
            (self.running, self.error) = (None, result.err());
        }
        let (last, group) = (LastBackup::of(&state), state.group(&self.control_plane));
        if let Some(last) = last.as_ref().filter(|it| it.is_current(&self.spec, now))
            && !group.is_some_and(|it| holds_rollout(&state, it))
        {
            self.error = None;
            return BackupStatus::Current(last.name.clone());
        }
        // The temporary manager of a creation runs on no member, and has nothing to back up. Nor has a founder that still boots.
        let is_hosted = state.managers.values().any(|it| it.instance.is_some()) && !state.is_founding();
        if is_hosted && self.running.is_none() && now >= self.not_before {
            self.running = Some(context.spawn(|world, lease| async move {
                lease.held().await;
                world.back_up().await
            }));
        }
        // An upgrade turns the backups of a cluster on without a new revision, so the first is due when this leader begins.
        let first_due = *self.began.get_or_insert(now);
        let due = last.as_ref().map_or(first_due, |it| Timestamp(it.at_ms) + self.spec.interval);
        let what = match &self.error {
            Some(why) => format!("the backup fails: {why}"),
            None if now > due + self.spec.interval => {
                "the backup is late by more than its interval".to_owned()
            }
            None => return BackupStatus::Due(None),
        };
        let last = match last {
            None => "no backup exists yet".to_owned(),
            Some(it) if it.is_missing() => format!("the last one, {}, is no longer in the storage", it.name),
            Some(it) => format!("the last one is {}", it.name),
        };
        BackupStatus::Due(Some(Problem {
            message: format!("{what}; {last}"),
            next: "infrakit cluster backup FILE".to_owned(),
        }))
    }
}
