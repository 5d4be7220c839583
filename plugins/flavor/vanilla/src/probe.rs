//! Health probes of instances, and the grace period after the first probe.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kit::process::{RunError, Runner};
use parking_lot::Mutex;
use spi::Verdict;
use spi::http::{self, Trust};
use tokio::net::TcpStream;
use tokio::process::Command;
use types::{Description, Health, InstanceId};

/// A probe. Its texts may contain `{ID}`, `{LogicalID}` and `{IP}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Probe {
    Tcp(String),
    Http(String),
    Command(Vec<String>),
}

/// Why a probe has not passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The probe could not be made, which says nothing about the instance.
    NotMade(String),
    Failed(String),
}

impl Probe {
    pub(crate) fn tcp(address: &str) -> Result<Self, String> {
        match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) => {
                Ok(Probe::Tcp(address.to_owned()))
            }
            _ => Err(format!("TCP: `{address}` is not HOST:PORT")),
        }
    }

    pub(crate) fn http(url: &str) -> Result<Self, String> {
        match http::is_url(url) {
            true => Ok(Probe::Http(url.to_owned())),
            false => Err(format!("HTTP: `{url}` is not an http:// or https:// URL")),
        }
    }

    pub(crate) fn command(command: &[String]) -> Result<Self, String> {
        if command.first().is_none_or(String::is_empty) {
            return Err("Command is empty".into());
        }
        Ok(Probe::Command(command.to_vec()))
    }

    pub(crate) async fn run(&self, instance: &Description, timeout: Duration) -> Result<(), Failure> {
        let fill = |text: &str| fill(text, instance).map_err(Failure::NotMade);
        let ask = async {
            match self {
                Probe::Tcp(address) => {
                    let address = fill(address)?;
                    let connected = TcpStream::connect(&address).await;
                    connected.map(drop).map_err(|error| Failure::Failed(format!("{address}: {error}")))
                }
                Probe::Http(url) => {
                    let url = fill(url)?;
                    // The status line is the answer; what follows may be an endless stream.
                    match http::get(&url, Trust::Anybody, 0, timeout).await {
                        Ok(response) if response.status < 400 => Ok(()),
                        Ok(response) => Err(Failure::Failed(format!("{url}: status {}", response.status))),
                        Err(why) => Err(Failure::Failed(format!("{url}: {why}"))),
                    }
                }
                Probe::Command(command) => {
                    let words = command.iter().map(|word| fill(word)).collect::<Result<Vec<_>, _>>()?;
                    run(&words, timeout).await
                }
            }
        };
        tokio::time::timeout(timeout, ask)
            .await
            .unwrap_or_else(|_| Err(Failure::Failed(format!("no response within {timeout:?}"))))
    }
}

async fn run(words: &[String], timeout: Duration) -> Result<(), Failure> {
    let output = Runner::new(timeout).run(Command::new(&words[0]).args(&words[1..])).await;
    let output = output.map_err(|error| match error {
        RunError::TimedOut { .. } => Failure::Failed(format!("no response within {timeout:?}")),
        error => Failure::NotMade(format!("{}: {error}", words[0])),
    })?;
    if output.status.success() {
        return Ok(());
    }
    let reason = output.stderr.lines().next().unwrap_or_default();
    Err(Failure::Failed(format!("{}: {}: {reason}", words[0], output.status)))
}

/// Replaces the placeholders in one pass, so that a value is never searched for placeholders.
fn fill(text: &str, instance: &Description) -> Result<String, String> {
    let mut pieces = text.split('{');
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once('}').unwrap_or_default();
        let value = match name {
            "ID" => Some(instance.id.to_string()),
            "LogicalID" => instance.logical_id.as_ref().map(ToString::to_string),
            "IP" => address_of(instance),
            _ => {
                filled.extend(["{", piece]);
                continue;
            }
        };
        filled.push_str(
            &value
                .ok_or_else(|| format!("the instance has no {name} to substitute into the health check"))?,
        );
        filled.push_str(rest);
    }
    Ok(filled)
}

/// The words in braces that [`fill`] leaves as they are. Commands use braces for their own purposes, so in a command only a
/// misspelling of a placeholder counts.
pub(crate) fn unknown_placeholders(text: &str, is_command: bool) -> impl Iterator<Item = &str> {
    const KNOWN: [&str; 3] = ["ID", "LogicalID", "IP"];
    text.match_indices('{').filter_map(move |(at, _)| {
        let (name, _) = text[at + 1..].split_once('}')?;
        let is_word = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
        let is_misspelled = KNOWN.iter().any(|it| it.eq_ignore_ascii_case(&name.replace(['_', '.'], "")));
        let is_meant = !is_command || is_misspelled && !text[..at].ends_with('$');
        (is_word && is_meant && !KNOWN.contains(&name)).then_some(name)
    })
}

/// The address of an instance: `IPAddress` anywhere in its properties, else a logical ID that is an address, else the first address
/// that its plugin reports.
fn address_of(instance: &Description) -> Option<String> {
    fn find(value: &serde_json::Value) -> Option<String> {
        match value {
            serde_json::Value::Object(map) => {
                let here = map.get("IPAddress").and_then(|ip| ip.as_str()).filter(|ip| !ip.is_empty());
                here.map(str::to_owned).or_else(|| map.values().find_map(find))
            }
            serde_json::Value::Array(items) => items.iter().find_map(find),
            _ => None,
        }
    }
    let properties = instance.properties.as_ref().and_then(|it| serde_json::from_str(it.as_json()).ok());
    properties
        .as_ref()
        .and_then(find)
        .or_else(|| {
            let id = instance.logical_id.as_ref()?.as_str();
            id.parse::<std::net::IpAddr>().is_ok().then(|| id.to_owned())
        })
        .or_else(|| spi::Location::of(instance).addresses.into_iter().next())
}

/// The time of the first probe of each instance, for the grace period.
#[derive(Default)]
pub(crate) struct Watch {
    first: Mutex<BTreeMap<InstanceId, Instant>>,
}

/// Beyond this many instances the oldest entries are dropped: their grace period is over.
const REMEMBERED: usize = 200_000;

impl Watch {
    pub(crate) fn judge(&self, id: &InstanceId, result: Result<(), Failure>, grace: Duration) -> Verdict {
        let mut first = self.first.lock();
        if first.len() > REMEMBERED {
            first.retain(|_, since| since.elapsed() < LONGEST_GRACE);
        }
        let since = *first.entry(id.clone()).or_insert_with(Instant::now);
        match result {
            Ok(()) => Verdict::healthy(),
            Err(Failure::NotMade(message)) => Verdict::new(Health::Unknown, message),
            Err(Failure::Failed(message)) if since.elapsed() < grace => {
                Verdict::new(Health::Unknown, format!("{message} (within the grace period of {grace:?})"))
            }
            Err(Failure::Failed(message)) => Verdict::new(Health::Unhealthy, message),
        }
    }

    pub(crate) fn forget(&self, id: &InstanceId) {
        self.first.lock().remove(id);
    }
}

const LONGEST_GRACE: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_that_cannot_be_made_gives_no_verdict() {
        let instance = Description {
            id: "i".into(),
            logical_id: None,
            tags: BTreeMap::new(),
            properties: None,
            state: None,
        };
        for (probe, health) in [
            (Probe::Tcp("{IP}:80".into()), Health::Unknown),
            (Probe::Command(vec!["/no/such/program".into()]), Health::Unknown),
            (Probe::Command(vec!["false".into()]), Health::Unhealthy),
        ] {
            let result = probe.run(&instance, Duration::from_secs(60)).await;
            assert_eq!(
                Watch::default().judge(&instance.id, result, Duration::ZERO).health,
                health,
                "{probe:?}"
            );
        }
    }

    #[test]
    fn a_value_is_not_searched_for_placeholders() {
        let (id, logical_id) = ("{LogicalID}".into(), Some("{IP}".into()));
        let instance = Description { id, logical_id, tags: BTreeMap::new(), properties: None, state: None };
        assert_eq!(fill("{{ID}} {LogicalID} {x} {", &instance).as_deref(), Ok("{{LogicalID}} {IP} {x} {"));
    }
}
