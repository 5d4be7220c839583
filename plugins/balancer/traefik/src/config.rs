//! Renders the routes as Traefik's dynamic configuration. It is JSON, which is also YAML.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use kit::route_table::{self, Entry, RouteTable};
use serde_json::{Value, json};

pub(crate) fn service_name(port: u32) -> String {
    format!("infrakit-{port}")
}

/// A backend as Traefik names it.
pub(crate) fn server_of(entry: &Entry, address: IpAddr) -> String {
    let scheme = match (entry.is_http(), entry.has_tls_backends()) {
        (true, true) => "https://",
        (true, false) => "http://",
        (false, _) => "",
    };
    format!("{scheme}{}", entry.target(address))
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
    for (port, entry) in table {
        let (name, is_http) = (service_name(*port), entry.is_http());
        let (Some(entry_point), Ok(certificate)) =
            (entry_points.get(port), route_table::certificate(&entry.route, certificates))
        else {
            continue;
        };
        if entry.backends.is_empty() && !is_http {
            continue;
        }
        // The lowest priority, so that the operator's own routers on the entry point come first.
        let rule = if is_http { "PathPrefix(`/`)" } else { "HostSNI(`*`)" };
        let mut router = json!({"entryPoints": [entry_point], "rule": rule, "priority": 1, "service": name});
        if let Some(file) = certificate {
            router["tls"] = json!({});
            files.push(json!({"certFile": file, "keyFile": file}));
        }
        let section = &mut all[if is_http { "http" } else { "tcp" }];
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
    let server = |it: &IpAddr| match entry.is_http() {
        true => json!({"url": server_of(entry, *it)}),
        false => json!({"address": server_of(entry, *it), "tls": entry.has_tls_backends()}),
    };
    let mut balancer = if entry.is_http() { json!({"serversTransport": "infrakit"}) } else { json!({}) };
    if !entry.backends.is_empty() {
        balancer["servers"] = entry.backends.values().map(server).collect();
    }
    if let Some(path) = entry.route.health_monitor_path.as_ref().filter(|_| entry.is_http()) {
        balancer["healthCheck"] = match entry.check {
            Some(it) => {
                json!({"path": path, "port": it.port, "interval": format!("{}ms", it.interval), "timeout": format!("{}ms", it.timeout)})
            }
            None => json!({"path": path}),
        };
    }
    balancer
}
