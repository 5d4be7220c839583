//! The deadline of the current plugin call, which every request to a provider obeys without the adapter passing it on.

use std::cell::Cell;
use std::time::Duration;

use kit::operations::CALL_TIMEOUT;
use spi::Error;
use tokio::time::Instant;

/// The purpose of a read. Each has its own rate limiter, so that throttling of one does not stop the others.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Listing,
    Logs,
    Other,
}

tokio::task_local! {
    static LANE: Lane;
    static UNTIL: Instant;
    static REQUESTS: Cell<u32>;
    static HAS_CHANGED: Cell<bool>;
}

/// Runs `work`, whose requests end by `until`.
pub async fn within<T>(until: Instant, work: impl Future<Output = T>) -> T {
    UNTIL.scope(until, work).await
}

/// Runs `work`, whose requests end after `limit` even if the call has more time.
pub async fn at_most<T>(limit: Duration, work: impl Future<Output = T>) -> T {
    within(current().min(Instant::now() + limit), work).await
}

/// Runs `work` with the time of one plugin call.
pub(crate) async fn as_one_call<T>(work: impl Future<Output = T>) -> T {
    within(Instant::now() + CALL_TIMEOUT, work).await
}

/// Runs `work`, whose requests end after `limit` even if the call has less time. This is for work in the background.
pub async fn with_timeout<T>(limit: Duration, work: impl Future<Output = T>) -> T {
    within(Instant::now() + limit, work).await
}

pub(crate) async fn in_lane<T>(lane: Lane, work: impl Future<Output = T>) -> T {
    LANE.scope(lane, work).await
}

pub(crate) fn lane() -> Lane {
    LANE.try_with(|it| *it).unwrap_or(Lane::Other)
}

/// When the requests of the current call, step or listing must end.
pub fn current() -> Instant {
    UNTIL.try_with(|it| *it).unwrap_or_else(|_| Instant::now() + CALL_TIMEOUT)
}

/// Runs `work`, and counts its requests.
pub(crate) async fn counting<T>(work: impl Future<Output = T>) -> (T, u32) {
    REQUESTS.scope(Cell::new(0), async { (work.await, REQUESTS.with(Cell::get)) }).await
}

pub(crate) fn count_request() {
    // Most requests are not part of a listing.
    let _ = REQUESTS.try_with(|it| it.set(it.get() + 1));
}

/// Runs a change of several requests. Once the provider has accepted one of them, a failure no longer means that nothing has changed.
pub(crate) async fn as_one_change<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let unsure_if_changed =
        |error: Error| if HAS_CHANGED.with(Cell::get) { Error::unsure(error.message) } else { error };
    HAS_CHANGED.scope(Cell::new(false), async { work.await.map_err(unsure_if_changed) }).await
}

pub(crate) fn note_change() {
    let _ = HAS_CHANGED.try_with(|it| it.set(true));
}
