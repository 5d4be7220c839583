//! Ctrl-C.

use crate::failure::Failure;

/// Completes at the first Ctrl-C after this call. Call it before showing anything that the user might interrupt.
pub fn interrupted() -> Result<impl Future<Output = ()>, Failure> {
    let heard = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt());
    let mut heard =
        heard.map_err(|error| Failure::new("cannot install the Ctrl-C handler").cause(error.to_string()))?;
    Ok(async move {
        heard.recv().await;
    })
}
