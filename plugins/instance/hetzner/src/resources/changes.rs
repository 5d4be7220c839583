//! Changes resources in place, and finds their drift. Servers do neither.

use std::collections::BTreeMap;
use std::sync::Arc;

use cloud::{async_trait, within};
use serde_json::Value;
use spi::{Call, ChangeMethod, Error, InstanceSpec, Reconfigure};
use types::InstanceId;

use super::inventory::Inventory;
use crate::labels::LABELS;

pub(super) struct Changes(pub(super) BTreeMap<&'static str, Arc<Inventory>>);

#[async_trait]
impl Reconfigure for Changes {
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        let Some(inventory) = self.0.get(subtype) else { return Ok(ChangeMethod::DestroyFirst) };
        let definition = inventory.definition;
        LABELS.encode(&to.tags)?;
        Ok(match ((definition.request)(&from.properties), (definition.request)(&to.properties)?) {
            (Ok(from), to) if from == to => ChangeMethod::InPlace,
            (Ok(from), to) => (definition.change_method)(&from, &to),
            (Err(_), _) => ChangeMethod::DestroyFirst,
        })
    }

    async fn reconfigure(
        &self,
        subtype: &str,
        id: &InstanceId,
        from: &InstanceSpec,
        to: &InstanceSpec,
        call: &Call,
    ) -> Result<(), Error> {
        let inventory =
            self.0.get(subtype).ok_or_else(|| Error::invalid("a server cannot change in place"))?;
        let result = within(kit::operations::deadline(call), correct(inventory, id, from, to)).await;
        inventory.pace().note_change();
        result
    }

    async fn drift(&self, subtype: &str, id: &InstanceId, spec: &InstanceSpec) -> Result<Vec<String>, Error> {
        let Some(inventory) = self.0.get(subtype) else { return Ok(Vec::new()) };
        let wanted = (inventory.definition.request)(&spec.properties)?;
        let listed = inventory.list().await?.remove(id).ok_or_else(|| inventory.missing(id))?;
        let actual: Value =
            listed.properties.and_then(|it| serde_json::from_str(it.as_json()).ok()).unwrap_or_default();
        let corrections = (inventory.definition.corrections)(&wanted, &wanted, &actual);
        let mut differences = Vec::from_iter(corrections.into_iter().flat_map(|it| it.differences));
        for (key, value) in &spec.tags {
            if listed.tags.get(key) != Some(inventory.namespace.get(key).unwrap_or(value)) {
                differences.push(format!("the tag `{key}` is missing or has another value"));
            }
        }
        Ok(differences)
    }
}

async fn correct(
    inventory: &Inventory,
    id: &InstanceId,
    from: &InstanceSpec,
    to: &InstanceSpec,
) -> Result<(), Error> {
    let definition = inventory.definition;
    let (old, new) = ((definition.request)(&from.properties)?, (definition.request)(&to.properties)?);
    let resource = inventory.relabel(id, &from.tags, &to.tags).await?;
    for it in (definition.corrections)(&old, &new, &resource) {
        inventory.project.run(&definition.collection.path_of(&resource), it.command, &it.body).await?;
    }
    Ok(())
}
