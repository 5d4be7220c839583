//! A provider's part of the kind `cluster`: its network, its firewall and the properties of its machines.
//!
//! The command line calls a [`Blueprint`] directly. The managers know no provider, and reach the part that they need through
//! [`spi::blueprint`]. Like `kit`, this crate is internal.

#![warn(missing_docs)]

pub mod cloud_controller;
mod offers;
mod service_resources;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde_json::{Map, Value, json};
use spi::{Error, Location, Setup};
use types::{Description, Template};

pub use async_trait::async_trait;
pub use offers::{Offer, Price, TypeChoice};
pub use spi::blueprint::{Features, Layout, Machines, PluginSettings};
pub use types::cluster::{
    CLUSTER_TAG, CONTROL_PLANE, Cluster, ImageSource, NodePool, Orchestrator, group_name,
};

/// The name of the resource that balances the APIs. Its description must have `Addresses`.
pub const LOAD_BALANCER: &str = "api";
/// The names of the resources that contain `Access.From` begin with this. They must change in place, and refer only to IDs.
pub const FIREWALL: &str = "firewall";
/// The port of the managers.
pub const MANAGER_PORT: u16 = 7701;
/// The port of Kubernetes' API servers.
pub const KUBERNETES_PORT: u16 = 6443;

/// The ports of the control plane that `Access.From` may reach, besides SSH.
pub fn api_ports(cluster: &Cluster) -> &'static [u16] {
    if cluster.is_kubernetes() { &[KUBERNETES_PORT, MANAGER_PORT] } else { &[MANAGER_PORT] }
}

/// How a group or an ingress refers to a resource of [`Layout::resources`]. `path` is such as `network/ID`.
pub fn reference(cluster: &str, path: &str) -> String {
    format!("@depend('{cluster}/{path}')@")
}

/// The error for a field of the file. `path` is such as `Provider.Location`.
pub fn wrong(path: &str, what: impl std::fmt::Display, remedy: impl std::fmt::Display) -> Error {
    Error::invalid(format!("{path}: {what}; {remedy}"))
}

/// What a provider contributes to a cluster. `name` is the cluster's name.
#[async_trait]
pub trait Blueprint: Send + Sync {
    /// The fields that it supports. The others are refused before any other method is called.
    fn features(&self) -> Features;

    /// How its plugin is started. This depends only on the file, because a dead cluster must be deletable.
    fn plugin(&self, name: &str, cluster: &Cluster) -> Result<PluginSettings, Error>;

    /// The login that the provider's own command line has saved, if the environment has no credentials. It is the same for the whole
    /// life of the process.
    fn saved_login(&self) -> Option<&'static SavedLogin> {
        None
    }

    /// Runs before the plugin starts on this machine, and may prompt the user. It fails if the selected credentials are unusable.
    async fn sign_in(&self, _setup: &Setup) -> Result<(), Error> {
        Ok(())
    }

    /// What the provider calls the account of the credentials, if its API tells that. The text is shown in plans.
    async fn account(&self, _setup: &Setup) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Checks the location, types and images with the provider, and adds what [`Blueprint::layout`] needs to `cluster.resolved`.
    ///
    /// It creates nothing, and changes no entry that exists. If no entry is missing, it must not call the provider, so that a resize
    /// needs no credentials. Keys begin with the plugin's name. `setup` has the options of the plugin on this machine, which may
    /// be a manager's.
    async fn resolve(&self, _name: &str, _cluster: &mut Cluster, _setup: &Setup) -> Result<(), Error> {
        Ok(())
    }

    /// The machine types in a location, or nothing if the provider lists neither their stock nor their prices.
    async fn offers(&self, _location: &str, _setup: &Setup) -> Result<Vec<Offer>, Error> {
        Ok(Vec::new())
    }

    /// The machines of the account, from which `cluster init --from-cluster` writes a file. `None` if it cannot adopt any.
    /// `operator_key` is the base64 part of the operator's public SSH key.
    async fn existing_machines(
        &self,
        _operator_key: &str,
        _setup: &Setup,
    ) -> Result<Option<Vec<ExistingMachine>>, Error> {
        Ok(None)
    }

    /// Which of [`Blueprint::offers`] a pool asks for.
    fn choice(&self, cluster: &Cluster, pool: &NodePool) -> Option<TypeChoice> {
        pool.machine_type.as_ref()?;
        let types = pool.types().map(str::to_owned).collect();
        Some(TypeChoice { field: pool.path("Type"), types, location: cluster.provider.location.clone()? })
    }

    /// Builds what the machines need on this host, such as an image. It runs before a creation and before an `apply`.
    async fn prepare(&self, _name: &str, _cluster: &Cluster, _setup: &Setup) -> Result<(), Error> {
        Ok(())
    }

    /// A pure function. For the same input, every later release must return the same machines, or an `apply` would replace them.
    fn layout(&self, name: &str, cluster: &Cluster) -> Result<Layout, Error>;

    /// The part of [`Layout::resources`] that has the [`FIREWALL`]s. It needs nothing from [`Blueprint::resolve`], so an operator regains
    /// access even if the provider has withdrawn the file's types or images.
    fn firewalls(&self, _name: &str, _cluster: &Cluster) -> Result<Map<String, Value>, Error> {
        Ok(Map::new())
    }

    /// Access to what the cloud controller has created. `setup` has the options of the plugin on this machine.
    fn service_resources(
        &self,
        _name: &str,
        _setup: &Setup,
    ) -> Result<Option<Box<dyn service_resources::ServiceResources>>, Error> {
        Ok(None)
    }

    /// How the operator reaches a machine by SSH. `None` stands for the user that the boot service creates, at the
    /// [`public_address`] of a control-plane machine, and through such a machine for workers.
    fn login(&self, _cluster: &Cluster, _instance: &Description) -> Option<SshLogin> {
        None
    }
}

/// A machine that the user has created, as a cluster's file needs it to create a similar one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExistingMachine {
    /// Its ID as an instance of the provider's plugin.
    pub id: String,
    /// The private ones first.
    pub addresses: Vec<String>,
    /// The ID of its private network.
    pub network: String,
    /// For `Provider.Location`.
    pub location: String,
    /// For a pool's `Type`.
    pub machine_type: String,
    /// For a pool's `Image`, if the provider still has the image.
    pub image: Option<String>,
    /// For a pool's `Properties`.
    pub properties: Value,
    /// An entry of the list `Subnets` in those properties, which the machines of one pool need not share.
    pub subnet: Option<String>,
    /// The variables that a manager on this machine needs in `Provider.Environment`, because the machine has no role.
    pub variables: &'static [&'static str],
}

/// Credentials from the configuration of a provider's command line.
pub struct SavedLogin {
    /// Where they are, for messages.
    pub origin: String,
    /// Values for those of the plugin's environment variables that are not set.
    pub variables: BTreeMap<&'static str, String>,
}

/// Adds the later entries of a pool's `Type` to its instance properties. No other property may depend on those entries, so that
/// changing them replaces no machine.
pub fn add_fallback_types(properties: &mut Value, pool: &NodePool) {
    if !pool.fallback_types.is_empty() {
        properties[Template::FALLBACK_TYPES] = json!(pool.fallback_types);
    }
}

/// An account on an SSH server. Any user but root needs `sudo` without a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshLogin {
    /// An IP address or a DNS name.
    pub address: String,
    /// The TCP port.
    pub port: u16,
    /// The user's name.
    pub user: String,
    /// The server's public key, if it is known beforehand.
    pub host_key: Option<String>,
    /// The jump host.
    pub jump: Option<Box<SshLogin>>,
}

/// The address at which an operator most likely reaches an instance: a public IPv4 address, or else the first.
pub fn public_address(instance: &Description) -> Option<String> {
    let addresses = Location::of(instance).addresses;
    addresses.into_iter().min_by_key(|it| !it.parse::<Ipv4Addr>().is_ok_and(|it| !it.is_private()))
}
