//! `infrakit cluster drill`: puts a throwaway copy of a cluster through the failures that it must survive.

mod child;
mod cleanup;
mod copy;
mod results;
mod scenario;
mod volume;
mod workload;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::account::Account;
use super::checks;
use super::source::Source;
use crate::commands::cluster_access::home;
use crate::commands::cluster_backup::credentials;
use crate::commands::cluster_spec::file::ClusterFile;
use crate::commands::{confirm, duration};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};
use results::Results;
use scenario::{Scenario, Step};
use workload::Workload;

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
    let (timeout, original) = (duration(&args.step_timeout)?, args.source.read().await?);
    let mut file = copy::of(&original, args.spare_hosts.as_deref(), args.with_add_ons)?;
    cleanup::warn_of_earlier_drills()?;
    let junit = args.junit.as_deref().filter(|_| !args.dry_run);
    let (mut results, began) = (Results::new(&original.name, &file), Instant::now());
    // An unwritable path must not show only after an hour, and an earlier report must not pass for this one.
    junit.map_or(Ok(()), |it| std::fs::write(it, "").map_err(home::cannot_use(it)))?;
    let (account, plan) = match check(&mut file, global).await {
        Ok(checked) => checked,
        Err(failure) => {
            results.record("check", began, Err(&failure));
            return results.save(junit).and(Err(failure));
        }
    };
    if args.dry_run {
        return output::done(global.output, &plan).map(|()| 0);
    }
    results.record("check", began, Ok(""));
    plan.lines().for_each(report::note);
    let effect = format!(
        "This creates a copy of cluster `{}` at your provider's prices, and deletes the copy again",
        original.name
    );
    confirm(args.yes, &effect, &original.name).await?;
    file.path = home::drills()?.join(&file.name).join(copy::FILE).display().to_string();
    let stop = interruption()?;
    copy::save(&file, &file.properties)?;
    report::note(&format!("if this process is killed, run `{}`", cleanup::command(Path::new(&file.path))));
    let workload = Workload::new(&file, &account);
    let is_interrupted = tokio::select! {
        biased;
        () = stop => true,
        () = run_steps(Scenario::new(&file, &account, &workload), &workload, timeout, &mut results) => false,
        never = workload.keep_writing() => match never {},
    };
    if is_interrupted {
        results.interrupt();
    }
    results.skip_missing(Step::ALL.map(Step::name));
    report::note("== delete; Ctrl-C now would leave the copy behind");
    let began = Instant::now();
    let deleted = tokio::select! {
        () = interruption()? => Err(Failure::new("interrupted")),
        deleted = cleanup::run(&file) => deleted,
    };
    let deleted =
        deleted.map_err(|it| it.remedy(format!("run `{}`", cleanup::command(Path::new(&file.path)))));
    results.record("delete", began, deleted.as_deref());
    let saved = results.save(junit);
    results.print(global.output).and(saved)?;
    Ok(match (is_interrupted, results.has_passed()) {
        (true, _) => report::INTERRUPTED,
        (_, false) => report::FAILED,
        _ => 0,
    })
}

/// Ends at Ctrl-C, when a CI job is cancelled, or when the terminal closes.
fn interruption() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| {
        signal(kind)
            .map_err(|it| Failure::new("cannot install the drill's signal handlers").cause(it.to_string()))
    };
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let mut hangup = listen(SignalKind::hangup())?;
    // Under nohup, the output is no terminal, and the drill is meant to continue.
    let has_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv(), if has_terminal => {}
        }
    })
}

/// Also returns the plan.
async fn check(file: &mut ClusterFile, global: &Global) -> Result<(Account, String), Failure> {
    if file.cluster.backup_storage().is_none() {
        return Err(Failure::new(
            "no backup leaves the cluster, so it would not survive the loss of its control plane",
        )
        .remedy("add `Backups: {To: s3://BUCKET}`; nothing was created"));
    }
    credentials::check_storage(&file.name, file.cluster.backups.as_ref()).await?;
    // A restore reads a directory on this machine.
    super::backups::store_of(file)?.list(&file.name).await?;
    let account = Account::open(file).await?;
    if !account.list().await?.is_empty() {
        return Err(Failure::new(format!("the drill's random cluster name `{}` is taken", file.name))
            .remedy("run the command again"));
    }
    let declared = checks::run(file, &account, Default::default(), global).await?;
    checks::check_ranges(file, &declared)?;
    let steps = Step::ALL.map(Step::name).join(", ");
    Ok((
        account,
        format!(
            "{}\n\nEach pool has one more machine during a rollout.\nSteps: {steps}, delete.",
            checks::plan(file, &declared).await.trim_end()
        ),
    ))
}

/// Stops at the first failure.
async fn run_steps(
    mut scenario: Scenario<'_>,
    workload: &Workload<'_>,
    timeout: Duration,
    results: &mut Results,
) {
    for step in Step::ALL {
        if let Some(why) = scenario.reason_to_skip(step) {
            results.skip(step.name(), why);
            continue;
        }
        let began = results.begin(step.name());
        let result = tokio::time::timeout(timeout, Box::pin(scenario.run(step))).await;
        let result = result.unwrap_or_else(|_| Err(scenario.timed_out()));
        results.record(step.name(), began, result.as_deref()).writes = workload.take_statistics();
        if result.is_err() {
            return;
        }
    }
}
