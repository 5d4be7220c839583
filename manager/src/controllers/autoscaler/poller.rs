//! Repeats the reading of one signal in the background, so that a slow signal does not delay the others.

use std::time::Duration;

use autoscale::Reading;
use tokio::time::Instant;

use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::world::World;

/// The pause after a slow call is this many times its duration, which limits the load on a large cluster's API server.
const PAUSE_PER_WORK: u32 = 3;
/// While a call takes longer than this, the value from before does not count.
const MAX_WAIT: Duration = Duration::from_secs(10);

pub(super) struct Poller<T> {
    pub(super) latest: Reading<T>,
    running: Option<(Instant, Background<Result<T, String>>)>,
    /// When the last call began, and the end of the pause after it.
    last: Option<(Instant, Instant)>,
}

impl<T> Default for Poller<T> {
    fn default() -> Self {
        Self { latest: Reading::Awaited, running: None, last: None }
    }
}

impl<T> Poller<T> {
    /// Takes the result of a call that has ended, and starts the next call when it is due.
    pub(super) fn poll<W: World>(
        &mut self,
        context: &mut Context<W>,
        interval: Duration,
        start: impl FnOnce(&Context<W>) -> Background<Result<T, String>>,
    ) {
        if let Some((began, call)) = &mut self.running {
            let Some(result) = call.take() else {
                match MAX_WAIT.checked_sub(began.elapsed()).filter(|it| !it.is_zero()) {
                    Some(left) => context.wake_in(left),
                    None => self.latest = Reading::Missing(format!("no answer for more than {MAX_WAIT:?}")),
                }
                return;
            };
            // A timeout says nothing about the work.
            let pause = if result.is_ok() { began.elapsed() * PAUSE_PER_WORK } else { Duration::ZERO };
            self.last = Some((*began, Instant::now() + pause));
            self.latest = result.map_or_else(Reading::Missing, Reading::Value);
            self.running = None;
        }
        let due = self.last.map(|(began, paused_until)| paused_until.max(began + interval));
        match due.and_then(|it| it.checked_duration_since(Instant::now())).filter(|it| !it.is_zero()) {
            Some(left) => context.wake_in(left),
            None => self.running = Some((Instant::now(), start(context))),
        }
    }
}
