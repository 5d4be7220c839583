//! Runs the boot steps in order. A step that has succeeded does not run again after a reboot.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Stdio;
use std::time::Duration;

use kit::boot::{named_step, step_name, steps_of};
use spi::boot::BootData;
use spi::steps::{Content, Step};
use template::shell_quote;
use tokio::process::Command;
use tokio::sync::watch;

use super::directory::{ADDRESS, Directory, MANAGERS, SCRIPT};
use super::{address, firewall, manager, mesh};
use crate::console;
use crate::error::{Error, cannot_use};
use crate::resident::{connect_command, install_command, packages_boot_script};

/// Applies to named steps. Any other script may not be idempotent, so it runs again only if a reboot has interrupted it.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// A script that reboots its machine must not do so forever.
const MAX_BOOTS: u32 = 5;
/// The exit status of a step that would fail again (`EX_CONFIG`).
const PERMANENT_FAILURE: i32 = 78;
/// The content of a step's file after its success. Until then, the file counts the boots.
const DONE: &str = "done";

/// Calls the scripts by which flavors mark the end of a boot in their own cluster. See [`kit::boot::supervise`].
const NOTIFY_FLAVORS: &str = r#"notify() { for it in "$INFRAKIT_BOOT_DIR"/report-*; do [ ! -e "$it" ] || sh -e "$it" "$1" || return; done; }"#;

/// The boot applies the agent's steps with the agent's code, so a new machine equals one that was updated.
fn apply_step(name: &str, steps: &[Step]) -> Option<String> {
    let input = shell_quote(&serde_json::json!(steps).to_string());
    let command = r#""$INFRAKIT_BOOT_DIR/infrakit" agent apply --state-dir "$INFRAKIT_BOOT_DIR""#;
    (!steps.is_empty()).then(|| named_step(name, &format!("printf %s {input} | {command}")))
}

/// The first machine of a cluster has no manager to ask until its boot has ended.
fn scripts_of(data: &BootData, is_first: bool) -> Vec<String> {
    let steps = steps_of(&data.script).unwrap_or_else(|| vec![&data.script]);
    let mut scripts = Vec::new();
    // This comes first, so that an operator can log in whichever later step fails.
    if !data.host_key.is_empty() {
        let script = format!("key={}\n{}", shell_quote(&data.host_key), include_str!("host_key.sh"));
        scripts.push(named_step("install the SSH host key", &script));
    }
    scripts.extend((!data.firewall_rules.is_empty()).then(|| firewall::step(&data.firewall_rules)));
    let is_file = |step: &&Step| {
        matches!(step.content, Content::Text { .. })
            && (step.is_exclusive || data.settings.files.contains_key(&step.path))
    };
    // Nothing runs yet that could reload a file.
    let without_scripts = |step: &Step| {
        let mut step = step.clone();
        (step.reload, step.check) = Default::default();
        step
    };
    let files = Vec::from_iter(data.steps.iter().filter(is_file).map(without_scripts));
    scripts.extend(apply_step("write the files", &files));
    if !data.settings.packages.is_empty() {
        let names = Vec::from_iter(data.settings.packages.iter().cloned());
        scripts.push(named_step("install the packages", &packages_boot_script(&names)));
    }
    if data.has_mesh {
        scripts.push(mesh::step());
        let credential = data.agent.as_ref().filter(|_| !is_first);
        scripts.extend(credential.map(|it| named_step("join the mesh", &connect_command(it))));
    }
    scripts.extend(steps.into_iter().filter(|it| !it.is_empty()).map(str::to_owned));
    // Removing a sysctl must restore the value that the orchestrator has set, so the rest comes after the flavor's scripts.
    scripts.extend(apply_step("apply the node's settings", &data.steps));
    scripts.extend(data.settings.manager.as_ref().map(|setup| manager::step(data, setup)));
    scripts.extend(data.agent.as_ref().map(|it| named_step("start the agent", &install_command(it))));
    let notify = format!(
        "{NOTIFY_FLAVORS}\nn=0; until notify finished; do [ $((n += 1)) -lt 100 ] || exit; sleep 2; done"
    );
    scripts.push(named_step("finish", &notify));
    scripts
}

/// Returns the name of the step that has failed, if any. `current` gets the name of each step, except on a cluster's first machine.
pub(super) async fn run_all(
    data: &BootData,
    directory: &Directory,
    current: Option<&watch::Sender<String>>,
) -> Result<Option<String>, Error> {
    let mut unnamed = 0;
    for (number, script) in scripts_of(data, current.is_none()).iter().enumerate() {
        unnamed += usize::from(step_name(script).is_none());
        let name = step_name(script).map_or_else(|| format!("script {unnamed}"), str::to_owned);
        let file = format!("step-{number:02}-state");
        let state = directory.read(&file).unwrap_or_default();
        if state == DONE {
            continue;
        }
        if let Some(current) = current {
            current.send_replace(name.clone());
        }
        let boots = state.parse::<u32>().unwrap_or_default() + 1;
        directory.write(&file, &boots.to_string())?;
        if !run_step(&name, script, boots, data, directory).await? {
            return Ok(Some(name));
        }
        // After a power cut, a step must not count as done while its files are lost.
        let _ = Command::new("sync").status().await;
        directory.write(&file, DONE)?;
    }
    Ok(None)
}

/// Returns whether the step has succeeded.
async fn run_step(
    name: &str,
    script: &str,
    boots: u32,
    data: &BootData,
    directory: &Directory,
) -> Result<bool, Error> {
    let path = directory.log();
    let log =
        OpenOptions::new().create(true).append(true).mode(0o600).open(&path).map_err(cannot_use(&path))?;
    // The console gets only these lines, because it is not redacted and its readers need no role in the cluster.
    let note = |text: String| {
        console::line(&format!("infrakit: {text}"));
        writeln!(&log, "\ninfrakit: {text}").map_err(cannot_use(&path))
    };
    if boots > MAX_BOOTS {
        note(format!("the step did not finish in {MAX_BOOTS} boots"))?;
        return Ok(false);
    }
    directory.write(SCRIPT, &format!("{script}\n"))?;
    let attempts = if step_name(script).is_some() { MAX_ATTEMPTS } else { 1 };
    for attempt in 1..=attempts {
        note(format!("step `{name}`"))?;
        let mut command = Command::new(directory.path.join(SCRIPT));
        let previous = directory.read(ADDRESS).unwrap_or_default();
        if let Some(own) = address::in_cluster(&data.logical_id, &directory.read(MANAGERS)?, &previous) {
            directory.write(ADDRESS, &own.to_string())?;
            command.env("INFRAKIT_ADDRESS", own.to_string());
        }
        command.envs(&data.settings.environment).env("INFRAKIT_BOOT_DIR", &directory.path).current_dir("/");
        let output = || log.try_clone().map_err(cannot_use(&path));
        let status = command.stdin(Stdio::null()).stdout(output()?).stderr(output()?).status().await;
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
