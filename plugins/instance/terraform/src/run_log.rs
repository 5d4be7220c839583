//! The machine-readable output of a Terraform run: one JSON event per line.

use std::collections::BTreeMap;

use serde::Deserialize;

/// How much is kept of what is no event, from the end.
const LAST_WORDS: usize = 2000;

/// The summaries with which Terraform reports a dead provider process.
const PLUGIN_FAILURES: [&str; 4] =
    ["Plugin did not respond", "Plugin error", "Request cancelled", "Failed to load plugin schemas"];

/// How Go's HTTP client and the cloud SDKs report a lost reply.
const LOST_CONTACT: [&str; 11] = [
    "request canceled",
    "rpc error",
    "context canceled",
    "deadline exceeded",
    "timeout",
    "timed out",
    "connection reset",
    "broken pipe",
    " eof",
    "request send failed",
    "send request failed",
];

/// The words after which the cloud SDKs write an HTTP status.
const BEFORE_STATUS: [&str; 8] =
    ["statuscode", "code", "status", "error", "response", "got", "http", "returned"];

/// The output of a run.
#[derive(Debug, Default)]
pub(crate) struct RunLog {
    /// What it is going to do, by the addresses of resources.
    pub(crate) planned: BTreeMap<String, String>,
    /// How far the resources came that it made.
    made: BTreeMap<String, Step>,
    pub(crate) problems: Vec<Diagnostic>,
    /// Whether it exited with 0. Only known to the process that started it.
    pub(crate) succeeded: bool,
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

    /// Whether the provider process died or did not start.
    pub(crate) fn is_plugin_failure(&self) -> bool {
        PLUGIN_FAILURES.iter().any(|it| self.summary.eq_ignore_ascii_case(it))
    }

    /// Whether a request may have taken effect: the provider process died, it lost the reply of its API, or that reply was a
    /// server error.
    fn leaves_doubt(&self) -> bool {
        let text = self.what().to_lowercase();
        let statuses = http_statuses(&text);
        // AWS reports a lack of capacity with status 500.
        let is_server_error =
            |it: &u16| (*it >= 500 || *it == 408) && !text.contains("insufficientinstancecapacity");
        self.is_plugin_failure()
            || statuses.iter().any(is_server_error)
            || statuses.is_empty() && LOST_CONTACT.iter().any(|it| text.contains(it))
    }

    /// Whether the directory lacks something that `terraform init` brings.
    pub(crate) fn wants_init(&self) -> bool {
        asks_for_init(&self.detail) || asks_for_init(&self.summary)
    }
}

/// The HTTP error statuses in a lower-case message: after one of [`BEFORE_STATUS`], or after a URL.
fn http_statuses(text: &str) -> Vec<u16> {
    let words: Vec<&str> =
        text.split([' ', '=']).map(|it| it.trim_matches(|c: char| !c.is_alphanumeric())).collect();
    let after_marker = words.windows(2).filter(|it| BEFORE_STATUS.contains(&it[0]) || it[0].contains("://"));
    after_marker.filter_map(|it| it[1].parse().ok()).filter(|it| (400..600).contains(it)).collect()
}

pub(crate) fn asks_for_init(text: &str) -> bool {
    text.contains("terraform init") || text.contains("tofu init")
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
        log.rest = kit::process::tail(log.rest.as_bytes(), LAST_WORDS);
        log
    }

    /// How far it came with the making of a resource; none if it has not begun.
    pub(crate) fn step(&self, address: &str) -> Option<Step> {
        let step = self.made.get(address).copied()?;
        let mut own = self.problems.iter().filter(|it| it.address.as_deref() == Some(address)).peekable();
        // Only a refusal of the provider's API proves that nothing was created.
        let is_unknown = step == Step::Failed && (own.peek().is_none() || own.any(Diagnostic::leaves_doubt));
        Some(if is_unknown { Step::Asked } else { step })
    }

    /// Whether the run failed because the directory lacks something that `terraform init` brings.
    pub(crate) fn wants_init(&self) -> bool {
        self.problems.iter().any(Diagnostic::wants_init) || asks_for_init(&self.rest)
    }

    /// What went wrong with a resource, or at all.
    pub(crate) fn why(&self, address: &str) -> String {
        let own = self.problems.iter().find(|it| it.address.as_deref() == Some(address));
        match own.or(self.problems.first()) {
            Some(problem) => problem.what(),
            None if self.rest.trim().is_empty() => "Terraform exited without an error message".to_owned(),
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
        assert!(
            log.rest.len() <= LAST_WORDS + '…'.len_utf8() && log.rest.ends_with("{\"type\":\"apply_comp")
        );
        assert_eq!(RunLog::read("").why("a.1"), "Terraform exited without an error message");
        assert_eq!(RunLog::read("killed:\n  out of memory").why("a.1"), "killed: out of memory");
    }

    #[test]
    fn only_a_refusal_of_the_provider_proves_that_nothing_was_created() {
        let log = |summary: &str, address: &str| {
            let errored = r#"{"type":"apply_errored","hook":{"resource":{"addr":"a.b"},"action":"create"}}"#;
            let diagnostic = serde_json::json!({"severity": "error", "summary": summary, "address": address});
            RunLog::read(&format!("{errored}\n{{\"type\":\"diagnostic\",\"diagnostic\":{diagnostic}}}"))
        };
        for (summary, address, step) in [
            ("StatusCode: 400, InvalidAMIID.NotFound", "a.b", Step::Failed),
            ("StatusCode: 500, InsufficientInstanceCapacity", "a.b", Step::Failed),
            ("StatusCode: 503, Unavailable", "a.b", Step::Asked),
            ("StatusCode: 400, InvalidParameterValue: idle_timeout", "a.b", Step::Failed),
            ("googleapi: Error 403: Quota exceeded. Limit: 500", "a.b", Step::Failed),
            ("googleapi: Error 503: Internal error", "a.b", Step::Asked),
            ("unexpected status 502 (502 Bad Gateway)", "a.b", Step::Asked),
            ("POST https://api.example/v2/droplets: 500 Server error", "a.b", Step::Asked),
            ("Expected HTTP response code [200 202], but got 504 instead", "a.b", Step::Asked),
            ("Plugin did not respond", "a.b", Step::Asked),
            ("request send failed, Post \"https://a\": EOF", "a.b", Step::Asked),
            ("No room", "a.other", Step::Asked),
        ] {
            assert_eq!(log(summary, address).step("a.b"), Some(step), "{summary}");
        }
        assert_eq!(log("No room", "a.b").interrupted().step("a.b"), Some(Step::Asked));
    }
}
