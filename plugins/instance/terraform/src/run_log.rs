//! What a run of Terraform tells: an event in each line, in JSON.

use std::collections::BTreeMap;

use serde::Deserialize;

/// How much is kept of what is no event, from the end.
const LAST_WORDS: usize = 2000;

/// What a run has logged.
#[derive(Debug, Default)]
pub(crate) struct RunLog {
    /// What it is going to do, by the addresses of resources.
    pub(crate) planned: BTreeMap<String, String>,
    /// How far the resources came that it made.
    made: BTreeMap<String, Step>,
    pub(crate) problems: Vec<Diagnostic>,
    /// What it said otherwise: a program that breaks off says that in its own way.
    rest: String,
}

/// How far the making of a resource came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Its provider was asked for it.
    Asked,
    /// It is there, and its provisioners run.
    Provisioned,
    Made,
    Failed,
}

/// A diagnostic of Terraform.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Diagnostic {
    severity: String,
    summary: String,
    detail: String,
    /// The resource.
    pub(crate) address: Option<String>,
    range: Option<Range>,
    snippet: Option<Snippet>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Range {
    filename: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Snippet {
    context: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    r#type: String,
    hook: Hook,
    change: Hook,
    diagnostic: Option<Diagnostic>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Hook {
    resource: Resource,
    action: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Resource {
    addr: String,
}

/// What `terraform validate -json` answers.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Validated {
    diagnostics: Vec<Diagnostic>,
}

impl Diagnostic {
    fn is_error(&self) -> bool {
        self.severity == "error"
    }

    /// What is wrong, in one line.
    pub(crate) fn what(&self) -> String {
        let detail = self.detail.split_whitespace().collect::<Vec<_>>().join(" ");
        if detail.is_empty() { self.summary.clone() } else { format!("{}: {detail}", self.summary) }
    }

    pub(crate) fn file(&self) -> Option<&str> {
        self.range.as_ref().map(|it| it.filename.as_str()).filter(|it| !it.is_empty())
    }

    /// Where in its file it is, such as `resource.aws_instance.web`.
    pub(crate) fn context(&self) -> Option<&str> {
        self.snippet.as_ref()?.context.as_deref()
    }

    /// Whether the directory lacks something that `terraform init` brings.
    pub(crate) fn wants_init(&self) -> bool {
        ["terraform init", "tofu init"].iter().any(|it| self.detail.contains(it) || self.summary.contains(it))
    }
}

/// The errors in the answer of `terraform validate -json`.
pub(crate) fn validated(answer: &str) -> Result<Vec<Diagnostic>, String> {
    let read: Validated = serde_json::from_str(answer).map_err(|error| error.to_string())?;
    Ok(read.diagnostics.into_iter().filter(Diagnostic::is_error).collect())
}

impl RunLog {
    /// A request that was cancelled is told as failed, though its provider may have accepted it.
    pub(crate) fn interrupted(mut self) -> Self {
        self.made.values_mut().filter(|it| **it == Step::Failed).for_each(|it| *it = Step::Asked);
        self
    }

    pub(crate) fn read(text: &str) -> Self {
        let mut log = RunLog::default();
        for line in text.lines() {
            let Ok(line) = serde_json::from_str::<Line>(line) else {
                log.rest.push_str(line);
                log.rest.push('\n');
                continue;
            };
            let creates = line.hook.action == "create";
            let step = match line.r#type.as_str() {
                "planned_change" => {
                    log.planned.insert(line.change.resource.addr, line.change.action);
                    continue;
                }
                "diagnostic" => {
                    log.problems.extend(line.diagnostic.filter(Diagnostic::is_error));
                    continue;
                }
                "apply_start" if creates => Step::Asked,
                "apply_complete" if creates => Step::Made,
                "apply_errored" if creates => Step::Failed,
                // It does not say whether it is one of a creation.
                "provision_start" if log.made.contains_key(&line.hook.resource.addr) => Step::Provisioned,
                _ => continue,
            };
            log.made.insert(line.hook.resource.addr, step);
        }
        let surplus = log.rest.len().saturating_sub(LAST_WORDS);
        let surplus = (surplus..).find(|at| log.rest.is_char_boundary(*at)).unwrap_or(log.rest.len());
        log.rest.drain(..surplus);
        log
    }

    /// How far it came with the making of a resource; none if it has not begun.
    pub(crate) fn step(&self, address: &str) -> Option<Step> {
        self.made.get(address).copied()
    }

    /// What went wrong with a resource, or at all.
    pub(crate) fn why(&self, address: &str) -> String {
        let own = self.problems.iter().find(|it| it.address.as_deref() == Some(address));
        match own.or(self.problems.first()) {
            Some(problem) => problem.what(),
            None if self.rest.trim().is_empty() => "it ended without a reason".to_owned(),
            None => self.rest.split_whitespace().collect::<Vec<_>>().join(" "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_tells_how_far_it_came_even_if_it_was_killed() {
        let event = |kind: &str, address: &str, action: &str| {
            format!(r#"{{"type":"{kind}","hook":{{"resource":{{"addr":"{address}"}},"action":"{action}"}}}}"#)
        };
        let lines = [
            event("apply_start", "a.1", "create"),
            event("apply_start", "a.2", "create"),
            event("apply_start", "a.3", "create"),
            event("apply_start", "a.4", "create"),
            event("apply_start", "a.5", "delete"),
            event("provision_start", "a.2", ""),
            event("provision_start", "a.5", ""),
            event("apply_complete", "a.3", "create"),
            event("apply_errored", "a.4", "create"),
            r#"{"type":"diagnostic","diagnostic":{"severity":"warning","summary":"w"}}"#.to_owned(),
            r#"{"type":"diagnostic","diagnostic":{"severity":"error","summary":"No room","detail":"in\n zone a","address":"a.4"}}"#
                .to_owned(),
            "panic: ü".repeat(1000),
            r#"{"type":"apply_comp"#.to_owned(),
        ];
        let log = RunLog::read(&lines.join("\n"));
        let steps = ["a.1", "a.2", "a.3", "a.4", "a.5", "a.6"].map(|it| log.step(it));
        let made =
            [Some(Step::Asked), Some(Step::Provisioned), Some(Step::Made), Some(Step::Failed), None, None];
        assert_eq!(steps, made);
        assert_eq!((log.problems.len(), log.why("a.4")), (1, "No room: in zone a".to_owned()));
        assert!(log.rest.len() <= LAST_WORDS && log.rest.ends_with("{\"type\":\"apply_comp\n"));
        assert_eq!(RunLog::read("").why("a.1"), "it ended without a reason");
        assert_eq!(RunLog::read("killed:\n  out of memory").why("a.1"), "killed: out of memory");
    }

    #[test]
    fn what_fails_in_an_interrupted_run_may_be_there() {
        let log =
            RunLog::read(r#"{"type":"apply_errored","hook":{"resource":{"addr":"a.b"},"action":"create"}}"#);
        assert_eq!(log.step("a.b"), Some(Step::Failed));
        assert_eq!(log.interrupted().step("a.b"), Some(Step::Asked));
    }
}
