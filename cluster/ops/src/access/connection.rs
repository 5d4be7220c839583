//! One shared SSH connection for each machine, so that a key that needs a touch or a confirmation is used once.
//!
//! The connection belongs to a master process of `ssh`, and commands find it by `ControlPath`. A command that finds no working master
//! logs in by itself. The master runs `cat` on a pipe from this program, so it also ends if this program is killed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::console;
use crate::failure::Failure;

/// The exit status of `ssh` itself.
pub(super) const NO_CONNECTION: i32 = 255;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

static POOL: Mutex<Option<Pool>> = Mutex::new(None);
/// Held during a login that may prompt, because a security key answers one request at a time.
static TERMINAL: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

struct Pool {
    /// By the servers and accounts that they lead to.
    connections: BTreeMap<String, Arc<Connection>>,
    /// The path of a socket has at most 107 bytes, and `TMPDIR` may be longer, so ssh reaches the directory through this handle.
    handle: File,
    _directory: TempDir,
}

pub(super) struct Connection {
    pub(super) socket: PathBuf,
    master: tokio::sync::Mutex<Option<Child>>,
}

pub(crate) fn cannot_start(error: io::Error) -> Failure {
    Failure::new("cannot run OpenSSH's client")
        .cause(error.to_string())
        .remedy("install it, as with `apt install openssh-client`")
}

fn cannot_store(error: io::Error) -> Failure {
    Failure::new("cannot create the temporary files of an SSH connection")
        .cause(error.to_string())
        .remedy("set TMPDIR to a writable directory")
}

/// Ends all masters, and removes their sockets.
pub fn close_all() {
    *POOL.lock() = None;
}

impl Pool {
    fn new() -> io::Result<Self> {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let directory = tempfile::Builder::new().prefix("infrakit-ssh").permissions(private).tempdir()?;
        Ok(Self {
            connections: BTreeMap::new(),
            handle: File::open(directory.path())?,
            _directory: directory,
        })
    }
}

impl Connection {
    /// The connection that all callers with this `destination` share. It is not opened yet.
    pub(super) fn to(destination: String) -> Result<Arc<Self>, Failure> {
        let mut pool = POOL.lock();
        let pool = match &mut *pool {
            Some(pool) => pool,
            none => none.insert(Pool::new().map_err(cannot_store)?),
        };
        let directory = kit::process::path_for_children(&pool.handle).map_err(cannot_store)?;
        let socket = directory.join(pool.connections.len().to_string());
        let new = || Arc::new(Self { socket, master: tokio::sync::Mutex::new(None) });
        Ok(Arc::clone(pool.connections.entry(destination).or_insert_with(new)))
    }

    pub(super) async fn is_open(&self) -> bool {
        is_running(&mut *self.master.lock().await)
    }

    /// Logs in, unless the master still runs. `ssh` builds the command from options. The inner error is ssh's message.
    ///
    /// ssh asks for the touch or the PIN of a security key only outside of its batch mode, and only if its standard error is the
    /// terminal. `prompts` arranges both.
    pub(super) async fn open(
        &self,
        ssh: impl FnOnce(&[&str]) -> Command,
        prompts: bool,
    ) -> Result<Result<(), Vec<u8>>, Failure> {
        let mut master = self.master.lock().await;
        if is_running(&mut master) {
            return Ok(Ok(()));
        }
        // A master that was killed has left its socket.
        let _ = std::fs::remove_file(&self.socket);
        let log = self.log();
        let _ = std::fs::remove_file(&log);
        let errors = File::options().create(true).append(true).open(&log).map_err(cannot_store)?;
        let batch_mode = if prompts { "-oBatchMode=no" } else { "-oBatchMode=yes" };
        let _terminal = if prompts { Some(TERMINAL.lock().await) } else { None };
        let _pause = prompts.then(console::pause);
        let mut child = ssh(&["-T", "-oControlMaster=yes", batch_mode, &format!("-E{}", log.display())])
            .arg("cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(if prompts { Stdio::inherit() } else { errors.into() })
            .spawn()
            .map_err(cannot_start)?;
        while !self.socket.exists() {
            match child.try_wait().map_err(cannot_start)? {
                None => tokio::time::sleep(POLL_INTERVAL).await,
                Some(status) if status.code() == Some(NO_CONNECTION) => return Ok(Err(read(&log))),
                // The login has succeeded, and the caller's command will show what is wrong with the account.
                Some(_) => break,
            }
        }
        *master = Some(child);
        Ok(Ok(()))
    }

    /// What the latest master has printed, such as why it lost its connection.
    pub(super) fn messages(&self) -> Vec<u8> {
        read(&self.log())
    }

    fn log(&self) -> PathBuf {
        self.socket.with_extension("log")
    }
}

fn is_running(master: &mut Option<Child>) -> bool {
    master.as_mut().is_some_and(|it| matches!(it.try_wait(), Ok(None)))
}

fn read(log: &Path) -> Vec<u8> {
    std::fs::read(log).unwrap_or_default()
}
