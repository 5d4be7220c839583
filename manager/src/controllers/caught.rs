//! Contains panics.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

/// How a panic is reported to users.
pub(super) const DEFECT: &str = "internal error in the leader (a bug); see its log";

/// The result of a call, or `None` if it panics.
pub(super) async fn caught<T>(call: impl Future<Output = T>) -> Option<T> {
    AssertUnwindSafe(call).catch_unwind().await.ok()
}
