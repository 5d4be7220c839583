//! HAProxy's master socket, through which the runtime API of each worker process is reached.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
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

/// A row of `show stat`.
pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) status: String,
    pub(crate) check: String,
    /// Open and queued, in all workers.
    pub(crate) sessions: u64,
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

    /// The servers of each proxy of the current worker.
    pub(crate) async fn proxies(&self) -> Result<BTreeMap<String, Vec<Server>>, Error> {
        let workers = self.workers().await?;
        let current = self.send(&format!("@!{} show stat -1 6 -1", workers[0])).await?;
        let mut proxies =
            parse_stats(&current).ok_or_else(|| self.unavailable("its statistics are incomplete"))?;
        for worker in &workers[1..] {
            // An old worker may end at any moment.
            let old = parse_stats(&self.send(&format!("@!{worker} show stat -1 6 -1")).await?);
            for (proxy, servers) in old.unwrap_or_default() {
                let Some(known) = proxies.get_mut(&proxy) else { continue };
                for server in servers.into_iter().filter(|it| it.sessions > 0) {
                    match known.iter_mut().find(|it| it.name == server.name) {
                        Some(same) => same.sessions += server.sessions,
                        None => known.push(server),
                    }
                }
            }
        }
        Ok(proxies)
    }

    /// Waits for a new worker. Before version 2.7, the command itself has no response.
    pub(crate) async fn reload(&self) -> Result<(), Error> {
        let (before, until) = (self.workers().await?, Instant::now() + RELOAD_TIMEOUT);
        let response = self.send("reload").await.unwrap_or_default();
        while Instant::now() < until && !response.starts_with("Success=0") {
            if self.workers().await.is_ok_and(|it| !before.contains(&it[0])) {
                return Ok(());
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

/// `None` unless the text is a whole table, which ends with an empty line.
fn parse_stats(text: &str) -> Option<BTreeMap<String, Vec<Server>>> {
    let mut lines = text.strip_prefix("# ")?.strip_suffix("\n\n")?.lines();
    let columns: Vec<&str> = lines.next()?.split(',').collect();
    let mut proxies = BTreeMap::<String, Vec<Server>>::new();
    for line in lines {
        let row = cells(line);
        let cell = |name: &str| {
            columns.iter().position(|it| *it == name).and_then(|at| row.get(at)).copied().unwrap_or_default()
        };
        let servers = proxies.entry(cell("pxname").to_owned()).or_default();
        if cell("type") == "2" {
            servers.push(Server {
                name: cell("svname").to_owned(),
                address: cell("addr").parse::<SocketAddr>().ok().map(|it| it.ip()),
                status: cell("status").to_owned(),
                check: cell("check_status").to_owned(),
                sessions: ["scur", "qcur"].iter().filter_map(|it| cell(it).parse::<u64>().ok()).sum(),
            });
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
            (proxies["a"][0].sessions, proxies["a"][0].status.as_str(), proxies["b"].len()),
            (3, "UP", 0)
        );
        assert!((0..text.len()).all(|end| parse_stats(&text[..end]).is_none()));
    }
}
