//! The routes and backends of a load balancer that is configured through a file.
//!
//! The table is stored in comments of that file, so one atomic write changes both, and a plugin needs no other state.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use spi::{Backend, Class, Error, HealthCheck, Route};

use crate::state;

const HEADER: &str = "# InfraKit writes this file, and overwrites any change.\n";
const PREFIX: &str = "#infrakit ";

/// By the port on the load balancer.
pub type RouteTable = BTreeMap<u32, Entry>;

/// A route with its backends.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Entry {
    /// It has passed [`check`].
    pub route: Route,
    /// The settings of its health check.
    pub check: Option<Check>,
    /// The addresses by ID.
    pub backends: BTreeMap<String, IpAddr>,
}

/// A [`HealthCheck`] with its times in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Check {
    pub port: u32,
    pub healthy: u32,
    pub unhealthy: u32,
    pub interval: u64,
    pub timeout: u64,
}

impl From<&HealthCheck> for Check {
    fn from(it: &HealthCheck) -> Self {
        let [interval, timeout] = [it.interval, it.timeout].map(|it| (it.as_millis() as u64).max(1));
        Self { port: it.port, healthy: it.healthy.max(1), unhealthy: it.unhealthy.max(1), interval, timeout }
    }
}

impl Entry {
    /// Whether the load balancer reads the requests, and does not only pass the connection on.
    pub fn is_http(&self) -> bool {
        self.route.load_balancer_protocol.starts_with("HTTP")
    }

    /// Whether the backends speak TLS.
    pub fn has_tls_backends(&self) -> bool {
        matches!(self.route.protocol.as_str(), "HTTPS" | "SSL")
    }

    /// Where a backend with this address serves.
    pub fn target(&self, address: IpAddr) -> SocketAddr {
        SocketAddr::new(address, self.route.port as u16)
    }

    /// Adds backends. One without an IP address is left out, and reported in the error.
    pub fn add(&mut self, backends: &[Backend]) -> Result<(), Error> {
        let mut result = Ok(());
        for Backend { id, address, .. } in backends {
            match address.parse() {
                Ok(address) => drop(self.backends.insert(id.clone(), address)),
                Err(_) => {
                    result = Err(Error::invalid(format!(
                        "the IP address of `{id}` is not known; set SourceKeySelector to a template that gives it"
                    )))
                }
            }
        }
        result
    }
}

/// Refuses a route that cannot be written into a configuration safely, and a name after the plugin's own.
pub fn check(name: &str, route: &Route, certificates: Option<&Path>) -> Result<(), Error> {
    check_name(name)?;
    for protocol in [&route.load_balancer_protocol, &route.protocol] {
        if !["HTTP", "HTTPS", "TCP", "SSL"].contains(&protocol.as_str()) {
            return Err(Error::invalid(format!(
                "the protocol `{protocol}` is not supported; use HTTP, HTTPS, TCP or SSL"
            )));
        }
    }
    if [route.port, route.load_balancer_port].iter().any(|it| !(1..=u16::MAX.into()).contains(it)) {
        return Err(Error::invalid("a port must be from 1 to 65535"));
    }
    let is_plain = |it: u8| it.is_ascii_graphic() && !b"'\"\\{}".contains(&it);
    if route.health_monitor_path.as_ref().is_some_and(|it| !it.starts_with('/') || !it.bytes().all(is_plain))
    {
        return Err(Error::invalid(
            "HealthMonitorPath must start with `/`; percent-encode spaces, quotes, braces and backslashes",
        ));
    }
    certificate(route, certificates).map(drop)
}

/// Such a plugin serves one load balancer, which has no name of its own.
pub fn check_name(name: &str) -> Result<(), Error> {
    if name.is_empty() {
        Ok(())
    } else {
        Err(Error::invalid(format!("this plugin has one load balancer; remove `/{name}` from L4Plugin")))
    }
}

/// The file with the certificate and the key of a route that terminates TLS. A spec can only name a file in `directory`.
pub fn certificate(route: &Route, directory: Option<&Path>) -> Result<Option<PathBuf>, Error> {
    if !matches!(route.load_balancer_protocol.as_str(), "HTTPS" | "SSL") {
        return Ok(None);
    }
    let name = route.certificate.as_deref().unwrap_or_default();
    if !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
    {
        return Err(Error::invalid(
            "Certificate must be the name of a file in the plugin's `certificates` directory",
        ));
    }
    let path = directory
        .ok_or_else(|| {
            Error::invalid("the route needs a certificate; start the plugin with --set certificates=DIR")
        })?
        .join(name);
    if path.is_file() {
        Ok(Some(path))
    } else {
        Err(Error::invalid(format!("the certificate {} does not exist", path.display())))
    }
}

/// Reads the table from a file. A file without our table is an error, so that a foreign file is never overwritten.
pub fn load(path: &Path) -> Result<RouteTable, Error> {
    let text = state::read(path)?.unwrap_or_default();
    if text.trim().is_empty() {
        return Ok(RouteTable::new());
    }
    let encoded: String = text.lines().filter_map(|it| it.strip_prefix(PREFIX)).collect();
    let table = BASE64.decode(encoded.as_bytes()).ok().and_then(|it| serde_json::from_slice(&it).ok());
    table.ok_or_else(|| {
        Error::new(
            Class::Conflict,
            format!("{} was not written by this plugin; set `config` to a file of its own", path.display()),
        )
    })
}

/// Replaces the file with the table and the configuration that was rendered from it.
pub fn save(path: &Path, table: &RouteTable, configuration: &str) -> Result<(), Error> {
    let json = serde_json::to_vec(table).map_err(Error::internal)?;
    let lines: String = json.chunks(90).map(|it| [PREFIX, &BASE64.encode(it), "\n"].concat()).collect();
    spi::replace_file(path, &format!("{HEADER}{configuration}\n{lines}"))
        .map_err(|it| state::failed(path, it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route() -> Route {
        let (protocol, load_balancer_protocol) = ("HTTP".to_owned(), "HTTP".to_owned());
        Route { port: 8080, protocol, load_balancer_port: 80, load_balancer_protocol, ..Route::default() }
    }

    #[test]
    fn a_table_is_read_back_and_a_foreign_file_is_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("routes");
        let backends = (0..50).map(|it| (format!("a\n{{{{ {it}"), IpAddr::from([10, 0, 0, it]))).collect();
        let table = RouteTable::from([(80, Entry { route: route(), check: None, backends })]);
        save(&path, &table, "text").expect("it is written");
        assert_eq!(load(&path), Ok(table));
        std::fs::write(&path, "frontend mine\n").expect("it is written");
        assert!(load(&path).is_err_and(|it| it.class == Class::Conflict));
    }

    #[test]
    fn a_route_cannot_add_configuration_or_name_other_files() {
        let https = |name: &str| Route {
            load_balancer_protocol: "HTTPS".into(),
            certificate: Some(name.into()),
            ..route()
        };
        let path = |it: &str| Route { health_monitor_path: Some(it.into()), ..route() };
        for route in [
            https("../etc/passwd"),
            https("/etc/passwd"),
            https("missing"),
            path("/a\n  bind :22"),
            path("/'"),
            path("/{{env}}"),
        ] {
            assert!(check("", &route, Some(Path::new("/etc"))).is_err(), "{route:?}");
        }
        assert_eq!(check("", &path("/health?full=1"), None), Ok(()));
    }
}
