//! Plans and applies a set of objects and groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::command::{Declaration, Origin};
use model::objects::change::ObjectDeclaration;
use model::problem::MAX_PROBLEMS;
use model::{Actor, Answer, Change, Command, LogId, LogIndex, RequestId, Revision, State};
use raft::Published;

use super::groups::{MAX_CONCURRENT_VALIDATIONS, checked_origin};
use crate::controllers::controller::{Preview, Proposal};
use crate::controllers::registry;
use crate::service::Service;
use crate::service::answers::{is_done, refused};

/// A request after all its checks.
struct Checked {
    objects: Vec<ObjectDeclaration>,
    changes: Vec<pb::ObjectChange>,
    groups: Vec<Declaration>,
    /// For each group, why its plugins have not validated it.
    waits: Vec<Option<String>>,
}

fn declarations(request: &pb::ApplyObjectsRequest) -> Result<Vec<ObjectDeclaration>, Error> {
    let mut names = BTreeSet::new();
    let declaration = |it: &pb::ObjectSpec| {
        let spec = api::object_spec_from(it)?;
        if !names.insert(spec.key.clone()) {
            return Err(Error::new(Code::Invalid, format!("{} is declared twice", spec.key.path())));
        }
        Ok(ObjectDeclaration {
            if_revision: request.if_revisions.get(&it.name).copied().or(request.if_revision).map(Revision),
            spec,
            allow_data_loss: request.allow_data_loss,
        })
    };
    request.objects.iter().map(declaration).collect()
}

impl Service {
    pub(crate) async fn plan_objects(
        &self,
        request: pb::ApplyObjectsRequest,
        asks_plugins: bool,
    ) -> Result<pb::ObjectsPlan, Error> {
        let published = self.read().await?;
        let Checked { changes, groups, waits, objects } =
            self.check_objects(&published, &request, asks_plugins).await?;
        // The groups may refer to the new objects.
        let after = self.with_objects(&published, &objects, &groups)?;
        let state = Arc::new(State { objects: after.objects, ..(*published.state).clone() });
        let written = request.commit.unwrap_or_default().items.into_iter().map(|it| it.spec).collect();
        let groups = self
            .plan_groups(&Published { state, ..published }, (groups, waits), written, asks_plugins)
            .await?;
        Ok(pb::ObjectsPlan { objects: changes, groups: Some(groups) })
    }

    pub(crate) async fn apply_objects(
        &self,
        mut request: pb::ApplyObjectsRequest,
        by: &Actor,
    ) -> Result<pb::ObjectsApplied, Error> {
        let began = std::time::SystemTime::now();
        let id = api::request_id(request.commit.as_ref().map_or(&[][..], |it| &it.request_id))?;
        let origin = checked_origin(request.note.clone(), request.apply_set.clone())?;
        let before = self.read().await?;
        if is_done(&before.state, id)? {
            // A repeated request would fail the checks on its own revisions. The state machine repeats its first answer.
            request.if_revision = None;
            request.if_revisions.clear();
            request.commit.iter_mut().flat_map(|it| &mut it.items).for_each(|it| it.if_revision = None);
        }
        let Checked { objects, mut changes, mut groups, waits } =
            self.check_objects(&before, &request, true).await?;
        if let Some(change) = changes.iter().find(|it| !it.data_loss.is_empty() && !request.allow_data_loss) {
            return Err(Error::new(
                Code::Guarded,
                format!("the change to {} destroys the data of {}", change.name, change.data_loss.join(", ")),
            )
            .remedy(
                "review it with `infrakit plan`, and pass --allow-data-loss to confirm; nothing was changed",
            ));
        }
        for (group, waits) in groups.iter_mut().zip(&waits) {
            (group.unvalidated, group.origin) = (waits.is_some(), origin.clone());
        }
        let with_objects = State {
            objects: self.with_objects(&before, &objects, &groups)?.objects,
            ..(*before.state).clone()
        };
        let with_objects = Published { state: Arc::new(with_objects), ..before };
        let plans: Vec<String> = groups.iter().map(|it| self.summary(&with_objects, it)).collect();
        let keys: Vec<_> = objects.iter().map(|it| it.spec.key.clone()).collect();
        let Answer::Committed(list) =
            self.propose(id, by, Change::DeclareObjects { objects, groups, origin }).await?
        else {
            return Err(Error::new(Code::Internal, "unexpected response to a commit (a bug)"));
        };
        let (mut groups, after) =
            (self.commit_reply(by, began, &list, plans), self.replica.published().state);
        groups.committed.iter_mut().zip(waits).for_each(|(it, waits)| it.waits = waits.unwrap_or_default());
        for (change, key) in changes.iter_mut().zip(&keys) {
            change.revision = after.revisions.get(key).map_or(0, |it| it.0);
        }
        Ok(pb::ObjectsApplied { objects: changes, groups: Some(groups) })
    }

    async fn check_objects(
        &self,
        published: &Published,
        request: &pb::ApplyObjectsRequest,
        asks_plugins: bool,
    ) -> Result<Checked, Error> {
        let (mut objects, commit) = (declarations(request)?, request.commit.clone().unwrap_or_default());
        let allow_missing = commit.allow_missing_plugins;
        let (groups, waits) = self.check_groups(commit, asks_plugins).await?;
        let (before, after) = (&*published.state, &self.with_objects(published, &objects, &groups)?);
        let world = Some(&*self.world).filter(|_| asks_plugins);
        let mut previews: Vec<Preview> = Vec::new();
        for batch in objects.chunks(MAX_CONCURRENT_VALIDATIONS) {
            let preview = async |it: &ObjectDeclaration| {
                registry::controller(&it.spec)
                    .preview(&Proposal { spec: &it.spec, before, after, world })
                    .await
            };
            let mut pending = Vec::new();
            for it in batch {
                pending.push(preview(it));
            }
            previews.extend(join_all(pending).await);
        }
        let (mut changes, mut problems, mut absent) = (Vec::new(), Vec::new(), Vec::new());
        for (ObjectDeclaration { spec, .. }, preview) in objects.iter_mut().zip(previews) {
            let (name, stored) = (spec.key.path(), before.objects.get(&spec.key));
            let named = |list: &[String]| {
                list.iter().map(|it| format!("{name}: {}", self.world.redact(it))).collect::<Vec<_>>()
            };
            let unchanged = stored.filter(|it| it.spec.document == spec.document);
            // They stay while the plugin that they depend on does not answer.
            spec.relations.claims.extend(
                unchanged.into_iter().flat_map(|it| it.spec.relations.claims.clone()).chain(preview.claims),
            );
            problems.extend(named(&preview.problems));
            absent.extend(named(&preview.absent));
            changes.push(pb::ObjectChange {
                stored_revision: stored.map_or(0, |it| it.revision.0),
                revision: 0,
                unchanged: unchanged.is_some(),
                actions: if unchanged.is_some() { Vec::new() } else { preview.actions },
                data_loss: preview.data_loss,
                warnings: named(&preview.absent),
                name,
            });
        }
        let joined = |mut list: Vec<String>| {
            list.dedup();
            // An error travels in a header, whose size is limited.
            list.iter()
                .take(MAX_PROBLEMS / 10)
                .map(|it| model::problem::excerpt(it))
                .collect::<Vec<_>>()
                .join("\n")
        };
        if !problems.is_empty() {
            return Err(
                Error::new(Code::PluginRefused, joined(problems)).remedy("fix the spec; nothing was changed")
            );
        }
        if !absent.is_empty() && !allow_missing {
            return Err(Error::new(Code::PluginUnavailable, joined(absent))
                .remedy("start the plugin, or pass --allow-missing-plugins; nothing was changed"));
        }
        Ok(Checked { objects, changes, groups, waits })
    }

    /// The state after the change, which the state machine computes on a copy.
    fn with_objects(
        &self,
        published: &Published,
        objects: &[ObjectDeclaration],
        groups: &[Declaration],
    ) -> Result<State, Error> {
        let mut state = State { answers: Default::default(), ..(*published.state).clone() };
        let change = Change::DeclareObjects {
            objects: objects.to_vec(),
            groups: groups.to_vec(),
            origin: Origin::default(),
        };
        let command =
            Command { id: RequestId(raft::unique()), by: Actor("plan".into()), at: self.clock.now(), change };
        match state
            .apply(LogId { index: LogIndex(published.index.0 + 1), ..LogId::default() }, &command)
            .answer
        {
            Answer::Refused(refusal) => Err(refused(&refusal)),
            _ => Ok(state),
        }
    }
}
