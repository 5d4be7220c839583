//! The boot script of the first manager: that of every other one, run here, and no more than once at a time.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use model::joining::{self, Joining};
use model::secret;
use model::tags::Tags;
use model::{Generation, GroupSpec, Part, PluginName, Slot, tags as names};
use spi::{Class, Directory, Flavors, Index, InstanceSpec};
use tokio::process::Command;

use super::plugins::Plugins;
use super::seat::Seat;
use crate::global::Global;
use crate::progress::Steps;
use crate::report::{self, Failure};

/// How much of the output of a failed script is shown.
const LINES: usize = 12;

/// The directory that says what was done on this machine.
pub(super) struct Boot {
    directory: PathBuf,
    /// Locked as long as this command or its boot script runs.
    lock: File,
}

/// What the flavors made for this machine.
pub(super) struct Prepared {
    pub(super) init: String,
    tags: Tags,
}

impl Boot {
    /// Waits until no other command or boot script is at work.
    pub(super) async fn open(directory: &Path, steps: &mut Steps) -> Result<Self, Failure> {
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
    pub(super) fn is_done(&self) -> bool {
        self.directory.join("done").exists()
    }

    /// The output of the script.
    pub(super) fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// The tags that the instance of this machine is to have.
    pub(super) fn tags(&self) -> Result<Tags, Failure> {
        let path = self.directory.join("tags.json");
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        read.map_err(|error| {
            Failure::new(format!("cannot read {}", path.display()))
                .cause(error.to_string())
                .remedy(format!("remove {} and run this command again", self.directory.display()))
        })
    }

    /// Runs the script. When this process dies, it goes on, and the next call waits for it.
    pub(super) async fn run(&self, prepared: &Prepared, peers: &str) -> Result<(), Failure> {
        let cannot = |error: io::Error| {
            Failure::new("cannot run the boot script on this machine").cause(error.to_string())
        };
        // A manager that finds this in place of a token is the first of its cluster.
        let joining = Joining { token: api::FIRST.to_owned(), managers: peers.to_owned() };
        let script = joining.fill(&prepared.init);
        let (program, argument) = interpreter(&script)?;
        let path = self.directory.join("init");
        private(&path, script.as_bytes()).map_err(cannot)?;
        let tags = serde_json::to_vec(&prepared.tags).map_err(|error| cannot(error.into()))?;
        private(&self.directory.join("tags.json"), &tags).map_err(cannot)?;
        let log = File::create(self.log()).map_err(cannot)?;
        let status = Command::new("/bin/sh")
            // The lock is the input of this shell, and not that of what the script leaves running.
            .args(["-c", r#""$@" </dev/null && : >"$0""#])
            .arg(self.directory.join("done"))
            .arg(program)
            .args(argument)
            .arg(&path)
            .stdin(self.lock.try_clone().map_err(cannot)?)
            .stderr(log.try_clone().map_err(cannot)?)
            .stdout(Stdio::from(log))
            // Ctrl-C ends this program, and nothing halfway.
            .process_group(0)
            .status()
            .await
            .map_err(cannot)?;
        if status.success() {
            return Ok(());
        }
        let said = std::fs::read(self.log()).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        let lines: Vec<&str> = said.trim_end().lines().collect();
        Err(Failure::new(format!("the boot script failed on this machine: {status}"))
            .cause(lines[lines.len().saturating_sub(LINES)..].join("\n"))
            .remedy(format!(
                "see the full output in {}, fix the problem, and run this command again",
                self.log().display()
            )))
    }
}

/// Writes a file that only its owner may read.
fn private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    use std::io::Write;
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(path)?;
    file.write_all(bytes)
}

/// Who runs the script: as its first line says, with at most one argument; a shell without one.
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
            .exit(report::INVALID_FILE));
    }
    Ok(("/bin/sh", None))
}

/// Has the flavors of the group prepare this machine, as they prepare every other member.
pub(super) async fn prepared(
    seat: &Seat<'_>,
    sequence: u32,
    options: &[String],
    global: &Global,
) -> Result<Prepared, Failure> {
    let flavor = &seat.group.template.flavor;
    if let Some(name) = secret::named_in(&flavor.properties).first() {
        return Err(Failure::new(format!(
            "the boot script of group `{}` needs the secret `{name}`",
            seat.group.id
        ))
        .cause("secrets are stored in the cluster, which does not exist yet")
        .remedy("remove the secret from the manager group's Init; nothing was changed")
        .exit(report::INVALID_FILE));
    }
    let plugins =
        Plugins::serve(&[flavor.plugin.lookup()], options, seat.logical_id.filter(|_| sequence == 0), global)
            .await?;
    prepare(seat, sequence, &flavor.plugin, plugins.directory()).await
}

/// Asks the flavors of all these groups whether they accept them, before anything is changed. What only the cluster can ask
/// is left to it: a flavor that is not there yet, and properties with secrets.
pub(super) async fn validate(
    groups: &[GroupSpec],
    seat: &Seat<'_>,
    options: &[String],
    global: &Global,
) -> Result<(), Failure> {
    let named: BTreeSet<&str> = groups.iter().map(|it| it.template.flavor.plugin.lookup()).collect();
    let plugins = Plugins::serve(&Vec::from_iter(named), options, seat.logical_id, global).await?;
    let directory = Directory::new(plugins.directory());
    for group in groups {
        let Part { plugin, properties, .. } = &group.template.flavor;
        let Ok(found) = directory.find(plugin) else { continue };
        if !secret::named_in(properties).is_empty() {
            continue;
        }
        match found.client().flavors(plugin.subtype()).validate(properties, &group.allocation).await {
            Err(error) if error.class == Class::InvalidSpec => {
                return Err(Failure::new(format!("flavor plugin `{plugin}` rejected group `{}`", group.id))
                    .cause(error.message)
                    .remedy(
                        "fix the group's spec, or set the plugin's options with --set; nothing was changed",
                    )
                    .exit(report::INVALID_FILE));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

async fn prepare(
    seat: &Seat<'_>,
    sequence: u32,
    plugin: &PluginName,
    directory: &Path,
) -> Result<Prepared, Failure> {
    let group = seat.group;
    let of_flavor = |error: spi::Error| {
        let failure = Failure::from(error);
        Failure {
            what: format!("flavor plugin `{plugin}` failed to prepare this machine: {}", failure.what),
            ..failure
        }
    };
    let client = Directory::new(directory).find(plugin).map_err(of_flavor)?.client();
    let flavors = client.flavors(plugin.subtype());
    flavors.validate(&group.template.flavor.properties, &group.allocation).await.map_err(of_flavor)?;
    let mut tags = seat.tags();
    if let Some(id) = seat.logical_id {
        tags.extend(names::of_slot(&Slot::Logical(id.clone()), Generation(0)));
    }
    let spec = InstanceSpec {
        properties: group.template.instance.properties.clone(),
        tags,
        init: String::new(),
        logical_id: seat.logical_id.cloned(),
        attachments: Vec::new(),
    };
    let index = Index { group: group.id.clone(), sequence };
    let made = flavors.prepare(&group.template.flavor.properties, spec, &group.allocation, &index).await;
    let made = made.map_err(of_flavor)?;
    if group.template.makes_managers() && !joining::asks_for_token(&made.init) {
        return Err(Failure::new(format!(
            "the boot script of group `{}` does not start a manager",
            group.id
        ))
        .cause("the script does not contain infrakit://join-token")
        .remedy("see docs/swarm.md for an example; nothing was changed")
        .exit(report::INVALID_FILE));
    }
    Ok(Prepared { init: made.init, tags: made.tags })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(init: &str) -> Prepared {
        Prepared { init: init.into(), tags: Tags::from([("a".into(), "b".into())]) }
    }

    #[tokio::test]
    async fn a_script_that_failed_runs_again_and_one_that_has_ended_does_not() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut steps = Steps::new();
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
