//! `infrakit plugin stop`: ends the processes that serve plugins.

use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use spi::{CALLS_END, Directory};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep};

use crate::commands::{other_host, plugins_dir};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

/// Stops these, or without names all that run on this machine, and waits until their processes have ended.
pub(super) async fn run(names: &[String], global: &Global) -> Result<u8, Failure> {
    if let Some(host) = other_host(global) {
        return Err(Failure::usage(format!("cannot stop plugins on remote host `{host}`"))
            .remedy("run the command on that host, or pass `-H local` to stop plugins on this machine"));
    }
    let directory = Directory::new(plugins_dir(global)?);
    let listed = directory.list().map_err(|error| {
        Failure::new(format!("cannot read {}", directory.path().display())).cause(error.to_string())
    })?;
    let mut running = Vec::new();
    for plugin in listed.into_iter().filter(|it| names.is_empty() || names.contains(&it.name)) {
        let Ok(stream) = UnixStream::connect(&plugin.address).await else { continue };
        match process(&stream, &directory.path().join(format!("{}.pid", plugin.name))) {
            Some(pid) => running.push((plugin, pid)),
            None => report::warn(&format!(
                "plugin `{}` was not stopped: its pid file does not match the process listening on its \
                 socket",
                plugin.name
            )),
        }
    }
    if let Some(name) = names.iter().find(|name| !running.iter().any(|(it, _)| it.name == **name)) {
        return Err(Failure::new(format!("plugin `{name}` is not running on this machine"))
            .remedy("run `infrakit plugin ls` to list the plugins; nothing was stopped")
            .exit(report::NOT_FOUND));
    }
    let manager = UnixStream::connect(directory.path().join("group")).await.ok();
    let manager = manager.and_then(|it| process(&it, &directory.path().join("group.pid")));
    if let Some((plugin, _)) = running.iter().find(|(_, pid)| Some(*pid) == manager)
        && running.iter().all(|(it, _)| it.name != "group")
    {
        return Err(Failure::new(format!("plugin `{}` runs inside a manager's process", plugin.name))
            .remedy("add `group` to the arguments to stop the manager as well; nothing was stopped")
            .exit(report::CONFLICT));
    }
    for (n, (plugin, pid)) in running.iter().enumerate() {
        // A process that is told twice does not wait for its calls.
        if running[..n].iter().all(|(_, other)| other != pid) && runs(*pid) {
            kill_process(*pid, Signal::TERM).map_err(|error| {
                Failure::new(format!("cannot stop plugin `{}`", plugin.name)).cause(error.to_string())
            })?;
        }
    }
    let until = Instant::now() + 3 * CALLS_END;
    for (plugin, pid) in &running {
        while runs(*pid) {
            if Instant::now() > until {
                return Err(Failure::new(format!("timed out waiting for plugin `{}` to stop", plugin.name))
                    .remedy(format!("kill its process (PID {})", pid.as_raw_nonzero())));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    let stopped: Vec<&str> = running.iter().map(|(it, _)| it.name.as_str()).collect();
    let said = if stopped.is_empty() {
        "no plugin was stopped".to_owned()
    } else {
        format!("stopped {}", stopped.join(", "))
    };
    output::done(global.output, &said).map(|()| 0)
}

/// Who listens at a socket, if the kernel and the pid file agree. The file alone may be stale, or written in a container; the
/// kernel alone may name systemd or ssh, which hold sockets for others.
fn process(stream: &UnixStream, file: &Path) -> Option<Pid> {
    let written: i32 = std::fs::read_to_string(file).ok()?.trim().parse().ok()?;
    Pid::from_raw(stream.peer_cred().ok()?.pid().filter(|it| *it == written)?)
}

/// One that has ended does not, whether its parent has asked for it or not.
fn runs(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with('Z'))
}
