//! Sets the `deleteOption` of data disks, so that Azure deletes exactly the disks that were created with a machine.

use cloud::json::{items, text};
use cloud::{Machine, Request};
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};

use super::Compute;
use crate::virtual_machine::{data_disk_name, disk_timestamp};

/// A name that Azure has chosen ends in 32 hexadecimal digits.
fn is_generated(name: &str) -> bool {
    name.rsplit('_').next().is_some_and(|it| it.len() == 32 && it.chars().all(|c| c.is_ascii_hexdigit()))
}

fn is_own(machine: &Machine, disk: &Value) -> bool {
    match (disk["createOption"].as_str(), disk_timestamp(&machine.raw)) {
        (Some("FromImage"), _) => true,
        (Some("Empty"), Some(timestamp)) => {
            text(&disk["name"]) == data_disk_name(&machine.id, disk, timestamp)
        }
        (Some("Empty"), None) => disk["name"].as_str().is_none_or(is_generated),
        _ => false,
    }
}

impl Compute {
    /// Returns whether an update was needed.
    async fn set_delete_option(
        &self,
        machine: &Machine,
        option: &str,
        applies: fn(&Machine, &Value) -> bool,
    ) -> Result<bool, Error> {
        let before = items(&machine.raw["properties"]["storageProfile"]["dataDisks"]);
        let mut disks = before.to_vec();
        for disk in disks.iter_mut().filter(|it| applies(machine, it)) {
            disk["deleteOption"] = json!(option);
        }
        if disks == before {
            return Ok(false);
        }
        let update = json!({"properties": {"storageProfile": {"dataDisks": disks}}});
        let mut request = Request::patch(self.url(&machine.id, "")?).json(&update);
        // The update replaces the list of disks, which may have changed since it was read.
        if let Some(version) = machine.raw["etag"].as_str() {
            request = request.header("if-match", version);
        }
        self.api.send(request).await.map(|_| true)
    }

    /// Keeps Azure from deleting the disks that were attached later. Returns whether an update was needed.
    pub(super) async fn protect_foreign_disks(&self, machine: &Machine) -> Result<bool, Error> {
        self.set_delete_option(machine, "Detach", |machine, disk| {
            disk["deleteOption"] == "Delete" && !is_own(machine, disk)
        })
        .await
    }

    /// Makes Azure delete the data disks of the image with the machine. Azure adds these disks by itself, with `Detach`.
    pub(super) async fn bind_image_disks(&self, machine: &Machine) -> Result<(), Error> {
        // Releases before 0.5.0 kept these disks, and an upgrade must not put their data at risk.
        if disk_timestamp(&machine.raw).is_none() {
            return Ok(());
        }
        let result =
            self.set_delete_option(machine, "Delete", |_, disk| disk["createOption"] == "FromImage").await;
        let Err(error) = result else { return Ok(()) };
        if matches!(error.class, Class::Unsure | Class::Unavailable)
            || error.shortage() == Some(Shortage::Throttled)
            || error.message.ends_with("[PreconditionFailed]")
        {
            return Err(error);
        }
        // Azure refuses every update of some failed machines, and that must not prevent their deletion.
        tracing::warn!(machine = %machine.id, %error, "data disks from the image may remain after the machine is deleted; look for the machine's name in `az disk list`");
        Ok(())
    }
}
