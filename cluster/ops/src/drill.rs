//! `infrakit cluster drill`: puts a throwaway copy of a cluster through the failures that it must survive.

mod child;
mod cleanup;
mod copy;
pub mod results;
mod scenario;
mod volume;
pub mod workload;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};

use crate::access::{credentials, home};
use crate::console::{self, confirm};
use crate::exit;
use crate::failure::Failure;
use crate::lifecycle::checks;
use crate::provider::account::Account;
use crate::spec::file::ClusterFile;
use results::Results;
use scenario::{Scenario, Step};
use workload::Workload;

/// The flags of `infrakit cluster drill`.
pub struct Options {
    pub spare_hosts: Option<PathBuf>,
    pub with_add_ons: bool,
    pub junit: Option<PathBuf>,
    pub dry_run: bool,
    pub yes: bool,
    pub step_timeout: Duration,
}

pub enum Outcome {
    /// The plan of a dry run.
    Planned(String),
    /// `exit` is the command's exit code, unless the JUnit report could not be written.
    Ended { results: Box<Results>, exit: Result<u8, Failure> },
}

pub async fn run(original: ClusterFile, options: &Options) -> Result<Outcome, Failure> {
    // The copy's nodes would have the original's endpoint, and no pod network.
    if original.cluster.adopted.is_some() {
        return Err(original
            .invalid("Adopted: the file does not have all that a copy of this cluster needs")
            .remedy("run the drill with a file from `infrakit cluster init --provider`"));
    }
    let mut file = copy::of(&original, options.spare_hosts.as_deref(), options.with_add_ons)?;
    cleanup::warn_of_earlier_drills()?;
    let junit = options.junit.as_deref().filter(|_| !options.dry_run);
    let mut results = Results::new(&original.name, &file);
    let began = Instant::now();
    // An unwritable path must not show only after an hour, and an earlier report must not pass for this one.
    junit.map_or(Ok(()), |it| std::fs::write(it, "").map_err(home::cannot_use(it)))?;
    let (account, plan) = match check(&mut file).await {
        Ok(checked) => checked,
        Err(failure) => {
            results.record("check", began, Err(&failure));
            return results.save(junit).and(Err(failure));
        }
    };
    if options.dry_run {
        return Ok(Outcome::Planned(plan));
    }
    results.record("check", began, Ok(""));
    plan.lines().for_each(console::note);
    let effect = format!(
        "This creates a copy of cluster `{}` at your provider's prices, and deletes the copy again",
        original.name
    );
    confirm(options.yes, &effect, &original.name).await?;
    file.path = home::drills()?.join(&file.name).join(copy::FILE).display().to_string();
    let stop = interruption()?;
    copy::save(&file, &file.properties)?;
    console::note(&format!("if this process is killed, run `{}`", cleanup::command(Path::new(&file.path))));
    let workload = Workload::new(&file, &account);
    let is_interrupted = tokio::select! {
        biased;
        () = stop => true,
        () = run_steps(Scenario::new(&file, &account, &workload), &workload, options.step_timeout, &mut results) => false,
        never = workload.keep_writing() => match never {},
    };
    if is_interrupted {
        results.interrupt();
    }
    results.skip_missing(Step::ALL.map(Step::name));
    console::note("== delete; Ctrl-C now would leave the copy behind");
    let began = Instant::now();
    let deleted = tokio::select! {
        () = interruption()? => Err(Failure::new("interrupted")),
        deleted = cleanup::run(&file) => deleted,
    };
    let deleted =
        deleted.map_err(|it| it.remedy(format!("run `{}`", cleanup::command(Path::new(&file.path)))));
    results.record("delete", began, deleted.as_deref());
    let code = match (is_interrupted, results.has_passed()) {
        (true, _) => exit::INTERRUPTED,
        (_, false) => exit::FAILED,
        _ => 0,
    };
    let exit = results.save(junit).map(|()| code);
    Ok(Outcome::Ended { results: Box::new(results), exit })
}

/// Ends at Ctrl-C, when a CI job is cancelled, or when the terminal closes.
fn interruption() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| {
        signal(kind)
            .map_err(|it| Failure::new("cannot install the drill's signal handlers").cause(it.to_string()))
    };
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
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
async fn check(file: &mut ClusterFile) -> Result<(Account, String), Failure> {
    if file.cluster.backup_storage().is_none() {
        return Err(Failure::new(
            "no backup leaves the cluster, so it would not survive the loss of its control plane",
        )
        .remedy("add `Backups: {To: s3://BUCKET}`; nothing was created"));
    }
    credentials::check_storage(&file.name, file.cluster.backups.as_ref()).await?;
    // A restore reads a directory on this machine.
    crate::backups::store_of(file)?.list(&file.name).await?;
    let account = Account::open(file).await?;
    if !account.list().await?.is_empty() {
        return Err(Failure::new(format!("the drill's random cluster name `{}` is taken", file.name))
            .remedy("run the command again"));
    }
    let declared = checks::run(file, &account, Default::default()).await?;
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
