//! A route for each port that a service publishes on the routing mesh, for the `RouteSources` of an ingress.

use std::collections::HashMap;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::Value;
use spi::{Error, Route, RouteSource};
use types::Opaque;

use crate::address::{Address, Tls, Written};
use crate::docker::Remote;

/// It has the engine for properties that name none.
pub(crate) struct Services(pub(crate) Address);

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Properties {
    host: Option<String>,
    #[serde(rename = "TLS")]
    tls: Option<Tls>,
    certificate_label: Option<String>,
    health_monitor_path_label: Option<String>,
}

#[async_trait]
impl RouteSource for Services {
    async fn routes(&self, properties: &Opaque) -> Result<Vec<Route>, Error> {
        let properties: Properties =
            spi::properties::read_opaque::<Option<_>>("swarm", properties)?.unwrap_or_default();
        let address = match &properties.host {
            Some(_) => Address::read(&Written { host: properties.host.clone(), tls: properties.tls.clone() })
                .map_err(Error::invalid)?,
            None => self.0.clone(),
        };
        let services = Remote::at(&address).map_err(Error::invalid)?.services().await?;
        Ok(services.iter().flat_map(|it| routes_of(it, &properties)).collect())
    }
}

/// Reads `VALUE@PORT,PORT`. A port may have a protocol, as in `HTTPS:443`. Returns the value and the protocol for this port.
fn labelled(label: &str, default_port: Option<u32>, port: u32) -> Option<(&str, Option<String>)> {
    let Some((value, ports)) = label.rsplit_once('@') else {
        return default_port.is_none_or(|it| it == port).then_some((label, None));
    };
    ports.split(',').map(str::trim).find_map(|it| {
        let (protocol, number) = it
            .split_once(':')
            .map_or((None, it), |(protocol, number)| (Some(protocol.to_uppercase()), number));
        (number.parse() == Ok(port)).then_some((value, protocol))
    })
}

fn routes_of(service: &Value, properties: &Properties) -> Vec<Route> {
    let labels: HashMap<String, String> =
        serde_json::from_value(service["Spec"]["Labels"].clone()).unwrap_or_default();
    let route = |published: &Value| {
        let port = u32::try_from(published["PublishedPort"].as_u64()?)
            .ok()
            .filter(|_| published["PublishMode"] != "host")?;
        let label =
            |name: &Option<String>, default_port| labelled(labels.get(name.as_ref()?)?, default_port, port);
        let certificate =
            label(&properties.certificate_label, Some(443)).filter(|_| published["Protocol"] == "tcp");
        let (front, back) = match (published["Protocol"].as_str()?, &certificate) {
            ("udp", _) => ("UDP", "UDP"),
            ("tcp", None) => ("TCP", "TCP"),
            ("tcp", Some((_, protocol))) if protocol.as_deref() == Some("HTTPS") => ("HTTPS", "HTTP"),
            ("tcp", Some(_)) => ("SSL", "TCP"),
            _ => return None,
        };
        Some(Route {
            port,
            protocol: back.to_owned(),
            load_balancer_port: port,
            load_balancer_protocol: front.to_owned(),
            certificate: certificate.map(|(it, _)| it.to_owned()),
            health_monitor_path: label(&properties.health_monitor_path_label, None)
                .map(|(it, _)| it.to_owned()),
        })
    };
    service["Endpoint"]["Ports"].as_array().into_iter().flatten().filter_map(route).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn labels_apply_to_the_ports_that_they_name() {
        let port = |port: u32, mode: &str| json!({"Protocol": "tcp", "PublishedPort": port, "TargetPort": 1, "PublishMode": mode});
        let service = json!({
            "Spec": {"Labels": {"cert": "site.pem@HTTPS:443,444", "health": "/up@80"}},
            "Endpoint": {"Ports": [port(80, "ingress"), port(443, "ingress"), port(444, "ingress"), port(9000, "host")]},
        });
        let properties = Properties {
            certificate_label: Some("cert".into()),
            health_monitor_path_label: Some("health".into()),
            ..Properties::default()
        };
        let shown = |it: Route| {
            format!(
                "{} {} {:?} {:?}",
                it.load_balancer_port, it.load_balancer_protocol, it.certificate, it.health_monitor_path
            )
        };
        assert_eq!(
            Vec::from_iter(routes_of(&service, &properties).into_iter().map(shown)),
            [
                r#"80 TCP None Some("/up")"#,
                r#"443 HTTPS Some("site.pem") None"#,
                r#"444 SSL Some("site.pem") None"#
            ]
        );
    }
}
