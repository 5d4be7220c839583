//! How an operation reaches its user. The program [installs](install) one console for the whole process.

use std::any::Any;
use std::sync::OnceLock;

use futures_util::future::BoxFuture;
use model::Problems;

use crate::exit;
use crate::failure::Failure;

static CONSOLE: OnceLock<&'static dyn Console> = OnceLock::new();

pub trait Console: Sync {
    fn note(&self, text: &str);
    fn warn(&self, text: &str);
    /// Fails unless the user confirms `effect` by typing `name`.
    fn confirm<'a>(&self, effect: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), Failure>>;
    /// Shows progress until the result is dropped.
    fn steps(&self) -> Box<dyn StepDisplay>;
    /// Leaves the terminal to the prompt of another program until the result is dropped.
    fn pause(&self) -> Box<dyn Any + Send>;
    /// Lays out a table that is part of a plan.
    fn table(&self, header: &[&str], rows: Vec<Vec<String>>) -> String;
}

/// The progress of one long operation.
pub trait StepDisplay: Send + Sync {
    /// Reports a finished step.
    fn done(&self, what: &str);
    /// Reports what the operation is waiting for. The reason appears only on a terminal.
    fn waits(&mut self, what: &str, why: &str);
    /// Like [`waits`](Self::waits), but the reason also appears in a log.
    fn explains(&mut self, what: &str, why: &str);
}

pub(crate) type Steps = Box<dyn StepDisplay>;

/// Only the first call has an effect. Without a console, nothing is shown and nothing is confirmed.
pub fn install(console: &'static dyn Console) {
    CONSOLE.get_or_init(|| console);
}

fn current() -> &'static dyn Console {
    CONSOLE.get().copied().unwrap_or(&Unattended)
}

pub(crate) fn note(text: &str) {
    current().note(text);
}

pub(crate) fn warn(text: &str) {
    current().warn(text);
}

pub fn warn_of(problems: &Problems) {
    problems.to_string().lines().for_each(warn);
}

/// `yes` is the flag `--yes`.
pub async fn confirm(yes: bool, effect: &str, name: &str) -> Result<(), Failure> {
    if yes { Ok(()) } else { current().confirm(effect, name).await }
}

pub(crate) fn steps() -> Steps {
    current().steps()
}

pub(crate) fn pause() -> Box<dyn Any + Send> {
    current().pause()
}

pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    current().table(header, rows.into_iter().collect())
}

struct Unattended;

impl Console for Unattended {
    fn note(&self, _: &str) {}

    fn warn(&self, _: &str) {}

    fn confirm<'a>(&self, effect: &'a str, _: &'a str) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(
            async move { Err(Failure::new(format!("{effect}: confirmation required")).exit(exit::REFUSED)) },
        )
    }

    fn steps(&self) -> Box<dyn StepDisplay> {
        Box::new(Self)
    }

    fn pause(&self) -> Box<dyn Any + Send> {
        Box::new(())
    }

    fn table(&self, header: &[&str], rows: Vec<Vec<String>>) -> String {
        rows.iter().fold(header.join("\t"), |text, row| format!("{text}\n{}", row.join("\t")))
    }
}

impl StepDisplay for Unattended {
    fn done(&self, _: &str) {}

    fn waits(&mut self, _: &str, _: &str) {}

    fn explains(&mut self, _: &str, _: &str) {}
}
