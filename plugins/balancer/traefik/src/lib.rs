//! Traefik as the load balancer of `ingress` objects. The plugin writes a file for Traefik's file provider, and reads from
//! Traefik's API what has taken effect.

mod api;
mod checks;
mod config;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::certificate_copies::CertificateCopies;
use kit::route_table::{self, Entry, RouteTable, Site};
use spi::{
    Backend, BackendState, BalancerFeatures, BalancerState, Balancers, Error, HealthCheck, Kind, KindOption,
    NotMade, Plugin, Route, Schema, Setup,
};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use api::{Api, Services};
use checks::Admission;
use config::{health_path, server_of, service_name};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "traefik",
    summary: "is a load balancer for ingress objects, using Traefik's file provider",
    options: &[
        KindOption {
            key: "config",
            summary: "YAML file that the plugin writes, in the directory of Traefik's file provider (required)",
            variable: None,
        },
        KindOption {
            key: "api",
            summary: "URL of Traefik's API [default: http://127.0.0.1:8080]",
            variable: None,
        },
        KindOption {
            key: "certificates",
            summary: "directory of the PEM files, each with a certificate and its key, that routes can name",
            variable: None,
        },
    ],
    schema: Schema::of::<()>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// How long Traefik may take to apply the file. By default it applies one change in two seconds.
const APPLY_TIMEOUT: Duration = Duration::from_secs(8);

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let path = |key: &str| setup.options.get(key).and_then(|it| std::path::absolute(it).ok());
    let file = path("config").filter(|it| it.extension().is_some_and(|it| it == "yml" || it == "yaml"));
    let file = file.ok_or_else(|| {
        NotMade::Options("traefik needs --set config=FILE, with a name that ends in .yaml".to_owned())
    })?;
    route_table::load(&file).map_err(|it| NotMade::Failed(it.message))?;
    let api = Api::at(setup.options.get("api").map_or("http://127.0.0.1:8080", String::as_str))
        .map_err(NotMade::Options)?;
    Ok(Plugin::default().with_balancers(Arc::new(Traefik {
        copies: CertificateCopies::new(path("certificates").as_deref(), &file),
        file,
        certificates: path("certificates"),
        admission: Admission::new().map_err(NotMade::Failed)?,
        api,
        turn: Mutex::new(()),
    })))
}

struct Traefik {
    file: PathBuf,
    certificates: Option<PathBuf>,
    copies: CertificateCopies,
    api: Api,
    admission: Admission,
    /// Held from reading the file until it is written.
    turn: Mutex<()>,
}

impl Traefik {
    /// Traefik forgets its checks when the file changes, so the backends that fail theirs are left out of it.
    async fn change<T>(&self, change: impl FnOnce(&mut RouteTable) -> T) -> Result<(RouteTable, T), Error> {
        let (entry_points, before) = (self.api.entry_points().await?, route_table::load(&self.file)?);
        let mut failing = Vec::new();
        if before.values().any(|it| health_path(it).is_some()) {
            let services = self.api.services().await?;
            let down = backends(&before, |site, entry, id| is_up(&services, site, entry, id) == Some(false));
            failing = self.admission.failing(&before, down).await;
        }
        let _turn = self.turn.lock().await;
        let mut table = route_table::load(&self.file)?;
        for (site, id) in failing {
            table.get_mut(&site).filter(|it| it.backends.contains_key(&id)).map(|it| it.unchecked.insert(id));
        }
        let result = change(&mut table);
        for entry in table.values_mut() {
            if health_path(entry).is_none() {
                entry.unchecked.clear();
            }
            entry.is_pending &= entry.backends.len() == entry.unchecked.len();
        }
        let configuration = config::render(&table, &entry_points, self.certificates.as_deref());
        route_table::save(&self.file, &table, &configuration)?;
        self.copies.remove_unused(&table);
        Ok((table, result))
    }

    /// Gives Traefik the backends of one host name that no longer fail their check. Returns the table after that.
    async fn admit(&self, host: &str) -> Result<RouteTable, Error> {
        let table = route_table::load(&self.file)?;
        let mut waiting =
            backends(&table, |site, entry, id| site.host == host && entry.unchecked.contains(id));
        let failing = BTreeSet::from_iter(self.admission.failing(&table, waiting.clone()).await);
        waiting.retain(|it| !failing.contains(it));
        if waiting.is_empty() {
            return Ok(table);
        }
        let admit = |table: &mut RouteTable| {
            for (site, id) in &waiting {
                table.get_mut(site).map(|it| it.unchecked.remove(id));
            }
        };
        Ok(self.change(admit).await?.0)
    }

    /// Waits until Traefik sends requests on this port to no server that the table lacks.
    async fn until_applied(&self, table: &RouteTable, site: &Site) -> Result<(), Error> {
        let until = Instant::now() + APPLY_TIMEOUT;
        let wanted: Vec<String> = table
            .get(site)
            .iter()
            .flat_map(|entry| entry.targets().map(|(_, it)| server_of(entry, it)))
            .collect();
        loop {
            let servers = self.api.services().await?.remove(&service_name(site)).unwrap_or_default();
            if servers.keys().all(|it| wanted.contains(it)) {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(Error::unsure(format!(
                    "Traefik has not applied {}; check that its file provider watches the file",
                    self.file.display()
                )));
            }
            sleep(Duration::from_millis(25)).await;
        }
    }
}

/// The entry without the health check, if Traefik ignores that.
fn as_checked(mut entry: Entry) -> Entry {
    if health_path(&entry).is_none() {
        (entry.route.health_monitor_path, entry.check) = (None, None);
    }
    entry
}

/// The sites and IDs of the backends that meet a condition.
fn backends(table: &RouteTable, condition: impl Fn(&Site, &Entry, &str) -> bool) -> Vec<(Site, String)> {
    let all = table.iter().flat_map(|(site, entry)| entry.backends.keys().map(move |id| (site, entry, id)));
    all.filter(|(site, entry, id)| condition(site, entry, id))
        .map(|(site, _, id)| (site.clone(), id.clone()))
        .collect()
}

/// `None` if Traefik does not have the backend.
fn is_up(services: &Services, site: &Site, entry: &Entry, id: &str) -> Option<bool> {
    services.get(&service_name(site))?.get(&server_of(entry, entry.target_of(id)?)).copied()
}

#[async_trait]
impl Balancers for Traefik {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        route_table::check(name, route, self.certificates.as_deref())?;
        if let Some(path) = route_table::certificate(route, self.certificates.as_deref())? {
            checks::check_certificate(&path)?;
        }
        let port = route.load_balancer_port;
        match self.api.entry_points().await?.contains_key(&port) {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "Traefik has no entry point on this port; start it with --entryPoints.NAME.address=:{port}"
            ))),
        }
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        let host = route_table::host_of(name)?;
        let (table, services) = (self.admit(host).await?, self.api.services().await?);
        // Traefik does not report open connections.
        let mut state = BalancerState { reports_draining: false, ..BalancerState::default() };
        for (site, entry) in table.into_iter().filter(|(it, _)| it.host == host) {
            let backend = |id: &String| {
                let state = match is_up(&services, &site, &entry, id) {
                    _ if entry.unchecked.contains(id) => BackendState::Unhealthy,
                    Some(true) => BackendState::Serving,
                    Some(false) => BackendState::Unhealthy,
                    None => BackendState::Starting,
                };
                Backend { id: id.clone(), address: entry.address_of(id).unwrap_or_default(), state }
            };
            state.backends.insert(site.port, entry.backends.keys().map(backend).collect());
            state.routes.push(entry.described_route(self.certificates.as_deref()));
        }
        Ok(state)
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        self.validate(name, route).await?;
        let site = Site::of(name, route.load_balancer_port)?;
        if let Some(entry) = route_table::load(&self.file)?.get(&site) {
            let after =
                as_checked(Entry { route: route.clone(), check: check.map(Into::into), ..Entry::default() });
            self.admission.prober.check_change(&as_checked(entry.clone()), &after.route, after.check).await?;
        }
        let put = |table: &mut RouteTable| {
            let mut changed = table.get(&site).cloned().unwrap_or_default();
            changed.set_route(route, check.map(Into::into), self.certificates.as_deref());
            self.copies.keep(&mut changed);
            // The file may have been rewritten since it was validated.
            changed
                .certificate(self.certificates.as_deref())?
                .map_or(Ok(()), |it| checks::check_certificate(&it))?;
            let entry = route_table::entry_of(table, &site);
            *entry = Entry { is_pending: entry.is_pending, ..changed };
            Ok(())
        };
        self.change(put).await?.1
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        let site = Site::of(name, port)?;
        self.change(|table| table.remove(&site)).await.map(drop)
    }

    async fn register(&self, name: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        let site = Site::of(name, port)?;
        let add = |entry: &mut Entry| {
            let before = Vec::from_iter(backends.iter().map(|it| (&it.id, entry.target_of(&it.id))));
            let added = entry.add(backends);
            let new =
                Vec::from_iter(before.into_iter().filter(|(id, target)| entry.target_of(id) != *target));
            entry.unchecked.extend(new.into_iter().map(|it| it.0.clone()));
            added
        };
        let (_, added) = self.change(|table| table.get_mut(&site).map(add)).await?;
        added.unwrap_or_else(|| Err(Error::not_found(format!("port {port} has no route"))))
    }

    async fn deregister(&self, name: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        let site = Site::of(name, port)?;
        let remove = |table: &mut RouteTable| table.get_mut(&site).map(|it| it.remove(ids));
        // The managers count the drain from the return of this call.
        self.until_applied(&self.change(remove).await?.0, &site).await
    }

    async fn features(&self, _: &str) -> Result<BalancerFeatures, Error> {
        Ok(BalancerFeatures::default().with_backend_ports().with_virtual_hosts())
    }
}
