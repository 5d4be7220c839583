//! The existing resources of one type in the plugin's namespace: lists, labels and deletes them.

use std::sync::Arc;

use cloud::json::{items, strings, text, texts};
use cloud::listing::{Instances, Listing, Schedule};
use cloud::{Machine, Phase, Request, retryable, unless_missing};
use kit::tags::has_all;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use spi::{Error, NotMade, Setup, Turns};
use types::tags::Tags;
use types::{Description, InstanceId};

use super::definition::Definition;
use crate::labels::{LABELS, selector};
use crate::pace::Pace;
use crate::project::Project;

/// Six idle types take a tenth of the rate limit. The interval stays within the lag that the plugin declares for servers.
const IDLE_SHARE: f64 = 60.0;

pub(super) struct Inventory {
    pub(super) project: Arc<Project>,
    pub(super) definition: &'static Definition,
    pub(super) namespace: Tags,
    listing: Listing,
    pace: Mutex<Pace>,
    /// The API replaces all labels of a resource, so two changes must not overlap.
    turns: Turns,
}

pub(super) fn tags_of(resource: &Value) -> Tags {
    LABELS.decode(&texts(&resource["labels"]))
}

impl Inventory {
    pub(super) fn new(
        project: Arc<Project>,
        definition: &'static Definition,
        setup: &Setup,
    ) -> Result<Self, NotMade> {
        let pace = Pace::new(setup, IDLE_SHARE)?;
        Ok(Self {
            project,
            definition,
            namespace: kit::tags::namespace(setup)?,
            listing: Listing::new(Schedule::fixed(pace.idle)),
            pace: Mutex::new(pace),
            turns: Turns::default(),
        })
    }

    pub(super) fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock()
    }

    fn described(&self, resource: &Value) -> Description {
        let Definition { fields, is_ready, addresses, .. } = self.definition;
        let machine = Machine {
            id: text(&resource["id"]),
            tags: crate::labels::listed_tags(resource),
            phase: if is_ready.is_none_or(|it| it(resource)) { Phase::Running } else { Phase::Starting },
            addresses: addresses(resource),
            zone: text(&resource["location"]["name"]),
            details: fields.iter().chain(&["name"]).map(|it| (*it, resource[*it].clone())).collect(),
            raw: Value::Null,
        };
        machine.described(machine.id.as_str().into())
    }

    /// Shows a resource that the plugin has just created or changed in the next listings.
    pub(super) fn record(&self, resource: &Value) -> InstanceId {
        let description = self.described(resource);
        let id = description.id.clone();
        self.listing.record(&id, Some(description));
        id
    }

    pub(super) async fn list(self: &Arc<Self>) -> Result<Instances, Error> {
        if self.pace().is_due() {
            self.pace().note_read();
            self.listing.invalidate();
        }
        self.listing.instances(|before| Arc::clone(self).fetch(before)).await.map_err(retryable)
    }

    /// The managers replace a resource that is missing from the listings, so the API has to confirm each absence.
    async fn fetch(self: Arc<Self>, mut before: Instances) -> Result<Instances, Error> {
        self.pace().note_read();
        let (collection, selector) = (self.definition.collection, selector(&self.namespace)?);
        let query = [("sort", "id:asc"), ("label_selector", selector.as_str())];
        let mut all = self.project.list(collection, &query).await?;
        for resource in &all {
            before.remove(&InstanceId::new(text(&resource["id"])));
        }
        for id in before.keys() {
            all.extend(self.project.get(collection, id.as_str()).await?);
        }
        let own = all.iter().map(|it| self.described(it)).filter(|it| has_all(&it.tags, &self.namespace));
        Ok(own.map(|it| (it.id.clone(), it)).collect())
    }

    /// A resource that the plugin may change. None if it does not exist.
    pub(super) async fn get(&self, id: &InstanceId) -> Result<Option<Value>, Error> {
        let collection = self.definition.collection;
        match self.project.get(collection, id.as_str()).await? {
            Some(it) if !has_all(&tags_of(&it), &self.namespace) => Err(Error::internal(format!(
                "the {} `{id}` lacks the tags of the option `namespace`, so it was not \
                 changed; it may belong to another InfraKit installation",
                collection.noun()
            ))),
            found => Ok(found),
        }
    }

    pub(super) fn missing(&self, id: &InstanceId) -> Error {
        Error::not_found(format!("there is no {} `{id}`", self.definition.collection.noun()))
    }

    /// Replaces the tags `from` with `to`, keeps all others, and returns the resource.
    pub(super) async fn relabel(&self, id: &InstanceId, from: &Tags, to: &Tags) -> Result<Value, Error> {
        let turn = self.turns.turn(id.as_str(), cloud::current_deadline()).await;
        let _turn = turn.ok_or_else(|| {
            Error::internal(format!(
                "cannot update the tags of `{id}` yet, because an earlier update has not finished"
            ))
        })?;
        let mut resource = self.get(id).await?.ok_or_else(|| self.missing(id))?;
        let (mut kept, removed) = (texts(&resource["labels"]), LABELS.encode(from)?);
        kept.retain(|key, _| !removed.contains_key(key));
        let labels = json!(LABELS.merge(LABELS.merge(kept, to)?, &self.namespace)?);
        if labels != resource["labels"] {
            let request = Request::put(self.definition.collection.path_of(&resource));
            self.change(request.json(&json!({"labels": labels}))).await.map_err(retryable)?;
            resource["labels"] = labels;
            self.record(&resource);
        }
        Ok(resource)
    }

    pub(super) async fn delete(&self, id: &InstanceId) -> Result<(), Error> {
        if let Some(resource) = self.get(id).await? {
            let collection = self.definition.collection;
            // Hetzner would delete a network that is in use, and disconnect its servers.
            // Its own error for a firewall that is in use names no server.
            let protected = items(&resource["applied_to"]).iter().map(|it| text(&it["server"]["id"]));
            let mut servers = strings(&resource["servers"]);
            servers.extend(protected.filter(|it| !it.is_empty()));
            for (kind, users) in
                [("servers", servers), ("load balancers", strings(&resource["load_balancers"]))]
            {
                let users = users.join(", ");
                if !users.is_empty() {
                    return Err(Error::internal(format!(
                        "the {} `{id}` is still used by the {kind} {users}; delete or detach them",
                        collection.noun()
                    )));
                }
            }
            let request = Request::delete(collection.path_of(&resource));
            let reply = unless_missing(self.change(request).await).map_err(retryable)?;
            // The deletion of a load balancer is an action, which can fail.
            if let Some(action) = reply.and_then(|it| it["action"]["id"].as_u64()) {
                self.project.wait_for(collection, action).await?;
            }
        }
        self.listing.record(id, None);
        Ok(())
    }

    async fn change(&self, request: Request) -> Result<Value, Error> {
        let result = self.project.change(request).await;
        self.pace().note_change();
        result
    }
}
