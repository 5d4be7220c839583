//! Probes the backends of a route from the plugin's machine, before the load balancer depends on them.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join, join_all};
use spi::{Error, Route};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::http::{self, Bytes, Request};
use crate::route_table::{Check, Entry};

/// How long a connection to a backend may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a route without a check. It is also the longest for which a change of a route waits.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// A change of a route is tried on so many of its backends, concurrently.
const MAX_SAMPLE: usize = 128;

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probed {
    /// The backend would pass the load balancer's check.
    Passes,
    /// The backend refuses connections, or accepts them and fails the check.
    Fails,
    /// Nothing answers, or TLS fails. The load balancer may have another network or other ciphers than the plugin, so this matters
    /// only for a backend that the plugin could reach before.
    Unreachable,
}

/// What is asked of one backend.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    target: SocketAddr,
    /// The same as `target`, unless the check has a port of its own.
    checked: SocketAddr,
    path: Option<String>,
    is_tls: bool,
    /// Without a path, the backend must answer an HTTP request, with any status.
    verifies_protocol: bool,
    timeout: Duration,
}

impl Probe {
    /// The check that the route makes of this backend.
    pub fn of(entry: &Entry, id: &str) -> Option<Self> {
        let target = entry.target_of(id)?;
        Some(Self {
            target,
            checked: SocketAddr::new(target.ip(), entry.check_port(target) as u16),
            path: entry.route.health_monitor_path.clone(),
            is_tls: entry.has_tls_backends(),
            verifies_protocol: false,
            timeout: entry.check.map_or(DEFAULT_TIMEOUT, |it| Duration::from_millis(it.timeout)),
        })
    }
}

/// Like the load balancers, it does not verify the certificates of backends.
#[derive(Clone)]
pub struct Prober(http::Client);

impl Prober {
    /// Fails if TLS cannot be set up.
    pub fn new() -> Result<Self, String> {
        let tls = http::Tls { insecure: true, ..http::Tls::default() };
        http::Client::new(&http::Config { tls, ..http::Config::default() })
            .map(Self)
            .map_err(|it| it.to_string())
    }

    /// Takes at most two connections and the probe's timeout.
    pub async fn probe(&self, probe: &Probe) -> Probed {
        for address in
            std::iter::once(probe.target).chain((probe.checked != probe.target).then_some(probe.checked))
        {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return Probed::Fails,
                _ => return Probed::Unreachable,
            }
        }
        let scheme = if probe.is_tls { "https" } else { "http" };
        let request = match &probe.path {
            Some(path) => Request::get(format!("{scheme}://{}{path}", probe.checked)),
            None if probe.verifies_protocol => Request::head(format!("{scheme}://{}/", probe.target)),
            None => return Probed::Passes,
        };
        let Ok(request) = request.body(Bytes::new()) else { return Probed::Unreachable };
        match self.0.send(request, 0, Instant::now() + probe.timeout).await {
            Ok(response) if probe.path.is_none() || response.status().as_u16() < 400 => Probed::Passes,
            Err(http::Error::NotSent(_)) if probe.is_tls => Probed::Unreachable,
            _ => Probed::Fails,
        }
    }

    /// `None` if the backend is allowed to take longer than a change of a route can wait.
    async fn passes(&self, probe: &Probe) -> Option<bool> {
        timeout(DEFAULT_TIMEOUT + CONNECT_TIMEOUT, self.probe(probe))
            .await
            .ok()
            .map(|it| it == Probed::Passes)
    }

    /// Refuses a change of a route that would take working backends out of service. The change is allowed as soon as a backend
    /// works only with the new settings, because a rollout to such backends could not continue otherwise.
    pub async fn check_change(
        &self,
        entry: &Entry,
        route: &Route,
        check: Option<Check>,
    ) -> Result<(), Error> {
        let changed = Entry { route: route.clone(), check, ..entry.clone() };
        let verifies_protocol = changed.has_tls_backends() != entry.has_tls_backends()
            && [entry, &changed].iter().all(|it| it.route.protocol.starts_with("HTTP"));
        // The newest backends are those that have not passed a check yet.
        let ids = entry.unchecked.iter().take(MAX_SAMPLE / 2);
        let ids = ids.chain(entry.backends.keys().filter(|it| !entry.unchecked.contains(*it)));
        let pairs = ids.filter_map(|id| {
            let [before, after] = [entry, &changed].map(|it| Probe::of(it, id));
            let timeout = after.as_ref()?.timeout;
            let [before, after] = [before?, after?].map(|it| Probe { verifies_protocol, timeout, ..it });
            (before != after).then_some((id, before, after))
        });
        let pairs = Vec::from_iter(pairs.take(MAX_SAMPLE));
        let passes =
            join_all(pairs.iter().map(|(_, before, after)| join(self.passes(before), self.passes(after))))
                .await;
        match passes.iter().position(|it| *it == (Some(true), Some(false))) {
            Some(lost) if !passes.contains(&(Some(false), Some(true))) => Err(Error::invalid(format!(
                "backend {} works now, but fails with the new Port, Protocol or health check; the route keeps its settings until \
                 the backends support the new ones",
                pairs[lost].0
            ))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A web server with one page. Without a page, it closes every connection.
    async fn serve(page: Option<&'static str>) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let Some(page) = page else { continue };
                let mut request = [0; 4096];
                let _ = stream.read(&mut request).await;
                let status = if request.starts_with(format!("GET {page} ").as_bytes()) { 200 } else { 404 };
                let _ = stream.write_all(format!("HTTP/1.0 {status} X\r\n\r\n").as_bytes()).await;
            }
        });
        port
    }

    fn route(port: u16, protocol: &str, path: Option<&str>) -> Route {
        Route {
            port: port.into(),
            protocol: protocol.into(),
            health_monitor_path: path.map(Into::into),
            ..Route::default()
        }
    }

    fn entry(route: Route) -> Entry {
        Entry { route, backends: [("a".to_owned(), [127, 0, 0, 1].into())].into(), ..Entry::default() }
    }

    #[tokio::test]
    async fn a_backend_that_accepts_and_closes_fails() {
        let probe = Probe::of(&entry(route(serve(None).await, "HTTP", Some("/up"))), "a").unwrap();
        assert_eq!(Prober::new().unwrap().probe(&probe).await, Probed::Fails);
    }

    #[tokio::test]
    async fn a_route_changes_only_to_settings_with_which_its_backends_work() {
        let [port, second, closing] = [serve(Some("/up")).await, serve(Some("/up")).await, serve(None).await];
        let (prober, checked) = (Prober::new().unwrap(), route(port, "HTTP", Some("/up")));
        for (before, after, is_allowed) in [
            (&checked, route(second, "HTTP", Some("/up")), true),
            (&checked, route(closing, "HTTP", Some("/up")), false),
            (&checked, route(port, "HTTP", Some("/typo")), false),
            (&checked, route(port, "HTTP", None), true),
            (&route(port, "HTTP", None), route(port, "HTTPS", None), false),
            (&route(port, "HTTP", Some("/typo")), route(port, "HTTP", Some("/other")), true),
        ] {
            let result = prober.check_change(&entry(before.clone()), &after, None).await;
            assert_eq!(result.is_ok(), is_allowed, "{before:?} to {after:?}: {result:?}");
        }
        let (mut rolling, next) = (entry(checked), route(port, "HTTP", Some("/new")));
        rolling.backends.insert("b".into(), [127, 0, 0, 1].into());
        rolling.ports.insert("b".into(), serve(Some("/new")).await);
        assert_eq!(prober.check_change(&rolling, &next, None).await, Ok(()), "a new member needs the change");
    }
}
