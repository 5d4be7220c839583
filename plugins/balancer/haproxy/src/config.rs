//! Renders the routes as HAProxy's configuration. Timeouts and logging come from the `defaults` section that HAProxy has read last.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use kit::route_table::{Entry, RouteTable, Site};
use kit::tags::Codec;
use spi::Error;

pub(crate) const SERVER_NAMES: Codec =
    Codec { allows: |it| it.is_ascii_alphanumeric() || ".-".contains(it), escape: '_', max_length: 256 };

#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) bind: IpAddr,
    pub(crate) certificates: Option<PathBuf>,
}

pub(crate) fn proxy_name(Site { port, host }: &Site) -> String {
    if host.is_empty() { format!("infrakit_{port}") } else { format!("infrakit_{port}_{host}") }
}

pub(crate) fn server_name(id: &str) -> Result<String, Error> {
    let name = SERVER_NAMES.encode(id).ok().filter(|it| !it.is_empty());
    name.ok_or_else(|| Error::invalid("the ID of a backend is empty, or too long for an HAProxy server name"))
}

/// The same in the file and in `add server`, which ignores `default-server`.
pub(crate) fn server_settings(entry: &Entry, id: &str, target: SocketAddr) -> String {
    let port = entry.check_port(target);
    let mut settings = format!("weight {} check port {port}", u8::from(!entry.unchecked.contains(id)));
    if let Some(it) = entry.check {
        settings += &format!(" inter {}ms rise {} fall {}", it.interval, it.healthy, it.unhealthy);
    }
    if entry.has_tls_backends() {
        settings += " ssl verify none";
    }
    // With `port`, a check uses TLS only on request.
    if entry.has_tls_backends() && port == u32::from(target.port()) {
        settings += " check-ssl";
    }
    settings
}

pub(crate) fn render(table: &RouteTable, settings: &Settings) -> String {
    // HAProxy would not start with a certificate that has been deleted. The managers report the missing route.
    let certificate = |it: &Entry| it.certificate(settings.certificates.as_deref()).ok();
    let sites =
        Vec::from_iter(table.iter().filter_map(|(site, entry)| Some((site, entry, certificate(entry)?))));
    let mut lines = Vec::new();
    for on_port in sites.chunk_by(|a, b| a.0.port == b.0.port) {
        let (first, entry, _) = &on_port[0];
        let section = if first.host.is_empty() { "listen" } else { "frontend" };
        lines.push(format!("\n{section} infrakit_{}", first.port));
        let files: String =
            on_port.iter().filter_map(|it| Some(format!(" crt '{}'", it.2.as_ref()?.display()))).collect();
        let tls = if files.is_empty() { "" } else { " ssl" };
        lines.push(format!("  bind {}{tls}{files}", SocketAddr::new(settings.bind, first.port as u16)));
        lines.extend(front_settings(entry));
        let named = || on_port.iter().filter(|it| !it.0.host.is_empty());
        let is_shared = on_port.iter().filter(|it| !it.1.is_pending).count() > 1;
        for (site, ..) in named().filter(|it| !it.1.is_pending) {
            let condition = format!(" if {{ req.hdr(host),field(1,:) -i -m str {0} {0}. }}", site.host);
            lines.push(format!(
                "  use_backend {}{}",
                proxy_name(site),
                if is_shared { &condition } else { "" }
            ));
        }
        if first.host.is_empty() {
            lines.extend(back_settings(entry));
        }
        for (site, entry, _) in named() {
            lines.extend([format!("\nbackend {}", proxy_name(site)), "  mode http".to_owned()]);
            lines.extend(back_settings(entry));
        }
    }
    lines.join("\n") + "\n"
}

fn front_settings(entry: &Entry) -> Vec<String> {
    if !entry.is_http() {
        return vec!["  mode tcp".to_owned()];
    }
    let scheme = format!(
        "http-request set-header X-Forwarded-Proto {}",
        entry.route.load_balancer_protocol.to_lowercase()
    );
    ["mode http", "option forwardfor", "option idle-close-on-response", &scheme]
        .map(|it| format!("  {it}"))
        .into()
}

fn back_settings(entry: &Entry) -> Vec<String> {
    let mut lines = vec!["  balance roundrobin".to_owned(), "  option redispatch 1".to_owned()];
    // Without a check of its own, the route would get that of the `defaults` section.
    lines.push(match &entry.route.health_monitor_path {
        Some(path) => format!("  option httpchk GET '{path}'"),
        None => "  option tcp-check".to_owned(),
    });
    lines.extend(entry.check.map(|it| format!("  timeout check {}ms", it.timeout)));
    for (id, target) in entry.targets() {
        let Ok(name) = server_name(id) else { continue };
        lines.push(format!("  server {name} {target} {}", server_settings(entry, id, target)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_without_a_health_path_overrides_the_http_check_of_the_defaults() {
        let settings = back_settings(&Entry::default()).join("\n");
        assert!(settings.contains("option tcp-check") && !settings.contains("httpchk"), "{settings}");
    }
}
