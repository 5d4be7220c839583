//! The list of the objects that add-ons may have created, and pruning.
//!
//! The list is a ConfigMap, so that it is backed up and restored together with those objects.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::{Api, Client};

use super::manifest::ObjectId;
use super::objects::{ObjectClient, Pruned, is_disposable};
use crate::api::{SYSTEM, explain};

const NAME: &str = "infrakit-add-ons";
const KEY: &str = "objects";

pub(super) struct AppliedList {
    api: Api<ConfigMap>,
    stored: ConfigMap,
    pub(super) ids: BTreeSet<ObjectId>,
}

impl AppliedList {
    pub(super) async fn read(client: Client) -> Result<Self, String> {
        let api = Api::<ConfigMap>::namespaced(client, SYSTEM);
        let stored = api.get_opt(NAME).await.map_err(explain)?.unwrap_or_default();
        // Without the list, some objects are not pruned, and nothing is lost.
        let ids = stored.data.as_ref().and_then(|it| serde_json::from_str(it.get(KEY)?).ok());
        Ok(Self { api, stored, ids: ids.unwrap_or_default() })
    }

    /// Fails if another leader has written since the read.
    pub(super) async fn write(&mut self, ids: BTreeSet<ObjectId>) -> Result<(), String> {
        if ids == self.ids {
            return Ok(());
        }
        self.stored.data = Some([(KEY.to_owned(), serde_json::json!(ids).to_string())].into());
        let written = match self.stored.metadata.name.replace(NAME.to_owned()) {
            Some(_) => self.api.replace(NAME, &PostParams::default(), &self.stored).await,
            None => self.api.create(&PostParams::default(), &self.stored).await,
        };
        self.stored = written.map_err(|it| format!("cannot write the ConfigMap {NAME}: {}", explain(it)))?;
        self.ids = ids;
        Ok(())
    }

    /// Returns the objects that need an operator's decision.
    pub(super) async fn prune(
        &mut self,
        mut obsolete: Vec<ObjectId>,
        declared: &BTreeSet<String>,
        client: &ObjectClient,
    ) -> Result<Vec<ObjectId>, String> {
        obsolete.sort_by_key(|it| (is_disposable(it), std::cmp::Reverse(it.rank())));
        let (mut kept, mut needs_controller) = (Vec::new(), false);
        for id in obsolete {
            // Any of the remaining objects may belong to that controller.
            if needs_controller && is_disposable(&id) {
                break;
            }
            let result =
                client.prune(&id, declared).await.map_err(|why| format!("cannot delete {id}: {why}"))?;
            needs_controller |= result == Pruned::KeptWithController;
            if result == Pruned::Done {
                self.write(self.ids.iter().filter(|it| **it != id).cloned().collect()).await?;
            } else {
                kept.push(id);
            }
        }
        Ok(kept)
    }
}
