//! Waits for plugins whose validation takes longer than a call.

use std::time::{Duration, Instant};

use api::proto as pb;

use crate::console;

/// Repeats a call while plugins are still validating its specs, which can take minutes with a large Terraform provider.
pub async fn validated<T>(call: impl AsyncFn() -> Result<T, api::Error>) -> Result<T, api::Error> {
    const VALIDATION_TIMEOUT: Duration = Duration::from_secs(600);
    let began = Instant::now();
    let mut is_noted = false;
    loop {
        let result = call().await;
        let objections = result.as_ref().err().map_or(&[][..], |error| &error.objections);
        let is_running = |it: &pb::Objection| it.absent && it.cause.ends_with(spi::STILL_RUNNING);
        match objections.first() {
            Some(first) if objections.iter().all(is_running) && began.elapsed() < VALIDATION_TIMEOUT => {
                if !std::mem::replace(&mut is_noted, true) {
                    console::note(&format!("waiting for plugin `{}`: {}", first.plugin, first.cause));
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            _ => return result,
        }
    }
}
