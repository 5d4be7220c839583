//! A script: read once, and filled in with what it is told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use template::{Call, Error, Host, Pass, Template, Value};

use crate::backend::{self, Backend, Called};
use crate::caller::Caller;
use crate::declared::{Declared, Flag};
use crate::functions::{self, Notes, RenderContext, STARS};
use crate::metadata::{MetadataGuard, Writes};

/// A script that was read without an error.
#[derive(Debug)]
pub struct Script {
    pub url: String,
    /// Its first comment.
    pub about: String,
    /// The options that it takes.
    pub flags: Vec<Flag>,
    /// The questions that no option answers.
    pub questions: Vec<String>,
    /// Whether it may declare groups.
    pub commits: bool,
    /// The text of what it includes by a path that is written out, by URL.
    pub(crate) texts: BTreeMap<String, String>,
    body: Template,
    directives: Template,
}

/// A file that a script writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub path: String,
    pub text: String,
    /// Whether a secret is in it.
    pub is_secret: bool,
}

/// A script with all values in their places.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filled {
    pub text: String,
    pub backend: Backend,
    /// To be written before the backend gets the text.
    pub files: Vec<File>,
    /// In a dry run, the metadata paths that a real run would have written.
    pub metadata_writes: Vec<String>,
    /// What the script said with `echo`.
    pub said: Vec<String>,
    secrets: BTreeSet<String>,
}

/// What a template prints for a value that is not there.
const NO_VALUE: &str = "<no value>";

impl Script {
    /// Reads a text; `directives` is what [`backend::directives`] found in it.
    pub(crate) fn parse(url: &str, text: &str, directives: &str, host: &dyn Host) -> Result<Self, Error> {
        let mut names: BTreeSet<String> = functions::NAMES.map(str::to_owned).into();
        let body = Template::parse(url, text, &names)?;
        let mut reading =
            Reading { host, names: names.clone(), declared: Declared::default(), texts: BTreeMap::new() };
        reading.template(url, &body)?;
        names.extend(backend::NAMES.map(str::to_owned));
        let directives = Template::parse(url, directives, &names)?;
        reading.template(url, &directives)?;
        let called = directives.pipelines();
        let commits = called.iter().flatten().any(|it| backend::COMMITS.contains(&it.function.as_str()));
        let Reading { declared: Declared { flags, questions }, texts, .. } = reading;
        Ok(Script {
            url: url.to_owned(),
            about: about(text),
            flags,
            questions,
            commits,
            texts,
            body,
            directives,
        })
    }

    /// Fills it in: with the texts of options by their names, and with what the caller answers.
    pub fn fill(
        &self,
        given: BTreeMap<String, String>,
        caller: Arc<dyn Caller>,
        host: &dyn Host,
    ) -> Result<Filled, Error> {
        let writes = match caller.check_metadata_write() {
            Err(why) => Writes::Refused(why),
            Ok(()) if caller.only_looks() => Writes::Simulated,
            Ok(()) => Writes::Stored,
        };
        let host = MetadataGuard::new(host, writes);
        let flags = self.flags.clone();
        let told = Arc::new(RenderContext { flags, given, caller, notes: Mutex::default() });
        let filled = self.render(&told, &host);
        let Notes { secrets, files, .. } = notes(&told);
        match filled {
            Ok((text, backend, said)) => {
                let is_secret = |text: &str| masked(text, &secrets) != text;
                let file = |(path, text): (String, String)| File { path, is_secret: is_secret(&text), text };
                let files = files.into_iter().map(file).collect();
                let said = said.iter().map(|line| masked(line, &secrets)).collect();
                Ok(Filled {
                    text,
                    backend,
                    files,
                    metadata_writes: host.into_simulated_paths(),
                    said,
                    secrets,
                })
            }
            Err(error) => Err(Error {
                why: masked(&error.why, &secrets),
                remedy: masked(&error.remedy, &secrets),
                ..error
            }),
        }
    }

    fn render(
        &self,
        told: &Arc<RenderContext>,
        host: &dyn Host,
    ) -> Result<(String, Backend, Vec<String>), Error> {
        let scope = functions::scope(told).pass(Pass::Final);
        let rendered = self.body.render(&scope, host)?;
        if let Some(at) = rendered.text.find(NO_VALUE) {
            let options = notes(told).absent.into_iter().map(|name| format!("--{name}"));
            let missing: Vec<String> =
                options.chain(rendered.unknown.iter().map(|name| format!("the variable `{name}`"))).collect();
            let line = rendered.text[..at].matches('\n').count() + 1;
            let why = format!("line {line} of the rendered script contains `{NO_VALUE}`");
            let remedy = match missing.is_empty() {
                true => "guard optional values with `if`".to_owned(),
                false => format!("provide a value for {}", missing.join(", ")),
            };
            return Err(self.error(why, remedy));
        }
        let called = Called::default();
        let scope =
            rendered.variables.into_iter().fold(scope, |scope, (name, value)| scope.variable(name, value));
        self.directives.render(&backend::add(scope, &called), host)?;
        let mut called = std::mem::take(&mut *called.lock());
        match (called.pop(), called.is_empty()) {
            (Some(backend), true) => Ok((rendered.text, backend, rendered.said)),
            (None, _) => {
                Err(self.error("the script ran no directive", "add one, such as `{{/* =% sh %= */}}`"))
            }
            (Some(_), false) => {
                Err(self.error("the script ran more than one directive", "keep only one `=% ... %=`"))
            }
        }
    }

    fn error(&self, why: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error { url: self.url.clone(), line: None, column: None, why: why.into(), remedy: remedy.into() }
    }
}

impl Filled {
    /// A text of it as it may be shown: without what was typed as a password.
    pub fn shown(&self, text: &str) -> String {
        masked(text, &self.secrets)
    }
}

fn notes(told: &RenderContext) -> Notes {
    told.notes.lock().clone()
}

/// A text without these secrets, as they are or within a JSON string.
fn masked(text: &str, secrets: &BTreeSet<String>) -> String {
    let mut forms: Vec<String> = secrets
        .iter()
        .flat_map(|secret| [secret.clone(), secret.replace('\\', "\\\\").replace('"', "\\\"")])
        .collect();
    // A part of one must not take what the whole would be known by.
    forms.sort_by_key(|form| std::cmp::Reverse(form.len()));
    forms.iter().fold(text.to_owned(), |text, form| text.replace(form.as_str(), STARS))
}

/// Reads what a script declares, also in what it includes.
struct Reading<'a> {
    host: &'a dyn Host,
    names: BTreeSet<String>,
    declared: Declared,
    texts: BTreeMap<String, String>,
}

impl Reading<'_> {
    fn template(&mut self, url: &str, template: &Template) -> Result<(), Error> {
        for pipeline in template.pipelines() {
            self.declared.add(&pipeline).map_err(|(call, why, remedy)| Error {
                url: url.to_owned(),
                line: Some(call.line),
                column: Some(call.column),
                why: format!("{}: {why}", call.function),
                remedy,
            })?;
            for call in &pipeline {
                self.included(url, call)?;
            }
        }
        Ok(())
    }

    /// What cannot be read now is an error when the script asks for it.
    fn included(&mut self, url: &str, call: &Call) -> Result<(), Error> {
        let is_template = ["include", "source"].contains(&call.function.as_str());
        let Some(Some(Value::String(path))) = call.arguments.first() else { return Ok(()) };
        if !is_template && !["fetch", "raw"].contains(&call.function.as_str()) || path.starts_with("str://") {
            return Ok(());
        }
        let Ok(url) = template::resolve(url, path) else { return Ok(()) };
        if self.texts.contains_key(&url) {
            return Ok(());
        }
        let Ok(text) = self.host.fetch(&url, &[]) else { return Ok(()) };
        self.texts.insert(url.clone(), text.clone());
        match is_template {
            true => self.template(&url, &Template::parse(&url, &text, &self.names)?),
            false => Ok(()),
        }
    }
}

/// The first comment that is no directive, on one line.
fn about(text: &str) -> String {
    let mut rest = text;
    while let Some(at) = rest.find("/*") {
        let is_comment = rest[..at].trim_end_matches([' ', '-']).ends_with("{{");
        rest = &rest[at + 2..];
        let Some(end) = rest.find("*/").filter(|_| is_comment) else { continue };
        let comment = rest[..end].split_whitespace().collect::<Vec<_>>().join(" ");
        if !comment.is_empty() && !comment.contains("=%") {
            return comment;
        }
        rest = &rest[end..];
    }
    String::new()
}
