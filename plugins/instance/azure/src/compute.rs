//! The calls of Azure Resource Manager.

mod deletion;
mod disks;
mod orphans;
mod references;
mod resources;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cloud::json::{items, text, texts};
use cloud::{Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, Settings};
use cloud::{async_trait, paging, segment};
use kit::http;
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::Error;
use tokio::time::Instant;
use types::tags::Tags;

use crate::properties::MachineProperties;
use crate::virtual_machine::{self, TAGS, failure, machine};
use resources::{
    COMPUTE_VERSION, MACHINES, NETWORK_VERSION, interfaces, key, machine_url, network_list, path_of,
};

/// Longer than a deletion takes.
const DELETION_MEMORY: Duration = Duration::from_secs(3600);
const LIST_RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// Listings then use half of the 12 reads a minute that Azure allows for one machine.
const VIEW_LIFETIME: Duration = Duration::from_secs(10);
/// Each request for a link counts towards the 12 reads a minute that Azure allows for one machine.
const LOG_LINK_LIFETIME: Duration = Duration::from_secs(60);

/// `OperationNotAllowed` is also the code of other refusals, so a quota is recognized by its message.
pub(crate) const DIALECT: Dialect = Dialect {
    quota: &["QuotaExceeded", "PublicIPCountLimitReached", "exceeding approved"],
    capacity: &[
        "SkuNotAvailable",
        "AllocationFailed",
        "ZonalAllocationFailed",
        "OverconstrainedAllocationRequest",
        "OverconstrainedZonalAllocationRequest",
        "SubnetIsFull",
    ],
    ..Dialect::new(|reply| {
        Some((text(&reply.body["error"]["code"]), reply.body["error"]["message"].as_str()?.to_owned()))
    })
};

/// Documents by their resource ID in lower case, because Azure does not keep the case of an ID.
type Resources = BTreeMap<String, Value>;

/// The properties of the IP configurations of a machine's interfaces.
fn configurations<'a>(document: &'a Value, network: &'a Resources) -> impl Iterator<Item = &'a Value> {
    let found = interfaces(document).iter().filter_map(|it| network.get(&key(it)));
    found.flat_map(|it| items(&it["properties"]["ipConfigurations"])).map(|it| &it["properties"])
}

fn addresses(document: &Value, network: &Resources) -> Vec<String> {
    let public = configurations(document, network).filter_map(|it| network.get(&key(&it["publicIPAddress"])));
    let private = configurations(document, network).map(|it| text(&it["privateIPAddress"]));
    private.chain(public.map(|it| text(&it["properties"]["ipAddress"]))).collect()
}

#[derive(Clone)]
struct Deletion {
    began: Instant,
    /// The URL of its operation, or an empty text.
    operation: String,
}

struct ViewCache {
    /// By resource ID and provisioning state.
    single: Memo<Value>,
    /// Has the subscription while its list is not used.
    unlistable: Memo<()>,
}

impl ViewCache {
    fn new() -> Self {
        Self { single: Memo::new(VIEW_LIFETIME), unlistable: Memo::new(LIST_RETRY_INTERVAL) }
    }
}

pub(crate) struct Compute {
    api: Arc<Api>,
    /// For console output, which is in a storage account.
    downloads: http::Client,
    settings: Settings,
    namespace: Tags,
    /// The signed links to console output, by machine.
    log_links: Memo<String>,
    deletions: Memo<Deletion>,
    views: ViewCache,
    /// The resource group, if it was searched for orphans recently.
    swept: Memo<()>,
}

impl Compute {
    pub(crate) fn new(api: Api, downloads: http::Client, settings: Settings, namespace: Tags) -> Self {
        Self {
            api: Arc::new(api),
            downloads,
            settings,
            namespace,
            log_links: Memo::new(LOG_LINK_LIFETIME),
            deletions: Memo::new(DELETION_MEMORY),
            views: ViewCache::new(),
            swept: Memo::new(orphans::SWEEP_INTERVAL),
        }
    }

    fn subscription(&self) -> Result<String, Error> {
        Ok(format!("/subscriptions/{}", segment(&self.settings.require("subscription")?)))
    }

    fn group(&self) -> Result<String, Error> {
        Ok(format!(
            "{}/resourceGroups/{}",
            self.subscription()?,
            segment(&self.settings.require("resource-group")?)
        ))
    }

    fn url(&self, name: &str, rest: &str) -> Result<String, Error> {
        Ok(machine_url(&self.group()?, name, rest))
    }

    async fn all(&self, url: String) -> Result<Resources, Error> {
        let found = paging::by_link(&self.api, Request::get(url), "/value", "/nextLink").await?;
        Ok(found.into_iter().map(|it| (key(&it), it)).collect())
    }

    async fn with_view(&self, name: &str) -> Result<Option<Value>, Error> {
        self.api.item(Request::get(self.url(name, "")?).query("$expand", "instanceView"), "", "name").await
    }

    async fn add_referenced(&self, network: &mut Resources, reference: &Value) -> Result<(), Error> {
        if let Some(id) = reference["id"].as_str() {
            let found = self
                .api
                .item(Request::get(path_of(id)).query("api-version", NETWORK_VERSION), "", "id")
                .await?;
            network.extend(found.map(|it| (key(reference), it)));
        }
        Ok(())
    }
}

#[async_trait]
impl Provider for Compute {
    fn check(&self, order: &Order) -> Result<(), Error> {
        virtual_machine::request(order, &order.properties()?, "", "").map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: MachineProperties = order.properties()?;
        self.verify_references(&properties).await
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: MachineProperties = order.properties()?;
        // A release before 0.5.0, whose names did not depend on the namespace, may have begun this creation.
        if !self.namespace.is_empty()
            && let Some(earlier) = self.get(&order.name(&properties.name_prefix)).await?
            && earlier.has_token(&order.token)
            && kit::tags::has_all(&earlier.tags, &self.namespace)
        {
            return Ok(Created::with_steps(earlier.id));
        }
        let name = virtual_machine::name(order, &properties.name_prefix, &self.namespace);
        let body = virtual_machine::request(order, &properties, &name, &self.group()?)?;
        // Without the header, a repeated request would update the machine.
        self.api.json(Request::put(self.url(&name, "")?).header("if-none-match", "*").json(&body)).await?;
        Ok(Created::with_steps(name))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let properties: MachineProperties = order.properties()?;
        self.get(&virtual_machine::name(order, &properties.name_prefix, &self.namespace)).await
    }

    async fn advance(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine else { return Ok(Progress::Pending) };
        Ok(match (&machine.phase, failure(&machine.raw["properties"]["instanceView"])) {
            (Phase::Running, _) => {
                // This cannot wait for the deletion, because Azure deletes an evicted Spot VM by itself.
                self.bind_image_disks(machine).await?;
                Progress::Done
            }
            (_, Some((code, message))) => Progress::Failed(DIALECT.failure("the creation", &code, &message)),
            (Phase::Starting | Phase::Unknown(_), None) => Progress::Pending,
            _ => Progress::Done,
        })
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let group = self.group()?;
        let documents = self.all(format!("{group}/{MACHINES}?api-version={COMPUTE_VERSION}")).await?;
        if self.swept.get(&group).is_none() {
            self.swept.insert(&group, ());
            tokio::spawn(orphans::sweep(Arc::clone(&self.api), group.clone()));
        }
        if documents.is_empty() {
            return Ok(Vec::new());
        }
        let views = self.views_of(&documents).await?;
        let url = |kind: &str| network_list(&group, kind);
        let mut network = self.all(url("networkInterfaces")).await?;
        if documents
            .values()
            .any(|it| configurations(it, &network).any(|it| it["publicIPAddress"].is_object()))
        {
            network.extend(self.all(url("publicIPAddresses")).await?);
        }
        let with_state = |(key, document): (String, Value)| {
            let (view, addresses) = (views.get(&key).unwrap_or(&Value::Null), addresses(&document, &network));
            machine(document, view, addresses)
        };
        Ok(documents.into_iter().map(with_state).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Some(document) = self.with_view(id).await? else { return Ok(None) };
        let mut network = Resources::new();
        for interface in interfaces(&document) {
            self.add_referenced(&mut network, interface).await?;
        }
        let public: Vec<Value> =
            configurations(&document, &network).map(|it| it["publicIPAddress"].clone()).collect();
        for address in &public {
            self.add_referenced(&mut network, address).await?;
        }
        let (view, addresses) =
            (document["properties"]["instanceView"].clone(), addresses(&document, &network));
        Ok(Some(machine(document, &view, addresses)))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let tags = TAGS.merge(texts(&machine.raw["tags"]), added)?;
        self.api.send(Request::patch(self.url(&machine.id, "")?).json(&json!({"tags": tags}))).await.map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        self.deletion_step(machine).await
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        // A machine that is only powered off is still billed.
        self.api
            .send(Request::post(self.url(&machine.id, change.named("/start", "/deallocate", "/restart"))?))
            .await
            .map(drop)
    }

    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        let request = Request::post(self.url(&machine.id, "/retrieveBootDiagnosticsData")?).reading();
        let fetch = async { self.api.json(request).await.map(|it| text(&it["serialConsoleLogBlobUri"])) };
        cloud::download(&self.downloads, &self.log_links.get_or_fetch(&machine.id, fetch).await?).await
    }
}
