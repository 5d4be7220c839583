//! The groups of instances.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Bound;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use api::proto::apply_request::What;
use api::proto::groups_server::Groups;
use api::{Code, Error, proto as pb};
use futures_util::Stream;
use model::command::{Settle, Verb};
use model::observed::{Item, Items, Observed};
use model::plan::{Unasked, operators_word};
use model::state::{Member, Occupied};
use model::status::{SlotStatus, slots, status};
use model::{Change, GroupId, GroupState, InstanceId, InstanceRef, ObjectKey, PluginName, Slot, State, tags};
use prost::Message;
use raft::Role;
use spi::ssh_keys::Fingerprint;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::answers::{is_done, no_group};
use super::changes::documents::shown_spec;
use super::changes::{ChangeSet, masks};
use super::pages::{self, Pages};
use super::{Answered, Service, principal, queue, role};
use crate::controllers::Assessment;
use crate::managers::leadership::leads;
use crate::task;

/// The shortest time between two messages of a watched group.
const WATCH_EVERY: Duration = Duration::from_millis(2);

/// How many bytes of instances one message has.
const CHUNK: usize = 256 << 10;

/// How long a flavor may take to read the scripts of a group.
const READ_WITHIN: Duration = Duration::from_secs(15);

pub(super) fn instance_in<'a>(group: &'a GroupState, slot: &SlotStatus) -> Option<&'a InstanceRef> {
    let mut instances = group.roster.get(&slot.slot)?.instances().map(|it| &it.instance);
    instances.find(|it| Some(&it.id) == slot.instance.as_ref())
}

#[tonic::async_trait]
impl Groups for Service {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<pb::Group, Status>> + Send>>;
    type InstancesStream = Pin<Box<dyn Stream<Item = Result<pb::InstancesChunk, Status>> + Send>>;

    async fn commit(&self, request: Request<pb::CommitRequest>) -> Answered<pb::CommitReply> {
        let by = principal(&request);
        Ok(Response::new(self.apply_groups(ChangeSet::of(request.into_inner())?, &by).await?))
    }

    async fn plan(&self, request: Request<pb::CommitRequest>) -> Answered<pb::PlanReply> {
        let asks_plugins = role(&request) >= model::Role::Operator;
        let plan = self.plan_changes(ChangeSet::for_plan(request.into_inner())?, asks_plugins).await?;
        Ok(Response::new(plan.groups.unwrap_or_default()))
    }

    async fn commit_plan(&self, request: Request<pb::CommitPlanRequest>) -> Answered<pb::CommitReply> {
        let by = principal(&request);
        Ok(Response::new(self.apply_groups(ChangeSet::of(request.into_inner())?, &by).await?))
    }

    async fn apply(&self, request: Request<pb::ApplyRequest>) -> Answered<pb::CommitReply> {
        let by = principal(&request);
        let pb::ApplyRequest { what, note, apply_set } = request.into_inner();
        let request = match what {
            Some(What::Specs(request)) => request.into(),
            Some(What::Plan(request)) => request.into(),
            None => return Err(Error::new(Code::Invalid, "the request has neither specs nor a plan").into()),
        };
        let set = ChangeSet::of(pb::ApplyObjectsRequest { note, apply_set, ..request })?;
        Ok(Response::new(self.apply_groups(set, &by).await?))
    }

    async fn scale(&self, request: Request<pb::ScaleRequest>) -> Answered<pb::CommitReply> {
        let by = principal(&request);
        Ok(Response::new(self.scale_now(request.into_inner(), &by).await?))
    }

    async fn resolve(&self, request: Request<pb::ResolveRequest>) -> Answered<pb::Done> {
        let by = principal(&request);
        let request = request.into_inner();
        let id = api::request_id(&request.request_id)?;
        let state = self.read().await?.state;
        // A repeated request is not checked again.
        if !is_done(&state, id)? {
            let settle = self.in_doubt(&state, &request)?;
            self.propose(id, &by, Change::Settle(settle)).await?;
        }
        Ok(Response::new(pb::Done {}))
    }

    async fn settle_strays(&self, request: Request<pb::StraysRequest>) -> Answered<pb::StraysReply> {
        let by = principal(&request);
        Ok(Response::new(self.settle_strays_now(request.into_inner(), &by).await?))
    }

    async fn free(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Release).await
    }

    async fn destroy(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Destroy).await
    }

    async fn pause(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Pause).await
    }

    async fn resume(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Resume).await
    }

    async fn list(&self, request: Request<pb::ListRequest>) -> Answered<pb::GroupList> {
        let role = role(&request);
        let request = request.into_inner();
        let state = self.read().await?.state;
        let pages = self.pages("List".to_owned());
        let from = pages
            .after(&request.page_token)?
            .map_or(Bound::Unbounded, |it| Bound::Excluded(GroupId::from(it)));
        let mut rest = state.groups.range((from, Bound::Unbounded));
        let page = rest.by_ref().take(pages::most(request.page_size));
        let mut groups: Vec<_> = page.map(|(_, group)| self.group(group, None, 0).0).collect();
        for group in &mut groups {
            masks::hide_hash(&state, role, &mut group.config_hash);
        }
        let next_page_token = pages.token(rest.next().and(groups.last()).map(|it| it.id.clone()));
        Ok(Response::new(pb::GroupList { groups, next_page_token }))
    }

    async fn describe(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Group> {
        let role = role(&request);
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        let pages = self.pages(format!("Describe {}", request.group));
        let after = pages.after(&request.page_token)?.map(pages::slot_of);
        let most = if request.brief { 0 } else { pages::most(request.page_size) };
        queue::take_turn_for(most.min(group.roster.len().max(group.spec.allocation.count()))).await?;
        let (mut group, more_after) = self.group(group, after.as_ref(), most);
        masks::hide_hash(&state, role, &mut group.config_hash);
        Ok(Response::new(pb::Group { next_page_token: pages.token(more_after.map(pages::key_of)), ..group }))
    }

    async fn instances(&self, request: Request<pb::GroupRequest>) -> Answered<Self::InstancesStream> {
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        queue::take_turn_for(group.roster.len()).await?;
        let (items, converged) = (self.listed(group).await?, self.group(group, None, 0).0.converged);
        let written = tokio::task::spawn_blocking(move || {
            let instances = items.iter().map(|it| Arc::new(it.unpack())).collect();
            spi::Members { instances, converged }.to_json()
        });
        let written = written.await.map_err(spi::Error::internal).and_then(|it| it);
        let json = written.map_err(|error| Status::internal(error.message))?;
        let chunk = |json: &[u8]| Ok(pb::InstancesChunk { json: json.to_vec() });
        let chunks: Vec<_> = json.get().as_bytes().chunks(CHUNK).map(chunk).collect();
        Ok(Response::new(Box::pin(tokio_stream::iter(chunks))))
    }

    async fn inspect(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Spec> {
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        Ok(Response::new(shown_spec(&state, &group.spec, group.revision)))
    }

    async fn sources(&self, request: Request<pb::GroupRequest>) -> Answered<pb::SourceList> {
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        let asked = tokio::time::timeout(READ_WITHIN, self.world.sources(&group.spec));
        let told = asked.await.unwrap_or_else(|_| {
            Err(spi::Error::new(spi::Class::Unavailable, format!("no response within {READ_WITHIN:?}")))
        });
        let plugin = &group.spec.template.flavor.plugin;
        Ok(Response::new(match told {
            Ok(sources) => {
                let source = |it: spi::Source| pb::Source { url: it.url, bytes: it.bytes, sha256: it.sha256 };
                pb::SourceList { sources: sources.into_iter().map(source).collect(), message: String::new() }
            }
            Err(error) => pb::SourceList { message: format!("{plugin}: {error}"), ..Default::default() },
        }))
    }

    async fn watch(&self, request: Request<pb::GroupRequest>) -> Answered<Self::WatchStream> {
        self.read().await?;
        let role = role(&request);
        Ok(Response::new(Box::pin(self.watched(request.into_inner(), role))))
    }
}

impl Service {
    /// Does this to the group that a request is about.
    pub(super) async fn object(&self, request: Request<pb::GroupRequest>, verb: Verb) -> Answered<pb::Done> {
        let by = principal(&request);
        let request = request.into_inner();
        let id = api::request_id(&request.request_id)?;
        let key = ObjectKey::group(&request.group.as_str().into());
        self.propose(id, &by, Change::Object { key, verb }).await?;
        Ok(Response::new(pb::Done {}))
    }

    /// The members of a group as the latest listings have them. A plugin is asked only if its listing lacks one: that may be newer.
    async fn listed(&self, group: &GroupState) -> Result<Vec<Arc<Item>>, Error> {
        let assessment = self.assessments.of(&group.spec.id);
        let seen = |it: &InstanceRef| Some(assessment.as_ref()?.observed.seen(it)?.description.clone());
        let mut asked: BTreeMap<&PluginName, Items> = BTreeMap::new();
        let mut all = Vec::new();
        for Occupied { instance, .. } in group.roster.values().flat_map(Member::instances) {
            let (known, plugin) = (seen(instance), &instance.plugin);
            if known.is_none() && !asked.contains_key(plugin) {
                let listed = self.world.instances_of(&group.spec.id, plugin).await.map_err(|error| {
                    Error::new(
                        Code::PluginUnavailable,
                        format!("cannot list the instances of plugin `{plugin}`"),
                    )
                    .cause(error.message)
                })?;
                asked.insert(plugin, listed);
            }
            all.extend(known.or_else(|| asked[plugin].get(&instance.id).cloned()));
        }
        Ok(all)
    }

    /// The change for the resolution of an in-doubt slot.
    fn in_doubt(&self, state: &State, request: &pb::ResolveRequest) -> Result<Settle, Error> {
        let id = GroupId::new(&request.group);
        let group = state.group(&id).ok_or_else(|| no_group(&request.group))?;
        let assessment = self.assessments.of(&id);
        let made = request.instance.as_deref().map(InstanceId::new);
        let word = assessment.as_ref().map_or(Err(Unasked::Slot), |assessment| {
            operators_word(&id, group, &assessment.observed, &assessment.plan, &request.slot, made)
        });
        let (slot, made) = (&request.slot, request.instance.as_deref().unwrap_or_default());
        let conflict = |what: String| Error::new(Code::Conflict, what);
        word.map_err(|why| match why {
            Unasked::Slot => conflict(format!("slot {slot} of group `{id}` has nothing to resolve"))
                .cause(
                    "the slot (a member's position in the group) has no plugin call with an unknown outcome, \
                     or it is too early to resolve the call because it may still take effect",
                )
                .remedy("`infrakit describe` shows what the group is waiting for; nothing was changed"),
            Unasked::BelongsElsewhere => conflict(format!("`{made}` was not created for this slot"))
                .cause("the instance belongs to another slot (position in the group) or another cluster")
                .remedy(
                    "specify the instance that was created for this slot, or pass --absent; nothing was \
                     changed",
                ),
            Unasked::NotShown => conflict(format!("`{made}` is not an instance of group `{id}`"))
                .cause("the plugin lists no such instance with the group's tag")
                .remedy(format!(
                    "set the tag {}={id} on the instance at the provider; nothing was changed",
                    tags::GROUP
                )),
        })
    }

    pub(super) fn pages(&self, call: String) -> Pages {
        let (Role::Leader { term } | Role::Other { term, .. }) = *self.role.borrow();
        Pages { call, term }
    }

    /// The status of a group with at most so many slots, and the last of them if others follow.
    pub(super) fn group(
        &self,
        group: &GroupState,
        after: Option<&Slot>,
        most: usize,
    ) -> (pb::Group, Option<Slot>) {
        let assessment = self.assessment(group);
        let page = slots(group, assessment.as_ref().map(|it| (&it.observed, &it.plan)), after, most);
        (self.group_with(group, assessment.as_deref(), &page.slots), page.more_after)
    }

    /// What the group's reconciler last saw, while this manager leads.
    pub(super) fn assessment(&self, group: &GroupState) -> Option<Arc<Assessment>> {
        self.assessments.of(&group.spec.id).filter(|_| self.is_leading())
    }

    pub(super) fn is_leading(&self) -> bool {
        leads(&self.role) && self.outages.borrow().is_none()
    }

    /// The status of a group with these slots.
    pub(super) fn group_with(
        &self,
        group: &GroupState,
        assessment: Option<&Assessment>,
        slots: &[SlotStatus],
    ) -> pb::Group {
        let seen = assessment.map(|it| (&it.observed, &it.plan));
        let status = status(&group.spec.id, group, seen, self.clock.now());
        let mut shown = api::group(&status, &group.spec.template, slots);
        shown.apply_set.clone_from(&group.apply_set);
        if !slots.is_empty() {
            shown.volumes = super::volumes::listed(group);
        }
        let (state, key) = (self.replica.published().state, ObjectKey::group(&group.spec.id));
        shown.protected = state.protected.contains(&key);
        shown.conditions.extend(super::conditions::pending_prune(&state, &key));
        if let Some(reason) = self.assessments.pause_reason(&state) {
            reason.clone_into(&mut shown.summary);
            shown.conditions.retain(|it| it.r#type != "Stalled");
            shown.conditions.push(pb::Condition {
                r#type: "Stalled".to_owned(),
                status: "True".to_owned(),
                reason: "ControllersPaused".to_owned(),
                message: shown.summary.clone(),
                ..Default::default()
            });
        }
        if assessment.is_some()
            && let Some(why) = self.image_warnings.borrow().get(&group.spec.id)
        {
            shown.conditions.push(pb::Condition {
                r#type: "ImageWatchStopped".to_owned(),
                status: "True".to_owned(),
                reason: "ImageNotRolledOut".to_owned(),
                message: format!(
                    "A new boot image cannot be rolled out automatically: {}",
                    self.world.redact(why)
                ),
                ..Default::default()
            });
        }
        if let Some(Assessment { observed, .. }) = assessment {
            shown.conditions.extend(super::conditions::of_impaired_members(group, observed));
            for wait in &mut shown.waits {
                let refusal = match wait.reason.as_str() {
                    "SlotBackoff" => refusal_in(&wait.subject, group, observed),
                    "PluginsHaveNotAccepted" | "PluginsNoLongerAccept" => refusal_of_validation(observed),
                    _ => "",
                };
                refusal.clone_into(&mut wait.refusal);
            }
        }
        let add_ons = assessment.and_then(|_| self.assessments.add_ons(group));
        shown.conditions.extend(super::conditions::of_add_ons(&add_ons.unwrap_or_default()));
        let latest = self.replica.published().state;
        for (slot, status) in shown.slots.iter_mut().zip(slots) {
            slot.boot_step = assessment.and_then(|it| {
                self.world.boot_step(&latest, group, instance_in(group, status)?, &it.observed)
            });
            slot.has_pending_order =
                instance_in(group, status).is_some_and(|it| group.care.mark(it).order().is_some());
            if let Some(location) = assessment.and_then(|it| self.location(group, it, status)) {
                (slot.addresses, slot.zone) = (location.addresses, location.zone);
            }
            let listed = assessment.and_then(|it| it.observed.seen(instance_in(group, status)?));
            let host_key =
                listed.and_then(|it| Fingerprint::from_tag(it.description.tags.get(tags::HOST_KEY)?));
            slot.host_key = host_key.map(|it| it.to_string());
        }
        shown
    }

    /// None until the slot's instance has been listed.
    pub(super) fn location(
        &self,
        group: &GroupState,
        assessment: &Assessment,
        slot: &SlotStatus,
    ) -> Option<spi::Location> {
        let listed = assessment.observed.seen(instance_in(group, slot)?)?;
        Some(self.world.location_of(&listed.description.unpack()))
    }

    pub(super) fn groups(&self, state: &State) -> Vec<pb::Group> {
        state.groups.values().map(|group| self.group(group, None, 0).0).collect()
    }

    /// A group's status now and at every change, as long as this manager leads.
    fn watched(
        &self,
        request: pb::GroupRequest,
        role: model::Role,
    ) -> ReceiverStream<Result<pb::Group, Status>> {
        let (id, most) = (GroupId::new(&request.group), if request.brief { 0 } else { usize::MAX });
        let (groups, stream) = mpsc::channel(1);
        let service = self.clone();
        task::spawn(async move {
            let (mut states, mut assessments) =
                (service.replica.watch_declared(), service.assessments.watch());
            let (mut last, hasher) = (None, RandomState::new());
            loop {
                // No status is computed for a client that has not read the previous one.
                let Ok(room) = groups.reserve().await else { return };
                let state = states.borrow_and_update().state.clone();
                assessments.mark_unchanged();
                let began = tokio::time::Instant::now();
                let message = if leads(&service.role) {
                    let mut group = state.group(&id).map(|group| service.group(group, None, most).0);
                    if let Some(group) = &mut group {
                        masks::hide_hash(&state, role, &mut group.config_hash);
                    }
                    group.ok_or_else(|| Status::from(no_group(id.as_str())))
                } else {
                    Err(Status::unavailable(
                        "the watch ended because this manager is not the leader; start a new watch to \
                         reach the leader",
                    ))
                };
                let (ends, digest) =
                    (message.is_err(), message.as_ref().ok().map(|it| hasher.hash_one(it.encode_to_vec())));
                if digest != last || ends {
                    last = digest;
                    room.send(message);
                    if ends {
                        return;
                    }
                }
                // A status of ten thousand members takes milliseconds to compute.
                tokio::time::sleep(WATCH_EVERY.max(began.elapsed() * 20)).await;
                tokio::select! {
                    _ = states.changed() => {}
                    _ = assessments.changed() => {}
                    () = tokio::time::sleep(Duration::from_secs(1)) => {}
                    () = groups.closed() => return,
                }
            }
        });
        ReceiverStream::new(stream)
    }
}

/// The field `refusal` of a wait for the plugins' validation.
fn refusal_of_validation(observed: &Observed) -> &'static str {
    if observed.is_rejected {
        "Rejected"
    } else if !observed.unaccepted.is_empty() && observed.awaited_resource.is_none() {
        "Unavailable"
    } else {
        ""
    }
}

/// The field `refusal` of a slot's wait.
fn refusal_in(slot: &str, group: &GroupState, observed: &Observed) -> &'static str {
    let is_empty = |it: &Slot| group.roster.get(it).and_then(Member::occupied).is_none();
    match observed.backoff.iter().find(|(it, _)| it.to_string() == slot) {
        Some((slot, _)) if !is_empty(slot) => "",
        Some((slot, _)) if observed.unprepared.contains(slot) => "NotPrepared",
        Some((_, backoff)) if backoff.capacity_refusals > 0 => "Shortage",
        Some((_, backoff)) if backoff.failures > 0 => "Failure",
        _ => "",
    }
}
