//! How often something is read again: often just after the plugin has changed it, and rarely while it is idle.

use std::time::Duration;

use cloud::Settings;
use kit::listing::Freshness;
use spi::{NotMade, Setup};
use tokio::time::Instant;

use crate::project::PROFILE;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The interval is the time since the latest change, divided by this.
const IDLE_DIVISOR: u32 = 4;

#[derive(Clone, Copy)]
pub(crate) struct Pace {
    /// Its interval is the longest one.
    pub(crate) idle: Freshness,
    changed_at: Instant,
    read_at: Option<Instant>,
}

impl Pace {
    /// While idle, reading takes one in `share` of the requests that the rate limit allows.
    pub(crate) fn new(setup: &Setup, share: f64) -> Result<Self, NotMade> {
        let mut idle = Freshness::of(setup, PROFILE.lag)?;
        if !setup.options.contains_key("listing-interval") {
            let rate = Settings::new(setup, &[]).rate(&PROFILE)?;
            idle.interval = Duration::from_secs_f64(share / rate).max(MIN_INTERVAL);
        }
        Ok(Self { idle, changed_at: Instant::now(), read_at: None })
    }

    pub(crate) fn note_change(&mut self) {
        (self.changed_at, self.read_at) = (Instant::now(), None);
    }

    pub(crate) fn note_read(&mut self) {
        self.read_at = Some(Instant::now());
    }

    pub(crate) fn is_due(&self) -> bool {
        let interval = (self.changed_at.elapsed() / IDLE_DIVISOR).max(MIN_INTERVAL).min(self.idle.interval);
        self.read_at.is_none_or(|it| it.elapsed() >= interval)
    }
}
