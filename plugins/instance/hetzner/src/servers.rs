//! The calls for servers.

use std::sync::Arc;
use std::time::Duration;

use cloud::json::{compact, items, non_empty, text, texts};
use cloud::paging::array;
use cloud::{Created, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait};
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};
use types::tags::Tags;

use crate::labels::{LABELS, listed_tags};
use crate::project::{PAGE_SIZE, Project, SERVERS, progress};
use crate::properties::ServerProperties;
use crate::verification;

const MAX_USER_DATA: usize = 32 << 10;
/// Marks a server with `require_private_address`, because a listing does not know the properties.
const PRIVATE_ADDRESS_TAG: &str = "infrakit.private-address";

/// Longer than any action.
const ACTION_MEMORY: Duration = Duration::from_secs(3600);
/// For this long, a sold-out type is ordered only after the other types of its list.
const SOLD_OUT_MEMORY: Duration = Duration::from_secs(180);
/// The groups of one `plan` share a check of the token.
const TOKEN_MEMORY: Duration = Duration::from_secs(60);

pub(crate) struct Servers {
    project: Arc<Project>,
    /// The IDs of the actions that create and delete each server. An action outlives its server.
    creations: Memo<u64>,
    deletions: Memo<u64>,
    /// The offering of each new server, in case its creation fails later for lack of capacity.
    ordered: Memo<String>,
    /// By offering: a type in a location.
    sold_out: Memo<()>,
    accepted_token: Memo<()>,
}

fn name(order: &Order, properties: &ServerProperties) -> String {
    order.tags.get(&properties.name_tag).cloned().unwrap_or_else(|| order.name(&properties.name_prefix))
}

fn request(order: &Order) -> Result<Value, Error> {
    let properties: ServerProperties = order.properties()?;
    order.refuse_address()?;
    let volume = |id: &String| {
        id.parse().map_err(|_| {
            Error::invalid(format!("the attachment `{id}` is not a number; use the volume's ID"))
        })
    };
    let mut tags = order.tags.clone();
    if properties.require_private_address {
        tags.insert(PRIVATE_ADDRESS_TAG.into(), "required".into());
    }
    Ok(compact(json!({
        "name": name(order, &properties),
        "server_type": properties.server_type,
        "image": properties.image,
        "location": non_empty(&properties.location),
        "ssh_keys": properties.ssh_keys,
        "networks": properties.networks,
        "firewalls": properties.firewalls.iter().map(|it| json!({"firewall": it})).collect::<Vec<_>>(),
        "placement_group": properties.placement_group,
        "public_net": properties.public_net,
        "volumes": order.attachments.iter().map(volume).collect::<Result<Vec<u64>, _>>()?,
        "user_data": order.user_data("user_data", &properties.user_data, MAX_USER_DATA)?,
        "labels": LABELS.encode(&tags)?,
    })))
}

/// Whether no server was created, for a reason that another type may not have.
fn is_refusal(error: &Error) -> bool {
    error.class == Class::Internal || matches!(error.shortage(), Some(Shortage::Capacity | Shortage::Quota))
}

fn machine(server: Value) -> Machine {
    let private = items(&server["private_net"]).iter().map(|it| text(&it["ip"]));
    // The API shows the server's IPv6 network, whose first address the standard images use.
    let public = [
        text(&server["public_net"]["ipv4"]["ip"]),
        text(&server["public_net"]["ipv6"]["ip"]).replace("::/64", "::1"),
    ];
    let awaits_network =
        server["labels"][PRIVATE_ADDRESS_TAG].is_string() && server["private_net"][0]["ip"].is_null();
    Machine {
        id: text(&server["id"]),
        tags: listed_tags(&server),
        phase: match text(&server["status"]).as_str() {
            "initializing" | "starting" | "rebuilding" => Phase::Starting,
            "running" => Phase::Running,
            "stopping" => Phase::Stopping,
            "off" => Phase::Stopped,
            "deleting" => Phase::Deleting,
            other => Phase::Unknown(other.into()),
        },
        addresses: if awaits_network { Vec::new() } else { private.chain(public).collect() },
        zone: text(&server["location"]["name"]),
        details: json!({"Name": server["name"], "ServerType": server["server_type"]["name"], "Status": server["status"], "Created": server["created"]}),
        raw: server,
    }
}

impl Servers {
    pub(crate) fn new(project: Arc<Project>) -> Self {
        Self {
            project,
            creations: Memo::new(ACTION_MEMORY),
            deletions: Memo::new(ACTION_MEMORY),
            ordered: Memo::new(ACTION_MEMORY),
            sold_out: Memo::new(SOLD_OUT_MEMORY),
            accepted_token: Memo::new(TOKEN_MEMORY),
        }
    }

    async fn order(&self, request: &Value, offering: String) -> Result<Created, Error> {
        let result = self.project.api.json(Request::post("/servers").json(request)).await;
        let reply = result.inspect_err(|error| self.note_refusal(&offering, error))?;
        let created = Created::complete(&reply["server"]["id"])?;
        if let Some(action) = reply["action"]["id"].as_u64() {
            self.creations.insert(&created.id, action);
        }
        self.ordered.insert(&created.id, offering);
        Ok(created)
    }

    fn note_refusal(&self, offering: &str, error: &Error) {
        if error.shortage() == Some(Shortage::Capacity) {
            self.sold_out.insert(offering, ());
        }
    }

    async fn start_progress(&self, id: &str) -> Result<Progress, Error> {
        let request = Request::get(format!("/servers/{id}/actions")).query("sort", "id:asc");
        let actions = array(&self.project.api.json(request).await?, "/actions")?;
        let has_started =
            actions.iter().any(|it| it["command"] == "start_server" && it["status"] == "success");
        Ok(if has_started { Progress::Done } else { progress(&actions) })
    }

    /// The progress of a server's action. If its ID is unknown, it is looked for among the project's latest ones with this status.
    async fn action_progress(
        &self,
        server: &str,
        action: Option<u64>,
        status: &str,
    ) -> Result<Progress, Error> {
        if let Some(action) = action {
            let found =
                self.project.api.item(Request::get(format!("/actions/{action}")), "/action", "id").await?;
            return Ok(progress(found.as_slice()));
        }
        let request = Request::get("/servers/actions").query("status", status).query("sort", "id:desc");
        let mut actions =
            array(&self.project.api.json(request.query("per_page", PAGE_SIZE)).await?, "/actions")?;
        actions.retain(|it| {
            items(&it["resources"]).iter().any(|it| it["type"] == "server" && text(&it["id"]) == server)
        });
        Ok(progress(&actions))
    }

    async fn deletion_progress(&self, id: &str) -> Result<Progress, Error> {
        let progress = self.action_progress(id, self.deletions.get(id), "running").await?;
        if !matches!(progress, Progress::Pending) {
            self.deletions.remove(id);
        }
        Ok(progress)
    }
}

#[async_trait]
impl Provider for Servers {
    fn check(&self, order: &Order) -> Result<(), Error> {
        request(order).map(drop)
    }

    /// The driver ignores every error of `verify` that is not about the spec, so the token is checked here.
    async fn check_sources(&self, _: &Order) -> Result<(), Error> {
        self.accepted_token.get_or_fetch("", verification::check_token(&self.project)).await
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        verification::check_references(&self.project, &order.properties()?).await
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: ServerProperties = order.properties()?;
        let offering = |server_type: &str| format!("{server_type} {}", properties.location);
        let mut types = Vec::from_iter(properties.types());
        types.sort_by_key(|it| self.sold_out.get(&offering(it)).is_some());
        let mut request = request(order)?;
        let mut refusals = Vec::new();
        for server_type in &types {
            request["server_type"] = json!(server_type);
            match self.order(&request, offering(server_type)).await {
                // A type can also be withdrawn, or exceed the account's limit of dedicated cores.
                Err(error) if is_refusal(&error) && !properties.fallback_types.is_empty() => {
                    refusals.push((server_type, error));
                }
                result => return result,
            }
        }
        let (example, error) = refusals
            .into_iter()
            .min_by_key(|(_, it)| it.shortage().is_none())
            .expect("there is at least one type");
        let all = Vec::from_iter(properties.types().map(String::as_str)).join(", ");
        Err(Error {
            message: format!("Hetzner refuses each of {all}; for {example}, {}", error.message),
            ..error
        })
    }

    /// Following every creation's actions would use much of the rate limit, so they are read only for a server that is off or gone.
    async fn outcome(&self, _: &Order, id: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let outcome = match machine {
            None => self.action_progress(id, self.creations.get(id), "error").await?,
            Some(_) => self.start_progress(id).await?,
        };
        if let (Progress::Failed(error), Some(offering)) = (&outcome, self.ordered.get(id)) {
            self.note_refusal(&offering, error);
        }
        Ok(outcome)
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let name = name(order, &order.properties()?);
        Ok(self.project.find(SERVERS, &name).await?.map(machine))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        Ok(self.project.list(SERVERS, &[("sort", "id:asc")]).await?.into_iter().map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(self.project.get(SERVERS, id).await?.map(machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let labels = LABELS.merge(texts(&machine.raw["labels"]), added)?;
        self.project
            .api
            .json(Request::put(format!("/servers/{}", machine.id)).json(&json!({"labels": labels})))
            .await
            .map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        if self.deletions.get(&machine.id).is_some() {
            return self.deletion_progress(&machine.id).await.map(|it| match it {
                Progress::Done => Progress::Pending,
                other => other,
            });
        }
        if machine.phase != Phase::Deleting {
            let reply = self.project.api.json(Request::delete(format!("/servers/{}", machine.id))).await?;
            if let Some(action) = reply["action"]["id"].as_u64() {
                self.deletions.insert(&machine.id, action);
            }
        }
        Ok(Progress::Pending)
    }

    /// A server vanishes immediately, but its volumes are attached until the action has ended.
    async fn after_deletion(&self, id: &str) -> Result<Progress, Error> {
        self.deletion_progress(id).await
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action = change.named("poweron", "shutdown", "reset");
        self.project
            .api
            .json(Request::post(format!("/servers/{}/actions/{action}", machine.id)))
            .await
            .map(drop)
    }
}
