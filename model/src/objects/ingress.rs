//! `kind: ingress`: the routes, backends and health checks of load balancers.

use std::collections::BTreeSet;

use types::field::Field;

use super::source::GroupSource;
use super::spec::{Kind, Relations};
use crate::ids::PluginName;
use crate::part::{Opaque, Part};
use crate::time::Millis;

pub use types::site::{SITE_PREFIX, is_host_name, site};

pub(super) const KIND: Kind = Kind {
    name: "ingress",
    plugins: |root| {
        let of_entry = |it: Entry| it.route_sources.into_iter().map(|it| it.plugin).chain([it.balancer]);
        Ingress::read(root).entries.into_iter().flat_map(of_entry).collect()
    },
    check: |root| {
        let entries = Ingress::read(root).entries;
        let claims = entries
            .iter()
            .flat_map(|it| it.routes.iter().map(|route| claim(&it.site_of(route), route.listen)));
        let uses = entries.iter().flat_map(|it| &it.groups).map(|it| it.key.clone().into());
        Relations { uses: uses.collect(), claims: claims.collect(), ..Relations::default() }
    },
};

pub const DEFAULT_DRAIN_TIMEOUT: Millis = Millis::seconds(30);
const PROTOCOLS: &[&str] = &["HTTP", "HTTPS", "TCP", "SSL", "UDP"];

#[derive(Debug, Clone, PartialEq)]
pub struct Ingress {
    pub entries: Vec<Entry>,
    pub sync_interval: Option<Millis>,
    pub drain_timeout: Millis,
    /// A template that gives the name of a backend.
    pub key_selector: Option<String>,
}

/// Routes of one load balancer, and the backends that they lead to.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// It may contain references.
    pub balancer: PluginName,
    /// `Vhost`, in lower case.
    pub host: Option<String>,
    pub routes: Vec<Route>,
    /// Plugins that supply more routes, with their settings.
    pub route_sources: Vec<Part>,
    pub groups: Vec<GroupSource>,
    pub instances: Vec<String>,
    pub health_checks: Vec<HealthCheck>,
}

/// Protocols are in upper case.
#[derive(Debug, Clone, PartialEq)]
pub struct Route {
    pub listen: u32,
    pub listen_protocol: &'static str,
    pub port: u32,
    pub protocol: &'static str,
    /// It may contain references.
    pub certificate: Option<String>,
    pub health_path: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct HealthCheck {
    pub port: u32,
    pub healthy: u32,
    pub unhealthy: u32,
    pub interval: Millis,
    pub timeout: Millis,
}

/// The claim on a route.
pub fn claim(balancer: &PluginName, port: u32) -> String {
    format!("port {port} of {balancer}")
}

impl Ingress {
    pub fn read(root: &Field<'_>) -> Self {
        let options = root.get("options").with_keys(&[&[
            "SyncInterval",
            "DrainTimeout",
            "SourceKeySelector",
            "MatchByLabels",
            "HardSync",
        ]]);
        if options.get("MatchByLabels").flag() == Some(true) {
            options.get("MatchByLabels").warn(
                "this option has no effect: the service label docker.swarm.lb is not read",
                "publish the Swarm service's port, or add the port to Routes",
            );
        }
        let mut claims = BTreeSet::new();
        Self {
            entries: root
                .get("properties")
                .required()
                .items()
                .into_iter()
                .map(|it| Entry::read(it, &mut claims))
                .collect(),
            sync_interval: options.get("SyncInterval").duration().map(|it| it.max(Millis(100))),
            drain_timeout: options.get("DrainTimeout").duration().unwrap_or(DEFAULT_DRAIN_TIMEOUT),
            key_selector: options.get("SourceKeySelector").text(),
        }
    }
}

impl Entry {
    fn read(field: Field<'_>, claims: &mut BTreeSet<String>) -> Self {
        let field =
            field.with_keys(&[&["L4Plugin", "Vhost", "Routes", "Backends", "HealthChecks", "RouteSources"]]);
        let (balancer, backends) =
            (field.get("L4Plugin").plugin(), field.get("Backends").with_keys(&[&["Groups", "Instances"]]));
        // Earlier releases ignored the field, so a stored spec may have any value.
        let host = field.get("Vhost").value.as_str().map(str::to_lowercase).filter(|it| !it.is_empty());
        if host.as_ref().is_some_and(|it| !is_host_name(it)) {
            field.get("Vhost").warn(
                "this is not a valid host name, so it has no effect",
                "write a name such as www.example.com",
            );
        }
        let host = host.filter(|it| is_host_name(it) && balancer.subtype().is_empty());
        let source = |(name, it): (&str, Field<'_>)| {
            let plugin = PluginName::check(name).map_err(|why| it.wrong(why.to_string(), "")).ok()?;
            Some(Part { plugin, properties: Opaque::from_json(it.value.to_string()) })
        };
        let mut entry = Self {
            balancer,
            host,
            routes: Vec::new(),
            route_sources: field.get("RouteSources").entries().into_iter().filter_map(source).collect(),
            groups: backends.get("Groups").items().iter().filter_map(GroupSource::read).collect(),
            instances: backends.get("Instances").items().iter().filter_map(Field::text).collect(),
            health_checks: field.get("HealthChecks").items().into_iter().map(HealthCheck::read).collect(),
        };
        for field in field.get("Routes").items() {
            let route = Route::read(field.clone());
            let claim = claim(&entry.site_of(&route), route.listen);
            if route.listen != 0 && !claims.insert(claim.clone()) {
                field.wrong(
                    format!("{claim} has two routes"),
                    "remove one, or give their entries different values of Vhost",
                );
            }
            entry.routes.push(route);
        }
        entry
    }

    /// Only HTTP requests have a host name.
    pub fn site_of(&self, route: &Route) -> PluginName {
        let host = self.host.as_ref().filter(|_| route.listen_protocol.starts_with("HTTP"));
        host.map_or_else(|| self.balancer.clone(), |it| site(&self.balancer, it))
    }
}

fn port(field: Field<'_>) -> u32 {
    field.required().number(1, u16::MAX.into()).unwrap_or(0)
}

impl Route {
    fn read(field: Field<'_>) -> Self {
        let keys = &[
            "LoadBalancerPort",
            "LoadBalancerProtocol",
            "Port",
            "Protocol",
            "Certificate",
            "HealthMonitorPath",
        ];
        let field = field.with_keys(&[keys]);
        let protocol = |name| field.get(name).required().choice(PROTOCOLS).unwrap_or_default();
        let route = Self {
            listen: port(field.get("LoadBalancerPort")),
            listen_protocol: protocol("LoadBalancerProtocol"),
            port: port(field.get("Port")),
            protocol: protocol("Protocol"),
            certificate: field.get("Certificate").text(),
            health_path: field.get("HealthMonitorPath").text(),
        };
        if matches!(route.listen_protocol, "HTTPS" | "SSL") && route.certificate.is_none() {
            field.get("LoadBalancerProtocol").wrong(
                format!("{} needs a certificate", route.listen_protocol),
                "add `Certificate`, or use TCP to pass the connection through",
            );
        }
        if route
            .health_path
            .as_ref()
            .is_some_and(|it| !it.starts_with('/') || !it.bytes().all(|it| it.is_ascii_graphic()))
        {
            field.get("HealthMonitorPath").wrong(
                "this is not the path of a URL",
                "start it with `/`, and percent-encode spaces and other characters",
            );
        }
        route
    }
}

impl HealthCheck {
    fn read(field: Field<'_>) -> Self {
        let field = field.with_keys(&[&["BackendPort", "Healthy", "Unhealthy", "Interval", "Timeout"]]);
        let count = |name| field.get(name).number(0, 100).filter(|it| *it > 0).unwrap_or(2);
        let interval = field.get("Interval").duration().unwrap_or(Millis::seconds(10));
        Self {
            port: port(field.get("BackendPort")),
            healthy: count("Healthy"),
            unhealthy: count("Unhealthy"),
            interval,
            timeout: field.get("Timeout").duration().unwrap_or(Millis(interval.0.div_ceil(2))),
        }
    }
}
