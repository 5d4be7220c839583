//! The services of a load balancer, for both its resource and ingresses.

use cloud::json::items;
use serde_json::{Value, json};
use spi::HealthCheck;

pub(crate) struct Service<'a> {
    pub(crate) protocol: &'static str,
    pub(crate) listen_port: u32,
    pub(crate) destination_port: u32,
    pub(crate) certificate: Option<u64>,
    pub(crate) health_path: Option<&'a str>,
    pub(crate) health_tls: bool,
}

impl Service<'_> {
    /// The values of the check are moved into the ranges that Hetzner accepts.
    pub(crate) fn request(&self, check: Option<&HealthCheck>) -> Value {
        let interval = check.map_or(10, |it| it.interval.as_secs()).clamp(3, 60);
        let mut request = json!({
            "protocol": self.protocol,
            "listen_port": self.listen_port,
            "destination_port": self.destination_port,
            "proxyprotocol": false,
            "health_check": {
                "protocol": if self.health_path.is_some() { "http" } else { "tcp" },
                "port": check.map_or(self.destination_port, |it| it.port),
                "interval": interval,
                "timeout": check.map_or(5, |it| it.timeout.as_secs()).clamp(1, interval),
                "retries": check.map_or(2, |it| it.unhealthy).clamp(1, 5),
            },
        });
        if let Some(path) = self.health_path {
            request["health_check"]["http"] = json!({"domain": null, "path": path, "tls": self.health_tls});
        }
        if self.protocol != "tcp" {
            request["http"] = json!({"certificates": self.certificate.as_slice()});
        }
        request
    }
}

/// The service that listens on a port.
pub(crate) fn at<'a>(balancer: &'a Value, port: &Value) -> Option<&'a Value> {
    items(&balancer["services"]).iter().find(|it| it["listen_port"] == *port)
}

/// The command that gives a load balancer this service. None if it has the service already.
pub(crate) fn command_for(balancer: &Value, service: &Value) -> Option<&'static str> {
    match at(balancer, &service["listen_port"]) {
        Some(actual) if includes(actual, service) => None,
        Some(_) => Some("update_service"),
        None => Some("add_service"),
    }
}

/// The API fills in the fields that are absent or null.
fn includes(actual: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(key, value)| includes(&actual[key], value)),
        other => other.is_null() || actual == other,
    }
}
