//! One rendering: what it may use, what it has found out, and how much it may still do.

use std::collections::{BTreeMap, BTreeSet};

use crate::budget::Cost;
use crate::error::Failure;
use crate::host::Host;
use crate::scope::{Pass, Scope};
use crate::url;
use crate::value::Value;
use crate::weight::weigh;

/// A rendering takes at most so many steps: each action, each function, and each turn of a loop is one. That is a
/// second or so; a script takes some thousands.
pub const MOST_STEPS: usize = 1_000_000;
/// A rendering writes at most so many bytes, included templates counted again where they are included.
pub const LARGEST_TEXT: usize = 16 << 20;
/// All functions of a rendering together take and make at most so many bytes: this bounds both time and memory.
pub const MOST_HANDLED: usize = 128 << 20;
/// Blocks, pipelines in parentheses and templates may be within each other this deep, whoever calls whom: rendering
/// is done by recursion, and must do with the 2 MB of a thread's stack.
pub const DEEPEST_CALL: usize = 150;

/// A rendering makes at most this many requests for files, URLs and metadata.
const MAX_FETCHES: usize = 10_000;

pub(crate) struct Run<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) scope: &'a Scope,
    pub(crate) names: BTreeSet<String>,
    pub(crate) variables: BTreeMap<String, Value>,
    /// For each `include` in progress, the earlier values of the variables that `global` has set in it.
    pub(crate) shadowed: Vec<BTreeMap<String, Option<Value>>>,
    /// What `def` has said.
    pub(crate) defaults: BTreeMap<String, Value>,
    /// The URL of the template that is being rendered, and what its dot was at the beginning.
    pub(crate) url: String,
    pub(crate) context: Value,
    pub(crate) said: Vec<String>,
    pub(crate) read: BTreeSet<String>,
    pub(crate) unknown: BTreeSet<String>,
    /// The function that is called now is followed by `default`.
    pub(crate) has_default: bool,
    pub(crate) used: Cost,
    limit: Cost,
    pub(crate) depth: usize,
}

impl<'a> Run<'a> {
    pub(crate) fn new(url: &str, scope: &'a Scope, host: &'a dyn Host) -> Result<Self, Failure> {
        // What a template does to a map must not be seen by the next rendering.
        let mut variables = BTreeMap::new();
        for (name, value) in &scope.variables {
            weigh(value)?;
            variables.insert(name.clone(), value.apart());
        }
        let context = weigh(&scope.context)?;
        let (used, limit) = match &scope.budget {
            Some(budget) => {
                budget.charge(Cost { steps: 1, written: 0, handled: context });
                (budget.used(), budget.limit)
            }
            None => {
                (Cost::default(), Cost { steps: MOST_STEPS, written: LARGEST_TEXT, handled: MOST_HANDLED })
            }
        };
        Ok(Run {
            host,
            scope,
            names: scope.names(),
            variables,
            shadowed: Vec::new(),
            defaults: BTreeMap::new(),
            url: url.to_owned(),
            context: scope.context.apart(),
            said: Vec::new(),
            read: BTreeSet::new(),
            unknown: BTreeSet::new(),
            has_default: false,
            used,
            limit,
            depth: 0,
        })
    }

    pub(crate) fn step(&mut self) -> Result<(), Failure> {
        self.used.steps += 1;
        match self.used.steps > self.limit.steps {
            true => Err(endless(format!("it took more than {} steps", self.limit.steps))),
            false => Ok(()),
        }
    }

    pub(crate) fn wrote(&mut self, bytes: usize) -> Result<(), Failure> {
        self.used.written = self.used.written.saturating_add(bytes);
        match self.used.written > self.limit.written {
            true => Err(endless(format!("it produced more than {} MiB of output", self.limit.written >> 20))),
            false => Ok(()),
        }
    }

    /// Counts what a function takes, and what it is about to make, before it is made.
    pub(crate) fn handle(&mut self, bytes: usize) -> Result<(), Failure> {
        self.used.handled = self.used.handled.saturating_add(bytes);
        match self.used.handled > self.limit.handled {
            true => Err(endless(format!(
                "its functions processed more than {} MiB of data",
                self.limit.handled >> 20
            ))),
            false => Ok(()),
        }
    }

    /// Charges for a text that a function is about to build.
    pub(crate) fn produce(&mut self, bytes: usize) -> Result<(), Failure> {
        self.handle(bytes)?;
        check_length(bytes)
    }

    pub(crate) fn enter(&mut self) -> Result<(), Failure> {
        self.enter_by(1)
    }

    pub(crate) fn enter_by(&mut self, levels: usize) -> Result<(), Failure> {
        self.depth += levels;
        match self.depth > DEEPEST_CALL {
            true => Err(endless(format!("calls are nested more than {DEEPEST_CALL} levels deep"))),
            false => Ok(()),
        }
    }

    /// Not called after an error: that ends the rendering.
    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// A variable: as it was set, or as `def` has said, or as the host knows it.
    pub(crate) fn variable(&mut self, name: &str) -> Option<Value> {
        let own = self.variables.get(name).or_else(|| self.defaults.get(name)).cloned();
        let found = own.or_else(|| self.host.variable(name));
        if found.is_none() {
            self.unknown.insert(name.to_owned());
        }
        found
    }

    /// Sets a variable for the rest of the rendering, even from within an included template.
    pub(crate) fn set_variable(&mut self, name: &str, value: Value) -> Result<(), Failure> {
        self.handle(self.shadowed.len() * name.len())?;
        for shadowed in &mut self.shadowed {
            shadowed.remove(name);
        }
        self.variables.insert(name.to_owned(), value);
        Ok(())
    }

    /// Sets a variable that gets its earlier value back when the current `include` ends.
    pub(crate) fn set_until_include_ends(&mut self, name: &str, value: Value) {
        let earlier = self.variables.insert(name.to_owned(), value);
        if let Some(shadowed) = self.shadowed.last_mut() {
            shadowed.entry(name.to_owned()).or_insert(earlier);
        }
    }

    /// Charges for one request to a file, a server or a plugin.
    pub(crate) fn charge_request(&mut self) -> Result<(), Failure> {
        self.handle(MOST_HANDLED / MAX_FETCHES)
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.scope.pass == Pass::Strict
    }

    /// The text at a URL, which may be relative to that of the template.
    pub(crate) fn fetch(&mut self, path: &str, headers: &[(String, String)]) -> Result<String, Failure> {
        if let Some(text) = path.strip_prefix(url::LITERAL) {
            return Ok(text.to_owned());
        }
        let url = url::resolve(&self.url, path)?;
        self.charge_request()?;
        let text = self.host.fetch(&url, headers);
        let text = text.map_err(|why| Failure::new(format!("cannot read {url}: {why}"), ""))?;
        self.handle(text.len())?;
        self.read.insert(url);
        Ok(text)
    }
}

fn endless(why: String) -> Failure {
    Failure::new(
        format!("rendering stopped because {why}"),
        "check for a very long loop, or for a template that includes itself",
    )
}

/// Refuses a text that is longer than a rendering may write.
pub(crate) fn check_length(bytes: usize) -> Result<(), Failure> {
    match bytes > LARGEST_TEXT {
        true => Err(Failure::new(
            format!(
                "the text that this function produces is larger than the limit of {} MiB",
                LARGEST_TEXT >> 20
            ),
            "",
        )),
        false => Ok(()),
    }
}
