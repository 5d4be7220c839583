//! Deletes a server and its boot volume, and no other volume.
//!
//! The parameter `deleteVolumes` is never safe: it also deletes a volume whose attachment is still in the queue. The boot volume is
//! therefore deleted by its ID, before the server. Its name holds the member's tags, so the server first takes over that name, and
//! stays listed until the last step.

use cloud::json::{items, text};
use cloud::{Machine, Order, Progress, Request, segment, unless_missing};
use serde_json::{Value, json};
use spi::Error;
use types::tags;

use super::{DIALECT, Servers, holder, is_marked, status_path, tags_in_name, target};

/// The queue may have the next step already.
fn is_busy(resource: &Value) -> bool {
    matches!(resource["metadata"]["state"].as_str(), Some("BUSY" | "DESTROYING"))
}

/// The volume that was created with the server, unless it has been deleted.
fn own_volume(server: &Value) -> Result<Option<&Value>, Error> {
    let named = if is_marked(server) { Some(server) } else { holder(server, "volumes") };
    let Some(name) = named.map(|it| &it["properties"]["name"]) else { return Ok(None) };
    let mut found =
        items(&server["entities"]["volumes"]["items"]).iter().filter(|it| it["properties"]["name"] == *name);
    match (found.next(), found.next()) {
        (volume, None) => Ok(volume),
        _ => Err(Error::internal(format!(
            "cannot delete the server `{}`, because several volumes have the name of its boot volume; rename those that must be kept",
            text(&server["id"])
        ))),
    }
}

impl Servers {
    pub(super) fn of_volume(&self, id: &str) -> Result<String, Error> {
        self.path(&format!("volumes/{}", segment(id)))
    }

    /// Sends a step of a server's deletion, unless the previous step is still in the queue or has failed.
    async fn enqueue(&self, id: &str, request: Request) -> Result<Progress, Error> {
        if let Some(path) = self.deletion_steps.get(id) {
            let reply = unless_missing(self.api.json(Request::get(path)).await)?.unwrap_or_default();
            let status = &reply["metadata"];
            if matches!(status["status"].as_str(), Some("QUEUED" | "RUNNING")) {
                return Ok(Progress::Pending);
            }
            self.deletion_steps.remove(id);
            if status["status"] == "FAILED" {
                return Err(DIALECT.failure("the deletion", "", &text(&status["message"])));
            }
        }
        if let Some(path) = status_path(&self.api.send(request).await?) {
            self.deletion_steps.insert(id, path);
        }
        Ok(Progress::Pending)
    }

    pub(super) async fn deletion_step(&self, machine: &Machine) -> Result<Progress, Error> {
        let (server, path) = (&machine.raw, self.of_server(&machine.id, "")?);
        let request = match own_volume(server)? {
            volume if is_busy(server) || volume.is_some_and(is_busy) => return Ok(Progress::Pending),
            Some(volume) if is_marked(server) => Request::delete(self.of_volume(&text(&volume["id"]))?),
            Some(volume) => Request::patch(path).json(&json!({"name": volume["properties"]["name"]})),
            None if is_marked(server) => Request::delete(path),
            None => match self.remains_of(&machine.id).await? {
                Some((volume, _)) if is_busy(&volume) => return Ok(Progress::Pending),
                Some((volume, _)) => Request::delete(self.of_volume(&text(&volume["id"]))?),
                None => Request::delete(path),
            },
        };
        self.enqueue(&machine.id, request).await
    }

    /// The boot volume of the creation with this status, if it exists.
    pub(super) async fn created_volume(&self, order: &Order, status: &Value) -> Result<Option<Value>, Error> {
        let Some(id) = target(status, "volume") else { return Ok(None) };
        let volume = self.read(&self.of_volume(&id)?).await?;
        Ok(volume.filter(|it| tags_in_name(it).get(tags::INTENT) == Some(&order.token)))
    }

    /// Reports a failed creation. If the server and its volume were never joined, the driver can recognize neither, so they are
    /// deleted first.
    pub(super) async fn end_failed_creation(&self, order: &Order, status: &Value) -> Result<Progress, Error> {
        let failed = Progress::Failed(DIALECT.failure("the creation", "", &text(&status["message"])));
        let Some(id) = target(status, "server") else { return Ok(failed) };
        let (part, path) = match (self.server(&id).await?, self.created_volume(order, status).await?) {
            (Some(server), _) if server.has_token(&order.token) => return Ok(failed),
            (None, None) => return Ok(failed),
            (Some(server), None) => (server.raw, self.of_server(&id, "")?),
            (_, Some(volume)) => {
                let path = self.of_volume(&text(&volume["id"]))?;
                (volume, path)
            }
        };
        if is_busy(&part) { Ok(Progress::Pending) } else { self.enqueue(&id, Request::delete(path)).await }
    }
}
