//! The calls of Azure Resource Manager.

use std::collections::BTreeMap;

use cloud::json::{items, text, texts};
use cloud::{Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, Settings};
use cloud::{async_trait, paging, segment};
use kit::http;
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;

use crate::properties::MachineProperties;
use crate::virtual_machine::{self, TAGS, machine, status};

const COMPUTE_VERSION: &str = "2024-11-01";
const NETWORK_VERSION: &str = "2024-05-01";
const MACHINES: &str = "providers/Microsoft.Compute/virtualMachines";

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

fn key(resource: &Value) -> String {
    text(&resource["id"]).to_lowercase()
}

fn interfaces(document: &Value) -> &[Value] {
    items(&document["properties"]["networkProfile"]["networkInterfaces"])
}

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

pub(crate) struct Compute {
    pub(crate) api: Api,
    /// For console output, which is in a storage account.
    pub(crate) downloads: http::Client,
    pub(crate) settings: Settings,
}

impl Compute {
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
        Ok(format!("{}/{MACHINES}/{}{rest}?api-version={COMPUTE_VERSION}", self.group()?, segment(name)))
    }

    async fn all(&self, url: String) -> Result<Resources, Error> {
        let found = paging::by_link(&self.api, Request::get(url), "/value", "/nextLink").await?;
        Ok(found.into_iter().map(|it| (key(&it), it)).collect())
    }

    async fn add_referenced(&self, network: &mut Resources, reference: &Value) -> Result<(), Error> {
        if let Some(id) = reference["id"].as_str() {
            let path: Vec<String> = id.split('/').map(segment).collect();
            let found = self
                .api
                .item(Request::get(path.join("/")).query("api-version", NETWORK_VERSION), "", "id")
                .await?;
            network.extend(found.map(|it| (key(reference), it)));
        }
        Ok(())
    }
}

#[async_trait]
impl Provider for Compute {
    fn check(&self, order: &Order) -> Result<(), Error> {
        virtual_machine::request(order, &order.properties()?, "").map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: MachineProperties = order.properties()?;
        let (name, body) = (
            order.name(&properties.name_prefix),
            virtual_machine::request(order, &properties, &self.group()?)?,
        );
        // Without the header, a repeated request would update the machine.
        self.api.json(Request::put(self.url(&name, "")?).header("if-none-match", "*").json(&body)).await?;
        Ok(Created::with_steps(name))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        self.get(&order.name(&order.properties::<MachineProperties>()?.name_prefix)).await
    }

    async fn advance(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine.filter(|it| it.phase != Phase::Starting) else {
            return Ok(Progress::Pending);
        };
        Ok(match status(&machine.raw["properties"]["instanceView"], "ProvisioningState/failed/") {
            Some((code, message)) if machine.phase != Phase::Running => {
                Progress::Failed(DIALECT.failure("the creation", &code, &message))
            }
            _ => Progress::Done,
        })
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let group = self.group()?;
        let documents = self.all(format!("{group}/{MACHINES}?api-version={COMPUTE_VERSION}")).await?;
        if documents.is_empty() {
            return Ok(Vec::new());
        }
        // Only the subscription's list can show the power states, and it then omits the tags.
        let views = self
            .all(format!("{}/{MACHINES}?api-version={COMPUTE_VERSION}&statusOnly=true", self.subscription()?))
            .await?;
        let url =
            |kind: &str| format!("{group}/providers/Microsoft.Network/{kind}?api-version={NETWORK_VERSION}");
        let mut network = self.all(url("networkInterfaces")).await?;
        if documents
            .values()
            .any(|it| configurations(it, &network).any(|it| it["publicIPAddress"].is_object()))
        {
            network.extend(self.all(url("publicIPAddresses")).await?);
        }
        let with_state = |(key, document): (String, Value)| {
            let (view, addresses) = (views.get(&key).unwrap_or(&Value::Null), addresses(&document, &network));
            machine(document, &view["properties"]["instanceView"], addresses)
        };
        Ok(documents.into_iter().map(with_state).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let request = Request::get(self.url(id, "")?).query("$expand", "instanceView");
        let Some(document) = self.api.item(request, "", "name").await? else { return Ok(None) };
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
        if machine.phase != Phase::Deleting {
            self.api.send(Request::delete(self.url(&machine.id, "")?)).await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        // A machine that is only powered off is still billed.
        self.api
            .send(Request::post(self.url(&machine.id, change.named("/start", "/deallocate", "/restart"))?))
            .await
            .map(drop)
    }

    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        let links = self
            .api
            .json(Request::post(self.url(&machine.id, "/retrieveBootDiagnosticsData")?).reading())
            .await?;
        cloud::download(&self.downloads, &text(&links["serialConsoleLogBlobUri"])).await
    }
}
