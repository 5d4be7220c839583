//! A text that is parsed as JSON or YAML, and the search for the one cause of its problems.

use std::ops::ControlFlow;

use super::diagnose::{self, Refusal};
use super::notes::Notes;
use super::tree::Tree;
use super::version::Yaml;
use super::yaml::Limits;
use super::{json, yaml};
use crate::problem::Problem;

/// The text of a file, and the limits within which it is parsed.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub(super) text: &'a str,
    pub(super) limits: Limits,
    /// In a Kubernetes manifest, a key keeps its characters, and takes precedence over a merge wherever that stands.
    pub(super) is_manifest: bool,
}

impl<'a> Source<'a> {
    pub(super) fn new(text: &'a str, limits: Limits) -> Self {
        Self { text, limits, is_manifest: false }
    }

    /// For documents whose top-level keys come from a short list: one with very many keys is refused before it is read in full.
    pub fn with_known_keys(self) -> Self {
        Self { limits: Limits { top_level_keys: Limits::KNOWN_KEYS, ..self.limits }, ..self }
    }

    /// Parses the text as JSON when it looks like JSON, otherwise as YAML. Each document goes to `visit` as soon as it is
    /// complete, so that only one is in memory and `visit` can stop early.
    pub fn each_document(
        self,
        yaml: Yaml,
        visit: &mut dyn FnMut(Tree) -> ControlFlow<()>,
    ) -> Result<(), Problem> {
        if !json::looks_like_json(self.text) {
            return yaml::parse(self.text, yaml, self.limits, self.is_manifest, visit).map(drop);
        }
        let problem = match json::parse(self.text) {
            Ok(tree) => {
                let _ = visit(tree);
                return Ok(());
            }
            Err(problem) => problem,
        };
        // A YAML flow mapping may begin with a brace too, and comments and last commas are YAML. When neither parser
        // takes it, or it has numbers or words that JSON has not, the author most likely meant JSON.
        match yaml::parse(self.text, yaml, self.limits, self.is_manifest, visit) {
            Ok(false) => Ok(()),
            Ok(true) | Err(_) => Err(problem),
        }
    }

    /// The only document, or `None` if the text is empty.
    pub fn document(self, yaml: Yaml) -> Result<Option<Tree>, Problem> {
        let mut trees = Vec::new();
        self.each_document(yaml, &mut |tree| {
            trees.push(tree);
            if trees.len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        match &trees[..] {
            [_, second] => Err(Problem {
                place: Some(second.root.place),
                ..whole("expected one document, found a second one", "put each document in its own file")
            }),
            _ => Ok(trees.pop()),
        }
    }
}

/// Runs `decode` on a text. Returns the result with the warnings of `decode`, or the problems, or their one cause.
pub(super) fn diagnosed<T>(
    text: &str,
    limits: Limits,
    template_remedy: &str,
    decode: impl Fn(Source<'_>, &mut Notes) -> Result<T, Problem>,
) -> Result<(T, Vec<Problem>), Vec<Problem>> {
    let attempt = |text: &str, limits| {
        let mut notes = Notes::default();
        let value = decode(Source::new(text, limits), &mut notes).map_err(Refusal::Syntax)?;
        if notes.problems.is_empty() {
            return Ok((value, notes.warnings));
        }
        notes.problems.sort_by_key(|problem| problem.place);
        Err(Refusal::Content(notes.problems))
    };
    let refusal = match attempt(text, limits) {
        Ok(decoded) => return Ok(decoded),
        Err(refusal) => refusal,
    };
    let cause = diagnose::cause(text, &refusal, template_remedy, |text| attempt(text, Limits::RETRY).err());
    Err(match (cause, refusal) {
        (Some(problem), _) | (None, Refusal::Syntax(problem)) => vec![problem],
        (None, Refusal::Content(problems)) => problems,
    })
}

pub fn whole(what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem { place: None, path: String::new(), what: what.into(), remedy: remedy.into() }
}
