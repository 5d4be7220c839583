//! The checks that Traefik lacks. It calls a backend healthy until its first check, and again after every change of its
//! configuration. It also drops a certificate that it cannot use, and reports that only in its log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use kit::backend_probe::{CONNECT_TIMEOUT, Probe, Probed, Prober};
use kit::route_table::{RouteTable, Site};
use parking_lot::{Mutex, MutexGuard};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use spi::Error;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::config::health_path;

/// How long a call waits for probes. A slower probe continues, and a later call gets its result.
const WAIT: Duration = CONNECT_TIMEOUT.saturating_add(Duration::from_millis(200));
const MAX_CONCURRENT_PROBES: usize = 256;

/// Decides which backends stay out of Traefik's configuration.
pub(crate) struct Admission {
    pub(crate) prober: Prober,
    turns: Arc<Semaphore>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// The probes whose results no call has used yet.
    running: BTreeMap<(Site, String, Probe), Shared<BoxFuture<'static, Probed>>>,
    /// The backends that have once passed a probe, so that the plugin is known to be able to reach them.
    reached: BTreeSet<(Site, String)>,
}

impl Admission {
    pub(crate) fn new() -> Result<Self, String> {
        let turns = Arc::new(Semaphore::new(MAX_CONCURRENT_PROBES));
        Ok(Self { prober: Prober::new()?, turns, memory: Mutex::default() })
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock()
    }

    fn start(&self, probe: Probe) -> Shared<BoxFuture<'static, Probed>> {
        let (prober, turns) = (self.prober.clone(), self.turns.clone());
        let task = tokio::spawn(async move {
            let _turn = turns.acquire().await;
            prober.probe(&probe).await
        });
        task.map(|it| it.unwrap_or(Probed::Fails)).boxed().shared()
    }

    /// Those of the backends that fail their check, or have not answered yet. A backend that the plugin has never reached is left to
    /// Traefik, which may be in another network.
    pub(crate) async fn failing(
        &self,
        table: &RouteTable,
        backends: Vec<(Site, String)>,
    ) -> Vec<(Site, String)> {
        let probes = Vec::from_iter(backends.into_iter().filter_map(|(site, id)| {
            let probe = Probe::of(table.get(&site).filter(|it| health_path(it).is_some())?, &id)?;
            let key = (site, id, probe.clone());
            let result =
                self.memory().running.entry(key.clone()).or_insert_with(|| self.start(probe)).clone();
            Some((key, result))
        }));
        let _ = timeout(WAIT, join_all(probes.iter().map(|it| it.1.clone()))).await;
        let mut memory = self.memory();
        let exists =
            |site: &Site, id: &String| table.get(site).is_some_and(|it| it.backends.contains_key(id));
        memory.running.retain(|(site, id, _), _| exists(site, id));
        memory.reached.retain(|(site, id)| exists(site, id));
        let mut failing = Vec::new();
        for (key, result) in probes {
            let (backend, result) = ((key.0.clone(), key.1.clone()), result.peek().copied());
            if result.is_some() {
                memory.running.remove(&key);
            }
            match result {
                Some(Probed::Passes) => drop(memory.reached.insert(backend)),
                Some(Probed::Unreachable) if !memory.reached.contains(&backend) => {}
                Some(Probed::Unreachable | Probed::Fails) | None => failing.push(backend),
            }
        }
        failing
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
    match rustls::sign::CertifiedKey::from_der(vec![certificate], key, &kit::http::crypto_provider()) {
        Err(rustls::Error::InconsistentKeys(_)) => wrong("has the private key of another certificate"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use kit::route_table::Entry;
    use spi::Route;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_slow_backend_stays_out_until_it_has_answered() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let route = Route {
            port: listener.local_addr().unwrap().port().into(),
            load_balancer_protocol: "HTTP".into(),
            health_monitor_path: Some("/".into()),
            ..Route::default()
        };
        let entry =
            Entry { route, backends: [("a".to_owned(), [127, 0, 0, 1].into())].into(), ..Entry::default() };
        let (site, admission) = (Site::of("", 80).unwrap(), Admission::new().unwrap());
        let (table, backends) = ([(site.clone(), entry)].into(), vec![(site, "a".to_owned())]);
        assert_eq!(admission.failing(&table, backends.clone()).await, backends);
        // The first connection only shows that the port is open.
        listener.accept().await.unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
        assert_eq!(admission.failing(&table, backends).await, []);
    }
}
