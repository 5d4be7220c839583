//! HAProxy's master socket, through which the runtime API of each worker process is reached.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use spi::{Class, Error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);
const RELOAD_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_RESPONSE: u64 = 64 << 20;

pub(crate) struct Master(pub(crate) PathBuf);

/// The servers of each proxy, by their names.
pub(crate) type Proxies = BTreeMap<String, BTreeMap<String, Server>>;

/// A row of `show stat`.
pub(crate) struct Server {
    pub(crate) address: Option<SocketAddr>,
    status: String,
    check: String,
    /// Open and queued, in all workers.
    pub(crate) sessions: u64,
}

impl Server {
    pub(crate) fn is(&self, status: &str) -> bool {
        self.status.split(' ').next() == Some(status)
    }

    /// A new server is up before its first check.
    pub(crate) fn has_passed(&self) -> bool {
        !self.is("MAINT") && !self.is("DOWN") && self.check.ends_with("OK")
    }
}

impl Master {
    fn unavailable(&self, why: impl std::fmt::Display) -> Error {
        Error::new(Class::Unavailable, format!("HAProxy does not answer at {}: {why}", self.0.display()))
    }

    pub(crate) async fn send(&self, command: &str) -> Result<String, Error> {
        let exchange = async {
            let (mut stream, mut response) = (UnixStream::connect(&self.0).await?, String::new());
            stream.write_all(format!("{command}\n").as_bytes()).await?;
            stream.shutdown().await?;
            stream.take(MAX_RESPONSE).read_to_string(&mut response).await.map(|_| response)
        };
        timeout(COMMAND_TIMEOUT, exchange)
            .await
            .map_err(|it| self.unavailable(it))?
            .map_err(|it| self.unavailable(it))
    }

    /// Sends a command to the current worker. The API reports failures only as text.
    pub(crate) async fn expect(&self, command: &str, success: &str) -> Result<(), Error> {
        match self.send(&format!("@1 {command}")).await?.trim() {
            response if response.trim_end_matches('.') == success => Ok(()),
            response => Err(Error::internal(format!("HAProxy refused `{command}`: {response}"))),
        }
    }

    /// The process IDs of the workers, the current one first.
    pub(crate) async fn workers(&self) -> Result<Vec<u32>, Error> {
        let workers = workers_in(&self.send("show proc").await?);
        if workers.is_empty() {
            Err(self.unavailable("it lists no worker; `socket` must be the master socket (-S)"))
        } else {
            Ok(workers)
        }
    }

    /// Whether HAProxy runs beside the plugin, and not in a container of its own.
    pub(crate) async fn is_local(&self) -> bool {
        let name =
            self.workers().await.ok().and_then(|it| std::fs::read(format!("/proc/{}/comm", it[0])).ok());
        name.is_some_and(|it| it.starts_with(b"haproxy"))
    }

    /// Those of the current worker.
    pub(crate) async fn proxies(&self) -> Result<Proxies, Error> {
        let workers = self.workers().await?;
        let current = self.send(&format!("@!{} show stat -1 6 -1", workers[0])).await?;
        let mut proxies =
            parse_stats(&current).ok_or_else(|| self.unavailable("its statistics are incomplete"))?;
        for worker in &workers[1..] {
            // An old worker may end at any moment.
            let old = parse_stats(&self.send(&format!("@!{worker} show stat -1 6 -1")).await?);
            for (proxy, servers) in old.unwrap_or_default() {
                let Some(known) = proxies.get_mut(&proxy) else { continue };
                for (name, server) in servers.into_iter().filter(|(_, it)| it.sessions > 0) {
                    known.entry(name).and_modify(|it| it.sessions += server.sessions).or_insert(server);
                }
            }
        }
        Ok(proxies)
    }

    /// Waits for a new worker. Before version 2.7, the command itself has no response.
    pub(crate) async fn reload(&self) -> Result<(), Error> {
        let (before, until) = (self.send("show proc").await?, Instant::now() + RELOAD_TIMEOUT);
        let response = self.send("reload").await.unwrap_or_default();
        while Instant::now() < until && !response.starts_with("Success=0") {
            let now = self.send("show proc").await.unwrap_or_default();
            if workers_in(&now).first().is_some_and(|it| !workers_in(&before).contains(it)) {
                return Ok(());
            }
            if failed_reloads(&now) > failed_reloads(&before) {
                break;
            }
            sleep(Duration::from_millis(25)).await;
        }
        Err(Error::internal(
            "HAProxy did not accept the new configuration, for example because the port is in use; see its log",
        ))
    }
}

fn workers_in(processes: &str) -> Vec<u32> {
    let pid = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [pid, "worker", ..] => pid.parse().ok(),
        _ => None,
    };
    processes.lines().filter_map(pid).collect()
}

/// How many reloads in a row have failed.
fn failed_reloads(processes: &str) -> u32 {
    let count = processes.split_once("[failed: ").and_then(|it| it.1.split_once(']'));
    count.and_then(|it| it.0.parse().ok()).unwrap_or(0)
}

/// `None` unless the text is a whole table, which ends with an empty line.
fn parse_stats(text: &str) -> Option<Proxies> {
    let mut lines = text.strip_prefix("# ")?.strip_suffix("\n\n")?.lines();
    let columns: Vec<&str> = lines.next()?.split(',').collect();
    let mut proxies = Proxies::new();
    for line in lines {
        let row = cells(line);
        let cell = |name: &str| {
            columns.iter().position(|it| *it == name).and_then(|at| row.get(at)).copied().unwrap_or_default()
        };
        let servers = proxies.entry(cell("pxname").to_owned()).or_default();
        if cell("type") == "2" {
            servers.insert(
                cell("svname").to_owned(),
                Server {
                    address: cell("addr").parse().ok(),
                    status: cell("status").to_owned(),
                    check: cell("check_status").to_owned(),
                    sessions: ["scur", "qcur"].iter().filter_map(|it| cell(it).parse::<u64>().ok()).sum(),
                },
            );
        }
    }
    Some(proxies)
}

/// A cell with a backend's response is quoted if it contains a comma.
fn cells(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |it: char| {
        is_quoted ^= it == '"';
        it == ',' && !is_quoted
    };
    line.split(is_separator).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_count_only_when_they_are_whole() {
        let text =
            "# pxname,svname,qcur,scur,last_chk,status,type\na,s1,1,2,\"x, y\",UP,2\nb,BACKEND,0,0,,UP,1\n\n";
        let proxies = parse_stats(text).expect("a whole table");
        assert_eq!(
            (proxies["a"]["s1"].sessions, proxies["a"]["s1"].status.as_str(), proxies["b"].len()),
            (3, "UP", 0)
        );
        assert!((0..text.len()).all(|end| parse_stats(&text[..end]).is_none()));
    }
}
