//! The person at the terminal, or the program at the other end of a pipe, who answers the questions of scripts.

use std::io::{IsTerminal, Write};

use kit::escape;
use parking_lot::Mutex;
use playbook::{Caller, Kind, Question};
use template::Value;
use tokio::runtime::Handle;

use crate::commands::secret::typed;
use crate::report::{self, Failure};

/// What every script may see of the environment: where things are, and nothing secret.
const SEEN: [&str; 9] = [
    "HOME",
    "INFRAKIT_HOME",
    "INFRAKIT_HOST",
    "INFRAKIT_PLUGINS_DIR",
    "LANG",
    "PATH",
    "PWD",
    "SHELL",
    "USER",
];

pub(super) struct Person {
    accepts_defaults: bool,
    shows_environment: bool,
    only_looks: bool,
    /// The managers that `--host` names, unless they are on this machine for certain.
    remote_cluster: Option<String>,
    runtime: Handle,
    /// Why a question has no answer.
    failure: Mutex<Option<Failure>>,
}

impl Person {
    pub(super) fn new(
        accepts_defaults: bool,
        shows_environment: bool,
        only_looks: bool,
        remote_cluster: Option<String>,
    ) -> Self {
        let runtime = Handle::current();
        Self {
            accepts_defaults,
            shows_environment,
            only_looks,
            remote_cluster,
            runtime,
            failure: Mutex::default(),
        }
    }

    /// Why a question had no answer, if one had none.
    pub(super) fn failure(&self) -> Option<Failure> {
        self.failure.lock().take()
    }

    fn answer(&self, question: &Question) -> Result<Value, Failure> {
        let shown = escape::line(&question.text);
        let option = question.flag.as_ref().map(|flag| format!("pass --{flag}"));
        let lacks = |why: &str| {
            let failure = Failure::usage(format!("no valid answer to the prompt `{shown}`")).cause(why);
            failure.remedy(option.clone().unwrap_or_else(|| "run the script in a terminal".to_owned()))
        };
        if self.accepts_defaults {
            let default = question.default.as_ref().ok_or_else(|| lacks("the prompt has no default"))?;
            return question.kind.read(default).map_err(|why| lacks(&why));
        }
        loop {
            let typed = match question.kind {
                Kind::Password if std::io::stdin().is_terminal() => {
                    let typed = self.runtime.block_on(typed(format!("{shown} ")))?;
                    Some(String::from_utf8(typed).map_err(|_| lacks("the answer is not valid UTF-8"))?)
                }
                _ => {
                    show(&shown, question);
                    line().map_err(|error| lacks(&error.to_string()))?
                }
            };
            match question.read(&typed.ok_or_else(|| lacks("standard input is closed"))?) {
                Ok(value) => return Ok(value),
                Err(why) if std::io::stdin().is_terminal() => report::warn(&why),
                Err(why) => return Err(lacks(&why)),
            }
        }
    }
}

impl Caller for Person {
    fn only_looks(&self) -> bool {
        self.only_looks
    }

    fn ask(&self, question: &Question) -> Result<Value, String> {
        self.answer(question).map_err(|failure| {
            let what = failure.what.clone();
            *self.failure.lock() = Some(failure);
            what
        })
    }

    fn check_metadata_write(&self) -> Result<(), String> {
        match &self.remote_cluster {
            // The local plugins may belong to another cluster than the one that the user means.
            Some(host) => Err(format!(
                "the script can write metadata only to the plugins on this machine, but --host names `{host}`; pass `-H local` to write \
                 locally, or use `infrakit var set` for that cluster"
            )),
            None => Ok(()),
        }
    }

    fn env(&self, name: &str) -> Result<String, String> {
        if !self.shows_environment && !SEEN.contains(&name) {
            return Err(format!(
                "reading the environment variable `{name}` is not allowed; to allow it, pass --allow env"
            ));
        }
        Ok(std::env::var(name).unwrap_or_default())
    }
}

#[allow(clippy::print_stderr)]
fn show(text: &str, question: &Question) {
    match question.default.as_ref().filter(|it| !it.is_empty() && question.kind != Kind::Password) {
        Some(default) => eprint!("{text} [{}] ", escape::line(default)),
        None => eprint!("{text} "),
    }
    let _ = std::io::stderr().flush();
}

/// One line of the standard input, and not a byte more: the rest is for the script. Nothing if it has ended.
fn line() -> std::io::Result<Option<String>> {
    let mut line = Vec::new();
    let mut byte = [0];
    while rustix::io::read(std::io::stdin(), &mut byte)? > 0 {
        if byte == *b"\n" {
            return Ok(Some(String::from_utf8_lossy(&line).trim_end_matches('\r').to_owned()));
        }
        line.push(byte[0]);
    }
    Ok((!line.is_empty()).then(|| String::from_utf8_lossy(&line).into_owned()))
}
