//! Finds the routes that HAProxy could not load, before they reach its file.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::net::TcpListener;
use std::time::Duration;

use kit::process::{RunError, Runner};
use kit::route_table::{self, Entry, RouteTable, Site};
use spi::Error;
use tokio::process::Command;

use crate::config::{self, Settings};
use crate::request::{Request, RouteChange};

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The second is not on the `PATH` of ordinary users.
const PROGRAMS: [&str; 2] = ["haproxy", "/usr/sbin/haproxy"];

/// Runs `haproxy -c` on the routes. It passes if that program is not installed here, and leaves out routes whose certificate only
/// HAProxy's own user may read. The reload then decides.
pub(crate) async fn loads(routes: &RouteTable, settings: &Settings) -> Result<(), Error> {
    let is_readable = |it: &Entry| {
        let certificate = route_table::certificate(&it.route, settings.certificates.as_deref());
        certificate.is_ok_and(|it| it.is_none_or(|path| std::fs::File::open(path).is_ok()))
    };
    let mut routes = routes.clone();
    routes.retain(|_, it| is_readable(it));
    if routes.is_empty() {
        return Ok(());
    }
    let Ok(mut file) = tempfile::NamedTempFile::new() else { return Ok(()) };
    file.write_all(config::render(&routes, settings).as_bytes()).map_err(Error::internal)?;
    for program in PROGRAMS {
        match Runner::new(CHECK_TIMEOUT).run(Command::new(program).arg("-c").arg("-f").arg(file.path())).await
        {
            Err(RunError::NotStarted(_)) => {}
            Err(error) => return Err(Error::internal(format!("`{program} -c` {error}"))),
            Ok(output) if output.status.success() => break,
            Ok(output) => {
                let alert =
                    output.stderr.lines().find(|it| it.starts_with("[ALERT]")).unwrap_or(&output.stderr);
                let cause = alert.rsplit_once("] : ").map_or(alert, |it| it.1);
                return Err(Error::invalid(format!("HAProxy cannot load the route: {}", cause.trim())));
            }
        }
    }
    Ok(())
}

/// Refuses a port on which something listens. The plugin may lack the right to use a low port, so other errors say nothing.
pub(crate) fn is_free(settings: &Settings, port: u32) -> Result<(), Error> {
    match TcpListener::bind((settings.bind, port as u16)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(Error::invalid(format!(
            "port {port} is in use; stop what listens there, or use another LoadBalancerPort"
        ))),
        _ => Ok(()),
    }
}

/// The sites of a port have one listener, so they need the same protocol. They may change it together.
pub(crate) fn can_share_port(
    request: &Request<RouteChange>,
    table: &RouteTable,
    changing: &BTreeMap<Site, RouteChange>,
) -> Result<(), Error> {
    let Some((route, _)) = &request.change else { return Ok(()) };
    let differs = |other: &spi::Route| other.load_balancer_protocol != route.load_balancer_protocol;
    let stays_different = |(site, entry): &(&Site, &Entry)| {
        differs(&entry.route)
            && changing.get(*site).is_none_or(|it| it.as_ref().is_some_and(|it| differs(&it.0)))
    };
    route_table::on_port(table, request.site.port).find(stays_different).map_or(Ok(()), |(_, other)| {
        Err(Error::invalid(format!(
            "another route on the port has the LoadBalancerProtocol {}; use the same protocol, or another LoadBalancerPort",
            other.route.load_balancer_protocol
        )))
    })
}
