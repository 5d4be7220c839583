//! Renders the routes as Traefik's dynamic configuration. It is JSON, which is also YAML.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use kit::route_table::{self, Entry, RouteTable, Site};
use serde_json::{Value, json};

/// The path that Traefik checks on the backends of a route.
pub(crate) fn health_path(entry: &Entry) -> Option<&String> {
    entry.route.health_monitor_path.as_ref().filter(|_| entry.is_http())
}

pub(crate) fn service_name(Site { port, host }: &Site) -> String {
    if host.is_empty() {
        format!("infrakit-{port}")
    } else {
        format!("infrakit-{port}-{}", host.replace('.', "_"))
    }
}

/// A backend as Traefik names it.
pub(crate) fn server_of(entry: &Entry, target: SocketAddr) -> String {
    let scheme = match (entry.is_http(), entry.has_tls_backends()) {
        (true, true) => "https://",
        (true, false) => "http://",
        (false, _) => "",
    };
    format!("{scheme}{target}")
}

/// `entry_points` has Traefik's name for each port.
pub(crate) fn render(
    table: &RouteTable,
    entry_points: &BTreeMap<u32, String>,
    certificates: Option<&Path>,
) -> String {
    // Traefik ignores an empty configuration, and would keep the last route.
    let mut all = json!({"http": {"serversTransports": {"infrakit": {"insecureSkipVerify": true}}}});
    let mut files = Vec::new();
    for (site, entry) in table {
        let (name, is_http) = (service_name(site), entry.is_http());
        let (Some(entry_point), Ok(certificate)) =
            (entry_points.get(&site.port), entry.certificate(certificates))
        else {
            continue;
        };
        if entry.is_pending || entry.backends.is_empty() && !is_http {
            continue;
        }
        // The lowest priorities, so that the operator's own routers on the entry point come first.
        let is_named = !site.host.is_empty()
            && route_table::on_port(table, site.port).filter(|it| !it.1.is_pending).nth(1).is_some();
        let (rule, priority) = match is_http {
            true if is_named => (format!("Host(`{}`)", site.host), 2),
            true => ("PathPrefix(`/`)".to_owned(), 1),
            false => ("HostSNI(`*`)".to_owned(), 1),
        };
        let mut router =
            json!({"entryPoints": [entry_point], "rule": rule, "priority": priority, "service": name});
        if let Some(file) = certificate {
            router["tls"] = json!({});
            files.push(json!({"certFile": file, "keyFile": file}));
        }
        let section = &mut all[if is_http { "http" } else { "tcp" }];
        if !is_http && entry.has_tls_backends() {
            section["serversTransports"]["infrakit"] = json!({"tls": {"insecureSkipVerify": true}});
        }
        section["routers"][&name] = router;
        section["services"][&name] = json!({"loadBalancer": balancer(entry)});
    }
    if let Some(first) = files.first() {
        all["tls"] = json!({"certificates": files, "stores": {"default": {"defaultCertificate": first}}});
    }
    // Traefik renders the file as a template. In indented JSON, two braces never meet outside a string.
    format!("{all:#}")
}

fn balancer(entry: &Entry) -> Value {
    let server = |(_, it): (&String, SocketAddr)| match entry.is_http() {
        true => json!({"url": server_of(entry, it)}),
        false => json!({"address": server_of(entry, it), "tls": entry.has_tls_backends()}),
    };
    let has_transport = entry.is_http() || entry.has_tls_backends();
    let mut balancer = if has_transport { json!({"serversTransport": "infrakit"}) } else { json!({}) };
    let servers: Vec<Value> =
        entry.targets().filter(|it| !entry.unchecked.contains(it.0)).map(server).collect();
    if !servers.is_empty() {
        balancer["servers"] = servers.into();
    }
    if let Some(path) = health_path(entry) {
        balancer["healthCheck"] = match entry.check {
            Some(it) => {
                json!({"path": path, "interval": format!("{}ms", it.interval), "timeout": format!("{}ms", it.timeout)})
            }
            None => json!({"path": path}),
        };
        // Without a port, each backend is checked on its own.
        if let Some(check) = entry.check.filter(|it| it.port != entry.route.port) {
            balancer["healthCheck"]["port"] = check.port.into();
        }
    }
    balancer
}
