//! Renders the routes as HAProxy's configuration. Timeouts and logging come from the `defaults` section that HAProxy has read last.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use kit::route_table::{self, Entry, RouteTable};
use kit::tags::Codec;
use spi::Error;

pub(crate) const SERVER_NAMES: Codec =
    Codec { allows: |it| it.is_ascii_alphanumeric() || ".-".contains(it), escape: '_', max_length: 256 };

pub(crate) struct Settings {
    pub(crate) bind: IpAddr,
    pub(crate) certificates: Option<PathBuf>,
}

pub(crate) fn proxy_name(port: u32) -> String {
    format!("infrakit_{port}")
}

pub(crate) fn server_name(id: &str) -> Result<String, Error> {
    let name = SERVER_NAMES.encode(id).ok().filter(|it| !it.is_empty());
    name.ok_or_else(|| Error::invalid("the ID of a backend is empty, or too long for the name of a server"))
}

/// The same in the file and in `add server`, which ignores `default-server`.
pub(crate) fn server_settings(entry: &Entry) -> String {
    let check = match entry.check {
        Some(it) => format!(
            "check port {} inter {}ms rise {} fall {}",
            it.port, it.interval, it.healthy, it.unhealthy
        ),
        None => "check".to_owned(),
    };
    if entry.has_tls_backends() { format!("{check} ssl verify none") } else { check }
}

pub(crate) fn render(table: &RouteTable, settings: &Settings) -> String {
    let mut lines = Vec::new();
    for (port, entry) in table {
        let mut bind = format!("  bind {}", SocketAddr::new(settings.bind, *port as u16));
        match route_table::certificate(&entry.route, settings.certificates.as_deref()) {
            Ok(None) => {}
            Ok(Some(path)) => bind += &format!(" ssl crt '{}'", path.display()),
            // HAProxy would not start with a certificate that has been deleted. The managers report the missing route.
            Err(_) => continue,
        }
        lines.extend([format!("\nlisten {}", proxy_name(*port)), bind]);
        let fixed: &[&str] = if entry.is_http() {
            &["mode http", "option forwardfor", "option idle-close-on-response"]
        } else {
            &["mode tcp"]
        };
        lines.extend(
            fixed.iter().chain(&["balance roundrobin", "option redispatch 1"]).map(|it| format!("  {it}")),
        );
        lines.extend(entry.route.health_monitor_path.iter().map(|it| format!("  option httpchk GET '{it}'")));
        lines.extend(entry.check.map(|it| format!("  timeout check {}ms", it.timeout)));
        for (name, address) in
            entry.backends.iter().filter_map(|(id, address)| Some((server_name(id).ok()?, address)))
        {
            lines.push(format!("  server {name} {} {}", entry.target(*address), server_settings(entry)));
        }
    }
    lines.join("\n") + "\n"
}
