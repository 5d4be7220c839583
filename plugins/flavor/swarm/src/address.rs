//! How an engine is reached: `Docker` in the properties, or an option of the plugin.

use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A connection to Docker Engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Written {
    /// The address of Docker Engine, as `unix://PATH` or `tcp://HOST:PORT`. The port defaults to 2375, or
    /// 2376 with `TLS`. Required if `Docker` is set.
    pub(crate) host: Option<String>,
    /// TLS settings for a `tcp://` address. All files are read on the plugin's host. By default, the
    /// connection does not use TLS.
    #[serde(rename = "TLS")]
    pub(crate) tls: Option<Tls>,
}

/// TLS settings for the connection to Docker Engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Tls {
    /// The path of a PEM file with the CA certificates that verify Docker Engine's certificate. Defaults to
    /// the system's trusted CAs.
    #[serde(rename = "CAFile")]
    pub(crate) ca_file: Option<String>,
    /// The path of a PEM file with the client certificate that the plugin presents. Requires `KeyFile`.
    pub(crate) cert_file: Option<String>,
    /// The path of a PEM file with the private key of the client certificate. Requires `CertFile`.
    pub(crate) key_file: Option<String>,
    /// Skips verification of Docker Engine's certificate, which is insecure.
    pub(crate) insecure_skip_verify: bool,
    /// Ignored. Accepted for compatibility with Docker's InfraKit. If `CAFile` is set, the system's CAs are
    /// never trusted.
    pub(crate) exclusive_root_pools: bool,
}

/// A way to an engine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Address {
    /// The path of a socket.
    Unix(String),
    /// `HOST:PORT`.
    Tcp(String, Option<Tls>),
}

/// The usual socket of an engine.
pub(crate) const SOCKET: &str = "unix:///var/run/docker.sock";
/// The ports of engines, without and with TLS.
const PORTS: [&str; 2] = ["2375", "2376"];

impl Address {
    pub(crate) fn read(written: &Written) -> Result<Self, String> {
        let tls = written.tls.clone().map(Tls::checked).transpose()?;
        let host = written.host.as_deref().filter(|host| !host.is_empty());
        let Some(host) = host else {
            return Err("Host: this field is required; write unix://PATH or tcp://HOST:PORT".to_owned());
        };
        let way = match (host.split_once("://"), &tls) {
            (None, _) if host.starts_with('/') => Address::Unix(host.to_owned()),
            (Some(("unix", path)), _) if path.starts_with('/') => Address::Unix(path.to_owned()),
            (Some(("https", _)), None) => {
                return Err(format!(
                    "Host: `{host}` requires TLS settings; set TLS.CAFile to the CA certificate for the \
                     server"
                ));
            }
            (Some(("tcp" | "http" | "https", rest)), _) => match with_port(rest, tls.is_some()) {
                Some(rest) => Address::Tcp(rest, tls.clone()),
                None => return Err(no_address(host)),
            },
            (Some(_) | None, _) => return Err(no_address(host)),
        };
        if let (Address::Unix(_), Some(_)) = (&way, tls) {
            return Err(format!(
                "TLS: the Unix socket `{host}` does not support TLS; remove TLS, or write tcp://HOST:PORT"
            ));
        }
        Ok(way)
    }
}

impl Address {
    /// Whether this is the engine of the machine with that address.
    pub(crate) fn is_at(&self, ip: IpAddr) -> bool {
        match self {
            Address::Unix(_) => false,
            Address::Tcp(place, _) => place.parse().is_ok_and(|place: SocketAddr| place.ip() == ip),
        }
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Address::Unix(path) => write!(f, "unix://{path}"),
            Address::Tcp(address, _) => write!(f, "tcp://{address}"),
        }
    }
}

impl Tls {
    fn checked(self) -> Result<Self, String> {
        match (&self.cert_file, &self.key_file) {
            (Some(_), None) => Err("TLS.KeyFile: required when TLS.CertFile is set".to_owned()),
            (None, Some(_)) => Err("TLS.CertFile: required when TLS.KeyFile is set".to_owned()),
            (Some(_), Some(_)) | (None, None) => Ok(self),
        }
    }
}

fn no_address(host: &str) -> String {
    format!("Host: `{host}` is not a valid Docker Engine address; write unix://PATH or tcp://HOST:PORT")
}

fn with_port(rest: &str, is_tls: bool) -> Option<String> {
    let rest = rest.trim_end_matches('/');
    // The colons of an IPv6 address stand in brackets.
    let host_end = rest.rfind(']').map_or(0, |at| at + 1);
    let (host, port) = match rest[host_end..].rfind(':') {
        Some(colon) => (&rest[..host_end + colon], &rest[host_end + colon + 1..]),
        None => (rest, PORTS[usize::from(is_tls)]),
    };
    let odd = |c: char| c.is_whitespace() || matches!(c, '/' | '@' | '?' | '#');
    let is_good = !host.is_empty()
        && !host.contains(odd)
        && (host.starts_with('[') || !host.contains(':'))
        && port.parse::<u16>().is_ok_and(|port| port > 0);
    is_good.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(host: &str, tls: Option<Tls>) -> Result<String, String> {
        Address::read(&Written { host: Some(host.to_owned()), tls }).map(|it| it.to_string())
    }

    #[test]
    fn an_engine_is_reached_by_a_path_or_an_address() {
        for (written, plain, tls) in [
            ("/run/docker.sock", Some("unix:///run/docker.sock"), None),
            ("unix:///run/docker.sock", Some("unix:///run/docker.sock"), None),
            ("tcp://10.0.0.1", Some("tcp://10.0.0.1:2375"), Some("tcp://10.0.0.1:2376")),
            ("https://engine/", None, Some("tcp://engine:2376")),
            ("tcp://[fd00::1]:99", Some("tcp://[fd00::1]:99"), Some("tcp://[fd00::1]:99")),
            ("", None, None),
            ("docker", None, None),
            ("unix://", None, None),
            ("tcp://", None, None),
            ("tcp://a:b", None, None),
            ("tcp://a:0", None, None),
            ("tcp://fd00::1", None, None),
            ("tcp://a b", None, None),
            ("tcp://me@a", None, None),
            ("ssh://me@engine", None, None),
        ] {
            assert_eq!(read(written, None).ok().as_deref(), plain, "{written}");
            assert_eq!(read(written, Some(Tls::default())).ok().as_deref(), tls, "{written} with TLS");
        }
    }

    #[test]
    fn a_certificate_and_its_key_come_together() {
        let half = Tls { cert_file: Some("cert.pem".into()), ..Tls::default() };
        assert!(read("tcp://a", Some(half)).expect_err("half").starts_with("TLS.KeyFile: required when"));
    }
}
