//! HAProxy as the load balancer of `ingress` objects.
//!
//! Every change goes first to a configuration file that the plugin owns, so HAProxy has it after a restart. Backends then change
//! through the runtime API, without a reload. A route needs a reload, because the runtime API cannot add a listener.

mod config;
mod runtime;

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use kit::route_table::{self, Entry, RouteTable};
use spi::{
    Backend, BackendState, BalancerState, Balancers, Error, HealthCheck, Kind, KindOption, NotMade, Plugin,
    Route, Schema, Setup,
};
use tokio::sync::Mutex;

use config::{SERVER_NAMES, proxy_name, server_name, server_settings};
use runtime::{Master, Server};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "haproxy",
    summary: "is a load balancer for ingress objects, using HAProxy 2.6 or later",
    options: &[
        KindOption {
            key: "config",
            summary: "file that the plugin writes and that HAProxy loads with -f (required)",
            variable: None,
        },
        KindOption {
            key: "socket",
            summary: "HAProxy's master socket, as given with -S [default: /run/haproxy-master.sock]",
            variable: None,
        },
        KindOption {
            key: "bind",
            summary: "IP address that the routes listen on [default: 0.0.0.0]",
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

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let path = |key: &str| setup.options.get(key).and_then(|it| std::path::absolute(it).ok());
    let file =
        path("config").ok_or_else(|| NotMade::Options("haproxy needs --set config=FILE".to_owned()))?;
    let bind = setup.options.get("bind").map_or("0.0.0.0", String::as_str);
    let bind = bind.parse().map_err(|_| NotMade::Options(format!("bind: `{bind}` is not an IP address")))?;
    let master = Master(path("socket").unwrap_or_else(|| "/run/haproxy-master.sock".into()));
    let haproxy = Haproxy {
        file,
        settings: config::Settings { bind, certificates: path("certificates") },
        master,
        turn: Mutex::new(()),
    };
    // HAProxy does not start without the file.
    route_table::load(&haproxy.file)
        .and_then(|it| haproxy.save(&it))
        .map_err(|it| NotMade::Failed(it.message))?;
    Ok(Plugin::default().with_balancers(Arc::new(haproxy)))
}

struct Haproxy {
    file: PathBuf,
    settings: config::Settings,
    master: Master,
    /// Held from reading the file until HAProxy has the change.
    turn: Mutex<()>,
}

impl Haproxy {
    fn save(&self, table: &RouteTable) -> Result<(), Error> {
        route_table::save(&self.file, table, &config::render(table, &self.settings))
    }

    /// Writes the new configuration and reloads HAProxy. If the reload fails, the previous file is restored, because HAProxy cannot
    /// start with an invalid one.
    async fn reload(&self, before: &RouteTable, after: &RouteTable) -> Result<(), Error> {
        self.save(after)?;
        let result = self.master.reload().await;
        if result.is_err() {
            self.save(before)?;
        }
        result
    }
}

fn backend(server: &Server, entry: &Entry) -> Option<Backend> {
    let id = SERVER_NAMES.decode(&server.name);
    let state = match server.status.split(' ').next() {
        Some("MAINT") if server.sessions == 0 => return None,
        Some("MAINT") => BackendState::Draining,
        Some("DOWN") => BackendState::Unhealthy,
        // A new server is up before its first check.
        _ if !server.check.ends_with("OK") => BackendState::Starting,
        _ => BackendState::Serving,
    };
    // An address that differs from the file's makes the managers register the backend again.
    let is_stored = entry.backends.get(&id).is_some_and(|it| Some(*it) == server.address);
    let address =
        server.address.filter(|_| is_stored).map_or_else(|| "unknown".to_owned(), |it| it.to_string());
    Some(Backend { id, address, state })
}

#[async_trait]
impl Balancers for Haproxy {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        route_table::check(name, route, self.settings.certificates.as_deref())
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        route_table::check_name(name)?;
        let _turn = self.turn.lock().await;
        let (table, proxies) = (route_table::load(&self.file)?, self.master.proxies().await?);
        let mut state = BalancerState { reports_draining: true, ..BalancerState::default() };
        for (port, entry) in &table {
            let Some(servers) = proxies.get(&proxy_name(*port)) else { continue };
            state.routes.push(entry.route.clone());
            state.backends.insert(*port, servers.iter().filter_map(|it| backend(it, entry)).collect());
            for server in servers.iter().filter(|it| backend(it, entry).is_none()) {
                // It fails while idle connections remain, and is then repeated.
                let _ =
                    self.master.send(&format!("@1 del server {}/{}", proxy_name(*port), server.name)).await;
            }
        }
        Ok(state)
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        self.validate(name, route).await?;
        let _turn = self.turn.lock().await;
        let (before, port) = (route_table::load(&self.file)?, route.load_balancer_port);
        let mut table = before.clone();
        let entry = table.entry(port).or_default();
        (entry.route, entry.check) = (route.clone(), check.map(Into::into));
        self.reload(&before, &table).await?;
        if self.master.proxies().await?.contains_key(&proxy_name(port)) {
            return Ok(());
        }
        Err(Error::internal(format!(
            "HAProxy does not load {}; start it with `-f` for that file",
            self.file.display()
        )))
    }

    async fn remove_route(&self, _: &str, port: u32) -> Result<(), Error> {
        let _turn = self.turn.lock().await;
        let before = route_table::load(&self.file)?;
        let mut table = before.clone();
        if table.remove(&port).is_none() && !self.master.proxies().await?.contains_key(&proxy_name(port)) {
            return Ok(());
        }
        self.reload(&before, &table).await
    }

    async fn register(&self, _: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        let _turn = self.turn.lock().await;
        let mut table = route_table::load(&self.file)?;
        let entry =
            table.get_mut(&port).ok_or_else(|| Error::not_found(format!("port {port} has no route")))?;
        backends.iter().try_for_each(|it| server_name(&it.id).map(drop))?;
        let added = entry.add(backends);
        self.save(&table)?;
        let (entry, proxy) = (&table[&port], proxy_name(port));
        let existing = self.master.proxies().await?.remove(&proxy).unwrap_or_default();
        for (id, address) in backends.iter().filter_map(|it| entry.backends.get_key_value(&it.id)) {
            let name = server_name(id)?;
            let server = format!("{proxy}/{name}");
            if existing.iter().any(|it| it.name == name) {
                self.master.send(&format!("@1 set server {server} addr {address}")).await?;
            } else {
                let command =
                    format!("add server {server} {} {}", entry.target(*address), server_settings(entry));
                self.master.expect(&command, "New server registered").await?;
            }
            self.master.expect(&format!("enable health {server}"), "").await?;
            self.master.expect(&format!("set server {server} state ready"), "").await?;
        }
        added
    }

    async fn deregister(&self, _: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        let _turn = self.turn.lock().await;
        let mut table = route_table::load(&self.file)?;
        table.entry(port).and_modify(|it| it.backends.retain(|id, _| !ids.contains(id)));
        self.save(&table)?;
        // The workers from before a reload still serve their open connections.
        for worker in self.master.workers().await? {
            for name in ids.iter().filter_map(|it| server_name(it).ok()) {
                self.master
                    .send(&format!("@!{worker} set server {}/{name} state maint", proxy_name(port)))
                    .await?;
            }
        }
        Ok(())
    }
}
