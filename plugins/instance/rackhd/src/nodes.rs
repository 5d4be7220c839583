//! The calls of RackHD's API 2.0.

use std::time::Duration;

use cloud::json::{strings, text};
use cloud::paging::array;
use cloud::tags::pack;
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Properties, Provider, Request};
use cloud::{async_trait, refused, require, segment, unless_missing};
use futures_util::future::try_join_all;
use kit::memo::Memo;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use spi::{Class, Error, Shortage};
use types::tags::{self, Tags};

use crate::claims::{self, MARK};

/// A tag must fit into a URL, and into a key of RackHD's database.
const MAX_TAG: usize = 1000;
pub(crate) const POWER_OFF: &str = "Graph.PowerOff.Node";
/// The options in `defaults` by which the plugin recognizes its workflows.
const TOKEN: &str = "infrakitToken";
const PURPOSE: &str = "infrakitPurpose";
/// A release workflow may erase disks, so a failed one is not repeated at every attempt to destroy its member.
const RELEASE_INTERVAL: Duration = Duration::from_secs(300);

/// Which node each member gets, and the workflow that sets it up.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct NodeProperties {
    /// The name of the SKU that the node must have.
    #[serde(rename = "SKUName")]
    sku: String,
    /// The workflow that installs the node.
    #[serde(rename = "Workflow")]
    workflow: Workflow,
}

#[derive(Deserialize, JsonSchema)]
struct Workflow {
    /// The workflow's injectable name, such as `Graph.InstallUbuntu`.
    name: String,
    /// The workflow's options: `defaults`, and the options of single tasks.
    #[serde(default)]
    options: std::collections::BTreeMap<String, Map<String, Value>>,
}

impl Properties for NodeProperties {
    const KIND: &'static str = "rackhd";

    fn check(&self) -> Result<(), Error> {
        require(&[("SKUName", &self.sku), ("Workflow.name", &self.workflow.name)])
    }
}

pub(crate) struct Nodes {
    api: Api,
    release_workflow: String,
    /// The address that each node had when RackHD discovered it.
    addresses: Memo<String>,
    /// The nodes on which the release workflow was started recently.
    releases: Memo<()>,
}

fn path(node: &str, rest: &str) -> String {
    format!("/nodes/{}/{rest}", segment(node))
}

/// A node's workflows are returned as they are stored, with `_status` instead of the `status` of other replies.
fn is_active(workflow: &Value) -> bool {
    matches!(workflow["_status"].as_str(), Some("pending" | "running"))
}

fn option<'a>(workflow: &'a Value, name: &str) -> &'a str {
    workflow["definition"]["options"]["defaults"][name].as_str().unwrap_or_default()
}

/// The error of a task is left out, because it can quote a command with a BMC's password.
fn failure(workflow: &Value) -> String {
    let mut tasks = workflow["tasks"].as_object().into_iter().flat_map(Map::values);
    let task = tasks.find(|it| it["state"] == "failed" || it["state"] == "timeout");
    let place = task.map(|it| format!(" at the task `{}`", text(&it["label"]))).unwrap_or_default();
    let [name, status, id] = ["injectableName", "_status", "instanceId"].map(|it| text(&workflow[it]));
    format!("the workflow {name} ended as `{status}`{place} (see /api/2.0/workflows/{id})")
}

fn has_failed(workflow: &Value) -> bool {
    matches!(workflow["_status"].as_str(), Some("failed" | "timeout" | "cancelled"))
}

/// RackHD does not know whether a node has power, so the phase follows from the tenant's latest workflow.
fn phase(latest: &Value) -> Phase {
    match (option(latest, PURPOSE), text(&latest["_status"]).as_str()) {
        ("stop" | "release", "pending" | "running") => Phase::Stopping,
        ("stop" | "release", "succeeded") => Phase::Stopped,
        ("", _) | (_, "pending" | "running") => Phase::Starting,
        (_, "succeeded") => Phase::Running,
        ("install", _) if has_failed(latest) => Phase::Failed(failure(latest)),
        (purpose, status) => Phase::Unknown(format!("{purpose} {status}")),
    }
}

impl Nodes {
    pub(crate) fn new(api: Api, release_workflow: String) -> Self {
        Self {
            api,
            release_workflow,
            addresses: Memo::new(Duration::from_secs(24 * 3600)),
            releases: Memo::new(RELEASE_INTERVAL),
        }
    }

    async fn sku(&self, name: &str) -> Result<Value, Error> {
        let missing = || refused("SKUName", format!("there is no SKU `{name}`"), "see /api/2.0/skus");
        self.all("/skus".into()).await?.into_iter().find(|it| it["name"] == name).ok_or_else(missing)
    }

    async fn all(&self, path: String) -> Result<Vec<Value>, Error> {
        array(&self.api.json(Request::get(path)).await?, "")
    }

    async fn tags(&self, node: &str) -> Result<Option<Vec<String>>, Error> {
        Ok(unless_missing(self.all(path(node, "tags")).await)?.map(|it| strings(&it.into())))
    }

    async fn with_tag(&self, tag: &str) -> Result<Vec<Machine>, Error> {
        let nodes: Vec<String> = self
            .all(format!("/tags/{}/nodes", segment(tag)))
            .await?
            .iter()
            .map(|it| text(&it["id"]))
            .collect();
        Ok(try_join_all(nodes.iter().map(|it| self.get(it))).await?.into_iter().flatten().collect())
    }

    async fn add_tags(&self, node: &str, tags: &[&str]) -> Result<(), Error> {
        self.api.send(Request::patch(path(node, "tags")).json(&json!({"tags": tags}))).await.map(drop)
    }

    async fn remove_tag(&self, node: &str, tag: &str) -> Result<(), Error> {
        self.api
            .send(
                Request::delete(path(node, &format!("tags/{}", segment(tag)))).named("the removal of a tag"),
            )
            .await
            .map(drop)
    }

    async fn address(&self, node: &str) -> Result<String, Error> {
        if let Some(address) = self.addresses.get(node) {
            return Ok(address);
        }
        let catalog = unless_missing(self.api.json(Request::get(path(node, "catalogs/ohai"))).await)?;
        let address = text(&catalog.unwrap_or_default()["data"]["ipaddress"]);
        self.addresses.insert(node, address.clone());
        Ok(address)
    }

    async fn run(
        &self,
        machine: &Machine,
        purpose: &str,
        name: &str,
        mut options: Value,
    ) -> Result<(), Error> {
        (options["defaults"][TOKEN], options["defaults"][PURPOSE]) =
            (json!(machine.tags.get(tags::INTENT)), json!(purpose));
        self.api
            .send(
                Request::post(path(&machine.id, "workflows"))
                    .json(&json!({"name": name, "options": options})),
            )
            .await
            .map(drop)
    }

    /// Returns whether the order has the node now.
    async fn claim(&self, order: &Order, node: &str) -> Result<bool, Error> {
        let is_free = self.tags(node).await?.is_some_and(|it| claims::is_free(&it));
        if !is_free || self.all(path(node, "workflows")).await?.iter().any(is_active) {
            return Ok(false);
        }
        if let Some(wanted) = order.address()
            && self.address(node).await? != wanted.to_string()
        {
            return Ok(false);
        }
        let claim = pack(&order.tags, MAX_TAG)?;
        self.add_tags(node, &[MARK, &claims::index(&order.token), &claim]).await?;
        let stored = self.tags(node).await.map_err(Error::unsure)?.unwrap_or_default();
        if claims::tenant(&stored).get(tags::INTENT) == Some(&order.token) {
            return Ok(true);
        }
        for tag in [claim, claims::index(&order.token)] {
            self.remove_tag(node, &tag).await.map_err(Error::unsure)?;
        }
        Ok(false)
    }
}

#[async_trait]
impl Provider for Nodes {
    fn check(&self, order: &Order) -> Result<(), Error> {
        order.properties::<NodeProperties>()?;
        order
            .refuse_user_data("remove the flavor's Init, and put the commands into the workflow's options")?;
        pack(&order.tags, MAX_TAG).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let NodeProperties { sku, workflow: Workflow { name, .. } } = order.properties()?;
        // The configuration of a SKU can map the name to another workflow.
        let may_be_alias = self.sku(&sku).await?["skuConfig"].as_object().is_some_and(|it| !it.is_empty());
        let graphs = self.all("/workflows/graphs".into()).await?;
        let names: Vec<&str> = graphs.iter().filter_map(|it| it["injectableName"].as_str()).collect();
        // RackHD has built-in workflows, so an empty list proves nothing.
        if !may_be_alias && !names.is_empty() && !names.contains(&name.as_str()) {
            return Err(refused(
                "Workflow.name",
                format!("there is no workflow `{name}`"),
                "see /api/2.0/workflows/graphs",
            ));
        }
        Ok(())
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let name = order.properties::<NodeProperties>()?.sku;
        let sku = self.sku(&name).await?;
        let mut nodes = self.all(format!("/skus/{}/nodes", segment(&text(&sku["id"])))).await?;
        nodes.retain(|it| it["type"] == "compute");
        let start = order.pick(nodes.len());
        nodes.rotate_left(start);
        for node in nodes.iter().map(|it| text(&it["id"])) {
            if self.claim(order, &node).await? {
                return Ok(Created::with_steps(node));
            }
        }
        Err(Error::exhausted(
            Shortage::Capacity,
            None,
            format!(
                "no matching node of the SKU `{name}` is free; a free node has no tags and no running workflow"
            ),
        ))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        Ok(self
            .with_tag(&claims::index(&order.token))
            .await?
            .into_iter()
            .find(|it| it.has_token(&order.token)))
    }

    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine.filter(|it| it.raw["latest"].is_null()) else {
            return Ok(Progress::Done);
        };
        let workflow = order.properties::<NodeProperties>()?.workflow;
        match self.run(machine, "install", &workflow.name, json!(workflow.options)).await {
            // There is no such workflow.
            Err(error) if error.class == Class::NotFound => Ok(Progress::Failed(error)),
            result => Progress::after(result),
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        self.with_tag(MARK).await
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let stored = self.tags(id).await?.unwrap_or_default();
        let tags = claims::tenant(&stored);
        let Some(token) = tags.get(tags::INTENT) else { return Ok(None) };
        let workflows = self.all(path(id, "workflows")).await?;
        let latest = workflows
            .iter()
            .filter(|it| option(it, TOKEN) == token)
            .max_by_key(|it| text(&it["createdAt"]))
            .unwrap_or(&Value::Null);
        Ok(Some(Machine {
            id: id.into(),
            phase: phase(latest),
            addresses: vec![self.address(id).await?],
            zone: String::new(),
            details: json!({"Workflow": latest["injectableName"], "Status": latest["_status"]}),
            raw: json!({"tags": stored, "latest": latest}),
            tags,
        }))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let (claim, stored) = (pack(&machine.tags_with(added), MAX_TAG)?, strings(&machine.raw["tags"]));
        self.add_tags(&machine.id, &[&claim]).await?;
        for old in claims::in_removal_order(&stored).into_iter().filter(|it| **it != claim) {
            self.remove_tag(&machine.id, old).await?;
        }
        Ok(())
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let latest = &machine.raw["latest"];
        match (option(latest, PURPOSE) == "release", is_active(latest)) {
            (true, true) => {}
            (false, true) => drop(
                self.api
                    .send(
                        Request::put(path(&machine.id, "workflows/action"))
                            .json(&json!({"command": "cancel"})),
                    )
                    .await?,
            ),
            (true, false) if latest["_status"] == "succeeded" => {
                // The mark stays, because removing it could race with the next claim.
                let stored = strings(&machine.raw["tags"]);
                for tag in
                    stored.iter().filter(|it| claims::is_index(it)).chain(claims::in_removal_order(&stored))
                {
                    self.remove_tag(&machine.id, tag).await?;
                }
                return Ok(Progress::Done);
            }
            (true, false) if !has_failed(latest) || self.releases.get(&machine.id).is_some() => {
                return Err(Error::internal(format!("cannot release `{}`: {}", machine.id, failure(latest))));
            }
            (is_repeated, false) => {
                self.run(machine, "release", &self.release_workflow, json!({})).await?;
                self.releases.insert(&machine.id, ());
                if is_repeated {
                    return Err(Error::unsure(format!("{}, and was started again", failure(latest))));
                }
            }
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let (purpose, name) = change.named(
            ("start", "Graph.PowerOn.Node"),
            ("stop", POWER_OFF),
            ("restart", "Graph.Reboot.Node"),
        );
        self.run(machine, purpose, name, json!({})).await
    }
}
