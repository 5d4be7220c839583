//! Changes the size of a group.

use std::time::SystemTime;

use api::{Code, Error, proto as pb};
use model::{Actor, Allocation, Answer, Change, GroupSpec, Revision, State};

use super::Service;
use super::answers::{is_done, no_group, refused};
use super::changes::forecast::summary;
use super::changes::sizes::autoscaler_warning;
use super::volumes::Losses;

impl Service {
    pub(super) async fn scale_now(
        &self,
        request: pb::ScaleRequest,
        by: &Actor,
    ) -> Result<pb::CommitReply, Error> {
        let (id, began) = (api::request_id(&request.request_id)?, SystemTime::now());
        self.refresh_volumes([request.group.as_str().into()]).await;
        let state = self.read().await?.state;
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
    let allocation = model::spec::check_allocation(Some(request.size), Vec::new())
        .map_err(|wrong| api::refused_spec(name, &wrong[0]))?;
    Ok(GroupSpec { allocation, ..(*group.spec).clone() })
}
