//! Hetzner's part of a `cluster`.

mod add_ons;
mod catalog;
mod existing;
mod hcloud_context;
mod service_resources;

use blueprint::cloud_controller::{self, ServiceResources};
use blueprint::{
    Blueprint, CLUSTER_TAG, CONTROL_PLANE, Cluster, ExistingMachine, FIREWALL, Features, KUBERNETES_PORT,
    LOAD_BALANCER, Layout, Machines, NodePool, Offer, PluginSettings, SavedLogin, add_fallback_types,
    api_ports, async_trait, group_name, reference, wrong,
};
use cloud::Settings;
use serde_json::{Map, Value, json};
use spi::{Error, Setup};
use types::tags::{self, Tags};

use crate::options::OPTIONS;
use crate::project::Project;
use crate::{labels, ranges, resources};

/// How many servers and load balancers one network can have.
const MAX_ATTACHED: u32 = 100;
/// The firewall that only the control plane has.
const API_FIREWALL: &str = "firewall-api";
const SSH_PORT: u16 = 22;

/// A private network, firewalls, and servers with public addresses in one location.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features {
            location: Some("nbg1"),
            machine_types: &["cpx22", "cpx32"],
            image: Some(catalog::DEFAULT_IMAGE),
            network: true,
            firewall: true,
            load_balancer: true,
            cloud_controller: true,
            ..Features::default()
        }
    }

    fn plugin(&self, _: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        if cluster.provider.options.contains_key("token") {
            let what = "every viewer of the cluster's spec could read a token in this field";
            return Err(wrong("Provider.Options.token", what, "set the variable HCLOUD_TOKEN instead"));
        }
        let others = resources::subtypes().map(|it| format!("hetzner/{it}"));
        Ok(PluginSettings {
            types: std::iter::once("hetzner".to_owned()).chain(others).collect(),
            variables: vec!["HCLOUD_TOKEN".into(), "HCLOUD_ENDPOINT".into()],
            ..PluginSettings::default()
        })
    }

    fn saved_login(&self) -> Option<&'static SavedLogin> {
        hcloud_context::ACTIVE.as_ref().ok()?.as_ref()
    }

    async fn sign_in(&self, _: &Setup) -> Result<(), Error> {
        hcloud_context::ACTIVE.as_ref().map(drop).map_err(Error::clone)
    }

    async fn resolve(&self, _: &str, cluster: &mut Cluster, setup: &Setup) -> Result<(), Error> {
        let is_new = catalog::network_zone(cluster).is_err();
        if is_new {
            cloud_controller::record_at_creation(cluster);
        }
        catalog::resolve(&connect(setup)?, cluster).await
    }

    async fn offers(&self, location: &str, setup: &Setup) -> Result<Vec<Offer>, Error> {
        catalog::offers(&connect(setup)?, location).await
    }

    async fn existing_machines(
        &self,
        operator_key: &str,
        setup: &Setup,
    ) -> Result<Option<Vec<ExistingMachine>>, Error> {
        existing::machines(&connect(setup)?, operator_key).await.map(Some)
    }

    fn service_resources(
        &self,
        name: &str,
        setup: &Setup,
    ) -> Result<Option<Box<dyn ServiceResources>>, Error> {
        Ok(Some(Box::new(service_resources::LoadBalancers {
            project: connect(setup)?,
            cluster: name.to_owned(),
        })))
    }

    fn layout(&self, name: &str, cluster: &Cluster) -> Result<Layout, Error> {
        if cluster.adopted.is_some() {
            let machines =
                cluster.pools().map(|pool| Ok((pool.name.clone(), machines(name, cluster, pool)?)));
            return Ok(Layout { machines: machines.collect::<Result<_, Error>>()?, ..Layout::default() });
        }
        ranges::check_network("Provider.Network", cluster.provider.network().into())?;
        let mut layout = Layout { warnings: Vec::from_iter(check_size(cluster)?), ..Layout::default() };
        let mut add = |resource: &str, subtype: &str, properties: Value| {
            let entry = json!({"plugin": format!("hetzner/{subtype}"), "properties": properties});
            layout.resources.insert(resource.to_owned(), entry);
        };
        let (range, zone) = (cluster.provider.network().to_string(), catalog::network_zone(cluster)?);
        add(
            "network",
            "network",
            json!({"ip_range": range, "subnets": [{"ip_range": range, "network_zone": zone}]}),
        );
        add("placement", "placement-group", json!({"type": "spread"}));
        // A generated key, because a project can hold the operator's key only once, and several clusters may use it.
        add("root-key", "ssh-key", json!({}));
        if cluster.has_load_balancer {
            add(LOAD_BALANCER, "load-balancer", load_balancer(name, cluster)?);
            layout.warnings.extend(check_balancer_sources(cluster)?);
        }
        layout.resources.extend(self.firewalls(name, cluster)?);
        for pool in cluster.pools() {
            layout.machines.insert(pool.name.clone(), machines(name, cluster, pool)?);
        }
        Ok(layout)
    }

    /// Firewalls do not filter the private network, so the machines need no rule for each other.
    fn firewalls(&self, _: &str, cluster: &Cluster) -> Result<Map<String, Value>, Error> {
        let sources: Value = cluster.access.from.iter().map(|it| it.trunc().to_string()).collect();
        Ok(Map::from_iter([
            (FIREWALL.to_owned(), firewall(&cluster.access.public_ports, &json!(["0.0.0.0/0", "::/0"]))),
            (API_FIREWALL.to_owned(), firewall(&[&[SSH_PORT], api_ports(cluster)].concat(), &sources)),
        ]))
    }
}

fn connect(setup: &Setup) -> Result<Project, Error> {
    Project::new(&Settings::new(setup, OPTIONS))
        .map_err(|it| Error::invalid(format!("Provider.Options: {it}")))
}

/// Refuses a cluster that does not fit into a network. Returns a warning if its replacements may not fit.
fn check_size(cluster: &Cluster) -> Result<Option<String>, Error> {
    let total = cluster.pools().map(|it| it.size.max()).sum::<u32>() + u32::from(cluster.has_load_balancer);
    let what = format!(
        "a Hetzner network is limited to {MAX_ATTACHED} servers and load balancers, and this cluster can grow to {total}"
    );
    let Some(spare) = MAX_ATTACHED.checked_sub(total) else {
        return Err(wrong("Workers", what, "lower Size or Max, and use larger types"));
    };
    let is_tight = (spare as usize) < cluster.pools().count();
    Ok(is_tight.then(|| {
        format!("Workers: {what}; leave room for one more server in each pool, or rollouts can stall")
    }))
}

/// Refuses a load balancer unless the file says that the APIs are public. Returns a warning for a cluster that is not hardened.
fn check_balancer_sources(cluster: &Cluster) -> Result<Option<String>, Error> {
    const FIELD: &str = "ControlPlane.LoadBalancer";
    const WHAT: &str = "Hetzner's firewalls do not cover load balancers, so the APIs are reachable from the whole internet, \
                        regardless of Access.From";
    if cluster.access.from.iter().any(|it| it.addr().is_ipv4() && it.prefix_len() == 0) {
        return Ok(None);
    }
    if cluster.is_hardened() {
        return Err(wrong(FIELD, WHAT, "remove the field, or add 0.0.0.0/0 to Access.From to accept that"));
    }
    Ok(Some(format!("{FIELD}: {WHAT}; only their own authentication protects them")))
}

fn firewall(ports: &[u16], sources: &Value) -> Value {
    let rule =
        |port: &u16| json!({"direction": "in", "protocol": "tcp", "port": port, "source_ips": sources});
    json!({"plugin": "hetzner/firewall", "properties": {"rules": Vec::from_iter(ports.iter().map(rule))}})
}

/// With a label selector, the load balancer follows the control plane even while the managers have no quorum.
fn load_balancer(name: &str, cluster: &Cluster) -> Result<Value, Error> {
    let service = |port: &u16| match *port {
        KUBERNETES_PORT => json!({"listen_port": port, "health_path": "/readyz", "health_tls": true}),
        _ => json!({"listen_port": port}),
    };
    let members = [(CLUSTER_TAG.into(), name.into()), (tags::GROUP.into(), group_name(name, CONTROL_PLANE))];
    Ok(json!({
        "load_balancer_type": "lb11",
        "location": cluster.provider.location,
        "network": "@depend('network/ID')@",
        "services": Vec::from_iter(api_ports(cluster).iter().map(service)),
        "label_selector": labels::selector(&Tags::from(members))?,
    }))
}

fn machines(name: &str, cluster: &Cluster, pool: &NodePool) -> Result<Machines, Error> {
    if !pool.gpus.is_null() {
        return Err(wrong(&pool.path("GPUs"), "Hetzner Cloud has no servers with GPUs", "remove the field"));
    }
    let architecture = catalog::architecture(cluster, pool)?;
    if pool.architecture.is_some_and(|it| it != architecture) {
        let what = format!("the Type has the architecture {architecture}");
        return Err(wrong(&pool.path("Architecture"), what, "remove the field, or choose another Type"));
    }
    catalog::check_types(cluster, pool)?;
    let mut properties = json!({ "server_type": pool.machine_type, "image": catalog::image(cluster, pool)?, "location": cluster.provider.location, });
    let mut flavor = json!({"BootService": {"Architecture": architecture}});
    if cluster.adopted.is_some() {
        add_fallback_types(&mut properties, pool);
        // The user's cloud controller finds a server by the name of its Node.
        if cluster.is_kubernetes() {
            properties["name_tag"] = tags::KUBERNETES_NODE.into();
        }
        return Ok(Machines { properties, flavor });
    }
    let id = |resource: &str| reference(name, &format!("{resource}/ID"));
    properties["networks"] = json!([id("network")]);
    properties["require_private_address"] = true.into();
    // The firewalls are part of a server's creation. With a label selector, they would apply some seconds later.
    properties["firewalls"] = json!([id(FIREWALL)]);
    properties["ssh_keys"] = json!([reference(name, "root-key/Properties/name")]);
    add_fallback_types(&mut properties, pool);
    if pool.is_control_plane() {
        properties["firewalls"] = json!([id(FIREWALL), id(API_FIREWALL)]);
        properties["placement_group"] = id("placement").into();
    }
    if cloud_controller::is_enabled(cluster) {
        properties["name_tag"] = tags::KUBERNETES_NODE.into();
        flavor["CloudProvider"] = "hetzner".into();
        if pool.is_control_plane() {
            flavor["AddOns"] = add_ons::of(name, cluster);
        }
    }
    Ok(Machines { properties, flavor })
}
