//! What operators see of a machine that uses the boot service.

use std::time::Duration;

use api::proto as pb;
use model::boot::BootEnd;
use model::observed::Observed;
use model::{GroupState, Health, InstanceRef, State};
use spi::{LogChunk, Verdict};

use super::Plugins;
use super::boot_log::{excerpt, printable};

/// A machine reports every few seconds, except while it downloads the program.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Distinguishes a line number of the boot's output from a plugin's cursor.
pub(super) const BOOT_CURSOR: &str = "boot-line:";

impl Plugins {
    pub(super) fn boot_verdict(&self, group: &GroupState, member: &InstanceRef) -> Option<Verdict> {
        let state = self.state();
        let (token, boot) = state.boot_of(group, member)?;
        let describe = |step: &str, how: &str, output: &str| {
            // The notes of `infrakit boot` would hide the step's own last line.
            let own = output.rsplit("infrakit: step `").next().unwrap_or_default();
            let own = if own.len() < output.len() { own.split_once('\n').unwrap_or_default().1 } else { own };
            let log = excerpt(own.split("\ninfrakit: exit status").next().unwrap_or_default())
                .or_else(|| excerpt(own))
                .map(|it| format!("; {it}"))
                .unwrap_or_default();
            format!("its boot step `{}` {how}{log}", printable(step))
        };
        let message = match (&boot.end, self.boot_reports.get(token)) {
            (Some(BootEnd::Finished), _) => return None,
            (Some(BootEnd::Failed { step, output }), _) => {
                return Some(Verdict::new(Health::Unhealthy, describe(step, "failed", output)));
            }
            (None, Some(it)) if it.at.elapsed() < SILENCE_TIMEOUT => {
                describe(&it.step, "is running", &it.output)
            }
            (None, Some(it)) => describe(&it.step, "has stopped reporting", &it.output),
            (None, None) if boot.caller.is_some() => {
                "it has not reported its boot step to this leader yet".to_owned()
            }
            (None, None) if boot.data.is_none() => {
                "its boot token expired before it contacted a manager".to_owned()
            }
            (None, None) => {
                let managers = Vec::from_iter(state.managers.values().map(|it| it.address.as_str()));
                format!(
                    "it has not contacted a manager yet; it must be able to reach {}",
                    managers.join(" or ")
                )
            }
        };
        Some(Verdict::new(Health::Unknown, message))
    }

    /// The latest step that a member has reported, unless its boot has finished.
    pub(crate) fn boot_step(
        &self,
        state: &State,
        group: &GroupState,
        member: &InstanceRef,
        observed: &Observed,
    ) -> Option<pb::BootStep> {
        let (token, boot) = state.boot_of(group, member)?;
        match &boot.end {
            Some(BootEnd::Finished) => None,
            Some(BootEnd::Failed { step, .. }) => {
                // The health check decides whether a failure counts, because a blocked address does not. It also provides the message.
                let counts = observed.health.get(member)?.health == Health::Unhealthy;
                counts.then(|| pb::BootStep { name: printable(step), failed: true, silent: false })
            }
            None => {
                let progress = self.boot_reports.get(token)?;
                let silent = progress.at.elapsed() >= SILENCE_TIMEOUT;
                Some(pb::BootStep { name: printable(&progress.step), failed: false, silent })
            }
        }
    }

    /// The output that a member has reported, until the member is ready. It is already redacted.
    pub(crate) fn boot_output(&self, member: &InstanceRef, cursor: &str) -> Option<LogChunk> {
        let state = self.state();
        let (token, boot) = state.groups.values().find_map(|group| state.boot_of(group, member))?;
        let progress = self.boot_reports.get(token);
        let (output, total) = match (&progress, &boot.end) {
            (Some(it), _) => (&it.output, it.lines),
            (None, Some(BootEnd::Failed { output, .. })) => (output, output.lines().count() as u64),
            (None, _) => return None,
        };
        let read: u64 = cursor.strip_prefix(BOOT_CURSOR).and_then(|it| it.parse().ok()).unwrap_or_default();
        let lines = Vec::from_iter(output.split_inclusive('\n'));
        let mut chunk = LogChunk::default();
        chunk.text = lines[lines.len().saturating_sub(total.saturating_sub(read) as usize)..].concat();
        chunk.cursor = format!("{BOOT_CURSOR}{}", total.max(read));
        Some(chunk)
    }
}
