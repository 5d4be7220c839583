//! The report of a drill, and its form as JUnit XML.

use std::path::Path;
use std::time::Instant;

use serde::Serialize;

use super::workload::WriteStatistics;
use crate::access::credentials::access_key;
use crate::access::home::cannot_use;
use crate::console;
use crate::failure::Failure;
use crate::spec::file::ClusterFile;

const PASSED: &str = "passed";
const FAILED: &str = "failed";
const SKIPPED: &str = "skipped";
/// Shorter values would match ordinary words.
const MIN_SECRET_BYTES: usize = 8;

#[derive(Serialize)]
pub struct StepResult {
    pub name: &'static str,
    pub result: &'static str,
    pub seconds: u64,
    pub message: String,
    #[serde(flatten)]
    pub writes: Option<WriteStatistics>,
}

#[derive(Default, Serialize)]
pub struct Results {
    pub cluster: String,
    copy: String,
    provider: String,
    pub steps: Vec<StepResult>,
    #[serde(skip)]
    running: Option<(&'static str, Instant)>,
    #[serde(skip)]
    secrets: Vec<String>,
}

fn xml(text: &str) -> String {
    let text = kit::escape::line(text).replace(['\u{fffe}', '\u{ffff}'], "");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Without the user and the password of any URL, such as that of a proxy or a mirror.
fn without_logins(text: &str) -> String {
    let (first, rest) = text.split_once("://").map_or((text, None), |it| (it.0, Some(it.1)));
    let rest = rest.into_iter().flat_map(|it| it.split("://")).map(|it| {
        let authority = it.split(['/', ' ']).next().unwrap_or_default();
        &it[authority.rfind('@').map_or(0, |at| at + 1)..]
    });
    Vec::from_iter(std::iter::once(first).chain(rest)).join("://")
}

impl Results {
    pub(crate) fn new(original: &str, file: &ClusterFile) -> Self {
        let variables = file.plugin.variables.iter().chain(&file.cluster.provider.environment);
        let secrets = variables.filter_map(|it| file.variable(it)).chain(access_key().into_iter().flatten());
        Self {
            cluster: original.to_owned(),
            copy: file.name.clone(),
            provider: file.kind().to_owned(),
            secrets: secrets.filter(|it| it.len() >= MIN_SECRET_BYTES).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn begin(&mut self, name: &'static str) -> Instant {
        console::note(&format!("== {name}"));
        self.running.insert((name, Instant::now())).1
    }

    pub(crate) fn record(
        &mut self,
        name: &'static str,
        began: Instant,
        result: Result<&str, &Failure>,
    ) -> &mut StepResult {
        let (result, message) = match result {
            Ok(message) => (PASSED, message.to_owned()),
            Err(it) => (
                FAILED,
                Vec::from_iter([&it.what, &it.cause, &it.remedy].into_iter().flat_map(|it| it.lines()))
                    .join("; "),
            ),
        };
        let message =
            without_logins(&self.secrets.iter().fold(message, |text, it| text.replace(it, "[secret]")));
        if self.running.take().is_some() {
            console::note(&format!("   {result}: {message}"));
        }
        self.steps.push(StepResult {
            name,
            result,
            seconds: began.elapsed().as_secs(),
            message,
            writes: None,
        });
        self.steps.last_mut().expect("it was just added")
    }

    pub(crate) fn interrupt(&mut self) {
        let (name, began) = self.running.unwrap_or(("create", Instant::now()));
        self.record(name, began, Err(&Failure::new("interrupted")));
    }

    pub(crate) fn skip(&mut self, name: &'static str, why: &str) {
        self.steps.push(StepResult {
            name,
            result: SKIPPED,
            seconds: 0,
            message: why.to_owned(),
            writes: None,
        });
    }

    pub(crate) fn skip_missing(&mut self, names: impl IntoIterator<Item = &'static str>) {
        for name in names {
            if self.steps.iter().all(|it| it.name != name) {
                self.skip(name, "an earlier step failed");
            }
        }
    }

    fn count(&self, result: &str) -> usize {
        self.steps.iter().filter(|it| it.result == result).count()
    }

    pub fn seconds(&self) -> u64 {
        self.steps.iter().map(|it| it.seconds).sum()
    }

    pub fn has_passed(&self) -> bool {
        self.count(FAILED) == 0
    }

    fn junit(&self) -> String {
        let suite = xml(&format!("drill.{}", self.cluster));
        let case = |StepResult { name, result, seconds, message, .. }: &StepResult| {
            let content = match *result {
                PASSED => format!("<system-out>{}</system-out>", xml(message)),
                FAILED => format!("<failure message=\"{0}\">{0}</failure>", xml(message)),
                _ => format!("<skipped message=\"{}\"/>", xml(message)),
            };
            format!(
                "  <testcase classname=\"{suite}\" name=\"{name}\" time=\"{seconds}\">{content}</testcase>\n"
            )
        };
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
             <testsuite name=\"{suite}\" tests=\"{}\" failures=\"{}\" errors=\"0\" skipped=\"{}\" time=\"{}\">\n{}</testsuite>\n",
            self.steps.len(),
            self.count(FAILED),
            self.count(SKIPPED),
            self.seconds(),
            String::from_iter(self.steps.iter().map(case)),
        )
    }

    pub(crate) fn save(&self, junit: Option<&Path>) -> Result<(), Failure> {
        junit.map_or(Ok(()), |it| std::fs::write(it, self.junit()).map_err(cannot_use(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_stays_text_and_shows_no_secret() {
        let mut results = Results { secrets: vec!["hunter22".into()], ..Results::default() };
        let failure = Failure::new("<a> & \"hunter22\"\u{1b}").cause("http://me:hunter23@proxy/x@y");
        results.record("create", Instant::now(), Err(&failure));
        results.skip_missing(["create", "roll"]);
        let junit = results.junit();
        assert!(junit.contains(r#"tests="2" failures="1" errors="0" skipped="1""#), "{junit}");
        assert!(
            junit.contains("&lt;a&gt; &amp; &quot;[secret]") && junit.contains("http://proxy/x@y"),
            "{junit}"
        );
        assert!(!junit.contains('\u{1b}') && !serde_json::json!(results).to_string().contains("hunter"));
    }
}
