//! Keeps the plugin's file and the running HAProxy in step.
//!
//! HAProxy treats a new server as up until a check fails, also after a reload. A backend therefore has the weight 0 until it has
//! passed a check, and the file records that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use futures_util::future::join_all;
use kit::backend_probe::Prober;
use kit::certificate_copies::CertificateCopies;
use kit::route_table::{self, Entry, RouteTable, Site};
use spi::{Backend, BackendState, BalancerState, Error};

use crate::config::{self, SERVER_NAMES, Settings, proxy_name, server_name, server_settings};
use crate::preflight;
use crate::request::{BackendChange, Request, RouteChange};
use crate::runtime::{Master, Proxies, Server};

pub(crate) struct Proxy {
    pub(crate) file: PathBuf,
    pub(crate) settings: Settings,
    pub(crate) master: Master,
    pub(crate) prober: Prober,
}

fn answer_all<T>(requests: Vec<Request<T>>, result: &Result<(), Error>) {
    requests.into_iter().for_each(|it| drop(it.reply.send(result.clone())));
}

impl Proxy {
    pub(crate) fn save(&self, table: &RouteTable) -> Result<(), Error> {
        route_table::save(&self.file, table, &config::render(table, &self.settings))
    }

    async fn read(&self) -> Result<(RouteTable, Proxies), Error> {
        Ok((route_table::load(&self.file)?, self.master.proxies().await?))
    }

    /// By host name. This also gives requests to the backends that have passed their first check, and deletes those that have drained.
    pub(crate) async fn describe(&self) -> Result<BTreeMap<String, BalancerState>, Error> {
        let (mut table, proxies) = self.read().await?;
        let (mut states, mut is_changed) = (BTreeMap::<String, BalancerState>::new(), false);
        for (site, entry) in &mut table {
            let Some(servers) = proxies.get(&proxy_name(site)) else { continue };
            let mut backends = Vec::new();
            for (name, server) in servers {
                let (id, path) = (SERVER_NAMES.decode(name), format!("{}/{name}", proxy_name(site)));
                if entry.unchecked.contains(&id) && server.has_passed() && is_stored(entry, &id, server) {
                    self.master.expect(&format!("set server {path} weight 1"), "").await?;
                    is_changed |= entry.unchecked.remove(&id);
                }
                match backend(id, server, entry) {
                    Some(it) => backends.push(it),
                    // It fails while idle connections remain, and is then repeated.
                    None => drop(self.master.send(&format!("@1 del server {path}")).await),
                }
            }
            let state = states.entry(site.host.clone()).or_default();
            state.routes.push(entry.described_route(self.settings.certificates.as_deref()));
            state.backends.insert(site.port, backends);
        }
        if is_changed {
            self.save(&table)?;
        }
        let can_serve = |it: &Entry| it.is_pending && it.backends.len() > it.unchecked.len();
        if table.values().any(can_serve) {
            let mut next = table.clone();
            next.values_mut().filter(|it| can_serve(it)).for_each(|it| it.is_pending = false);
            // After a failure, the backends of these sites stay `Starting`, and the next description tries again.
            if let Err(error) = self.reload(&table, &mut next, &proxies).await {
                tracing::warn!(%error, "cannot reload HAProxy to activate a new route; will retry");
            }
        }
        Ok(states)
    }

    /// Applies the changes with one reload. A route that HAProxy cannot load does not keep the others from being applied.
    pub(crate) async fn change_routes(&self, requests: Vec<Request<RouteChange>>) {
        let (mut table, proxies) = match self.read().await {
            Ok(it) => it,
            Err(error) => return answer_all(requests, &Err(error)),
        };
        let is_local = self.master.is_local().await;
        let all_load = preflight::loads(&self.entries(&requests), &self.settings).await.is_ok();
        let ports =
            proxies.keys().filter_map(|it| it.strip_prefix("infrakit_")?.split('_').next()?.parse().ok());
        let listening: BTreeSet<u32> = ports.collect();
        let changing: BTreeMap<Site, RouteChange> =
            requests.iter().map(|it| (it.site.clone(), it.change.clone())).collect();
        let mut accepted = Vec::new();
        let probed = join_all(requests.iter().map(|it| self.probe_change(it, &table))).await;
        for (request, probed) in requests.into_iter().zip(probed) {
            let mut result = preflight::can_share_port(&request, &table, &changing).and(probed);
            if request.change.is_some() && is_local && !listening.contains(&request.site.port) {
                result = result.and(preflight::is_free(&self.settings, request.site.port));
            }
            if result.is_ok() && !all_load {
                result =
                    preflight::loads(&self.entries(std::slice::from_ref(&request)), &self.settings).await;
            }
            match result {
                Ok(()) => {
                    self.apply(&request, &mut table);
                    accepted.push(request);
                }
                Err(error) => drop(request.reply.send(Err(error))),
            }
        }
        let result = self.reload_with(&accepted).await;
        if result.is_ok() || accepted.len() == 1 {
            return answer_all(accepted, &result);
        }
        for request in accepted.into_iter().filter(|it| !it.reply.is_closed()) {
            let result = self.reload_with(std::slice::from_ref(&request)).await;
            let _ = request.reply.send(result);
        }
    }

    async fn probe_change(&self, request: &Request<RouteChange>, table: &RouteTable) -> Result<(), Error> {
        match (table.get(&request.site), &request.change) {
            (Some(entry), Some((route, check))) => self.prober.check_change(entry, route, *check).await,
            _ => Ok(()),
        }
    }

    /// The routes that the requests add or change, without backends.
    fn entries(&self, requests: &[Request<RouteChange>]) -> RouteTable {
        let mut table = RouteTable::new();
        requests.iter().for_each(|it| self.apply(it, &mut table));
        table
    }

    fn apply(&self, request: &Request<RouteChange>, table: &mut RouteTable) {
        match &request.change {
            Some((route, check)) => {
                route_table::entry_of(table, &request.site).set_route(
                    route,
                    *check,
                    self.settings.certificates.as_deref(),
                );
            }
            None => drop(table.remove(&request.site)),
        }
    }

    /// If the reload fails, the previous file is restored, because HAProxy cannot start with an invalid one.
    async fn reload(
        &self,
        before: &RouteTable,
        table: &mut RouteTable,
        proxies: &Proxies,
    ) -> Result<(), Error> {
        for (site, entry) in &mut *table {
            let down = proxies.get(&proxy_name(site)).into_iter().flatten().filter(|(_, it)| it.is("DOWN"));
            let ids = down.map(|(name, _)| SERVER_NAMES.decode(name));
            entry.unchecked.extend(ids.filter(|it| entry.backends.contains_key(it)));
        }
        self.save(table)?;
        let result = self.master.reload().await;
        if result.is_err() {
            self.save(before)?;
        }
        result
    }

    async fn reload_with(&self, requests: &[Request<RouteChange>]) -> Result<(), Error> {
        let (before, proxies) = self.read().await?;
        let exists = |site: &Site| before.contains_key(site) || proxies.contains_key(&proxy_name(site));
        if !requests.iter().any(|it| it.change.is_some() || exists(&it.site)) {
            return Ok(());
        }
        let mut table = before.clone();
        requests.iter().for_each(|it| self.apply(it, &mut table));
        let copies = CertificateCopies::new(self.settings.certificates.as_deref(), &self.file);
        for request in requests {
            table.get_mut(&request.site).into_iter().for_each(|it| copies.keep(it));
        }
        self.reload(&before, &mut table, &proxies).await?;
        copies.remove_unused(&table);
        let loaded = self.master.proxies().await?;
        if requests
            .iter()
            .all(|it| !table.contains_key(&it.site) || loaded.contains_key(&proxy_name(&it.site)))
        {
            return Ok(());
        }
        Err(Error::internal(format!(
            "HAProxy does not load {}; start it with `-f` for that file",
            self.file.display()
        )))
    }

    /// Writes the file once, and then makes the changes through the runtime API.
    pub(crate) async fn change_backends(&self, requests: Vec<Request<BackendChange>>) {
        let mut table = match route_table::load(&self.file) {
            Ok(it) => it,
            Err(error) => return answer_all(requests, &Err(error)),
        };
        // The file changes even while HAProxy is down, so that HAProxy does not start with a backend that has gone.
        let running =
            async { Ok::<_, Error>((self.master.proxies().await?, self.master.workers().await?)) }.await;
        let no_servers = BTreeMap::new();
        let servers = |site: &Site| {
            running.as_ref().ok().and_then(|it| it.0.get(&proxy_name(site))).unwrap_or(&no_servers)
        };
        let stored = Vec::from_iter(requests.iter().map(|it| store(it, &mut table, servers(&it.site))));
        let workers = match self.save(&table).and(running.as_ref().map_err(Clone::clone)) {
            Ok((_, workers)) => workers,
            Err(error) => return answer_all(requests, &Err(error)),
        };
        for (Request { site, change, reply }, stored) in requests.into_iter().zip(stored) {
            let applied = match (change, table.get(&site)) {
                (BackendChange::Register(backends), Some(entry)) => {
                    self.add(&site, entry, &backends, servers(&site)).await
                }
                (BackendChange::Register(_), None) => Ok(()),
                (BackendChange::Deregister(ids), _) => self.drain(&site, &ids, workers).await,
            };
            let _ = reply.send(applied.and(stored));
        }
    }

    async fn add(
        &self,
        site: &Site,
        entry: &Entry,
        backends: &[Backend],
        servers: &BTreeMap<String, Server>,
    ) -> Result<(), Error> {
        for (id, target) in backends.iter().filter_map(|it| Some((&it.id, entry.target_of(&it.id)?))) {
            let name = server_name(id)?;
            let path = format!("{}/{name}", proxy_name(site));
            match servers.get(&name) {
                Some(it) if is_in_use(entry, id, it) => continue,
                Some(_) => {
                    // The result of its last check is outdated.
                    let check_port = entry.check_port(target);
                    for setting in [
                        "weight 0".to_owned(),
                        format!("addr {} port {}", target.ip(), target.port()),
                        format!("check-port {check_port}"),
                    ] {
                        self.master.send(&format!("@1 set server {path} {setting}")).await?;
                    }
                }
                None => {
                    let command =
                        format!("add server {path} {target} {}", server_settings(entry, id, target));
                    self.master.expect(&command, "New server registered").await?;
                }
            }
            self.master.expect(&format!("enable health {path}"), "").await?;
            self.master.expect(&format!("set server {path} state ready"), "").await?;
            if servers.contains_key(&name) {
                self.master.expect(&format!("set server {path} health down"), "").await?;
            }
        }
        Ok(())
    }

    /// The workers from before a reload still serve their open connections.
    async fn drain(&self, site: &Site, ids: &[String], workers: &[u32]) -> Result<(), Error> {
        for worker in workers {
            for name in ids.iter().filter_map(|it| server_name(it).ok()) {
                self.master
                    .send(&format!("@!{worker} set server {}/{name} state maint", proxy_name(site)))
                    .await?;
            }
        }
        Ok(())
    }
}

fn store(
    request: &Request<BackendChange>,
    table: &mut RouteTable,
    servers: &BTreeMap<String, Server>,
) -> Result<(), Error> {
    let port = request.site.port;
    match (&request.change, table.get_mut(&request.site)) {
        (BackendChange::Register(_), None) => Err(Error::not_found(format!("port {port} has no route"))),
        (BackendChange::Register(backends), Some(entry)) => {
            let added = entry.add(backends);
            for Backend { id, .. } in backends {
                let server = server_name(id).ok().and_then(|it| servers.get(&it));
                if entry.backends.contains_key(id) && !server.is_some_and(|it| is_in_use(entry, id, it)) {
                    entry.unchecked.insert(id.clone());
                }
            }
            added
        }
        (BackendChange::Deregister(ids), entry) => {
            entry.into_iter().for_each(|it| it.remove(ids));
            Ok(())
        }
    }
}

/// Whether the server has the address that the file has.
fn is_stored(entry: &Entry, id: &str, server: &Server) -> bool {
    server.address.is_some() && server.address == entry.target_of(id)
}

fn is_in_use(entry: &Entry, id: &str, server: &Server) -> bool {
    is_stored(entry, id, server) && !server.is("MAINT")
}

/// `None` if the server has drained.
fn backend(id: String, server: &Server, entry: &Entry) -> Option<Backend> {
    let state = match () {
        () if server.is("MAINT") && server.sessions == 0 => return None,
        () if server.is("MAINT") => BackendState::Draining,
        () if server.is("DOWN") => BackendState::Unhealthy,
        () if entry.is_pending || entry.unchecked.contains(&id) => BackendState::Starting,
        () => BackendState::Serving,
    };
    // An address that differs from the file's makes the managers register the backend again.
    let address = entry.address_of(&id).filter(|_| is_stored(entry, &id, server));
    Some(Backend { id, address: address.unwrap_or_else(|| "unknown".to_owned()), state })
}
