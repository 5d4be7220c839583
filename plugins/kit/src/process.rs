//! Runs a program with a timeout and bounded output, in a process group that ends with the run.

use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use spi::Class;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// How much standard output is read unless [`Runner::max_output`] is set: a listing of 100,000 instances.
const MAX_OUTPUT: u64 = 64 << 20;

/// How much of the standard error is retained, from its end.
const MAX_STDERR: usize = 2000;

/// How long a process that left the group may hold the output open after the program has exited.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);

/// How a program is run.
pub struct Runner<'a> {
    timeout: Duration,
    input: &'a str,
    max_output: u64,
    kills: bool,
}

/// What a program that has exited left behind.
#[derive(Debug)]
pub struct Output {
    /// Its exit code or signal.
    pub status: ExitStatus,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// The end of its standard error, trimmed.
    pub stderr: String,
}

/// Why a run has no [`Output`].
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The program did not start.
    #[error("cannot be run: {0}")]
    NotStarted(#[source] io::Error),
    /// The program did not exit in time.
    #[error("did not exit within {after:?}{}{stderr}", if stderr.is_empty() { "" } else { ": " })]
    TimedOut {
        /// The timeout.
        after: Duration,
        /// The end of its standard error.
        stderr: String,
    },
    /// The program ran, and its output could not be read.
    #[error("gave no usable output: {0}")]
    Unreadable(#[from] io::Error),
}

impl RunError {
    /// The class for a program that changes something: once it has started, it may have done anything.
    pub fn class(&self) -> Class {
        match self {
            RunError::NotStarted(_) => Class::Unavailable,
            RunError::TimedOut { .. } | RunError::Unreadable(_) => Class::Unsure,
        }
    }
}

impl<'a> Runner<'a> {
    /// A run that may take this long.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, input: "", max_output: MAX_OUTPUT, kills: true }
    }

    /// The standard input of the program.
    #[must_use]
    pub fn input(self, input: &'a str) -> Self {
        Self { input, ..self }
    }

    /// How many bytes of standard output are accepted.
    #[must_use]
    pub fn max_output(self, max_output: u64) -> Self {
        Self { max_output, ..self }
    }

    /// Never kills the program or its children: for a program that starts a daemon.
    #[must_use]
    pub fn detached(self) -> Self {
        Self { kills: false, ..self }
    }

    /// Runs the command. Its process group is killed when it exits, when it times out, and when this future is dropped.
    pub async fn run(self, command: &mut Command) -> Result<Output, RunError> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let mut child = command.spawn().map_err(RunError::NotStarted)?;
        let group = self.kills.then(|| KillOnDrop::group_of(&child));
        let piped = "all three streams are piped";
        let (mut stdin, input) = (child.stdin.take().expect(piped), self.input.to_owned());
        // A program need not read its input, so the result does not matter.
        let _writing = AbortOnDrop(tokio::spawn(async move { stdin.write_all(input.as_bytes()).await }));
        let mut stdout = AbortOnDrop(tokio::spawn(read(child.stdout.take().expect(piped), self.max_output)));
        let mut stderr = AbortOnDrop(tokio::spawn(read_tail(child.stderr.take().expect(piped))));
        let exited = timeout(self.timeout, child.wait()).await;
        // This closes the pipes that its children hold.
        drop(group);
        let stderr =
            timeout(OUTPUT_TIMEOUT, &mut stderr.0).await.map(Result::unwrap_or_default).unwrap_or_default();
        let Ok(status) = exited else { return Err(RunError::TimedOut { after: self.timeout, stderr }) };
        let stdout = timeout(OUTPUT_TIMEOUT, &mut stdout.0).await;
        let stdout = stdout.map_err(|_| {
            io::Error::other(
                "the program exited, but left a background process that is keeping its standard output \
                 open",
            )
        })?;
        Ok(Output { status: status?, stdout: stdout.map_err(io::Error::other)??, stderr })
    }
}

/// A short path by which the programs that this process starts can open a file or a directory, for as long as `file` is open.
pub fn path_for_children(file: &std::fs::File) -> io::Result<PathBuf> {
    Ok(std::fs::canonicalize("/proc/self")?.join(format!("fd/{}", file.as_raw_fd())))
}

/// Kills a process group when it is dropped.
pub struct KillOnDrop(Option<Pid>);

impl KillOnDrop {
    /// The child must have been started with `process_group(0)`.
    pub fn group_of(child: &Child) -> Self {
        Self(child.id().and_then(|id| Pid::from_raw(id.cast_signed())))
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // The group may be empty by now.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// A task that ends with its owner.
pub(crate) struct AbortOnDrop<T>(pub(crate) JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn read(from: impl AsyncRead + Unpin, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(limit.saturating_add(1)).read_to_end(&mut bytes).await?;
    if bytes.len() as u64 > limit {
        return Err(io::Error::other(format!("it printed more than {limit} bytes")));
    }
    Ok(bytes)
}

async fn read_tail(mut from: impl AsyncRead + Unpin) -> String {
    let (mut last, mut piece) = (Vec::new(), [0; 4096]);
    while let Ok(length @ 1..) = from.read(&mut piece).await {
        last.extend_from_slice(&piece[..length]);
        last.drain(..last.len().saturating_sub(MAX_STDERR + 1));
    }
    tail(&last, MAX_STDERR)
}

/// At most the last `limit` bytes of an output, trimmed. The cut may fall within a secret, so the first word is dropped, and `…`
/// tells the redactor that a secret's beginning may be missing.
pub fn tail(output: &[u8], limit: usize) -> String {
    let Some(cut) = output.len().checked_sub(limit + 1) else {
        return String::from_utf8_lossy(output).trim().to_owned();
    };
    let text = String::from_utf8_lossy(&output[cut..]);
    format!("…{}", text.trim_start_matches(|c: char| !c.is_whitespace()).trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    async fn shell(runner: Runner<'_>, script: &str) -> Result<Output, RunError> {
        runner.run(Command::new("sh").args(["-c", script])).await
    }

    #[tokio::test]
    async fn a_child_that_holds_the_output_is_killed_with_the_run() {
        let output = shell(Runner::new(LONG).input("in"), "sleep 1000 & cat; echo why >&2; exit 3").await;
        let Output { status, stdout, stderr } = output.expect("it exits");
        assert_eq!((status.code(), &stdout[..], &*stderr), (Some(3), &b"in"[..], "why"));
    }

    #[test]
    fn a_cut_leaves_no_part_of_a_word() {
        assert_eq!(
            [20, 12, 11].map(|limit| tail(b"pw=password refused\n", limit)),
            ["pw=password refused", "…refused", "…refused"]
        );
    }

    #[tokio::test]
    async fn only_a_program_that_did_not_start_has_certainly_done_nothing() {
        let missing = Runner::new(LONG).run(&mut Command::new("/nosuch")).await;
        let slow = shell(Runner::new(Duration::from_millis(50)), "sleep 1000").await;
        let endless = shell(Runner::new(LONG).max_output(1000), "yes").await;
        let classes = [missing, slow, endless].map(|it| it.expect_err("it fails").class());
        assert_eq!(classes, [Class::Unavailable, Class::Unsure, Class::Unsure]);
    }
}
