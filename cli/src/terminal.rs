//! The console of the operations in `cluster_ops`: this process's standard input and standard error.

use crate::report::{self, Failure};
use crate::{output, progress};
use cluster_ops::console::{Console, StepDisplay};
use cluster_ops::interrupt::interrupted;
use futures_util::future::BoxFuture;
use std::any::Any;
use std::io::{IsTerminal, Write};

pub(crate) struct Terminal;

impl Console for Terminal {
    fn note(&self, text: &str) {
        report::note(text);
    }

    fn warn(&self, text: &str) {
        report::warn(text);
    }

    fn confirm<'a>(&self, effect: &'a str, name: &'a str) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(confirm(effect, name))
    }

    fn steps(&self) -> Box<dyn StepDisplay> {
        Box::new(progress::Steps::new())
    }

    fn pause(&self) -> Box<dyn Any + Send> {
        Box::new(progress::Pause::new())
    }

    fn table(&self, header: &[&str], rows: Vec<Vec<String>>) -> String {
        output::aligned(header, rows)
    }
}

/// Asks for confirmation. Without a terminal it fails.
#[allow(clippy::print_stderr)]
async fn confirm(effect: &str, name: &str) -> Result<(), Failure> {
    let refuse = |what: &str| Failure::new(what).exit(report::REFUSED);
    if !std::io::stdin().is_terminal() {
        return Err(refuse(&format!("{effect}: confirmation required"))
            .remedy("pass --yes, or run the command in a terminal; nothing was changed"));
    }
    let interrupted = interrupted()?;
    eprint!("{effect}.\nType `{name}` to continue: ");
    let _ = std::io::stderr().flush();
    // The user may press Ctrl-C instead, so a separate thread reads the terminal.
    let reading = tokio::task::spawn_blocking(|| {
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).map(|_| answer)
    });
    let answer = tokio::select! {
        answer = reading => answer,
        () = interrupted => {
            eprintln!();
            return Err(refuse("interrupted; nothing was changed").exit(report::INTERRUPTED));
        }
    };
    match answer {
        Ok(Ok(answer)) if answer.trim() == name => Ok(()),
        _ => Err(refuse("not confirmed; nothing was changed")),
    }
}
