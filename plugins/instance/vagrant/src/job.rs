//! One run of Vagrant. It may take longer than any call, and goes on when the plugin ends, so files tell how far it is.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(100);
/// How much of what Vagrant tells is an error message.
const LAST_LINES: usize = 5;
/// Its arguments are the file for the exit code, a script that must succeed first, and the command.
const WRAPPER: &str =
    r#"to=$1 first=$2; shift 2; echo; sh -c "$first" && "$@"; echo $? >"$to.part" && mv "$to.part" "$to""#;
const KEEP_DISKS: &str = include_str!("keep-disks.sh");

pub(crate) struct Job<'a> {
    pub(crate) dir: &'a Path,
    /// Vagrant's verb, and the file with what it tells. That is locked as long as it runs, whoever has begun it.
    pub(crate) verb: &'static str,
    /// The file with its exit code.
    pub(crate) ended: &'static str,
}

/// How far a job is.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    NotBegun,
    UnderWay,
    Done,
    /// Why.
    Failed(String),
}

impl Job<'_> {
    pub(crate) fn progress(&self) -> io::Result<Progress> {
        let path = self.dir.join(self.verb);
        let log = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Progress::NotBegun),
            log => log?,
        };
        let is_locked = match log.try_lock_shared() {
            Ok(()) => false,
            Err(TryLockError::WouldBlock) => true,
            Err(TryLockError::Error(error)) => return Err(error),
        };
        // After the lock, which is given up after this is written: a job that ends in between was not broken off.
        let code = match fs::read_to_string(self.dir.join(self.ended)) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            code => code?,
        };
        let how = match code.trim() {
            // Something that it has left running may hold the lock for ever.
            "0" => return Ok(Progress::Done),
            "" if is_locked => return Ok(Progress::UnderWay),
            "" if log.metadata()?.len() == 0 => return Ok(Progress::NotBegun),
            "" => "the command was interrupted".to_owned(),
            code => format!("exit code {code}"),
        };
        let said = fs::read_to_string(&path).unwrap_or_default();
        let lines: Vec<&str> = said.lines().filter(|it| !it.trim().is_empty()).collect();
        Ok(Progress::Failed(format!("{how}: {}", lines[lines.len().saturating_sub(LAST_LINES)..].join(" "))))
    }

    /// Waits while it is under way, but no longer than this.
    pub(crate) async fn wait(&self, until: Instant) -> io::Result<Progress> {
        loop {
            let progress = self.progress()?;
            if progress != Progress::UnderWay || Instant::now() >= until {
                return Ok(progress);
            }
            sleep(POLL).await;
        }
    }

    /// Begins it, unless somebody holds its lock.
    pub(crate) fn begin(&self, vagrant: &Path, option: Option<&str>) -> io::Result<()> {
        let log = OpenOptions::new().append(true).create(true).open(self.dir.join(self.verb))?;
        match log.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(()),
            locked => locked?,
        }
        // The shell goes on when the plugin is killed, and tells the next one that it began, and how it ended.
        Command::new("sh")
            .args(["-c", WRAPPER, "sh", self.ended])
            .arg(if self.verb == "destroy" { KEEP_DISKS } else { ":" })
            .arg(vagrant)
            .args([self.verb, "--no-color"])
            .args(option)
            .current_dir(self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .map(drop)
    }

    /// Forgets a job that has failed, so that it can begin again.
    pub(crate) fn forget(&self) -> io::Result<()> {
        [self.ended, self.verb].iter().try_for_each(|name| match fs::remove_file(self.dir.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }
}
