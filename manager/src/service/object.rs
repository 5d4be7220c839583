//! The `Objects` service.

use std::ops::Bound;

use api::proto::objects_server::Objects;
use api::{Code, Error, proto as pb};
use model::command::Verb;
use model::objects::{self, Target, reference};
use model::redaction::HIDDEN;
use model::state::ObjectState;
use model::{Change, GroupState, ObjectKey, Role, State};
use serde_json::Value;
use tonic::{Request, Response};

use super::answers::no_group;
use super::changes::{documents, masks};
use super::{Answered, Service, conditions, pages, principal, queue, role};
use crate::controllers::prune;
use crate::controllers::status::{Item, state_of};
use crate::spec_template::describe;

/// Every manager reads the names on the thread that also sends its heartbeats.
const MAX_DELETED: usize = 20_000;

pub(super) fn key(name: &str) -> Result<ObjectKey, Error> {
    objects::key(name).map_err(|why| Error::new(Code::Invalid, why))
}

pub(super) fn find<'a>(state: &'a State, key: &ObjectKey) -> Result<&'a ObjectState, Error> {
    let missing = || {
        Error::new(Code::NotFound, format!("{} not found", key.path()))
            .remedy("`infrakit get` lists the objects")
    };
    state.objects.get(key).map(|it| &**it).ok_or_else(missing)
}

#[tonic::async_trait]
impl Objects for Service {
    async fn plan(&self, request: Request<pb::ApplyObjectsRequest>) -> Answered<pb::ObjectsPlan> {
        let (_, extensions, mut request) = request.into_parts();
        let asks_plugins = self.limit_to_caller(&mut request, extensions.get(), false).await?;
        Ok(Response::new(self.plan_request(&mut request, asks_plugins).await?))
    }

    async fn apply(&self, request: Request<pb::ApplyObjectsRequest>) -> Answered<pb::ObjectsApplied> {
        let by = principal(&request);
        let (_, extensions, mut request) = request.into_parts();
        self.limit_to_caller(&mut request, extensions.get(), true).await?;
        Ok(Response::new(self.apply_request(request, &by).await?))
    }

    async fn list(&self, request: Request<pb::ListObjectsRequest>) -> Answered<pb::ObjectList> {
        let pb::ListObjectsRequest { kind, page_size, page_token } = request.into_inner();
        let (state, pages) = (self.read().await?.state, self.pages(format!("Objects {kind}")));
        let kind = (!kind.is_empty()).then(|| key(&format!("{kind}/name"))).transpose()?.map(|it| it.kind);
        let after = pages.after(&page_token)?.map(|it| key(&it)).transpose()?;
        let rest = state.objects.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let mut selected = rest.filter(|(key, _)| kind.is_none_or(|kind| key.kind == kind));
        let page = selected.by_ref().take(pages::most(page_size));
        let objects: Vec<_> = page.map(|(_, it)| self.brief_object(it)).collect();
        let next_page_token = pages.token(selected.next().and(objects.last()).map(|it| it.name.clone()));
        Ok(Response::new(pb::ObjectList { objects, next_page_token, prunes: self.pending_prunes() }))
    }

    async fn get(&self, request: Request<pb::GetObjectRequest>) -> Answered<pb::Object> {
        let (role, pb::GetObjectRequest { name, brief }) = (role(&request), request.into_inner());
        let (key, state) = (key(&name)?, self.read().await?.state);
        if let Some(id) = key.as_group() {
            let group = state.group(&id).ok_or_else(|| no_group(id.as_str()))?;
            queue::take_turn_if(!brief && queue::have_large_specs([group])).await?;
            return Ok(Response::new(self.group_as_object(&state, group, brief)));
        }
        let object = find(&state, &key)?;
        queue::take_turn_for(
            self.assessments.status(&key).filter(|_| !brief).map_or(0, |it| it.1.items.len()),
        )
        .await?;
        Ok(Response::new(if brief {
            self.brief_object(object)
        } else {
            self.whole_object(&state, object, role)
        }))
    }

    async fn history(&self, request: Request<pb::GetObjectRequest>) -> Answered<pb::ObjectHistory> {
        let (pb::GetObjectRequest { name, brief }, state) = (request.into_inner(), self.read().await?.state);
        let object = find(&state, &key(&name)?)?;
        let all = object.history.update(object.revision, object.current());
        let revisions = all.into_iter().map(|(revision, it)| pb::ObjectRevision {
            revision: revision.0,
            at_ms: it.at.0,
            by: it.by.0,
            note: it.note,
            spec: (!brief).then(|| documents::shown_object(&state, &it.spec)),
        });
        Ok(Response::new(pb::ObjectHistory { revisions: revisions.collect() }))
    }

    async fn set_paused(&self, request: Request<pb::SwitchRequest>) -> Answered<pb::Done> {
        self.switch(request, |key, on| Change::Object {
            key,
            verb: if on { Verb::Pause } else { Verb::Resume },
        })
        .await
    }

    async fn set_protected(&self, request: Request<pb::SwitchRequest>) -> Answered<pb::Done> {
        self.switch(request, |key, protected| Change::SetProtection { key, protected }).await
    }

    async fn delete(&self, request: Request<pb::DeleteObjectsRequest>) -> Answered<pb::ObjectsDeleted> {
        let by = principal(&request);
        let pb::DeleteObjectsRequest { request_id, names, orphan } = request.into_inner();
        let keys = keys_to_delete(&names)?;
        self.propose(api::request_id(&request_id)?, &by, Change::DeleteObjects { keys, orphan }).await?;
        Ok(Response::new(pb::ObjectsDeleted {}))
    }

    async fn plan_delete(&self, request: Request<pb::DeleteObjectsRequest>) -> Answered<pb::PrunePlan> {
        let pb::DeleteObjectsRequest { names, orphan, .. } = request.into_inner();
        let (keys, published) = (keys_to_delete(&names)?, self.read().await?);
        let state = &published.state;
        queue::take_turn_if(true).await?;
        let declared = Vec::from_iter(keys.iter().filter_map(|it| Some((it.clone(), state.declared(it)?.0))));
        let change = Change::DeleteObjects { keys, orphan };
        state
            .dry_run(published.index, self.clock.now(), change)
            .map_err(|it| super::answers::refused(&it))?;
        Ok(Response::new(super::changes::prune::describe(state, &declared)))
    }
}

fn keys_to_delete(names: &[String]) -> Result<Vec<ObjectKey>, Error> {
    if names.len() > MAX_DELETED {
        let what = format!("the request exceeds the limit of {MAX_DELETED} names");
        return Err(Error::new(Code::Invalid, what).remedy("split it; nothing was changed"));
    }
    names.iter().map(|it| key(it)).collect()
}

impl Service {
    async fn switch(
        &self,
        request: Request<pb::SwitchRequest>,
        change: fn(ObjectKey, bool) -> Change,
    ) -> Answered<pb::Done> {
        let (by, pb::SwitchRequest { request_id, name, on }) = (principal(&request), request.into_inner());
        self.propose(api::request_id(&request_id)?, &by, change(key(&name)?, on)).await?;
        Ok(Response::new(pb::Done {}))
    }

    fn pending_prunes(&self) -> Vec<pb::PendingPrune> {
        let published = self.replica.published();
        let all = published.state.prunes.iter().map(|(id, it)| pb::PendingPrune {
            apply_set: it.apply_set.clone(),
            names: published.state.left_to_prune(it).iter().map(ObjectKey::path).collect(),
            waiting_for: self
                .world
                .redact(&prune::obstacle(&published, &self.assessments, *id, it).unwrap_or_default()),
        });
        all.filter(|it| !it.names.is_empty()).collect()
    }

    pub(super) fn brief_object(&self, object: &ObjectState) -> pb::Object {
        let status = self.assessments.current_status(object);
        let summary = match (&object.paused, &status) {
            (Some(paused), _) => format!("paused by {}; run `infrakit resume` to continue", paused.by),
            (None, Some(status)) => self.world.redact(&status.summary()),
            (None, None) if self.assessments.is_paused => crate::controllers::Assessments::PAUSED.to_owned(),
            (None, None) => "waiting for its controller".to_owned(),
        };
        let state = self.replica.published().state;
        let shown = pb::Object {
            name: object.spec.key.path(),
            revision: object.revision.0,
            committed_at_ms: object.committed_at.0,
            committed_by: object.committed_by.to_string(),
            apply_set: object.apply_set.clone(),
            state: state_of(object, status.as_deref()).to_owned(),
            protected: state.protected.contains(&object.spec.key),
            summary,
            ..pb::Object::default()
        };
        pb::Object {
            conditions: conditions::of_object(&state, &object.spec.key, &shown, status.as_deref()),
            ..shown
        }
    }

    fn whole_object(&self, state: &State, object: &ObjectState, role: Role) -> pb::Object {
        let (key, status) = (&object.spec.key, self.assessments.status(&object.spec.key));
        let mut uses: Vec<String> = object.spec.relations.uses.iter().map(|it| it.key.path()).collect();
        uses.dedup();
        pb::Object {
            spec: Some(documents::shown_object(state, &object.spec)),
            items: status
                .iter()
                .flat_map(|(_, it)| &it.items)
                .map(|it| self.object_item(state, it, role))
                .collect(),
            uses,
            used_by: state.declared_users(&Target::from(key.clone())).map(|it| it.path()).collect(),
            ..self.brief_object(object)
        }
    }

    fn group_as_object(&self, state: &State, group: &GroupState, brief: bool) -> pb::Object {
        let (key, shown) = (ObjectKey::group(&group.spec.id), self.group(group, None, 0).0);
        let mut object = pb::Object {
            name: key.path(),
            revision: shown.revision,
            committed_at_ms: shown.committed_at_ms,
            committed_by: shown.committed_by,
            apply_set: shown.apply_set,
            state: shown.state,
            summary: shown.summary,
            protected: shown.protected,
            conditions: shown.conditions,
            ..pb::Object::default()
        };
        if !brief {
            object.spec = documents::stored(state, &key).map(|(_, it)| pb::ObjectSpec {
                name: key.path(),
                properties: it["properties"].to_string(),
                options: it["options"].to_string(),
            });
            object.uses =
                reference::targets_of(&group.spec.template).iter().map(|it| it.key.path()).collect();
            object.uses.dedup();
            object.used_by = state.declared_users(&Target::from(key)).map(|it| it.path()).collect();
        }
        object
    }

    fn object_item(&self, state: &State, item: &Item, role: Role) -> pb::ObjectItem {
        let instance = item.instance.as_ref().map(|it| {
            let mut description = it.unpack();
            masks::hide_hash_in_tags(state, role, &mut description.tags);
            let mut instance = describe(&description);
            if role < Role::Operator {
                instance["Properties"] = Value::Null;
            }
            instance
                .as_object_mut()
                .into_iter()
                .flat_map(|it| it.values_mut())
                .for_each(|it| self.redact_strings(it));
            api::literals::replace(&mut instance, &mut |_| Some(HIDDEN.to_owned()));
            instance.to_string()
        });
        let member = item.backend.as_ref().and_then(|it| {
            let (group, instance) = it.member.as_ref()?;
            Some(format!("{group}/{}", state.group(group)?.roster.slot_of(instance)?))
        });
        pb::ObjectItem {
            address: item.backend.as_ref().map(|it| self.world.redact(&it.address)).unwrap_or_default(),
            member: member.unwrap_or_default(),
            name: self.world.redact(&item.name),
            state: item.progress.as_str().to_owned(),
            message: self.world.redact(&item.message),
            group: item.group.as_ref().map(ToString::to_string).unwrap_or_default(),
            instance: instance.unwrap_or_default(),
        }
    }

    fn redact_strings(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.world.redact(text),
            Value::Array(items) => items.iter_mut().for_each(|it| self.redact_strings(it)),
            Value::Object(fields) => {
                fields.values_mut().for_each(|it| self.redact_strings(it));
                *fields = std::mem::take(fields)
                    .into_iter()
                    .map(|(key, it)| (self.world.redact(&key), it))
                    .collect();
            }
            _ => {}
        }
    }
}
