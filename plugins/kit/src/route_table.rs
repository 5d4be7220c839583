//! The routes and backends of a load balancer that is configured through a file.
//!
//! The table is stored in comments of that file, so one atomic write changes both, and a plugin needs no other state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use spi::{Backend, Class, Error, HealthCheck, Route};
use types::site::{SITE_PREFIX, is_host_name};

use crate::state;

const HEADER: &str = "# InfraKit writes this file, and overwrites any change.\n";
const PREFIX: &str = "#infrakit ";

/// The routes of a load balancer.
pub type RouteTable = BTreeMap<Site, Entry>;

/// The requests that a route gets. It is stored as `PORT` or `PORT/HOST`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Site {
    /// The port on the load balancer.
    pub port: u32,
    /// Empty for the requests that no other route on the port takes.
    pub host: String,
}

impl Site {
    /// The site that a call with this name of a load balancer is about.
    pub fn of(name: &str, port: u32) -> Result<Self, Error> {
        Ok(Self { port, host: host_of(name)?.to_owned() })
    }
}

impl From<Site> for String {
    fn from(Site { port, host }: Site) -> Self {
        if host.is_empty() { port.to_string() } else { format!("{port}/{host}") }
    }
}

impl TryFrom<String> for Site {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let (port, host) = text.split_once('/').unwrap_or((&text, ""));
        Ok(Self { port: port.parse()?, host: host.to_owned() })
    }
}

/// The routes on one port. That without a host name comes first.
pub fn on_port(table: &RouteTable, port: u32) -> impl Iterator<Item = (&Site, &Entry)> {
    table.range(Site { port, host: String::new() }..).take_while(move |(it, _)| it.port == port)
}

/// The entry of a site, which is added if it is new.
pub fn entry_of<'a>(table: &'a mut RouteTable, site: &Site) -> &'a mut Entry {
    let is_pending =
        !site.host.is_empty() && on_port(table, site.port).any(|(_, it)| !it.backends.is_empty());
    table.entry(site.clone()).or_insert_with(|| Entry { is_pending, ..Entry::default() })
}

/// A route with its backends.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Entry {
    /// It has passed [`check`].
    pub route: Route,
    /// The settings of its health check.
    pub check: Option<Check>,
    /// The addresses by ID.
    pub backends: BTreeMap<String, IpAddr>,
    /// The ports of the backends that do not follow the route's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ports: BTreeMap<String, u16>,
    /// The backends that get no requests until they have passed a check.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unchecked: BTreeSet<String>,
    /// Identifies the content that the certificate's file had when the route was set.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub certificate_version: String,
    /// See [`crate::certificate_copies`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_copy: Option<PathBuf>,
    /// The site is new, and another route may be serving its host name. That route keeps the requests until the site can serve them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_pending: bool,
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

    /// Where the backend with this ID serves.
    pub fn target_of(&self, id: &str) -> Option<SocketAddr> {
        let address = *self.backends.get(id)?;
        Some(self.ports.get(id).map_or_else(|| self.target(address), |port| SocketAddr::new(address, *port)))
    }

    /// The port on which a backend is checked. A check of the route's own port follows a backend that has another one.
    pub fn check_port(&self, target: SocketAddr) -> u32 {
        self.check.map(|it| it.port).filter(|it| *it != self.route.port).unwrap_or(target.port().into())
    }

    /// The ID of each backend, and where it serves.
    pub fn targets(&self) -> impl Iterator<Item = (&String, SocketAddr)> {
        self.backends.keys().filter_map(|id| Some((id, self.target_of(id)?)))
    }

    /// The address of a backend as it was registered.
    pub fn address_of(&self, id: &str) -> Option<String> {
        let target = self.target_of(id)?;
        Some(if self.ports.contains_key(id) { target.to_string() } else { target.ip().to_string() })
    }

    /// Replaces the route, and keeps the backends.
    pub fn set_route(&mut self, route: &Route, check: Option<Check>, certificates: Option<&Path>) {
        (self.route, self.check) = (route.clone(), check);
        (self.certificate_version, self.certificate_copy) = (certificate_version(route, certificates), None);
    }

    /// The certificate's file for the load balancer's configuration.
    pub fn certificate(&self, certificates: Option<&Path>) -> Result<Option<PathBuf>, Error> {
        let copy = self.certificate_copy.clone().filter(|it| it.is_file());
        copy.map_or_else(|| certificate(&self.route, certificates), |it| Ok(Some(it)))
    }

    /// The route for a description. If its certificate has been renewed under the same name, or its copy has been deleted, it
    /// differs from the spec's, so that the managers set it again.
    pub fn described_route(&self, certificates: Option<&Path>) -> Route {
        let mut route = self.route.clone();
        let is_lost = self.certificate_copy.as_ref().is_some_and(|it| !it.is_file());
        if is_lost || self.certificate_version != certificate_version(&route, certificates) {
            route.certificate = route.certificate.map(|it| format!("an earlier version of {it}"));
        }
        route
    }

    /// Removes backends.
    pub fn remove(&mut self, ids: &[String]) {
        for id in ids {
            self.backends.remove(id);
            self.ports.remove(id);
            self.unchecked.remove(id);
        }
    }

    /// Adds backends, each at `IP` or `IP:PORT`. One with another address is left out, and reported in the error.
    pub fn add(&mut self, backends: &[Backend]) -> Result<(), Error> {
        let mut result = Ok(());
        for Backend { id, address, .. } in backends {
            let with_port = || address.parse().map(|it: SocketAddr| (it.ip(), Some(it.port())));
            match address.parse().map(|it: IpAddr| (it, None)).or_else(|_| with_port()) {
                Ok((address, port)) => {
                    self.backends.insert(id.clone(), address);
                    self.ports.remove(id);
                    self.ports.extend(port.map(|it| (id.clone(), it)));
                }
                Err(_) => {
                    result = Err(Error::invalid(format!(
                        "the IP address of `{id}` is not known; set SourceKeySelector to a template that returns the backend's IP address"
                    )))
                }
            }
        }
        result
    }
}

/// Refuses a route that cannot be written into a configuration safely, and a name after the plugin's own.
pub fn check(name: &str, route: &Route, certificates: Option<&Path>) -> Result<(), Error> {
    if !host_of(name)?.is_empty() && !route.load_balancer_protocol.starts_with("HTTP") {
        return Err(Error::invalid("only HTTP and HTTPS can be routed by host name"));
    }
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

/// The host name in the name of a load balancer. Such a plugin serves one load balancer, which has no other name.
pub fn host_of(name: &str) -> Result<&str, Error> {
    match name.strip_prefix(SITE_PREFIX) {
        Some(host) if is_host_name(host) => Ok(host),
        None if name.is_empty() => Ok(name),
        _ => {
            Err(Error::invalid(format!("this plugin has one load balancer; remove `/{name}` from L4Plugin")))
        }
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

/// The plugin may not be allowed to read the key, so this goes by the file's metadata.
fn certificate_version(route: &Route, directory: Option<&Path>) -> String {
    let file = certificate(route, directory).ok().flatten().and_then(|it| it.metadata().ok());
    let version = |it: std::fs::Metadata| {
        let access = format!("{}-{}-{:o}", it.uid(), it.gid(), it.mode());
        format!("{}-{}-{}.{}-{access}", it.ino(), it.len(), it.mtime(), it.mtime_nsec())
    };
    file.map(version).unwrap_or_default()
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
            format!(
                "{} was not written by this plugin; set `config` to a file that only the plugin uses",
                path.display()
            ),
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
        let entry = Entry { route: route(), backends, ..Entry::default() };
        let table =
            ["", "vhost:a.example"].map(|name| (Site::of(name, 80).expect("a name"), entry.clone())).into();
        save(&path, &table, "text").expect("it is written");
        assert_eq!(load(&path), Ok(table));
        std::fs::write(&path, "frontend mine\n").expect("it is written");
        assert!(load(&path).is_err_and(|it| it.class == Class::Conflict));
    }

    #[test]
    fn the_table_of_0_4_0_is_read() {
        let text = r#"{"80":{"route":{"Port":8080},"check":null,"backends":{"a":"10.0.0.1"}}}"#;
        let table: RouteTable = serde_json::from_str(text).expect("it is read");
        let entry = &table[&Site::of("", 80).expect("a name")];
        assert_eq!((entry.target_of("a"), entry.unchecked.len()), ("10.0.0.1:8080".parse().ok(), 0));
    }

    #[test]
    fn a_backend_with_a_port_keeps_it_when_the_route_changes() {
        let backend = |id: &str, address: &str| Backend {
            id: id.into(),
            address: address.into(),
            ..Backend::default()
        };
        let mut entry = Entry { route: route(), ..Entry::default() };
        entry
            .add(&[backend("old", "[fd00::1]:8080"), backend("new", "fd00::2")])
            .expect("both have an address");
        entry.set_route(&Route { port: 9090, ..route() }, None, None);
        let targets = Vec::from_iter(entry.targets().map(|(_, it)| it.to_string()));
        assert_eq!(targets, ["[fd00::2]:9090", "[fd00::1]:8080"]);
        assert_eq!(["old", "new"].map(|it| entry.address_of(it).unwrap()), ["[fd00::1]:8080", "fd00::2"]);
    }

    #[test]
    fn a_route_whose_certificate_was_renewed_is_described_as_another() {
        let directory = tempfile::tempdir().expect("a directory");
        let (certificates, mut entry) = (Some(directory.path()), Entry::default());
        let route =
            Route { load_balancer_protocol: "HTTPS".into(), certificate: Some("a.pem".into()), ..route() };
        for content in ["first", "renewed"] {
            std::fs::write(directory.path().join("a.pem"), content).expect("it is written");
            assert_ne!(entry.described_route(certificates), route);
            entry.set_route(&route, None, certificates);
            assert_eq!(entry.described_route(certificates), route);
        }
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
        for name in ["other", "vhost:", "vhost:a }\n  bind :22", "vhost:a`)"] {
            assert!(check(name, &route(), None).is_err(), "{name}");
        }
        assert_eq!(check("", &path("/health?full=1"), None), Ok(()));
    }
}
