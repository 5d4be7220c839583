//! The types other than servers. As for a server, the name of a resource follows from its token.

mod changes;
mod creation;
mod definition;
mod firewall;
mod inventory;
mod load_balancer;
mod network;
mod placement_group;
mod ssh_key;
mod volume;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cloud::{Order, async_trait, with_timeout, within};
use kit::operations::deadline;
use kit::tags::has_all;
use spi::{
    Call, Class, Creation, Error, Finding, InstanceSpec, Instances, NotMade, Plugin, Preflight, Setup,
};
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use crate::project::{Backoff, LOCATIONS, Project};
use creation::Creations;
use definition::Definition;
use inventory::Inventory;

/// In the order of deletion.
const DEFINITIONS: [&Definition; 6] = [
    &load_balancer::DEFINITION,
    &volume::DEFINITION,
    &firewall::DEFINITION,
    &placement_group::DEFINITION,
    &ssh_key::DEFINITION,
    &network::DEFINITION,
];
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(8);

/// The names of the types, in the order of deletion.
pub(crate) fn subtypes() -> [&'static str; DEFINITIONS.len()] {
    DEFINITIONS.map(|it| it.subtype)
}

pub(crate) fn schemas() -> spi::TypeSchemas {
    DEFINITIONS.iter().map(|it| (it.subtype, (it.schema)())).collect()
}

/// Adds the types to a plugin, whose checks so far are `servers`.
pub(crate) fn add_to(
    mut plugin: Plugin,
    servers: Arc<dyn Preflight>,
    project: &Arc<Project>,
    setup: &Setup,
) -> Result<Plugin, NotMade> {
    let mut inventories = BTreeMap::new();
    for definition in DEFINITIONS {
        let inventory = Arc::new(Inventory::new(project.clone(), definition, setup)?);
        inventories.insert(definition.subtype, inventory.clone());
        let resources = Resources { creations: Creations::new(inventory.clone()), inventory };
        plugin = plugin.with_instances(definition.subtype, Arc::new(resources));
    }
    Ok(plugin
        .holding_data_in(volume::DEFINITION.subtype)
        .with_reconfigure(Arc::new(changes::Changes(inventories.clone())))
        .with_preflight(Arc::new(Checks { servers, inventories })))
}

/// The instance plugin of one type.
struct Resources {
    inventory: Arc<Inventory>,
    creations: Creations,
}

#[async_trait]
impl Instances for Resources {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let request = (self.inventory.definition.request)(properties)?;
        let Some(location) = request["location"].as_str() else { return Ok(()) };
        let lookup = self.inventory.project.require("location", LOCATIONS, location);
        match with_timeout(VERIFICATION_TIMEOUT, lookup).await {
            // An outage says nothing about the spec.
            Err(error) if error.class != Class::InvalidSpec => Ok(()),
            result => result.map(drop),
        }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let order = Order::new(spec, call, &self.inventory.namespace);
        within(deadline(call), async {
            let (mut creation, mut backoff) = (self.creations.begin(spec, &order).await?, Backoff::new());
            while matches!(creation, Creation::Pending(_)) && backoff.pause().await {
                creation = self.creations.poll(&order.token).await?;
            }
            match creation {
                Creation::Done(id) | Creation::Pending(id) => Ok(id),
                Creation::Failed(error) => Err(error),
            }
        })
        .await
    }

    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        let order = Order::new(spec, call, &self.inventory.namespace);
        within(deadline(call), self.creations.begin(spec, &order)).await
    }

    async fn poll_creation(&self, _: &InstanceId, token: &str, call: &Call) -> Result<Creation, Error> {
        within(deadline(call), self.creations.poll(token)).await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        within(deadline(call), self.inventory.relabel(id, &Tags::new(), labels)).await.map(drop)
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        within(deadline(call), self.inventory.delete(id)).await
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let found = self.inventory.list().await?.into_values().filter(|it| has_all(&it.tags, wanted));
        Ok(found.map(|it| Description { properties: it.properties.filter(|_| properties), ..it }).collect())
    }
}

struct Checks {
    servers: Arc<dyn Preflight>,
    inventories: BTreeMap<&'static str, Arc<Inventory>>,
}

#[async_trait]
impl Preflight for Checks {
    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error> {
        let Some(inventory) = self.inventories.get(subtype) else {
            return self.servers.check(subtype, spec).await;
        };
        let order = Order::new(spec, &Call::default(), &inventory.namespace);
        inventory.definition.creation_request(spec, &order).map(drop)
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        self.servers.diagnose().await
    }
}
