//! Runs Terraform, or OpenTofu.
//!
//! Whatever changes something has a file as its output, and not this process: it goes on when the plugin is killed, and the next one
//! reads what it has told. The file is locked until both have ended, so that one runs at a time.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use kit::process::{Output, RunError, Runner};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use spi::{Class, Error};
use tokio::process::Command;
use tokio::time::timeout;

use crate::run_log::RunLog;

/// For whatever locks the state: how long Terraform waits for whoever else holds it.
pub(crate) const LOCK: &str = "-lock-timeout=5s";
/// How long reading the state may take. Other commands have at least as long, because `init` downloads providers.
const STATE_TIMEOUT: Duration = Duration::from_secs(120);
/// The largest output of a command: a state of 100,000 resources.
const MAX_OUTPUT: u64 = 1 << 30;
/// How often somebody looks whether another run has ended.
const LOOKS_EVERY: Duration = Duration::from_millis(50);
const LOG: &str = "infrakit.log";
/// Has the process of the last run, and was written when that began.
const PID: &str = "infrakit.pid";
/// Is there if the last run was interrupted.
const INTERRUPTED: &str = "infrakit.interrupted";
/// How long a run may take to write its state when it is interrupted.
const GRACE: Duration = Duration::from_secs(60);

pub(crate) struct Terraform {
    program: PathBuf,
    directory: PathBuf,
    /// How long a run may take; none for ever.
    longest: Option<Duration>,
}

/// The right to change something.
pub(crate) struct Turn(File);

/// What a question was answered.
pub(crate) struct Answer {
    pub(crate) is_yes: bool,
    pub(crate) said: String,
    pub(crate) errors: String,
}

impl Terraform {
    pub(crate) fn new(program: PathBuf, directory: &Path, longest: Option<Duration>) -> Self {
        Self { program, directory: directory.to_owned(), longest }
    }

    /// The process of the run that goes on, if that has taken too long.
    fn overdue(&self) -> Option<Pid> {
        let path = self.directory.join(PID);
        let age = std::fs::metadata(&path).ok()?.modified().ok()?.elapsed().ok()?;
        self.longest.filter(|longest| age > *longest)?;
        let pid = std::fs::read_to_string(path).ok()?.parse().ok()?;
        // Another process may have its number by now.
        let output = std::fs::read_link(format!("/proc/{pid}/fd/1")).ok()?;
        Pid::from_raw(pid).filter(|_| self.log().canonicalize().is_ok_and(|log| log == output))
    }

    /// Ends the run that goes on when it has taken too long, whoever has begun it. This never ends itself.
    async fn supervise<T>(&self) -> T {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let Some(pid) = self.overdue() else { continue };
            tracing::warn!(
                "Terraform timed out and is being interrupted; raise the limit with `--set \
                 timeout=DURATION`"
            );
            // Once: at a second interrupt it ends without writing its state.
            if File::create_new(self.directory.join(INTERRUPTED)).is_ok() {
                let _ = kill_process(pid, Signal::INT);
            }
            tokio::time::sleep(GRACE).await;
            if self.overdue() == Some(pid) {
                let _ = kill_process_group(pid, Signal::KILL);
            }
        }
    }

    fn log(&self) -> PathBuf {
        self.directory.join(LOG)
    }

    fn failed(&self, error: &std::io::Error) -> Error {
        Error::new(Class::Unavailable, format!("cannot run `{}`: {error}", self.program.display()))
    }

    fn command(&self, directory: &Path, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(words)
            .current_dir(directory)
            .envs([("TF_IN_AUTOMATION", "1"), ("TF_INPUT", "0"), ("CHECKPOINT_DISABLE", "1")])
            .stdin(Stdio::null())
            // Who ends the plugin from a terminal does not end it.
            .process_group(0);
        command
    }

    /// Waits until nobody else changes anything, whoever has begun that.
    pub(crate) async fn turn(&self) -> Result<Turn, Error> {
        tokio::select! {
            turn = self.lock() => turn,
            never = self.supervise() => never,
        }
    }

    async fn lock(&self) -> Result<Turn, Error> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(self.log());
        let file = file.map_err(|error| Error::internal(format!("{}: {error}", self.log().display())))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Turn(file)),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOOKS_EVERY).await,
                Err(TryLockError::Error(error)) => {
                    return Err(Error::internal(format!("{}: {error}", self.log().display())));
                }
            }
        }
    }

    /// What the last run has told.
    pub(crate) fn last_log(&self, _: &Turn) -> Result<RunLog, Error> {
        let log = std::fs::read(self.log()).map_err(Error::internal)?;
        let told = RunLog::read(&String::from_utf8_lossy(&log));
        Ok(if self.directory.join(INTERRUPTED).exists() { told.interrupted() } else { told })
    }

    /// Forgets what the last run has told: it was heeded.
    pub(crate) fn heed(&self, turn: &mut Turn) -> Result<(), Error> {
        turn.0.set_len(0).map_err(Error::internal)
    }

    /// Runs something that changes things, to its end.
    pub(crate) async fn run(&self, turn: &mut Turn, words: &[&str]) -> Result<RunLog, Error> {
        let Turn(file) = turn;
        let begin = |file: &mut File| {
            file.set_len(0)?;
            let _ = std::fs::remove_file(self.directory.join(INTERRUPTED));
            file.seek(SeekFrom::Start(0))?;
            Ok((file.try_clone()?, file.try_clone()?))
        };
        let (output, errors) = begin(file).map_err(|error: std::io::Error| self.failed(&error))?;
        let mut command = self.command(&self.directory, words);
        let mut child = command.stdout(output).stderr(errors).spawn().map_err(|error| self.failed(&error))?;
        if let Err(error) =
            std::fs::write(self.directory.join(PID), child.id().unwrap_or_default().to_string())
        {
            tracing::warn!(%error, "cannot write {PID} in the Terraform directory, so this Terraform run has no timeout");
        }
        let ended = tokio::select! {
            ended = child.wait() => ended,
            never = self.supervise() => never,
        };
        let status = ended.map_err(Error::unsure)?;
        let mut log = self.last_log(turn)?;
        log.succeeded = status.success();
        Ok(log)
    }

    /// Runs a command that creates and destroys nothing, in this directory or a copy of it.
    pub(crate) async fn ask(&self, directory: &Path, words: &[&str]) -> Result<Answer, Error> {
        let limit = match words {
            ["state", ..] => STATE_TIMEOUT,
            _ => self.longest.map_or(Duration::MAX, |it| it.max(STATE_TIMEOUT)),
        };
        let mut command = self.command(directory, words);
        let output = match words.contains(&LOCK) {
            true => run_holding_the_lock(&mut command, limit).await,
            false => Runner::new(limit).max_output(MAX_OUTPUT).run(&mut command).await,
        };
        let output = output.map_err(|error| {
            Error::new(Class::Unavailable, format!("`{} {}` {error}", self.program.display(), words[0]))
        })?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(Answer { is_yes: output.status.success(), said, errors: output.stderr })
    }
}

/// Runs a command that locks the state. It must be able to unlock it, so it is interrupted and never killed, and writes to no
/// pipe that ends with the plugin.
async fn run_holding_the_lock(command: &mut Command, limit: Duration) -> Result<Output, RunError> {
    let mut errors = tempfile::tempfile()?;
    let mut child =
        command.stdout(Stdio::null()).stderr(errors.try_clone()?).spawn().map_err(RunError::NotStarted)?;
    let Ok(status) = timeout(limit, child.wait()).await else {
        if let Some(pid) = child.id().and_then(|it| Pid::from_raw(it.cast_signed())) {
            // It may have exited this moment.
            let _ = kill_process(pid, Signal::INT);
        }
        return Err(RunError::TimedOut { after: limit, stderr: String::new() });
    };
    let mut stderr = Vec::new();
    errors.rewind().and_then(|()| errors.read_to_end(&mut stderr))?;
    Ok(Output { status: status?, stdout: Vec::new(), stderr: String::from_utf8_lossy(&stderr).into_owned() })
}
