//! Finds the reason for a failed or stalled boot in an instance's log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::InstanceRef;
use parking_lot::Mutex;
use spi::LogChunk;

/// A booting member is checked every second, and reading a console counts against the provider's rate limit.
const READ_INTERVAL: Duration = Duration::from_secs(10);
/// The health check waits for the log.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_LINES_SEARCHED: usize = 30;
const MAX_ERRORS: usize = 2;
const MAX_LINE_LENGTH: usize = 300;
const ERROR_WORDS: [&str; 7] = ["error", "fail", "fatal", "cannot", "unable", "not found", "not installed"];

/// kubeadm prints these warnings on every machine, and these hints after every error.
const NOISE: [&str; 6] = [
    r#""level":"warn""#,
    "Warning: ",
    "[WARNING ",
    "the sandbox image",
    "To see the stack trace",
    "If you know what",
];

/// The latest excerpt of each booting member's log.
#[derive(Default)]
pub(super) struct BootLogs(Mutex<BTreeMap<InstanceRef, (Instant, Option<String>)>>);

impl BootLogs {
    pub(super) async fn excerpt(
        &self,
        member: &InstanceRef,
        read: impl Future<Output = Option<String>>,
    ) -> Option<String> {
        let known = || self.0.lock();
        known().retain(|_, (at, _)| at.elapsed() < READ_INTERVAL);
        if let Some((_, excerpt)) = known().get(member) {
            return excerpt.clone();
        }
        let excerpt =
            tokio::time::timeout(READ_TIMEOUT, read).await.ok().flatten().and_then(|log| excerpt(&log));
        known().insert(member.clone(), (Instant::now(), excerpt.clone()));
        excerpt
    }
}

/// The last error messages, and the last line. What follows the script's failure comes from cloud-init and systemd.
pub(super) fn excerpt(log: &str) -> Option<String> {
    let (output, failure) = log
        .rsplit_once(LogChunk::BOOT_FAILED)
        .map_or((log, None), |(output, rest)| (output, rest.lines().next()));
    // The console's prefix of the failure's line is no output of the script.
    let output = if failure.is_some() { output.trim_end_matches(|c| c != '\n') } else { output };
    let is_telling = |line: &&str| !line.is_empty() && !NOISE.iter().any(|it| line.contains(it));
    let mut recent = output.lines().rev().map(str::trim).filter(is_telling).take(MAX_LINES_SEARCHED);
    let mut lines = Vec::from_iter(recent.next());
    for line in recent.filter(|line| ERROR_WORDS.iter().any(|word| line.to_lowercase().contains(word))) {
        if lines.len() <= MAX_ERRORS && !lines.contains(&line) {
            lines.insert(0, line);
        }
    }
    let lines = lines.into_iter().map(printable).collect::<Vec<_>>().join(" | ");
    match failure {
        Some(how) => Some(format!("its boot script failed{}, after: {lines}", printable(how))),
        None => (!lines.is_empty()).then(|| format!("its log ends with: {lines}")),
    }
}

/// The excerpt is stored with the rollout, so it omits the queries of URLs, which may be signatures.
pub(super) fn printable(line: &str) -> String {
    let words = line.split(|c: char| c.is_whitespace() || c.is_control()).filter(|it| !it.is_empty());
    let words =
        words.map(|it| it.split_once('?').filter(|(url, _)| url.contains("://")).map_or(it, |(url, _)| url));
    words.collect::<Vec<_>>().join(" ").chars().take(MAX_LINE_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_taken_from_before_the_failure() {
        let log = "Reading lists\nE: Unable to locate package x\r\nE: Unable to locate package x\ncleaning up\n\
            [9.1] cloud-init: infrakit: the boot script failed: exit status 100\nFailed to run module scripts_user\nlogin:";
        let expected =
            "its boot script failed: exit status 100, after: E: Unable to locate package x | cleaning up";
        assert_eq!(excerpt(log).as_deref(), Some(expected));
        assert_eq!(
            excerpt("Warning: cannot a\nwaiting\u{1b}\n\n").as_deref(),
            Some("its log ends with: waiting")
        );
        assert_eq!(excerpt("\n"), None);
        assert_eq!(printable("why? https://a/b?signature=c failed"), "why? https://a/b failed");
    }
}
