//! One cluster, as a call sees it: its secrets, its groups, and connections to it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kit::memo::Memo;
use parking_lot::Mutex;
use spi::{Class, Context, Error};

use crate::add_ons::memory::AddOnMemory;
use crate::api::{ApiServer, ApiServers};
use crate::connect::{CLIENT_LIFETIME, client_config};
use crate::declared::Declared;
use crate::encryption::Rewrites;
use crate::etcd::Etcd;
use crate::inventory::Inventory;
use crate::keys::{Credential, KeyKind, of_generation};
use crate::machine::{Machine, short_hash};
use crate::membership::Membership;
use crate::properties::{Network, Properties, Role};
use crate::record::{self, Record, Turn};
use crate::roster::Roster;
use crate::stale_nodes::RecentMembers;
use crate::topology::{Topology, scope_name};
use crate::volumes::Pods;
use crate::watch::{Mirrors, Tables};

/// The health checks of a large group share one probe of the API servers for this long.
const READY_LIFETIME: Duration = Duration::from_secs(1);

type LabelsByNode = BTreeMap<String, BTreeMap<&'static str, String>>;

/// What the calls of the plugin share. All of it can be lost at any time.
pub(crate) struct Shared {
    /// By a hash of the cluster's keys.
    clients: Memo<Arc<Clients>>,
    /// Held while etcd's membership is checked and changed.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Since when each etcd member has looked abandoned, by cluster.
    pub(crate) suspects: Mutex<BTreeMap<String, BTreeMap<u64, Instant>>>,
    /// The clusters whose Nodes were tidied recently.
    pub(crate) tidied: Memo<()>,
    /// The version of the addresses that were published recently, by cluster.
    pub(crate) published: Memo<String>,
    pub(crate) absent_urls: Memo<Option<http::StatusCode>>,
    /// By cluster.
    pub(crate) missing_labels: Mutex<BTreeMap<String, LabelsByNode>>,
    /// What was declared for the Nodes that do not record it yet, by cluster and Node.
    pub(crate) unrecorded: Mutex<BTreeMap<String, BTreeMap<String, Declared>>>,
    pub(crate) inventories: Mirrors<Inventory>,
    pub(crate) pods: Mirrors<Pods>,
    pub(crate) recent_members: RecentMembers,
    pub(crate) add_ons: AddOnMemory,
    /// The machines whose health was checked recently, by cluster and Node. The managers check every member at least every 10 s.
    pub(crate) members: Memo<Machine>,
    /// The clusters whose certificate requests were read recently.
    pub(crate) approved: Memo<()>,
    pub(crate) rewrites: Rewrites,
    /// The certificates that expire soon, by cluster.
    pub(crate) overdue: Memo<Vec<spi::Finding>>,
}

impl Default for Shared {
    fn default() -> Self {
        let (clients, tidied) = (Memo::new(CLIENT_LIFETIME / 4), Memo::new(Duration::from_secs(15)));
        Self {
            clients,
            changing: Default::default(),
            suspects: Mutex::default(),
            tidied,
            published: Memo::new(Duration::from_secs(8)),
            absent_urls: Memo::new(Duration::from_secs(30)),
            missing_labels: Mutex::default(),
            unrecorded: Mutex::default(),
            inventories: Mirrors::default(),
            pods: Mirrors::default(),
            recent_members: RecentMembers::default(),
            add_ons: AddOnMemory::default(),
            members: Memo::new(Duration::from_secs(60)),
            approved: Memo::new(Duration::from_secs(2)),
            rewrites: Rewrites::default(),
            overdue: Memo::new(Duration::from_secs(60)),
        }
    }
}

pub(crate) struct Clients {
    /// Tells this cluster from others, including an earlier one with the same name.
    pub(crate) id: String,
    pub(crate) api: ApiServers,
    pub(crate) etcd: Etcd,
    ready: Memo<Result<ApiServer, String>>,
}

pub(crate) struct Cluster<'a> {
    pub(crate) role: Role,
    pub(crate) properties: Properties,
    pub(crate) context: &'a Context,
    pub(crate) shared: &'a Shared,
    pub(crate) topology: Topology,
    /// `None` until the first machine is prepared.
    pub(crate) record: Option<Record>,
}

/// The call did nothing, and may succeed later.
pub(crate) fn not_yet(why: impl Display) -> Error {
    Error::new(Class::Unavailable, format!("kubernetes: {why}"))
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(
        role: Role,
        properties: Properties,
        context: &'a Context,
        shared: &'a Shared,
    ) -> Result<Self, Error> {
        let topology = Topology::of(&properties.cluster, &context.peers);
        let mut cluster = Self { role, properties, context, shared, topology, record: None };
        let name = cluster.secret_name(record::SECRET);
        // To take a damaged record for none would found a second cluster.
        cluster.record = context.secrets.get(&name).map(|it| Record::decode(it).ok_or(())).transpose().map_err(|_| {
            Error::invalid(format!("kubernetes: the secret `{name}` was not written by this plugin; use another KubeClusterID"))
        })?;
        Ok(cluster)
    }

    pub(crate) fn secret_name(&self, last: &str) -> String {
        format!("{}.{last}", scope_name(&self.properties.cluster))
    }

    pub(crate) fn store(&self, record: &Record) {
        if self.record.as_ref() != Some(record) {
            self.context.store(self.secret_name(record::SECRET), record.encode());
        }
    }

    pub(crate) fn is_established(&self) -> bool {
        self.record.as_ref().is_some_and(|it| it.established)
    }

    pub(crate) fn turn(&self) -> Option<&Turn> {
        self.record.as_ref()?.turn.as_ref()
    }

    pub(crate) fn network(&self) -> &Network {
        self.record.as_ref().filter(|it| it.established).map_or(&self.properties.network, |it| &it.network)
    }

    /// The machines of the control plane, if the provider assigns their addresses.
    pub(crate) fn roster(&self) -> Option<&Roster> {
        self.topology.control_plane()?.roster.as_ref()
    }

    /// How many members etcd must have before the healthy member of this Node leaves.
    pub(crate) fn members_needed(&self, node: &str) -> Result<usize, String> {
        let group = self.topology.control_plane().ok_or(
            "the size of the control plane is unknown, because the cluster has no \
             kubernetes/manager group",
        )?;
        // A healthy member outside the group may only have been missing from the provider's listing.
        let is_extra = self.roster().is_some_and(|it| it.may_have_successor(node) || !it.may_have(node));
        Ok(group.size + usize::from(is_extra))
    }

    /// The fixed addresses that the control plane is to have, or else the assigned ones that it has.
    pub(crate) fn addresses(&self) -> &[IpAddr] {
        if self.roster().is_some() {
            return self.last_voters();
        }
        self.topology.control_plane().map_or(&[], |it| &it.addresses)
    }

    pub(crate) fn last_voters(&self) -> &[IpAddr] {
        self.record.as_ref().map_or(&[], |it| &it.voters)
    }

    /// The addresses at which a control-plane machine may be running.
    pub(crate) fn known_addresses(&self) -> Vec<IpAddr> {
        if let Some(roster) = self.roster() {
            return match self.is_established() {
                true => [self.last_voters().to_vec(), roster.addresses_beside(self.last_voters())].concat(),
                false => self.turn().map(|it| roster.addresses_of(&it.node)).unwrap_or_default(),
            };
        }
        let voters = self.last_voters().iter().filter(|it| !self.addresses().contains(it));
        self.addresses().iter().chain(voters).copied().collect()
    }

    /// The key that signs, with the public parts of all that are trusted.
    pub(crate) fn key(&self, kind: KeyKind) -> Result<Credential, Error> {
        let stage = self.properties.key_stage();
        let mut key = self.key_of(kind, stage.signer())?;
        for generation in stage.trusted().into_iter().skip(1) {
            key.public += &self.key_of(kind, generation)?.public;
        }
        Ok(key)
    }

    /// A stored key, or one that this call has generated.
    pub(crate) fn key_of(&self, kind: KeyKind, generation: u32) -> Result<Credential, Error> {
        let name = self.secret_name(&of_generation(kind.secret(), generation));
        let value =
            self.context.secrets.get(&name).cloned().or_else(|| self.context.to_store().remove(&name));
        let value = value.ok_or_else(|| not_yet(format!("the secret `{name}` does not exist")))?;
        kind.parse(&value)
            .map_err(|why| Error::invalid(format!("kubernetes: the secret `{name}` is unusable: {why}")))
    }

    pub(crate) fn clients(&self) -> Result<Arc<Clients>, String> {
        let port = self.record.as_ref().ok_or("the cluster has no machine yet")?.network.port;
        let stage = self.properties.key_stage();
        let keys = [KeyKind::Cluster, KeyKind::Etcd].map(|it| {
            self.context.secrets.get(&self.secret_name(&of_generation(it.secret(), stage.newest())))
        });
        let id = short_hash(&format!("{} {keys:?} {stage:?} {port}", self.properties.cluster));
        if let Some(known) = self.shared.clients.get(&id) {
            return Ok(known);
        }
        let config =
            |kind| client_config(&self.key(kind).map_err(|it| it.message)?).map_err(|it| it.to_string());
        let (api, etcd) =
            (ApiServers::new(config(KeyKind::Cluster)?, port), Etcd::new(config(KeyKind::Etcd)?));
        let clients = Arc::new(Clients { id: id.clone(), api, etcd, ready: Memo::new(READY_LIFETIME) });
        self.shared.clients.insert(&id, clients.clone());
        Ok(clients)
    }

    pub(crate) async fn api(&self) -> Result<ApiServer, String> {
        let clients = self.clients()?;
        let probe = async { Ok::<_, String>(clients.api.any(&self.known_addresses()).await) };
        clients.ready.get_or_fetch("", probe).await?
    }

    pub(crate) async fn membership(&self) -> Result<Membership, String> {
        let membership = self.clients()?.etcd.membership(&self.known_addresses(), self.last_voters()).await;
        membership.map_err(|why| format!("etcd has no quorum, or cannot be reached ({why})"))
    }

    pub(crate) async fn watched<T: Tables>(&self, mirrors: &Mirrors<T>) -> Result<T::Content, String> {
        let clients = self.clients()?;
        mirrors.of(&clients.id, &clients.api, self.api()).await?.read().await
    }
}
