//! The checks that Traefik lacks. It calls a backend healthy until its first check, and again after every change of its
//! configuration. It also drops a certificate that it cannot use, and reports that only in its log.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kit::http::{self, Bytes, Request};
use kit::route_table::{Entry, RouteTable, Site};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use spi::Error;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::config::{health_path, server_of};

const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_PROBES: usize = 256;
const MAX_RESPONSE: usize = 1 << 20;

pub(crate) struct Prober(http::Client);

impl Prober {
    pub(crate) fn new() -> Result<Self, String> {
        let tls = http::Tls { insecure: true, ..http::Tls::default() };
        http::Client::new(&http::Config { tls, ..http::Config::default() })
            .map(Self)
            .map_err(|it| it.to_string())
    }

    /// Those of the backends that certainly fail their check. One that does not answer is left to Traefik, which may be in
    /// another network than the plugin.
    pub(crate) async fn failing(
        &self,
        table: &RouteTable,
        backends: Vec<(Site, String)>,
    ) -> Vec<(Site, String)> {
        let probes = Vec::from_iter(backends.into_iter().map(|(site, id)| async move {
            self.fails(table.get(&site)?, &id).await?.then_some((site, id))
        }));
        let results: Vec<_> = stream::iter(probes).buffer_unordered(MAX_CONCURRENT_PROBES).collect().await;
        results.into_iter().flatten().collect()
    }

    async fn fails(&self, entry: &Entry, id: &str) -> Option<bool> {
        let (path, target, until) = (health_path(entry)?, entry.target_of(id)?, Instant::now() + TIMEOUT);
        let port = entry.check.map(|it| it.port).filter(|it| *it != entry.route.port);
        let target = port.map_or(target, |it| SocketAddr::new(target.ip(), it as u16));
        if let Err(error) = timeout_at(until, TcpStream::connect(target)).await.ok()? {
            return Some(error.kind() == ErrorKind::ConnectionRefused);
        }
        let request = Request::get(format!("{}{path}", server_of(entry, target))).body(Bytes::new()).ok()?;
        Some(self.0.send(request, MAX_RESPONSE, until).await.ok()?.status().as_u16() >= 400)
    }
}

/// Refuses a file without a certificate and its key. It passes if only Traefik's own user may read the file.
pub(crate) fn check_certificate(path: &Path) -> Result<(), Error> {
    let Ok(pem) = std::fs::read(path) else { return Ok(()) };
    let wrong = |why| Err(Error::invalid(format!("the certificate {} {why}", path.display())));
    let (Ok(certificate), Ok(key)) =
        (CertificateDer::from_pem_slice(&pem), PrivateKeyDer::from_pem_slice(&pem))
    else {
        return wrong("must have a certificate and its private key in PEM format");
    };
    // Traefik supports more kinds of keys, so other errors say nothing.
    match rustls::sign::CertifiedKey::from_der(
        vec![certificate],
        key,
        &rustls::crypto::ring::default_provider(),
    ) {
        Err(rustls::Error::InconsistentKeys(_)) => wrong("has the private key of another certificate"),
        _ => Ok(()),
    }
}
