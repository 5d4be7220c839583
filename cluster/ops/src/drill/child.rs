//! Runs the same commands that an operator would.

use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::failure::Failure;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

/// Nothing of a cancelled command may create a machine during the deletion.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// Runs `infrakit ARGUMENTS FILE`, and shows its progress. The user's kubeconfig stays as it is.
pub(crate) async fn infrakit(file: &ClusterFile, arguments: &[&str]) -> Result<(), Failure> {
    let failed = || Failure::new(format!("`infrakit {}` failed", arguments.join(" ")));
    let broken = |it: std::io::Error| failed().cause(it.to_string());
    let mut child = Command::new(std::env::current_exe().map_err(broken)?)
        .args(arguments)
        .arg(&file.path)
        .env_remove("INFRAKIT_HOST")
        // The user may switch the provider's active context during a drill.
        .envs(file.blueprint.saved_login().iter().flat_map(|it| &it.variables))
        .env("KUBECONFIG", Path::new(&file.path).with_file_name("kubeconfig"))
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(broken)?;
    let mut group = ProcessGroup(child.id().and_then(|it| Pid::from_raw(it.cast_signed())));
    let mut lines = BufReader::new(child.stderr.take().expect("the output is piped")).split(b'\n');
    let mut error = String::new();
    while let Some(line) = lines.next_segment().await.map_err(broken)? {
        let line = String::from_utf8_lossy(&line);
        console::note(&format!("   {line}"));
        if line.starts_with("error") || !error.is_empty() {
            error.extend([line.trim(), "\n"]);
        }
    }
    let status = child.wait().await.map_err(broken)?;
    group.0 = None;
    // The command's remedy is about a copy that is about to be deleted.
    let cause = error.split("\nremedy:").next().unwrap_or_default().trim();
    let is_refused = status.code() == Some(exit::INVALID_FILE.into());
    let exit = if is_refused { exit::INVALID_FILE } else { exit::FAILED };
    if status.success() { Ok(()) } else { Err(failed().cause(cause).exit(exit)) }
}
