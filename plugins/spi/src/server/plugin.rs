//! The objects that a plugin process serves, and its guarantees.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::Millis;

use crate::call::Call;
use crate::extensions;
use crate::fence::Fence;
use crate::interface::balancer::{self, Balancers};
use crate::interface::blueprint::{self, ClusterProvider};
use crate::interface::controller;
use crate::interface::event::{self, Events};
use crate::interface::flavor::{self, Flavors};
use crate::interface::group::{self, Groups};
use crate::interface::instance::{self, Instances};
use crate::interface::l4::{self, LoadBalancer};
use crate::interface::metadata::{self, Metadata};
use crate::interface::preflight::{self, Preflight};
use crate::interface::reconfigure::{self, Reconfigure};
use crate::interface::route_source::{self, RouteSource};
use crate::interface::schema::{self, Schema};
use crate::interface::stack::{self, Leadership};
use crate::interface::updatable::{self, Updatable};
use crate::object::{Interface, Method, Object};
use crate::powers;
use crate::promises::{Powers, Promises};
use crate::rpc::{Addressed, Fault, Request};

/// The objects of a plugin process. The base object has the name `""`.
#[derive(Clone, Default)]
pub struct Plugin {
    /// By the part of their methods before the dot.
    interfaces: BTreeMap<&'static str, Served>,
    pub(super) events: Option<Events>,
    powers: Powers,
    /// What limits the powers, if others do.
    promises: Option<Arc<dyn Promises>>,
    pub(super) gate: Arc<Fence>,
    /// Its kind, and what it takes.
    pub(super) schema: Option<(&'static str, Schema)>,
}

/// An interface and its objects.
#[derive(Clone)]
struct Served {
    interface: &'static Interface,
    objects: Objects,
}

#[derive(Clone)]
enum Objects {
    /// By the type that a request names.
    Typed(BTreeMap<String, Arc<dyn Object>>),
    /// One that knows which objects there are, and which is meant.
    Named(Arc<dyn Object>),
}

impl Plugin {
    /// Serves an instance plugin at this subtype.
    #[must_use]
    pub fn with_instances(self, subtype: &str, instances: Arc<dyn Instances>) -> Self {
        self.with(&instance::INTERFACE, subtype, Arc::new(instance::server::Served(instances)))
    }

    /// Serves a flavor plugin at this subtype.
    #[must_use]
    pub fn with_flavor(self, subtype: &str, flavor: Arc<dyn Flavors>) -> Self {
        self.with(&flavor::INTERFACE, subtype, Arc::new(flavor::server::Served(flavor)))
    }

    /// Serves a load balancer at this subtype.
    #[must_use]
    pub fn with_load_balancer(self, subtype: &str, balancer: Arc<dyn LoadBalancer>) -> Self {
        self.with(&l4::INTERFACE, subtype, Arc::new(l4::Served(balancer)))
    }

    /// Serves load balancers for `ingress` objects (`Balancer/0.1.0`).
    #[must_use]
    pub fn with_balancers(self, balancers: Arc<dyn Balancers>) -> Self {
        self.with_named("Balancer", &balancer::INTERFACE, Arc::new(balancer::Served(balancers)))
    }

    /// Supplies routes to `ingress` objects (`RouteSource/0.1.0`).
    #[must_use]
    pub fn with_route_source(self, source: Arc<dyn RouteSource>) -> Self {
        self.with_named("RouteSource", &route_source::INTERFACE, Arc::new(route_source::Served(source)))
    }

    /// Tells that it is of this kind, with the version and the properties of its schema.
    #[must_use]
    pub fn with_schema(mut self, kind: &'static str, schema: Schema) -> Self {
        self.schema = Some((kind, schema));
        let objects = Objects::Named(Arc::new(schema::Served(schema)));
        self.interfaces.insert("Schema", Served { interface: &schema::INTERFACE, objects });
        self
    }

    /// Serves these events.
    #[must_use]
    pub fn with_events(mut self, events: Events) -> Self {
        self.events = Some(events.clone());
        self.with_named(event::INTERFACE.service(), &event::INTERFACE, Arc::new(events))
    }

    /// Serves trees of values.
    #[must_use]
    pub fn with_metadata(self, values: Arc<dyn Metadata>) -> Self {
        self.with_named("Metadata", &metadata::INTERFACE, Arc::new(metadata::Served(values)))
    }

    /// Serves trees of values that can be changed.
    #[must_use]
    pub fn with_updatable(self, values: Arc<dyn Updatable>) -> Self {
        self.with_named("Updatable", &updatable::INTERFACE, Arc::new(updatable::Served(values, None)))
    }

    /// The plugin creates no second instance for a token that it has seen (`Fence/0.1.0`).
    #[must_use]
    pub fn knowing_tokens(mut self) -> Self {
        self.powers.knows_tokens = true;
        self
    }

    /// This type is an exception to [`knowing_tokens`](Self::knowing_tokens): it has class C.
    #[must_use]
    pub fn without_tokens_for(mut self, subtype: &str) -> Self {
        self.powers.without_tokens.push(subtype.to_owned());
        self
    }

    /// The instances of this type hold data, so the managers never destroy one as a side effect (`Data/0.1.0`).
    #[must_use]
    pub fn holding_data_in(mut self, subtype: &str) -> Self {
        self.powers.data_types.push(if subtype.is_empty() { "." } else { subtype }.to_owned());
        self
    }

    /// The managers leave at least this time between two listings of one type (`Listing/0.1.0`).
    #[must_use]
    pub fn listing_at_most_every(mut self, interval: Millis) -> Self {
        self.powers.listing_interval = interval;
        self
    }

    /// The plugin lists only the hosts in this file, so the managers of a `cluster` check that it is their current one (`Listing/0.1.0`).
    #[must_use]
    pub fn listing_hosts_of(mut self, file: &[u8]) -> Self {
        self.powers.hosts = Some(crate::powers::hosts_object(file));
        self
    }

    /// Changes resources in place, and reports their drift (`Reconfigure/0.1.0`).
    #[must_use]
    pub fn with_reconfigure(self, changes: Arc<dyn Reconfigure>) -> Self {
        self.with_named("Reconfigure", &reconfigure::INTERFACE, Arc::new(reconfigure::Served(changes)))
    }

    /// Serves the provider's part of the kind `cluster` (`Blueprint/0.1.0`).
    #[must_use]
    pub fn with_cluster_provider(self, provider: Arc<dyn ClusterProvider>) -> Self {
        self.with_named("Blueprint", &blueprint::INTERFACE, Arc::new(blueprint::Served(provider)))
    }

    /// Serves checks that run before a spec is committed (`Preflight/0.1.0`).
    #[must_use]
    pub fn with_preflight(self, checks: Arc<dyn Preflight>) -> Self {
        self.with_named("Preflight", &preflight::INTERFACE, Arc::new(preflight::Served(checks)))
    }

    /// The flavor prepares a spec with [`DRY_RUN_TAG`](crate::DRY_RUN_TAG) without any side effect (`DryRun/0.1.0`).
    #[must_use]
    pub fn with_dry_runs(self) -> Self {
        self.enable(powers::DRY_RUN)
    }

    /// A change may be missing from listings for this long (`Listing/0.1.0`). A plugin of any class can declare it.
    #[must_use]
    pub fn listing_within(mut self, span: Millis) -> Self {
        self.powers.lists_within = span;
        self
    }

    /// The plugin obeys the fence, and cannot tell whether a call with a lost reply took effect: class D.
    /// Only an operator can resolve that.
    #[must_use]
    pub fn proving_nothing(mut self) -> Self {
        self.powers.proves_nothing = true;
        self
    }

    /// The plugin can start stopped instances (`Start/0.1.0`).
    #[must_use]
    pub fn starting(self) -> Self {
        self.enable(powers::START)
    }

    /// The plugin can restart instances that run (`Restart/0.1.0`).
    #[must_use]
    pub fn restarting(self) -> Self {
        self.enable(powers::RESTART)
    }

    /// The plugin can stop instances, for a warm pool (`Stop/0.1.0`).
    #[must_use]
    pub fn stopping(self) -> Self {
        self.enable(powers::STOP)
    }

    /// The plugin reports the end of a creation that outlasts its call (`Creation/0.1.0`).
    #[must_use]
    pub fn reporting_creations(self) -> Self {
        self.enable(powers::CREATION)
    }

    /// The flavor describes the nodes and workloads of its orchestrator (`Workloads/0.1.0`).
    #[must_use]
    pub fn with_workloads(self) -> Self {
        self.enable(powers::WORKLOADS)
    }

    /// The flavor reports the data on its members' own disks (`Volumes/0.1.0`).
    #[must_use]
    pub fn with_volumes(self) -> Self {
        self.enable(powers::VOLUMES)
    }

    /// The flavor names files that the agent on its members maintains (`Steps/0.1.0`).
    #[must_use]
    pub fn with_steps(self) -> Self {
        self.enable(powers::STEPS)
    }

    /// The plugin can tell what changed since an earlier listing (`Changes/0.1.0`).
    #[must_use]
    pub fn telling_changes(self) -> Self {
        self.enable(powers::CHANGES)
    }

    /// Some changes of the flavor's properties take effect in instances that run (`Update/0.1.0`).
    #[must_use]
    pub fn updating(self) -> Self {
        self.enable(powers::UPDATE)
    }

    /// The work of an instance that stays can move away and come back (`Maintenance/0.1.0`).
    #[must_use]
    pub fn maintaining(self) -> Self {
        self.enable(powers::MAINTENANCE)
    }

    /// It tells which files and URLs the scripts of a group are made from (`Sources/0.1.0`).
    #[must_use]
    pub fn telling_sources(self) -> Self {
        self.enable(powers::SOURCES)
    }

    /// The flavor cleans up after instances that no longer exist (`Lost/0.1.0`).
    #[must_use]
    pub fn handling_lost_instances(self) -> Self {
        self.enable(powers::LOST)
    }

    /// The flavor's groups share secrets and know about each other (`Scopes/0.1.0`).
    #[must_use]
    pub fn with_scopes(self) -> Self {
        self.enable(powers::SCOPES)
    }

    /// The plugin lists without its unreachable zones when asked to, and follows placement hints (`Zones/0.1.0`).
    #[must_use]
    pub fn with_zones(self) -> Self {
        self.enable(powers::ZONES)
    }

    /// The plugin can read the logs of its instances (`Logs/0.1.0`).
    #[must_use]
    pub fn with_logs(self) -> Self {
        self.enable(powers::LOGS)
    }

    /// The plugin takes the secrets in its properties [encoded](crate::secrets), and inserts them itself (`EncodedSecrets/0.1.0`).
    #[must_use]
    pub fn taking_encoded_secrets(self) -> Self {
        self.enable(powers::ENCODED_SECRETS)
    }

    /// The flavor prepares an instance without the logical IDs of the other members (`OwnLogicalID/0.1.0`).
    #[must_use]
    pub fn needing_own_id_only(self) -> Self {
        self.enable(powers::OWN_LOGICAL_ID)
    }

    /// The plugin calls others, and promises what they allow: its class, its listing lag, and whether it starts and restarts
    /// instances are said by `promises` at each handshake.
    #[must_use]
    pub fn promising(mut self, promises: Arc<dyn Promises>) -> Self {
        self.promises = Some(promises);
        self
    }

    /// The plugin passes the calls of this interface on to other plugins, and has every extension that
    /// [wrappers forward](extensions::forwarded). [`Promises::wrapped`] limits them at each handshake. Events, preflight checks and
    /// changes in place need objects of their own, which the wrapper must add.
    #[must_use]
    pub fn wrapping(self, interface: &'static str) -> Self {
        extensions::forwarded(interface).fold(self, |plugin, it| plugin.enable(it.id))
    }

    fn enable(mut self, extension: &'static str) -> Self {
        self.powers.enabled.insert(extension);
        self
    }

    fn with(mut self, interface: &'static Interface, subtype: &str, object: Arc<dyn Object>) -> Self {
        let served = Served { interface, objects: Objects::Typed(BTreeMap::new()) };
        let served = self.interfaces.entry(interface.service()).or_insert(served);
        if let Objects::Typed(objects) = &mut served.objects {
            objects.insert(subtype.to_owned(), object);
        }
        self
    }

    /// Serves an interface whose objects are found by one that knows them; `service` is the part of its methods before the
    /// dot.
    fn with_named(
        mut self,
        service: &'static str,
        interface: &'static Interface,
        object: Arc<dyn Object>,
    ) -> Self {
        self.interfaces.insert(service, Served { interface, objects: Objects::Named(object) });
        self
    }

    /// Serves the groups of a cluster, and what else the tools of Docker's InfraKit ask of a manager.
    #[must_use]
    pub fn with_cluster<C: Groups + Leadership + Metadata + Updatable>(self, cluster: Arc<C>) -> Self {
        let stack =
            stack::Served { leadership: cluster.clone(), groups: controller::Served(cluster.clone()) };
        let values = updatable::Served(cluster.clone(), Some(metadata::Served(cluster.clone())));
        self.with_named("Group", &group::INTERFACE, Arc::new(group::Served(cluster.clone())))
            .with_named("Controller", &controller::INTERFACE, Arc::new(controller::Served(cluster.clone())))
            .with_metadata(cluster)
            .with_named("Updatable", &updatable::INTERFACE, Arc::new(values))
            // Its methods are not named after it.
            .with_named("Manager", &stack::INTERFACE, Arc::new(stack))
    }

    /// The interfaces and their objects, the base object first.
    pub(super) fn objects(&self) -> BTreeMap<String, Vec<String>> {
        // The empty name sorts first, and is written as a dot.
        let name = |key: &String| if key.is_empty() { ".".to_owned() } else { key.clone() };
        let names = |objects: &Objects| match objects {
            Objects::Typed(objects) => objects.keys().map(name).collect(),
            Objects::Named(object) => object.names(),
        };
        self.interfaces
            .values()
            .map(|served| (served.interface.id.to_owned(), names(&served.objects)))
            .collect()
    }

    /// The same with the extensions, for Hello.
    pub(super) async fn with_extensions(&self, call: &Call) -> BTreeMap<String, Vec<String>> {
        let powers = match &self.promises {
            Some(promises) => self.powers.limited_to(promises.promised(call).await),
            None => self.powers.clone(),
        };
        let mut objects = self.objects();
        let extensions = powers.objects(&objects, self.promises.as_deref());
        objects.extend(extensions);
        objects
    }

    /// The same as [`objects`](Self::objects), also under the interface versions of v0.5.
    pub(super) fn objects_for_v0_5(&self) -> BTreeMap<String, Vec<String>> {
        let mut objects = self.objects();
        for Served { interface, .. } in self.interfaces.values() {
            let names = objects.get(interface.id).cloned().unwrap_or_default();
            objects.extend(interface.older.iter().map(|id| ((*id).to_owned(), names.clone())));
        }
        objects
    }

    /// A method that is served; the error is the one of Docker's InfraKit.
    pub(super) fn method(
        &self,
        request: &Request,
        service: &str,
        name: &str,
    ) -> Result<&'static Method, Fault> {
        let Some(served) = self.interfaces.get(service) else {
            return Err(Fault::new(format!("rpc: can't find service \"{}\"", request.method)));
        };
        let is_served = |method: &&Method| {
            method.name == name && method.extension.is_none_or(|extension| self.powers.has(extension))
        };
        served.interface.methods.iter().find(is_served).ok_or_else(|| request.no_method())
    }

    /// The object of that service which a request names.
    pub(super) fn object(&self, request: &Request, service: &str) -> Result<&dyn Object, Fault> {
        let Addressed { r#type } = request.params()?;
        let object = match self.interfaces.get(service).map(|served| &served.objects) {
            Some(Objects::Named(object)) => Some(object),
            Some(Objects::Typed(objects)) => objects.get(&r#type),
            None => None,
        };
        object.map(|object| &**object).ok_or_else(|| Fault::new(format!("no-plugin:{type}")))
    }
}
