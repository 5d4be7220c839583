//! Runs the boot script of the first manager on this machine. A lock prevents concurrent runs.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use model::joining::Joining;
use model::tags::Tags;
use spi::SecretValues;
use tokio::process::Command;

use crate::console::Steps;
use crate::exit;
use crate::failure::Failure;

/// How much of the output of a failed script is shown.
const LINES: usize = 12;
const SECRETS: &str = "secrets.json";

/// The directory that records the progress on this machine.
pub(crate) struct Boot {
    directory: PathBuf,
    /// Locked as long as this command or its boot script runs.
    lock: File,
}

/// What the flavors have generated for this machine.
pub(crate) struct Prepared {
    pub(crate) init: String,
    /// What stands for the join placeholders in `init`.
    pub(crate) stand_ins: Joining,
    pub(crate) tags: Tags,
    /// The secrets that the script depends on, including those that the flavors generated.
    pub(crate) secrets: SecretValues,
}

impl Boot {
    /// Waits until no other command or boot script holds the lock.
    pub(crate) async fn open(directory: &Path, steps: &mut Steps) -> Result<Self, Failure> {
        let cannot = |error: io::Error| {
            Failure::new(format!("cannot write to {}", directory.display()))
                .cause(error.to_string())
                .remedy("run the command as root, or choose another --state-dir; nothing was changed")
        };
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(cannot)?;
        let path = directory.join("lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(path).map_err(cannot)?;
        let lock = match lock.try_lock() {
            Ok(()) => lock,
            Err(TryLockError::Error(error)) => return Err(cannot(error)),
            Err(TryLockError::WouldBlock) => {
                steps.waits("waiting for an earlier bootstrap command or its boot script to finish", "");
                // It waits on a thread of its own, which ends with the program.
                let waited = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock)).await;
                waited.map_err(|error| cannot(error.into()))?.map_err(cannot)?
            }
        };
        Ok(Self { directory: directory.to_owned(), lock })
    }

    /// Whether the script has run to its end.
    pub(crate) fn is_done(&self) -> bool {
        self.directory.join("done").exists()
    }

    /// The output of the script.
    pub(crate) fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Shows the current step of the boot service, which prints the name of each.
    pub(crate) async fn show_steps(&self, steps: &mut Steps) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            let log = std::fs::read_to_string(self.log()).unwrap_or_default();
            if let Some(step) = log.lines().rev().find_map(|it| it.strip_prefix("infrakit: step ")) {
                steps.waits(&format!("running the boot step {step} on this machine"), "");
            }
        }
    }

    /// The tags that this machine's instance needs.
    pub(crate) fn tags(&self) -> Result<Tags, Failure> {
        let path = self.directory.join("tags.json");
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        read.map_err(|error| {
            Failure::new(format!("cannot read {}", path.display()))
                .cause(error.to_string())
                .remedy(format!("remove {} and run this command again", self.directory.display()))
        })
    }

    /// The secrets with which the script was prepared, until the cluster has them.
    pub(crate) fn secrets(&self) -> Result<SecretValues, Failure> {
        let path = self.directory.join(SECRETS);
        match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(SecretValues::new()),
            read => read.map_err(|error| {
                Failure::new(format!("cannot read {}", path.display())).cause(error.to_string())
            }),
        }
    }

    /// Removes the files that contain secrets.
    pub(crate) fn forget_secrets(&self) {
        let names = [SECRETS, "init"];
        let _ = spi::AtomicFile::remove_unfinished(&self.directory, |name| names.contains(&name));
        for name in names {
            let _ = std::fs::remove_file(self.directory.join(name));
        }
    }

    /// Runs the script. If this process dies, the script continues, and the next command waits for it.
    pub(crate) async fn run(&self, prepared: &Prepared, peers: &str) -> Result<(), Failure> {
        let cannot = |error: io::Error| {
            Failure::new("cannot run the boot script on this machine").cause(error.to_string()).remedy(
                format!(
                    "check that {} is writable and has free space, and run the command again",
                    self.directory.display()
                ),
            )
        };
        // A manager that finds this in place of a token is the first of its cluster.
        let joining = Joining { token: api::FIRST.to_owned(), managers: peers.to_owned() };
        let script = joining.insert_for(&prepared.stand_ins, &prepared.init);
        let (program, argument) = interpreter(&script)?;
        let path = self.directory.join("init");
        spi::write_atomically(&path, &script, 0o600).map_err(cannot)?;
        let tags = serde_json::to_vec(&prepared.tags).map_err(|error| cannot(error.into()))?;
        spi::write_atomically(&self.directory.join("tags.json"), tags, 0o600).map_err(cannot)?;
        let secrets = serde_json::to_vec(&prepared.secrets).map_err(|error| cannot(error.into()))?;
        spi::write_atomically(&self.directory.join(SECRETS), secrets, 0o600).map_err(cannot)?;
        let log = File::create(self.log()).map_err(cannot)?;
        let status = Command::new("/bin/sh")
            // This shell holds the lock as its input, so daemons that the script starts do not inherit the lock. The umask is that of
            // cloud-init, which runs the same script on the other machines.
            .args(["-c", r#"umask 022; "$@" </dev/null && : >"$0""#])
            .arg(self.directory.join("done"))
            .arg(program)
            .args(argument)
            .arg(&path)
            .stdin(self.lock.try_clone().map_err(cannot)?)
            .stderr(log.try_clone().map_err(cannot)?)
            .stdout(Stdio::from(log))
            // Ctrl-C must not interrupt the script halfway.
            .process_group(0)
            .status()
            .await
            .map_err(cannot)?;
        if status.success() {
            return Ok(());
        }
        let output = std::fs::read(self.log()).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<&str> = output.trim_end().lines().collect();
        Err(Failure::new(format!("the boot script failed on this machine: {status}"))
            .cause(lines[lines.len().saturating_sub(LINES)..].join("\n"))
            .remedy(format!(
                "see the full output in {}, fix the problem, and run this command again",
                self.log().display()
            )))
    }
}

/// The interpreter in the script's first line, with at most one argument. The default is `/bin/sh`.
fn interpreter(script: &str) -> Result<(&str, Option<&str>), Failure> {
    let first = script.lines().next().unwrap_or_default();
    if let Some(line) = first.strip_prefix("#!") {
        let line = line.trim();
        return Ok(match line.split_once(char::is_whitespace) {
            Some((program, argument)) => (program, Some(argument.trim())),
            None => (line, None),
        });
    }
    if first.starts_with("#cloud-config") || first.starts_with("Content-Type:") {
        return Err(Failure::new(format!("cannot run the boot script, which begins with `{first}`"))
            .cause("this format needs cloud-init, and `infrakit bootstrap` can only run scripts")
            .remedy("write Init as a shell script; nothing was changed")
            .exit(exit::INVALID_FILE));
    }
    Ok(("/bin/sh", None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(init: &str) -> Prepared {
        Prepared {
            init: init.into(),
            stand_ins: Joining::written(),
            tags: Tags::from([("a".into(), "b".into())]),
            secrets: SecretValues::new(),
        }
    }

    #[tokio::test]
    async fn a_script_that_failed_runs_again_and_one_that_has_ended_does_not() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut steps = crate::console::steps();
        let boot = Boot::open(dir.path(), &mut steps).await.expect("it can be written");
        let failing = prepared("#!/bin/sh -e\necho infrakit://join-token infrakit://managers\ncat; false\n");
        let failure = boot.run(&failing, "a:1,b:1").await.expect_err("its last command fails");
        assert_eq!(failure.cause, "bootstrap a:1,b:1");
        assert!(!boot.is_done());
        // What it leaves running does not hold the lock.
        boot.run(&prepared("sleep 60 &\n"), "").await.expect("it ends");
        assert!(boot.is_done());
        assert_eq!(boot.tags().expect("they are kept")["a"], "b");
        drop(boot);
        let again = Boot::open(dir.path(), &mut steps);
        let again = tokio::time::timeout(std::time::Duration::from_secs(20), again).await;
        assert!(again.expect("nobody holds the lock").expect("it can be written").is_done());
    }

    #[test]
    fn the_first_line_says_who_runs_a_script() {
        for (script, program) in [
            ("#!/bin/sh\n", Some(("/bin/sh", None))),
            ("#! /usr/bin/env  python3\n", Some(("/usr/bin/env", Some("python3")))),
            ("echo hi", Some(("/bin/sh", None))),
            ("#cloud-config\n", None),
        ] {
            assert_eq!(interpreter(script).ok(), program, "{script}");
        }
    }
}
