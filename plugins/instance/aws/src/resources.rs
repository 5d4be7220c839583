//! The resource types other than instances. Each is one creating request, which sets the tags, and optional requests that follow it.
//!
//! A resource with follow-up requests has the tag [`SETUP_TAG`], and is not listed until all have succeeded. If one is
//! refused, the resource is deleted. The managers therefore never take a half-configured resource for a ready one. A resource whose
//! setup nothing completes is eventually listed as failed, so that it is not forgotten.

mod data;
mod definition;
mod ec2;
mod elbv2;
mod iam;
mod in_place;
mod rules;
mod scaling;
mod unfinished;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cloud::listing::Instances as Listed;
use kit::listing::state;
use kit::memo::Memo;
use kit::operations::{self, CALL_TIMEOUT, Operations};
use serde_json::json;
use spi::{Call, Class, Error, InstanceSpec, Instances, Location, Placement};
use tokio::time::{Instant, timeout};
use types::tags::{self as names, Tags};
use types::{Description, InstanceId, Opaque, RunStatus};

use crate::account::{Account, client_token};
use crate::errors::Failure;
use crate::inventory::{self, Inventory};
use crate::tags;
pub(crate) use definition::Definition;
use definition::{Requests, Resource};
pub(crate) use in_place::Changes;
use unfinished::Unfinished;

const SETUP_TAG: &str = "infrakit.aws.setup";
/// What AWS answers when a follow-up request is sent again. An instance profile has a limit of one role.
const ALREADY_DONE: [&str; 3] = ["RouteAlreadyExists", "Resource.AlreadyAssociated", "LimitExceeded"];
/// After this time, a change relies on the shared listing instead of its own read.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// The limit of the shared listing, for the lists that a creation reads in the background.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);

/// Every type.
pub(crate) fn all() -> impl Iterator<Item = &'static Definition> {
    [ec2::TYPES, iam::TYPES, elbv2::TYPES, scaling::TYPES, data::TYPES].into_iter().flatten()
}

/// The resources of one type.
pub(crate) struct Resources {
    shared: Arc<Shared>,
    creations: Operations<InstanceId>,
}

struct Shared {
    account: Arc<Account>,
    definition: &'static Definition,
    inventory: Arc<Inventory>,
    /// The resources that this process has completed, by token. A listing may not show them yet.
    completed: Memo<InstanceId>,
    unfinished: Unfinished,
}

impl Resources {
    pub(crate) fn new(account: Arc<Account>, definition: &'static Definition) -> Self {
        let inventory = Inventory::new(account.freshness);
        let completed = Memo::new(account.freshness.lag + Duration::from_secs(600));
        let unfinished = Unfinished::new(account.freshness.lag);
        Self {
            shared: Arc::new(Shared { account, definition, inventory, completed, unfinished }),
            creations: Operations::default(),
        }
    }

    pub(crate) fn inventory(&self) -> Arc<Inventory> {
        self.shared.inventory.clone()
    }
}

#[async_trait]
impl Instances for Resources {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.shared.definition.read(properties)?;
        self.shared.account.api.sessions.current().await.map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (shared, mut spec) = (self.shared.clone(), spec.clone());
        let is_repeat = Placement::take_from(&mut spec.tags).is_some_and(|it| it.repeat);
        let mut requests = shared.definition.read(&spec.properties)?;
        let mut tags = shared.account.tags_for(&requests.tags, &spec, call);
        tags.extend((!requests.steps.is_empty()).then(|| (SETUP_TAG.to_owned(), "pending".to_owned())));
        tags.extend(
            requests.rules(&rules::OUTGOING).map(|_| (rules::RESTRICTED_TAG.to_owned(), "true".to_owned())),
        );
        tags::checked(&tags)?;
        let generated = spec.name(call).as_str().replace("instance-", "infrakit-");
        shared.definition.complete(&mut requests.create, &generated, &client_token(&spec, call), &tags);
        shared.definition.service.apply_options(&shared.account, &mut requests.create);
        let (token, what) =
            (tags[names::INTENT].clone(), format!("the creation of the {}", shared.definition.subtype));
        let key = token.clone();
        self.creations
            .run(&key, &what, operations::deadline(call), async move {
                shared.create(&token, &requests, &tags, is_repeat).await
            })
            .await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        tags::checked(labels)?;
        self.shared.check_namespace(id).await?;
        let result = self.shared.definition.service.tag(&self.shared.account, id.as_str(), labels).await;
        self.shared.inventory.listing.invalidate();
        Ok(result?)
    }

    async fn destroy(&self, id: &InstanceId, reason: &str, _: &Call) -> Result<(), Error> {
        let Shared { account, definition, inventory, .. } = &*self.shared;
        if definition.holds_data && reason == "rolling_update" {
            let why = format!(
                "{id} is not replaced by a rollout, because its data would be lost; undo the change, or remove the member from its group to delete it and its data"
            );
            return Err(Error::new(Class::Conflict, why));
        }
        let result = match self.shared.check_namespace(id).await {
            Ok(()) => definition.service.delete(account, id.as_str()).await,
            refused => refused,
        };
        let was_deleted = result.is_ok();
        account.deleted(id.as_str(), result)?;
        if was_deleted {
            account.note_deleted(id.as_str());
        }
        inventory.expect_absence(id);
        // The record would also hide a successor with the same name.
        if !definition.reuses_ids() {
            inventory.listing.record(id, None);
        }
        inventory.listing.invalidate();
        Ok(())
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        // Only the command line selects a whole cluster. It must also find what an interrupted creation has left incomplete.
        let is_whole_cluster = tags.keys().eq([blueprint::CLUSTER_TAG]);
        let all = if is_whole_cluster {
            by_id(self.shared.in_namespace().await?)
        } else {
            self.shared.listed().await?
        };
        Ok(inventory::select(all, tags, properties))
    }
}

fn described(Resource { id, tags, mut properties, status }: Resource) -> Description {
    let state = match is_pending(&tags) {
        true => state(RunStatus::Failed, "its setup was interrupted and never completed"),
        false => state(status, ""),
    };
    if !properties.is_object() {
        properties = json!({});
    }
    let zone = properties["AvailabilityZone"].as_str().unwrap_or_default().to_owned();
    Location::new(properties["DNSName"].as_str(), &zone).add_to(&mut properties);
    let logical_id = tags.get(names::LOGICAL_ID).map(|it| it.as_str().into());
    Description {
        id: id.into(),
        logical_id,
        tags,
        properties: Some(Opaque::from_json(properties.to_string())),
        state: Some(state),
    }
}

fn by_id(all: Vec<Resource>) -> Listed {
    all.into_iter().map(described).map(|it| (it.id.clone(), it)).collect()
}

fn is_pending(tags: &Tags) -> bool {
    tags.get(SETUP_TAG).is_some_and(|it| it == "pending")
}

impl Shared {
    async fn listed(self: &Arc<Self>) -> Result<Listed, Error> {
        self.inventory.listing.instances(|before| Arc::clone(self).fetch(before)).await
    }

    /// The managers replace a resource that is missing from a listing, so a second list confirms each absence.
    async fn fetch(self: Arc<Self>, before: Listed) -> Result<Listed, Error> {
        let mut all = self.list().await?;
        if before.keys().any(|id| !all.contains_key(id)) {
            all.extend(self.list().await?);
        }
        Ok(self.inventory.with_flickering(all, before))
    }

    async fn in_namespace(&self) -> Result<Vec<Resource>, Error> {
        let mut all = self.definition.service.list(&self.account).await?;
        all.retain(|it| kit::tags::has_all(&it.tags, &self.account.namespace));
        Ok(all)
    }

    async fn list(&self) -> Result<Listed, Error> {
        let mut all = self.in_namespace().await?;
        let abandoned =
            self.unfinished.abandoned(all.iter().filter(|it| is_pending(&it.tags)).map(|it| &it.id));
        // The managers may stop repeating a creation once they see its resource, and only the repeated call completes the setup.
        all.retain(|it| !is_pending(&it.tags) || abandoned.contains(&it.id));
        Ok(by_id(all))
    }

    async fn check_namespace(self: &Arc<Self>, id: &InstanceId) -> Result<(), Failure> {
        if self.account.namespace.is_empty() {
            return Ok(());
        }
        // Some services show tags only in their list, which can take longer than a call.
        let mut lookup = self.definition.service.tags_of(&self.account, id.as_str());
        let found = match timeout(LOOKUP_TIMEOUT, &mut lookup).await {
            Ok(found) => found,
            Err(_) if self.listed().await?.contains_key(id) => return Ok(()),
            Err(_) => lookup.await,
        };
        match found {
            // AWS may not show a resource that this process has just created.
            Err(it) if it.is_not_found() && self.completed.values().contains(id) => Ok(()),
            tags => Ok(self.account.check_namespace(id.as_str(), &tags?)?),
        }
    }

    /// The resources among which a creation looks for its token and its name.
    async fn existing(self: &Arc<Self>) -> Result<Vec<Resource>, Error> {
        let list = self.definition.service.list(&self.account);
        if self.definition.deduplicates() {
            return cloud::with_timeout(LIST_TIMEOUT, list).await;
        }
        // The managers give up a token of class C that stays unlisted, so a request after a slow list could create a duplicate.
        if let Ok(all) = timeout(LOOKUP_TIMEOUT, list).await {
            return all;
        }
        let resource = |it: Description| Resource {
            id: it.id.to_string(),
            tags: it.tags,
            properties: json!({}),
            status: RunStatus::Unknown,
        };
        Ok(self.listed().await?.into_values().map(resource).collect())
    }

    async fn create(
        self: &Arc<Self>,
        token: &str,
        requests: &Requests,
        tags: &Tags,
        is_repeat: bool,
    ) -> Result<InstanceId, Error> {
        if let Some(id) = self.completed.get(token) {
            return Ok(id);
        }
        // A refusal would make the managers give up the token, although a resource may have it.
        let all = self.existing().await.map_err(|it| if is_repeat { Error::unsure(it) } else { it })?;
        // The managers also repeat the call for a resource that is listed, whatever the class of its type.
        let earlier = self.find_among(all, token, requests)?;
        let is_resumed = earlier.is_some();
        let (id, needs_setup) = match earlier {
            Some(found) => (found.id, is_pending(&found.tags)),
            None => (self.send_create(token, requests, tags).await?, !requests.steps.is_empty()),
        };
        let result = if needs_setup { self.set_up(&id, requests, is_resumed).await } else { Ok(()) };
        self.inventory.listing.invalidate();
        result.map(|()| InstanceId::new(id)).inspect(|id| self.completed.insert(token, id.clone()))
    }

    /// Finds the resource that an earlier attempt created with this token. A name that another resource has is an error, because
    /// SQS answers `CreateQueue` with the existing queue of that name.
    async fn find(self: &Arc<Self>, token: &str, requests: &Requests) -> Result<Option<Resource>, Error> {
        self.find_among(self.existing().await?, token, requests)
    }

    fn find_among(
        &self,
        mut all: Vec<Resource>,
        token: &str,
        requests: &Requests,
    ) -> Result<Option<Resource>, Error> {
        if let Some(at) = all.iter().position(|it| it.tags.get(names::INTENT).is_some_and(|it| it == token)) {
            return Ok(Some(all.swap_remove(at)));
        }
        let name = self.definition.name_in(&requests.create);
        match all.iter().find(|it| name == Some(self.definition.service.unique_name(it))) {
            Some(other) => Err(Error::internal(format!(
                "{} exists already; choose another name, or, to have a rollout delete the old resource first, set Updating.MaxSurge to 0 and Updating.MaxUnavailable to 1",
                other.id
            ))),
            None => Ok(None),
        }
    }

    async fn send_create(
        self: &Arc<Self>,
        token: &str,
        requests: &Requests,
        tags: &Tags,
    ) -> Result<String, Error> {
        let Definition { create, service, uniqueness, .. } = self.definition;
        let name = self.definition.name_in(&requests.create).unwrap_or_default();
        service.before_create(&self.account, name, tags).await?;
        let result = self.account.api.call(create, requests.create.clone()).await;
        self.inventory.listing.invalidate();
        let conflict = match result {
            Ok(response) => {
                let id = service.created_id(&response).unwrap_or(name);
                self.account.forget_doubt(id);
                return if id.is_empty() {
                    Err(Error::unsure(format!("the response of {create} has no ID")))
                } else {
                    Ok(id.to_owned())
                };
            }
            Err(it) if uniqueness.conflict() == Some(&it.code) => it,
            Err(it) => return Err(it.error),
        };
        // The conflict may be with an earlier attempt that is not listed yet.
        let has_had_time = self.account.has_had_time_for(token);
        match self.find(token, requests).await.map_err(Error::unsure)? {
            Some(found) => Ok(found.id),
            None if has_had_time => Err(conflict.error),
            None => Err(Error::unsure(conflict.error)),
        }
    }

    async fn set_up(&self, id: &str, requests: &Requests, is_resumed: bool) -> Result<(), Error> {
        let service = self.definition.service;
        for (operation, input) in requests.follow_ups(service.name_of(id)) {
            match self.account.call_on_new(operation, &input, Instant::now() + 2 * CALL_TIMEOUT).await {
                Err(it) if rules::is_done(&it.code) || is_resumed && ALREADY_DONE.contains(&&*it.code) => {}
                // The repeated call continues here.
                Err(it) if it.is_transient() && self.definition.deduplicates() => {
                    return Err(Error::unsure(it.error));
                }
                Err(it) => {
                    return Err(match service.delete(&self.account, id).await {
                        Ok(()) => Error::internal(format!("{}; the incomplete {id} was deleted", it.error)),
                        Err(left) => Error::unsure(format!(
                            "{}; the incomplete {id} could not be deleted: {}",
                            it.error, left.error
                        )),
                    });
                }
                Ok(_) => {}
            }
        }
        let done = Tags::from([(SETUP_TAG.to_owned(), "done".to_owned())]);
        service.tag(&self.account, id, &done).await.map_err(|it| Error::unsure(it.error))
    }
}
