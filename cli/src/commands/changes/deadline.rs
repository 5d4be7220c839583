//! Polls until a condition holds or a timeout expires.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use crate::report::{self, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Most states pass sooner than this. Printing them would make a successful run look troubled.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// A timeout that several waits can share.
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    began: Instant,
    pub(crate) timeout: Duration,
}

impl From<Duration> for Deadline {
    fn from(timeout: Duration) -> Self {
        Self { began: Instant::now(), timeout }
    }
}

impl Deadline {
    pub(crate) fn remaining(self) -> Duration {
        self.timeout.saturating_sub(self.began.elapsed())
    }

    /// Calls `check` at least once, and until it breaks. `check` continues with the current state of `name`, which is printed as progress.
    /// `inspect` is the command that explains a timeout.
    pub(crate) async fn poll(
        self,
        name: &str,
        inspect: &str,
        check: impl AsyncFn() -> Result<ControlFlow<(), String>, Failure>,
    ) -> Result<(), Failure> {
        let (mut shown, mut shown_at) = (String::new(), Instant::now());
        loop {
            let asked_at = Instant::now();
            let ControlFlow::Continue(state) = check().await? else { return Ok(()) };
            if self.remaining().is_zero() {
                return Err(Failure::new(format!("{name} has not finished within {:?}", self.timeout))
                    .cause(state)
                    .remedy(format!(
                        "only the waiting has stopped; `infrakit {inspect}` shows the current state"
                    ))
                    .exit(report::DEADLINE));
            }
            if state != shown && shown_at.elapsed() >= QUIET_PERIOD {
                report::note(&format!("{name}: {state}"));
                (shown, shown_at) = (state, Instant::now());
            }
            // An expensive check, such as that of a large group, must not keep the leader busy.
            tokio::time::sleep(asked_at.elapsed().saturating_mul(4).clamp(POLL_INTERVAL, 20 * POLL_INTERVAL))
                .await;
        }
    }
}
