//! `infrakit cluster drill`.

use std::path::PathBuf;

use clap::Args;
use cluster_ops::drill::results::{Results, StepResult};
use cluster_ops::drill::{self, Options, Outcome};
use serde_json::json;

use super::source::Source;
use crate::commands::duration;
use crate::global::{Format, Global};
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct DrillArgs {
    #[command(flatten)]
    source: Source,
    /// With the provider `ssh`: a file with the hosts for the copy, as a list like Provider.Hosts
    #[arg(long, value_name = "HOSTS_FILE")]
    spare_hosts: Option<PathBuf>,
    /// Also install your own add-ons, which may act on your DNS, backups or deployments
    #[arg(long)]
    with_add_ons: bool,
    /// Also write the report to this file, as JUnit XML
    #[arg(long, value_name = "XML_FILE")]
    junit: Option<PathBuf>,
    /// Only run the checks and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// How long each step may take before the drill fails, such as 30s or 10m
    #[arg(long, default_value = "45m", value_name = "TIME")]
    step_timeout: String,
}

pub(super) async fn run(args: DrillArgs, global: &Global) -> Result<u8, Failure> {
    let options = Options {
        spare_hosts: args.spare_hosts,
        with_add_ons: args.with_add_ons,
        junit: args.junit,
        dry_run: args.dry_run,
        yes: args.yes,
        step_timeout: duration(&args.step_timeout)?,
    };
    match drill::run(args.source.read().await?, &options).await? {
        Outcome::Planned(plan) => output::done(global.output, &plan).map(|()| 0),
        Outcome::Ended { results, exit } => print(&results, global.output).and(exit),
    }
}

fn print(results: &Results, format: Format) -> Result<(), Failure> {
    let mut value = json!(results);
    value["passed"] = json!(results.has_passed());
    value["seconds"] = json!(results.seconds());
    if output::object(format, "ClusterDrill", value)? {
        return Ok(());
    }
    let row = |it: &StepResult| {
        let [writes, pause] = it
            .writes
            .map(|it| [it.writes.to_string(), format!("{}s", it.longest_pause_seconds)])
            .unwrap_or_default();
        vec![
            it.name.to_owned(),
            it.result.to_owned(),
            format!("{}s", it.seconds),
            writes,
            pause,
            it.message.clone(),
        ]
    };
    let table = output::aligned(
        &["STEP", "RESULT", "TIME", "WRITES", "LONGEST PAUSE", "DETAIL"],
        results.steps.iter().map(row),
    );
    let verdict = if results.has_passed() { "passed" } else { "failed" };
    output::block(&format!(
        "{}\n\nthe drill of cluster `{}` {verdict} after {}s",
        table.trim_end(),
        results.cluster,
        results.seconds()
    ))
}
