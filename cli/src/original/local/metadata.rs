//! The verbs of trees of values, some of which can be changed.

use std::time::{Duration, Instant};

use clap::Args;
use model::draft::{self, Yaml};
use serde_json::{Value, json};
use similar::TextDiff;

use super::target::Target;
use super::tree::Listing;
use super::verb::{Act, Verb};
use crate::commands::duration;
use crate::output;
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] = &[Verb::of::<Keys>("keys"), Verb::of::<Cat>("cat")];
pub(super) const OF_UPDATABLE: &[Verb] =
    &[Verb::of::<Keys>("keys"), Verb::of::<Cat>("cat"), Verb::of::<Change>("change")];

/// How long a value is waited for when only the pause is given.
const WAITS: Duration = Duration::from_secs(60);

fn values(target: &Target) -> spi::Values {
    target.client.values(target.interface, target.name.subtype())
}

/// List metadata keys
#[derive(Args)]
struct Keys {
    #[command(flatten)]
    listing: Listing,
}

impl Act for Keys {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let values = values(target);
        self.listing.print(target, async |path| values.keys(&path).await).await
    }
}

/// Print metadata values
#[derive(Args)]
struct Cat {
    /// The paths of the values
    #[arg(required = true)]
    paths: Vec<String>,
    /// Poll at this interval while a value is missing [default: 1s with --timeout]
    #[arg(long, value_name = "DURATION")]
    retry: Option<String>,
    /// How long to wait for missing values [default: 1m with --retry]
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Exit with code 3 instead of 4 if a value is still missing after the timeout
    #[arg(long)]
    err_on_timeout: bool,
}

impl Act for Cat {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let given = |text: &Option<String>| text.as_deref().map(duration).transpose();
        let (retry, timeout) = (given(&self.retry)?, given(&self.timeout)?);
        let waits = timeout.unwrap_or(if retry.is_some() { WAITS } else { Duration::ZERO });
        let pause = retry.unwrap_or(Duration::from_secs(1)).max(Duration::from_millis(10));
        let (values, until) = (values(target), Instant::now() + waits);
        for path in &self.paths {
            let value = loop {
                let value = values.get(path).await?;
                let left = until.saturating_duration_since(Instant::now());
                if !value.is_null() || left.is_zero() {
                    break value;
                }
                tokio::time::sleep(pause.min(left)).await;
            };
            if value.is_null() {
                let exit = if self.err_on_timeout { report::DEADLINE } else { report::NOT_FOUND };
                return Err(Failure::new(format!("{} has no value at `{path}`", target.name)).exit(exit));
            }
            if !target.programs("Value", &value, json!({"path": path, "value": value}))? {
                output::block(&plain(&value))?;
            }
        }
        Ok(0)
    }
}

/// A text as it is, and anything else as JSON.
pub(super) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Preview changes to metadata values, or store them with --commit
#[derive(Args)]
struct Change {
    /// The changes; each VALUE is parsed as YAML
    #[arg(required = true, value_name = "PATH=VALUE")]
    changes: Vec<String>,
    /// Store the changes; fails if the metadata is modified concurrently
    #[arg(short, long)]
    commit: bool,
}

/// `a/b=1` is a number, `a/b=x` a text.
fn change(written: &str) -> Result<(String, Value), Failure> {
    let wrong = |why: &str| Failure::usage(format!("`{written}`: {why}"));
    let (path, text) = written.split_once('=').ok_or_else(|| wrong("write PATH=VALUE"))?;
    if text.trim().is_empty() {
        return Ok((path.to_owned(), json!(text)));
    }
    let read = draft::to_json(path, text.as_bytes(), Yaml::V1_1).ok();
    let value = read.and_then(|it| serde_json::from_str(&it.json).ok());
    let value = value
        .ok_or_else(|| wrong("the value is not valid YAML").remedy("put quotes around a string value"))?;
    Ok((path.to_owned(), value))
}

impl Act for Change {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let changes = self.changes.iter().map(|it| change(it)).collect::<Result<_, _>>()?;
        let values = values(target);
        let proposal = values.propose(changes).await?;
        let (before, after) = (proposal.original.clone(), proposal.proposed.clone());
        if self.commit {
            values.commit(proposal).await.map_err(|error| match error.message.contains("cas mismatch") {
                true => Failure::new("the metadata was modified concurrently; nothing was stored")
                    .remedy("run the command again")
                    .exit(report::CONFLICT),
                false => Failure::from(error),
            })?;
        }
        let whole = json!({"original": before, "proposed": after, "committed": self.commit});
        if !target.programs("Change", &after, whole)? {
            let (before, after) = (api::yaml::write(&before), api::yaml::write(&after));
            let difference = TextDiff::from_lines(&before, &after).unified_diff().to_string();
            let told =
                if self.commit { "committed" } else { "not committed; pass --commit to store the changes" };
            output::block(&format!("{difference}{told}"))?;
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_yaml_of_version_1_1() {
        for (written, path, value) in [
            ("a/b=1", "a/b", json!(1)),
            ("a=x=y", "a", json!("x=y")),
            ("a=", "a", json!("")),
            ("a=yes", "a", json!(true)),
            ("a=\"1\"", "a", json!("1")),
            ("a={b: [1, two]}", "a", json!({"b": [1, "two"]})),
        ] {
            assert_eq!(change(written), Ok((path.to_owned(), value)), "{written}");
        }
        for wrong in ["word", "a={"] {
            assert_eq!(change(wrong).expect_err(wrong).exit, report::USAGE);
        }
        assert_eq!([json!("x"), json!({"a": 1})].map(|it| plain(&it)), ["x", r#"{"a":1}"#]);
    }
}
