//! The verbs of load balancers.

use clap::{Args, Subcommand};
use model::InstanceId;
use serde_json::json;
use spi::{LoadBalancer, Route};

use super::target::{Table, Target};
use super::verb::{Act, Verb};
use crate::report::Failure;

pub(super) const VERBS: &[Verb] = &[Verb::of::<Routes>("routes"), Verb::of::<Backends>("backends")];

/// List and change the routes from load balancer ports to backend ports
#[derive(Args)]
struct Routes {
    #[command(subcommand)]
    verb: RoutesVerb,
}

#[derive(Subcommand)]
enum RoutesVerb {
    /// List the routes
    Ls,
    /// Forward a port of the load balancer to a port of its backends
    Add {
        /// The port of the load balancer
        frontend: u16,
        /// The port of the backends
        backend: u16,
        /// The backend protocol
        #[arg(long, default_value = "HTTP")]
        protocol: String,
        /// The frontend protocol
        #[arg(long = "loadbalancerprotocol", value_name = "PROTOCOL", default_value = "HTTP")]
        frontend_protocol: String,
        /// The provider's name for the TLS certificate that the load balancer presents
        #[arg(long = "cert", value_name = "NAME")]
        certificate: Option<String>,
    },
    /// Remove routes
    Rm {
        /// The ports of the load balancer
        #[arg(required = true)]
        frontends: Vec<u16>,
    },
}

impl Act for Routes {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let balancer = target.client.load_balancer(target.name.subtype());
        match self.verb {
            RoutesVerb::Ls => target.table(routes(&balancer.routes().await?)),
            RoutesVerb::Add { frontend, backend, protocol, frontend_protocol, certificate } => {
                let route = Route {
                    port: backend.into(),
                    protocol: protocol.to_uppercase(),
                    load_balancer_port: frontend.into(),
                    load_balancer_protocol: frontend_protocol.to_uppercase(),
                    certificate,
                    health_monitor_path: None,
                };
                target.done(&balancer.publish(&route).await?, &[json!(route)])
            }
            RoutesVerb::Rm { frontends } => {
                let mut told = Vec::new();
                for port in &frontends {
                    let removed = balancer.unpublish((*port).into()).await;
                    // What was said of the first ones stays said when one is refused.
                    if removed.is_err() && !told.is_empty() {
                        target.done(&told.join("\n"), &[])?;
                    }
                    told.push(removed?);
                }
                target.done(&told.join("\n"), &[])
            }
        }
    }
}

fn routes(all: &[Route]) -> Table {
    let row = |it: &Route| {
        let at = |port: u32, protocol: &str| format!("{port}/{protocol}");
        vec![
            at(it.load_balancer_port, &it.load_balancer_protocol),
            at(it.port, &it.protocol),
            it.certificate.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    };
    let header = vec!["FRONTEND", "BACKEND", "CERT"];
    let (rows, items) = all.iter().map(|it| (row(it), json!(it))).unzip();
    Table { kind: "RouteList", header, rows, items }
}

/// List and change the instances behind the load balancer
#[derive(Args)]
struct Backends {
    #[command(subcommand)]
    verb: BackendsVerb,
}

#[derive(Subcommand)]
enum BackendsVerb {
    /// List the instances
    Ls,
    /// Add instances
    Add {
        /// Instance IDs
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Remove instances from the load balancer without destroying them
    Rm {
        /// Instance IDs
        #[arg(required = true)]
        ids: Vec<String>,
    },
}

impl Act for Backends {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let balancer = target.client.load_balancer(target.name.subtype());
        let of = |ids: &[String]| ids.iter().map(|id| id.as_str().into()).collect::<Vec<InstanceId>>();
        let (told, ids) = match self.verb {
            BackendsVerb::Ls => {
                let found = balancer.backends().await?;
                let rows = found.iter().map(|it| vec![it.to_string()]).collect();
                let items = found.iter().map(|it| json!(it.as_str())).collect();
                return target.table(Table { kind: "BackendList", header: vec!["ID"], rows, items });
            }
            BackendsVerb::Add { ids } => (balancer.register(&of(&ids)).await?, ids),
            BackendsVerb::Rm { ids } => (balancer.deregister(&of(&ids)).await?, ids),
        };
        let items: Vec<_> = ids.into_iter().map(|it| json!(it)).collect();
        target.done(&told, &items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_shown_from_the_front_to_the_back() {
        let route = Route {
            port: 8080,
            protocol: "HTTP".into(),
            load_balancer_port: 443,
            load_balancer_protocol: "HTTPS".into(),
            ..Route::default()
        };
        let table = routes(&[route]);
        assert_eq!(table.rows, [["443/HTTPS", "8080/HTTP", "-"]]);
        assert_eq!(table.items[0]["LoadBalancerPort"], 443);
    }
}
