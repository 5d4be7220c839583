//! Runs the boot steps in order. A step that has succeeded does not run again after a reboot.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use kit::boot::step_name;
use model::boot::DEFERRED_STEP;
use spi::boot::BootData;
use tokio::process::Command;
use tokio::sync::watch;

use super::address;
use super::directory::{ADDRESS, DEFERRED_SCRIPT, Directory, EARLY_SCRIPT, MANAGERS, SCRIPT};
use super::link::Link;
use super::plan::{NOTIFY_FLAVORS, Plan, plan};
use crate::console;
use crate::error::{Error, cannot_use};

/// Applies to named steps. Any other script may not be idempotent, so it runs again only if a reboot has interrupted it.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// A script that reboots its machine must not do so forever.
const MAX_BOOTS: u32 = 5;
/// The exit status of a step that would fail again (`EX_CONFIG`).
const PERMANENT_FAILURE: i32 = 78;
/// The content of a step's file after its success. Until then, the file counts the boots.
const DONE: &str = "done";

/// The output of the manager's step while it runs beside the others.
const EARLY_LOG: &str = "step-early-log";

fn state_file(number: usize) -> String {
    format!("step-{number:02}-state")
}

fn open_log(path: &Path) -> Result<File, Error> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path).map_err(cannot_use(path))
}

struct Runner<'a> {
    data: &'a BootData,
    directory: &'a Directory,
    scripts: Vec<String>,
    current: Option<&'a watch::Sender<String>>,
}

/// Returns the name of the step that has failed, if any. `current` gets the name of each step, except on a cluster's first machine.
pub(super) async fn run_all(
    data: &BootData,
    directory: &Directory,
    current: Option<&watch::Sender<String>>,
) -> Result<Option<String>, Error> {
    let Plan { scripts, beside_manager } = plan(data, current.is_none());
    let runner = Runner { data, directory, scripts, current };
    let mut failed = runner.run(0..beside_manager.start).await?;
    if failed.is_none() && !beside_manager.is_empty() {
        (failed, ()) =
            tokio::try_join!(runner.run(beside_manager.clone()), runner.try_early(beside_manager.end))?;
    }
    match failed {
        None => runner.run(beside_manager.end..runner.scripts.len()).await,
        failed => Ok(failed),
    }
}

impl Runner<'_> {
    fn is_done(&self, number: usize) -> bool {
        self.directory.read(&state_file(number)).is_ok_and(|it| it == DONE)
    }

    async fn set_done(&self, number: usize) -> Result<(), Error> {
        // After a power cut, a step must not count as done while its files are lost.
        let _ = Command::new("sync").status().await;
        self.directory.write(&state_file(number), DONE)
    }

    fn show(&self, name: &str) {
        if let Some(current) = self.current {
            current.send_replace(name.to_owned());
        }
    }

    async fn run(&self, numbers: Range<usize>) -> Result<Option<String>, Error> {
        for number in numbers.filter(|it| !self.is_done(*it)) {
            let mut script = self.scripts[number].clone();
            if step_name(&script) == Some(DEFERRED_STEP) {
                script = self.fetch_deferred().await?;
            }
            let unnamed = self.scripts[..=number].iter().filter(|it| step_name(it).is_none()).count();
            let name = step_name(&script).map_or_else(|| format!("script {unnamed}"), str::to_owned);
            self.show(&name);
            let file = state_file(number);
            let boots = self.directory.read(&file).unwrap_or_default().parse::<u32>().unwrap_or_default() + 1;
            self.directory.write(&file, &boots.to_string())?;
            if !self.run_step(&name, &script, boots).await? {
                return Ok(Some(name));
            }
            self.set_done(number).await?;
        }
        Ok(None)
    }

    /// The script is kept, because the managers may not admit a machine again that has begun to join.
    async fn fetch_deferred(&self) -> Result<String, Error> {
        if !self.directory.has(DEFERRED_SCRIPT) {
            self.show(DEFERRED_STEP);
            let log = open_log(&self.directory.log())?;
            let _ = writeln!(&log, "\ninfrakit: step `{DEFERRED_STEP}`");
            let script = Link::open(self.directory)?.fetch_step(|why| drop(writeln!(&log, "{why}"))).await?;
            self.directory.write(DEFERRED_SCRIPT, &script)?;
        }
        self.directory.read(DEFERRED_SCRIPT)
    }

    /// Runs a step once before its turn. If that fails, the step runs again in its turn, and reports its failure there.
    async fn try_early(&self, number: usize) -> Result<(), Error> {
        if self.is_done(number) {
            return Ok(());
        }
        self.directory.write(EARLY_SCRIPT, &format!("{}\n", self.scripts[number]))?;
        let log = open_log(&self.directory.path.join(EARLY_LOG))?;
        if self.command(EARLY_SCRIPT, &log)?.status().await.is_ok_and(|it| it.success()) {
            self.set_done(number).await?;
        }
        Ok(())
    }

    fn command(&self, file: &str, log: &File) -> Result<Command, Error> {
        let Self { data, directory, .. } = self;
        let mut command = Command::new(directory.path.join(file));
        let previous = directory.read(ADDRESS).unwrap_or_default();
        if let Some(own) = address::in_cluster(&data.logical_id, &directory.read(MANAGERS)?, &previous) {
            directory.write(ADDRESS, &own.to_string())?;
            command.env("INFRAKIT_ADDRESS", own.to_string());
        }
        command.envs(&data.settings.environment).env("INFRAKIT_BOOT_DIR", &directory.path).current_dir("/");
        let output = || log.try_clone().map_err(cannot_use(&directory.path));
        command.stdin(Stdio::null()).stdout(output()?).stderr(output()?);
        Ok(command)
    }

    /// Returns whether the step has succeeded.
    async fn run_step(&self, name: &str, script: &str, boots: u32) -> Result<bool, Error> {
        let path = self.directory.log();
        let log = open_log(&path)?;
        // The console gets only these lines, because it is not redacted and its readers need no role in the cluster.
        let note = |text: String| {
            console::line(&format!("infrakit: {text}"));
            writeln!(&log, "\ninfrakit: {text}").map_err(cannot_use(&path))
        };
        if boots > MAX_BOOTS {
            note(format!("the step did not finish in {MAX_BOOTS} boots"))?;
            return Ok(false);
        }
        self.directory.write(SCRIPT, &format!("{script}\n"))?;
        let attempts = if step_name(script).is_some() { MAX_ATTEMPTS } else { 1 };
        for attempt in 1..=attempts {
            note(format!("step `{name}`"))?;
            let status = self.command(SCRIPT, &log)?.status().await;
            match &status {
                Ok(status) if status.success() => return Ok(true),
                Ok(status) => note(status.to_string())?,
                Err(error) => note(format!("cannot start the script's interpreter: {error}"))?,
            }
            wait_if_shutting_down().await;
            if attempt == attempts || status.is_ok_and(|it| it.code() == Some(PERMANENT_FAILURE)) {
                break;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Ok(false)
    }
}

/// Never returns during a shutdown. A step that fails because of the shutdown then runs again at the next boot.
async fn wait_if_shutting_down() {
    let state = Command::new("systemctl").arg("is-system-running").output().await;
    if state.is_ok_and(|it| it.stdout.starts_with(b"stopping")) {
        std::future::pending::<()>().await;
    }
}

pub(super) async fn notify_flavors_of_failure(directory: &Directory) {
    let script = format!("{NOTIFY_FLAVORS}\nnotify failed");
    let _ = Command::new("sh").args(["-c", &script]).env("INFRAKIT_BOOT_DIR", &directory.path).output().await;
}
