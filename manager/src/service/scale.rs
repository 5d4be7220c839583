//! Changes the size of a group.

use std::time::SystemTime;

use api::{Code, Error, proto as pb};
use model::{Actor, Allocation, Answer, Change, GroupSpec, Revision, State};

use super::Service;
use super::answers::{is_done, no_group, refused};
use super::changes::ChangeSet;
use super::changes::forecast::summary;
use super::changes::sizes::autoscaler_warning;
use super::volumes::Losses;

/// How often a scale is retried below feature level 3 when another commit came in between.
const MAX_RETRIES: usize = 5;

impl Service {
    pub(super) async fn scale_now(
        &self,
        request: pb::ScaleRequest,
        by: &Actor,
    ) -> Result<pb::CommitReply, Error> {
        let (id, began) = (api::request_id(&request.request_id)?, SystemTime::now());
        self.refresh_volumes([request.group.as_str().into()]).await;
        let state = self.read().await?.state;
        if state.level < 3 {
            return self.scale_by_commit(request, by).await;
        }
        let spec = resized(&state, &request)?;
        let group = state.group(&spec.id).ok_or_else(|| no_group(&request.group))?;
        let is_growth = spec.allocation.count() > group.desired();
        let losses =
            Losses::of(group, group.surplus_holders(&spec.allocation).into_iter().filter(|_| !is_growth));
        // A repeated request is not checked again.
        if !is_done(&state, id)? {
            group.refuse_size(request.size).map_or(Ok(()), |refusal| Err(refused(&refusal)))?;
            losses.check(request.allow_data_loss)?;
            // Only the flavor sees the size. If it does not answer, it is asked again before it prepares an instance.
            let rejections = self.world.validate_flavor(&spec, &[]).await.into_iter().collect();
            Self::verdict_of_plugins(&[&spec], vec![rejections], true)?;
        }
        let if_revision = request.if_revision.map(Revision);
        let change = Change::Resize { group: spec.id.clone(), size: request.size, if_revision };
        let change = change.losing(losses.references());
        let Answer::Committed(list) = self.propose(id, by, change).await? else {
            return Err(Error::new(Code::Internal, "unexpected response to a resize (a bug)"));
        };
        let mut reply = self.commit_reply(by, began, &list, [summary(Some(&group.spec), &spec, 0)]);
        reply.committed.iter_mut().for_each(|it| it.warnings.extend(autoscaler_warning(&state, &spec)));
        losses.warn_in(&mut reply);
        Ok(reply)
    }

    /// Managers of earlier releases know no resize, so the new size is committed as a revision until all are upgraded.
    async fn scale_by_commit(&self, request: pb::ScaleRequest, by: &Actor) -> Result<pb::CommitReply, Error> {
        for attempt in 0..MAX_RETRIES {
            let state = self.read().await?.state;
            let spec = resized(&state, &request)?;
            let stored = state.group(&spec.id).map(|group| group.revision.0);
            let commit = pb::CommitRequest {
                // Each attempt is a new request: the one before was refused and changed nothing.
                request_id: if attempt == 0 { request.request_id.clone() } else { Vec::new() },
                items: vec![pb::CommitItem {
                    spec: Some(api::spec(&spec, Revision(0))),
                    if_revision: request.if_revision.or(stored),
                }],
                allow_missing_plugins: false,
            };
            match self.apply_groups(ChangeSet::of(commit)?, by).await {
                Err(Error { code: Code::Conflict, .. }) if request.if_revision.is_none() => {}
                result => return result,
            }
        }
        Err(Error::new(Code::Conflict, format!("group `{}` is being changed concurrently", request.group))
            .remedy("try again; nothing was changed"))
    }
}

/// The stored spec of the request's group, with the new size.
fn resized(state: &State, request: &pb::ScaleRequest) -> Result<GroupSpec, Error> {
    let name = &request.group;
    let group = state.group(&name.as_str().into()).ok_or_else(|| no_group(name))?;
    if let Allocation::LogicalIds(_) = group.spec.allocation {
        return Err(Error::new(
            Code::Conflict,
            format!("group `{name}` cannot be scaled, because it uses LogicalIDs instead of Size"),
        )
        .remedy("change LogicalIDs in the spec and apply it; nothing was changed"));
    }
    let allocation = Allocation::new(Some(request.size), Vec::new())
        .map_err(|wrong| api::refused_spec(name, &wrong[0]))?;
    Ok(GroupSpec { allocation, ..(*group.spec).clone() })
}
