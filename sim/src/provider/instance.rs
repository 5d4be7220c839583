//! One instance, with what is really true of it.

use std::time::Duration;

use model::ids::IntentId;
use model::tags::{self, Tags};
use model::{InstanceRef, Slot};
use tokio::time::Instant;

/// How long an instance of a version that fails later serves, in milliseconds. `Monitor` and `Bake` are longer.
const LIFETIME: (u64, u64) = (3000, 15_000);

/// What the instances of a version do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Works,
    /// They are listed as failed, while the flavor calls them healthy.
    NeverRuns,
    NeverHealthy,
    /// The provider accepts and lists them, and then reports that their creation has failed.
    FailsLate,
    /// They serve briefly and become unhealthy.
    Crashes,
    /// They serve briefly and disappear.
    Vanishes,
    /// They serve briefly, and afterwards the flavor cannot tell their health.
    FallsSilent,
}

#[derive(Debug, Clone)]
pub(crate) struct Instance {
    /// Plugins without zones all number their instances alike.
    pub(crate) at: InstanceRef,
    pub(crate) slot: Slot,
    /// Only the machines of the plugins with zones have a zone and a version.
    pub(crate) zone: Option<usize>,
    pub(crate) version: usize,
    pub(crate) behaviour: Behaviour,
    pub(crate) tags: Tags,
    /// The properties that it was created with, as JSON.
    pub(crate) properties: String,
    /// A value that listings report. It starts at 0, and rises when the provider moves the machine.
    pub(crate) rack: usize,
    /// The position in the log of the intent that created it.
    pub(crate) claim: IntentId,
    /// It was created from the stable template during a rollout, so the rollout still has to replace it.
    pub(crate) is_interim: bool,
    pub(crate) created_at: Instant,
    /// The creation is open. Its plugin can do the last step from this time on.
    pub(crate) open_until: Option<Instant>,
    pub(crate) booted_at: Instant,
    /// When it stops serving, because of its version or of a fault.
    pub(crate) fails_at: Option<Instant>,
    /// When it stops existing.
    pub(crate) gone_at: Option<Instant>,
    /// The token of the call that destroyed it.
    pub(crate) ended_by: Option<String>,
    pub(crate) listed_from: Instant,
    /// Listings have only `tags_at_first` until then.
    pub(crate) tagged_from: Instant,
    pub(crate) tags_at_first: Tags,
    /// It is in a warm pool, or has been.
    pub(crate) is_stopped: bool,
    pub(crate) was_stopped: bool,
    /// The managers have begun to destroy it.
    pub(crate) is_doomed: bool,
    /// Its zone has been down.
    pub(crate) was_cut_off: bool,
    /// The managers have recorded it as a failure of the rollout.
    pub(crate) failed_rollout: bool,
}

impl Instance {
    /// An instance that works and is listed from now on.
    pub(crate) fn new(at: InstanceRef, slot: Slot, tags: Tags, claim: IntentId) -> Self {
        let now = Instant::now();
        Self {
            at,
            slot,
            zone: None,
            version: 0,
            behaviour: Behaviour::Works,
            tags,
            properties: String::new(),
            rack: 0,
            claim,
            is_interim: false,
            created_at: now,
            open_until: None,
            booted_at: now,
            fails_at: None,
            gone_at: None,
            ended_by: None,
            listed_from: now,
            tagged_from: now,
            tags_at_first: Tags::new(),
            is_stopped: false,
            was_stopped: false,
            is_doomed: false,
            was_cut_off: false,
            failed_rollout: false,
        }
    }

    /// Draws when the instance fails, if its version fails after the boot.
    pub(super) fn draw_lifetime(&mut self) {
        if matches!(self.behaviour, Behaviour::Crashes | Behaviour::Vanishes | Behaviour::FallsSilent) {
            let lifetime = Duration::from_millis(raft::between(LIFETIME.0, LIFETIME.1));
            self.fails_at = Some(self.booted_at + lifetime);
            self.gone_at = self.fails_at.filter(|_| self.behaviour == Behaviour::Vanishes);
        }
    }

    pub(crate) fn group(&self) -> &str {
        self.tags.get(tags::GROUP).map_or("", String::as_str)
    }

    pub(crate) fn exists(&self, at: Instant) -> bool {
        self.gone_at.is_none_or(|gone| at < gone)
    }

    /// From when to when it has served so far, zone outages aside.
    pub(crate) fn service(&self, now: Instant) -> Option<(Instant, Instant)> {
        let end = [self.fails_at, self.gone_at].into_iter().flatten().fold(now, Instant::min);
        let starts = !matches!(self.behaviour, Behaviour::NeverRuns | Behaviour::NeverHealthy);
        (starts && self.open_until.is_none() && self.booted_at <= end).then_some((self.booted_at, end))
    }
}
