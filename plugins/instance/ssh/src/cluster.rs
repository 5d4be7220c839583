//! The plugin's part of the kind `cluster`. It creates no resource, so it mostly checks that the hosts suffice.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use blueprint::{
    Blueprint, CLUSTER_TAG, Cluster, Features, Layout, Machines, NodePool, PluginSettings, SshLogin,
    async_trait, wrong,
};
use serde_json::{Value, json};
use spi::{Error, Setup};
use types::problem::excerpt;
use types::{Description, Opaque};

use crate::declaration::{self, DeclaredHost, Login};
use crate::fleet::{Fleet, problems};
use crate::host::Host;
use crate::session::Connector;

const HOSTS: &str = "Provider.Hosts";
const KEY_FILE: &str = "Provider.Files.key-file";
/// The resolved value that marks the hosts as checked, so that a later `apply` needs no login on all of them.
const CHECKED: &str = "ssh.hosts-checked";

/// A cluster on the hosts of `Provider.Hosts`.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features { hosts: true, ..Features::default() }
    }

    /// The hosts are not counted here, because a cluster must be deletable after a dead host was removed from its file.
    fn plugin(&self, _name: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        let provider = &cluster.provider;
        declared(cluster)?;
        if !provider.files.contains_key("key-file") {
            let remedy = "write `Files: {key-file: PATH}`, with a private key that every host accepts";
            return Err(wrong(KEY_FILE, "the control plane needs a key to log in to the hosts", remedy));
        }
        if provider.options.contains_key("hosts") || provider.files.contains_key("hosts") {
            let remedy = "remove `hosts` from Provider.Options and Provider.Files";
            return Err(wrong(HOSTS, "a cluster has no separate hosts file", remedy));
        }
        let abandon_after = |value: &str| BTreeMap::from([("abandon-after".to_owned(), value.to_owned())]);
        Ok(PluginSettings {
            types: vec!["ssh".to_owned()],
            // After `cluster delete`, no manager is left to reset an abandoned host when it returns.
            options: abandon_after("never"),
            manager_options: abandon_after(provider.options.get("abandon-after").map_or("", String::as_str)),
            files: BTreeMap::from([("hosts".to_owned(), hosts_file(cluster))]),
            variables: Vec::new(),
        })
    }

    async fn resolve(&self, name: &str, cluster: &mut Cluster, setup: &Setup) -> Result<(), Error> {
        if cluster.resolved.contains_key(CHECKED) || cluster.adopted.is_some() {
            return Ok(());
        }
        let hosts = checked(cluster)?;
        let connector = Connector::as_manager(setup.options.get("key-file"));
        let connector = Arc::new(connector.map_err(|it| Error::invalid(format!("Provider.Files.{it}")))?);
        let mut fleet =
            Fleet::new(hosts.iter().map(|it| Host::new(it.clone(), Arc::clone(&connector))).collect());
        fleet.survey(Instant::now()).await;
        // An interrupted creation has claimed hosts already.
        let is_available = |host: &&Host| {
            let owner = host.report.record.claim.as_ref().and_then(|it| it.tags.get(CLUSTER_TAG));
            host.is_free() || owner.is_some_and(|it| it == name)
        };
        for (pool, demand) in demands(cluster, &hosts) {
            let (free, taken): (Vec<_>, Vec<_>) =
                fleet.hosts.iter().filter(|it| it.declared.pool == pool).partition(is_available);
            if free.len() < demand.min {
                let names = Vec::from_iter(taken.iter().map(|it| it.declared.name.as_str())).join(", ");
                let what = format!(
                    "too few hosts are free {} (claimed or unusable: {names})",
                    demand.describe(free.len())
                );
                return Err(wrong(
                    HOSTS,
                    what,
                    format!("release or repair those hosts, or add hosts{}", problems(taken.into_iter())),
                ));
            }
        }
        cluster.resolved.insert(CHECKED.to_owned(), "true".to_owned());
        Ok(())
    }

    fn layout(&self, _name: &str, cluster: &Cluster) -> Result<Layout, Error> {
        let (hosts, mut layout) = (checked(cluster)?, Layout::default());
        for pool in cluster.pools() {
            let mut properties = json!({"Pool": host_pool(pool, &hosts)});
            if pool.max_age.is_some() {
                properties["Patch"] = json!(true);
            }
            layout.machines.insert(pool.name.clone(), Machines { properties, flavor: Value::Null });
        }
        for demand in demands(cluster, &hosts).values() {
            let pools = demand.pools.join(" and ");
            if demand.declared < demand.max {
                layout.warnings.push(format!(
                    "the declared hosts limit {pools} to {} of {} machines; add hosts to reach the maximum size",
                    demand.declared, demand.max
                ));
            } else if demand.declared == demand.min && demand.min > 0 {
                layout
                    .warnings
                    .push(format!("there is no spare host for {pools}, so a dead host cannot be replaced"));
            }
        }
        Ok(layout)
    }

    fn login(&self, cluster: &Cluster, instance: &Description) -> Option<SshLogin> {
        let (name, _) = instance.id.as_str().split_once('@')?;
        let host = declared(cluster).ok()?.into_iter().find(|it| it.name == name)?;
        Some(SshLogin { jump: host.jump.as_ref().map(ssh_login).map(Box::new), ..ssh_login(&host.login()) })
    }
}

fn ssh_login(login: &Login) -> SshLogin {
    SshLogin {
        address: login.address.clone(),
        port: login.port(),
        user: login.user().to_owned(),
        host_key: Some(login.host_key().map(|it| it.to_string()).unwrap_or_default()),
        jump: None,
    }
}

/// JSON, with one host on each line.
fn hosts_file(cluster: &Cluster) -> String {
    format!("[{}]\n", Vec::from_iter(cluster.provider.hosts.iter().map(Value::to_string)).join(",\n "))
}

fn declared(cluster: &Cluster) -> Result<Vec<DeclaredHost>, Error> {
    declaration::parse(HOSTS, &Opaque::from_json(hosts_file(cluster)))
}

/// The hosts, after every check that needs no login.
fn checked(cluster: &Cluster) -> Result<Vec<DeclaredHost>, Error> {
    let (hosts, mut addresses) = (declared(cluster)?, BTreeSet::new());
    for (at, host) in hosts.iter().enumerate() {
        let path = format!("{HOSTS}[{at}]");
        for (field, login) in [("host_key", Some(host.login())), ("jump.host_key", host.jump.clone())] {
            if let Some(Err(error)) = login.map(|it| it.host_key()) {
                return Err(Error::invalid(format!("{path}: {field} {error}")));
            }
        }
        let address = node_address(cluster, host, &path)?;
        if !addresses.insert(address) {
            let remedy = "declare each host once, and give hosts behind one address a private_address";
            return Err(wrong(&path, format!("another host also has the address {address}"), remedy));
        }
        if !host.pool.is_empty() && cluster.pools().all(|it| it.name != host.pool) {
            let what = format!("the cluster has no pool `{}`", excerpt(&host.pool));
            return Err(wrong(&path, what, "write `control-plane` or a name in Workers, or remove `pool`"));
        }
    }
    let patches = cluster.pools().map(|it| (it.path("Properties"), &it.properties));
    let mut patches = patches.chain([("Provider.Properties".to_owned(), &cluster.provider.properties)]);
    if let Some((path, _)) = patches.find(|(_, it)| it.get("Pool").is_some()) {
        return Err(wrong(
            &path,
            "InfraKit sets Pool for a cluster's machines",
            "remove Pool, and give the hosts a `pool`",
        ));
    }
    if let Some((pool, demand)) = demands(cluster, &hosts).into_iter().find(|(_, it)| it.declared < it.min) {
        let which =
            if pool.is_empty() { "without a `pool`".to_owned() } else { format!("with `pool: {pool}`") };
        let what = format!("too few hosts are declared {}", demand.describe(demand.declared));
        return Err(wrong(HOSTS, what, format!("add hosts {which}, or reduce the sizes")));
    }
    Ok(hosts)
}

/// The address at which the other nodes reach a host.
fn node_address(cluster: &Cluster, host: &DeclaredHost, path: &str) -> Result<Ipv4Addr, Error> {
    // The managers also connect to the SSH addresses, and the cluster's own routes would hide those.
    let all =
        host.private_address.iter().chain([&host.address]).chain(host.jump.iter().map(|it| &it.address));
    for address in all.filter_map(|it| it.parse::<Ipv4Addr>().ok()).filter(|_| cluster.adopted.is_none()) {
        if let Some((field, range)) =
            cluster.orchestrator.ranges().into_iter().find(|(_, it)| it.contains(&address))
        {
            let what = format!("{address} is inside {field}, {range}");
            return Err(wrong(path, what, format!("set {field} to a range that your network does not use")));
        }
    }
    let written = host.private_address.as_ref().unwrap_or(&host.address);
    written.parse::<Ipv4Addr>().ok().filter(|it| !it.is_loopback()).ok_or_else(|| {
        let remedy = "set private_address to the IPv4 address at which the other hosts reach this one";
        wrong(path, format!("a node cannot have the address `{written}`"), remedy)
    })
}

/// A pool takes the hosts that name it. If there are none, it shares the hosts without a pool.
fn host_pool<'a>(pool: &'a NodePool, hosts: &[DeclaredHost]) -> &'a str {
    if hosts.iter().any(|it| it.pool == pool.name) { &pool.name } else { "" }
}

/// How many hosts the pools that share them need.
#[derive(Default)]
struct HostDemand<'a> {
    pools: Vec<&'a str>,
    min: usize,
    max: usize,
    declared: usize,
}

impl HostDemand<'_> {
    fn describe(&self, available: usize) -> String {
        format!("for {}: {available} instead of {}", self.pools.join(" and "), self.min)
    }
}

/// By the hosts' `pool`.
fn demands<'a>(cluster: &'a Cluster, hosts: &[DeclaredHost]) -> BTreeMap<&'a str, HostDemand<'a>> {
    let mut all = BTreeMap::<_, HostDemand<'_>>::new();
    for pool in cluster.pools() {
        let name = host_pool(pool, hosts);
        let demand = all.entry(name).or_default();
        demand.pools.push(&pool.name);
        demand.min += pool.size.min() as usize;
        demand.max += pool.size.max() as usize;
        demand.declared = hosts.iter().filter(|it| it.pool == name).count();
    }
    all
}
