//! The rollouts of groups.

use api::proto::rollouts_server::Rollouts;
use api::{Code, Error, proto as pb};
use model::bounds::Bounds;
use model::command::{Steer, Verb};
use model::rollout::Cause;
use model::state::Accepted;
use model::{Answer, Change, GroupState, ObjectKey, Revision, Timestamp};
use tonic::{Request, Response};

use super::answers::{is_done, no_group};
use super::changes::documents::shown_spec;
use super::changes::{ChangeSet, masks};
use super::volumes::Losses;
use super::{Answered, Service, principal, role};

#[tonic::async_trait]
impl Rollouts for Service {
    async fn status(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Rollout> {
        let name = request.into_inner().group;
        let state = self.read().await?.state;
        let id = name.as_str().into();
        let group = state.group(&id).ok_or_else(|| no_group(&name))?;
        let shown = self.group(group, None, 0).0;
        Ok(Response::new(rollout(group, shown, self.clock.now())))
    }

    async fn pause(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Rollout(Steer::Pause)).await
    }

    async fn resume(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.object(request, Verb::Rollout(Steer::Resume)).await
    }

    async fn promote(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.decide(request, Steer::Promote).await
    }

    async fn abort(&self, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
        self.decide(request, Steer::Abort).await
    }

    async fn restart(&self, request: Request<pb::GroupRequest>) -> Answered<pb::CommitReply> {
        let (by, began) = (principal(&request), std::time::SystemTime::now());
        let request = request.into_inner();
        let (id, group) = (api::request_id(&request.request_id)?, request.group.as_str().into());
        self.refresh_volumes([model::GroupId::clone(&group)]).await;
        let state = self.read().await?.state;
        let mut losses = Losses::default();
        // What its plugins no longer accept would have no successor. A repeated request is not checked again.
        if let Some(known) = state.group(&group)
            && !is_done(&state, id)?
        {
            self.accept(&[&known.spec], true).await?;
            losses = Losses::of(known, known.members().filter(|it| !known.care.mark(it).protected));
        }
        let change = Change::Object { key: ObjectKey::group(&group), verb: Verb::Rollout(Steer::Restart) };
        let answer = self.propose(id, &by, change.losing(losses.consent(request.allow_data_loss)?)).await?;
        let Answer::Committed(list) = answer else {
            return Err(Error::new(Code::Internal, "unexpected response to a restart (a bug)").into());
        };
        let plans = list.iter().map(|_| "every member is replaced without changing the template".to_owned());
        let mut reply = self.commit_reply(&by, began, &list, plans);
        losses.warn_in(&mut reply);
        Ok(Response::new(reply))
    }

    async fn undo(&self, request: Request<pb::UndoRequest>) -> Answered<pb::CommitReply> {
        let by = principal(&request);
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        let earlier = match request.to_revision {
            Some(revision) => kept(group, revision)?,
            None if request.now && is_waiting_undo(group, self.clock.now()) => kept(group, group.revision.0)?,
            None => group.undo_revision().and_then(|at| group.revisions.get(&at)).ok_or_else(|| {
                Error::new(
                    Code::Conflict,
                    format!(
                        "group `{}` has no earlier successful revision with a different template in \
                             its history",
                        request.group
                    ),
                )
                .remedy(
                    "choose a revision from `infrakit rollout history` and pass it to --to-revision; \
                         nothing was changed",
                )
            })?,
        };
        // What a rollout rolled: the size and the rules of updates stay as they are now.
        let spec = earlier.spec.rolled_into(&group.spec);
        let set = ChangeSet {
            ignores_windows: request.now,
            allows_data_loss: request.allow_data_loss,
            request_id: Some(api::request_id(&request.request_id)?),
            ..ChangeSet::of_group(spec, group.revision)
        };
        Ok(Response::new(self.apply_groups(set, &by).await?))
    }

    async fn history(&self, request: Request<pb::HistoryRequest>) -> Answered<pb::HistoryReply> {
        let role = role(&request);
        let request = request.into_inner();
        let state = self.read().await?.state;
        let group = state.group(&request.group.as_str().into()).ok_or_else(|| no_group(&request.group))?;
        super::queue::take_turn_if(super::queue::have_large_specs([group])).await?;
        let mut revisions: Vec<pb::Accepted> = match request.revision {
            None => {
                let mut previous = None;
                let rows = group.revisions.iter().map(|(at, it)| {
                    let spec = api::written_spec(shown_spec(&state, &it.spec, *at));
                    let changes = previous
                        .as_ref()
                        .map(|it| diagnosis::why::changes::describe(it, &spec))
                        .unwrap_or_default();
                    previous = Some(spec);
                    pb::Accepted { changes, ..accepted(group, *at, it) }
                });
                rows.collect()
            }
            Some(revision) => {
                let it = kept(group, revision)?;
                let spec = shown_spec(&state, &it.spec, Revision(revision));
                vec![pb::Accepted { spec: Some(spec), ..accepted(group, Revision(revision), it) }]
            }
        };
        for revision in &mut revisions {
            masks::hide_hash(&state, role, &mut revision.config_hash);
        }
        Ok(Response::new(pb::HistoryReply { revisions }))
    }
}

impl Service {
    async fn decide(&self, request: Request<pb::GroupRequest>, steer: Steer) -> Answered<pb::Done> {
        let Some(revision) = request.get_ref().if_revision.map(Revision) else {
            return self.object(request, Verb::Rollout(steer)).await;
        };
        let (by, request) = (principal(&request), request.into_inner());
        let change = Change::DecideRollout {
            group: request.group.into(),
            promotes: steer == Steer::Promote,
            revision,
        };
        self.propose(api::request_id(&request.request_id)?, &by, change).await?;
        Ok(Response::new(pb::Done {}))
    }
}

/// Whether an earlier `rollout undo` is waiting for an update window. In that case, `rollout undo --now` starts the waiting rollout
/// instead of undoing it.
fn is_waiting_undo(group: &GroupState, now: Timestamp) -> bool {
    let has_had = |it: &Accepted| it.rolled_out && it.spec.template == group.spec.template;
    group.phase.is_rolling_forward()
        && group.fallback().is_some()
        && group.windows().open_next(now).is_some()
        && group.revisions.values().any(has_had)
}

pub(super) fn kept(group: &GroupState, revision: u64) -> Result<&Accepted, Error> {
    group.revisions.get(&Revision(revision)).ok_or_else(|| {
        let (first, last) = (group.revisions.keys().next(), group.revisions.keys().next_back());
        let range = match (first, last) {
            (Some(first), Some(last)) => format!("the history has revisions {first} to {last}"),
            _ => "the history is empty".to_owned(),
        };
        Error::new(
            Code::NotFound,
            format!("revision {revision} of group `{}` is not in the history", group.spec.id),
        )
        .cause(range)
        .remedy("`infrakit rollout history` lists the revisions; nothing was changed")
    })
}

fn accepted(group: &GroupState, at: Revision, it: &Accepted) -> pb::Accepted {
    pb::Accepted {
        revision: at.0,
        at_ms: it.at.0,
        by: it.by.to_string(),
        summary: it.spec.describe(),
        config_hash: it.spec.template.fingerprint(),
        stable: group.rollout.stable == Some(at),
        rolled_out: it.rolled_out,
        note: it.note.clone(),
        spec: None,
        changes: String::new(),
    }
}

pub(super) fn rollout(group: &GroupState, shown: pb::Group, now: Timestamp) -> pb::Rollout {
    let may = group.disruption(&Bounds::default());
    let cause = group.rollout.cause.as_ref();
    pb::Rollout {
        group: shown.id,
        phase: shown.phase,
        reason: cause.map(|it| it.code().to_owned()).unwrap_or_default(),
        message: group.rollout.explanation(),
        revision: group.revision.0,
        target_revision: group.target.0,
        began_ms: group.rollout.began.0,
        since_ms: group.rollout.since.0,
        progressed_ms: group.rollout.progressed.0,
        progress_deadline_ms: group.spec.updating.progress_within().0,
        desired: shown.desired,
        updated: shown.updated,
        ready: shown.ready,
        failed: match group.rollout.cause {
            // This also counts creations that failed before they became members.
            Some(Cause::Failures(failures)) if !group.rollout.back => failures.into(),
            _ => group.rollout.failed.len() as u64,
        },
        failures_allowed: may.failures as u64,
        surge: may.surge as u64,
        unavailable: may.unavailable as u64,
        on_failure: group.spec.updating.on_failure.as_str().to_owned(),
        goes_back_to: group.goes_back_to().map(|it| it.0),
        waits: shown.waits,
        // With a fallback, the restart is part of a rollout to a new template, which `abort` rolls back.
        restart: group.rollout.restart && group.fallback().is_none(),
        window_opens_ms: group.windows().open_next(now).map(|at| at.0),
    }
}
