//! Runs the program, at most `parallel` times at once.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use kit::process::{RunError, Runner};
use spi::{Call, Class, Directory, Error, since_boot};
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// The verbs that change an instance.
const CHANGE: [&str; 5] = ["provision", "label", "destroy", "start", "restart"];

pub(crate) struct Program {
    path: PathBuf,
    deadline: Duration,
    /// One for reads and one for changes, so that neither waits for the other.
    turns: [Semaphore; 2],
}

/// The outcome of a run.
#[derive(Debug, Clone)]
pub(crate) struct Ended {
    /// None when a signal ended it.
    pub(crate) code: Option<i32>,
    pub(crate) output: String,
    pub(crate) errors: String,
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

impl Ended {
    /// Its standard error, or else the exit code with `instead`.
    pub(crate) fn why(&self, instead: &str) -> String {
        match self.code {
            _ if !self.errors.is_empty() => self.errors.clone(),
            Some(code) => format!("exit code {code}: {instead}"),
            None => "the program was killed by a signal".to_owned(),
        }
    }
}

impl Program {
    pub(crate) fn new(path: PathBuf, deadline: Duration, parallel: usize) -> Self {
        Self { path, deadline, turns: [(); 2].map(|()| Semaphore::new(parallel)) }
    }

    /// Whether this run may continue after its caller has given up. A repeated call could not use the answers of the excepted
    /// verbs: two must be newer than the call, and `prepare` gets another input with every attempt.
    pub(crate) fn outlives_its_call(&self, words: &[&str]) -> bool {
        self.deadline > Directory::DEADLINE
            && !matches!(words, [_, "describe" | "logs" | "healthy" | "prepare", ..])
    }

    /// Runs the program once. It starts only while the caller still waits.
    pub(crate) async fn run(&self, words: &[&str], input: &str, call: &Call) -> Result<Ended, Error> {
        let began = Instant::now();
        let left = call.not_after.map(|until| until.saturating_sub(since_boot()));
        let whole = left.unwrap_or(Directory::DEADLINE).min(self.deadline);
        // Half of the time is for the program: it is not started only to be killed.
        let changes = words.get(1).is_some_and(|it| CHANGE.contains(it));
        let turn = timeout(whole / 2, self.turns[usize::from(changes)].acquire()).await;
        let Ok(Ok(_turn)) = turn else {
            let why = "too many concurrent runs of the program (see the `parallel` option); nothing was done";
            return Err(Error::new(Class::Exhausted, why));
        };
        let left = whole.saturating_sub(began.elapsed());
        if left.is_zero() {
            return Err(Error::new(
                Class::Exhausted,
                "the call's deadline passed before the program could start",
            ));
        }
        let deadline = if self.outlives_its_call(words) { self.deadline } else { left };
        let mut command = Command::new(&self.path);
        command.args(words).env("INFRAKIT_DEADLINE", deadline.as_secs().max(1).to_string());
        let output = Runner::new(deadline).input(input).run(&mut command).await.map_err(|error| {
            let message = match &error {
                RunError::NotStarted(_) => format!("{self} {error}"),
                RunError::TimedOut { after, stderr } => {
                    let colon = if stderr.is_empty() { "" } else { ": " };
                    format!("`{}` was killed after {after:?}{colon}{stderr}", words.join(" "))
                }
                RunError::Unreadable(_) => format!("`{}` {error}", words.join(" ")),
            };
            Error::new(error.class(), message)
        })?;
        if !output.stderr.is_empty() {
            // It may quote secrets, which only the managers can redact.
            tracing::debug!(program = %self, words = words.join(" "), "{}", output.stderr);
        }
        let text = String::from_utf8(output.stdout);
        let text =
            text.map_err(|error| Error::unsure(format!("the program's output is not UTF-8: {error}")))?;
        Ok(Ended { code: output.status.code(), output: text, errors: output.stderr })
    }
}
