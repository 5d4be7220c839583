//! Notifies systemd, if it supervises this process: readiness, status and watchdog (sd_notify(3)).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use manager::Probe;
use sd_notify::NotifyState;
use tokio::time::Instant;

const NOTIFY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a start waits for a quorum. Waiting keeps a rolling `systemctl restart` safe. Waiting for ever would hang the boot of
/// the first machine after an outage.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs for as long as the manager. The probe is set once the manager is a member of its cluster.
pub(crate) async fn report(probe: Arc<OnceLock<Probe>>) {
    // Twice within the watchdog timeout.
    let interval = sd_notify::watchdog_enabled().map_or(NOTIFY_INTERVAL, |it| (it / 2).min(NOTIFY_INTERVAL));
    let (began, mut has_started, mut reported) = (Instant::now(), false, String::new());
    loop {
        let ready = probe
            .get()
            .map_or_else(|| Err("this manager is not a member of a cluster yet".to_owned()), Probe::ready);
        let mut states = vec![NotifyState::Watchdog];
        if !has_started && (ready.is_ok() || began.elapsed() >= QUORUM_TIMEOUT) {
            has_started = true;
            states.push(NotifyState::Ready);
        }
        let (Ok(status) | Err(status)) = ready;
        if status != reported {
            states.push(NotifyState::Status(&status));
        }
        notify(&states);
        reported = status;
        tokio::time::sleep(interval).await;
    }
}

pub(crate) fn report_stopping() {
    notify(&[NotifyState::Stopping]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "cannot notify systemd");
    }
}
