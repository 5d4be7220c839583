//! HAProxy as the load balancer of `ingress` objects.
//!
//! Every change goes first to a configuration file that the plugin owns, so HAProxy has it after a restart. Backends then change
//! through the runtime API, without a reload. A route needs a reload, because the runtime API cannot add a listener.

mod config;
mod preflight;
mod proxy;
mod queue;
mod request;
mod runtime;

use std::sync::Arc;

use async_trait::async_trait;
use kit::backend_probe::Prober;
use kit::route_table::{self, Entry, Site};
use spi::{
    Backend, BalancerFeatures, BalancerState, Balancers, Error, HealthCheck, Kind, KindOption, NotMade,
    Plugin, Route, Schema, Setup,
};

use config::{Settings, server_name};
use proxy::Proxy;
use queue::{Call, Queue};
use request::{BackendChange, Request};
use runtime::Master;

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
    let settings = Settings { bind, certificates: path("certificates") };
    let proxy =
        Proxy { file, settings: settings.clone(), master, prober: Prober::new().map_err(NotMade::Failed)? };
    // HAProxy does not start without the file.
    route_table::load(&proxy.file)
        .and_then(|it| proxy.save(&it))
        .map_err(|it| NotMade::Failed(it.message))?;
    Ok(Plugin::default().with_balancers(Arc::new(Haproxy { settings, queue: Queue::start(proxy) })))
}

struct Haproxy {
    settings: Settings,
    queue: Queue,
}

#[async_trait]
impl Balancers for Haproxy {
    async fn validate(&self, name: &str, route: &Route) -> Result<(), Error> {
        route_table::check(name, route, self.settings.certificates.as_deref())?;
        if route.certificate.is_none() {
            return Ok(());
        }
        let entry = Entry { route: route.clone(), ..Entry::default() };
        preflight::loads(&[(Site::of(name, route.load_balancer_port)?, entry)].into(), &self.settings).await
    }

    async fn describe(&self, name: &str) -> Result<BalancerState, Error> {
        let host = route_table::host_of(name)?.to_owned();
        self.queue.call(|reply| Call::Describe(host, reply)).await
    }

    async fn put_route(&self, name: &str, route: &Route, check: Option<&HealthCheck>) -> Result<(), Error> {
        route_table::check(name, route, self.settings.certificates.as_deref())?;
        let (site, change) =
            (Site::of(name, route.load_balancer_port)?, Some((route.clone(), check.map(Into::into))));
        self.queue.call(|reply| Call::Route(Request { site, change, reply })).await
    }

    async fn remove_route(&self, name: &str, port: u32) -> Result<(), Error> {
        let site = Site::of(name, port)?;
        self.queue.call(|reply| Call::Route(Request { site, change: None, reply })).await
    }

    async fn register(&self, name: &str, port: u32, backends: &[Backend]) -> Result<(), Error> {
        backends.iter().try_for_each(|it| server_name(&it.id).map(drop))?;
        let (site, change) = (Site::of(name, port)?, BackendChange::Register(backends.to_vec()));
        self.queue.call(|reply| Call::Backends(Request { site, change, reply })).await
    }

    async fn deregister(&self, name: &str, port: u32, ids: &[String]) -> Result<(), Error> {
        let (site, change) = (Site::of(name, port)?, BackendChange::Deregister(ids.to_vec()));
        self.queue.call(|reply| Call::Backends(Request { site, change, reply })).await
    }

    async fn features(&self, _: &str) -> Result<BalancerFeatures, Error> {
        Ok(BalancerFeatures::default().with_backend_ports().with_virtual_hosts())
    }
}
