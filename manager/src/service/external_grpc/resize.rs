//! The changes of size that cluster-autoscaler requests. A request is checked as a whole before anything is changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::external_grpc::proto as pb;
use api::{Code, Error};
use model::command::{MemberOrder, Order};
use model::problem::excerpt;
use model::remediation::Asked;
use model::{Actor, Change, InstanceRef, Refusal, RequestId, State};

use super::instances::Instance;
use super::node_group::NodeGroup;
use crate::service::Service;
use crate::service::answers::refused;

/// Shorter than the autoscaler's default timeout of 5 s, so that a request does not start after its caller has given up.
const LOCK_TIMEOUT: Duration = Duration::from_secs(4);

/// A checked request.
pub(super) struct Resize {
    /// The size before any member is removed.
    size: u32,
    /// Members to destroy, each of which lowers the size by one.
    remove: Vec<InstanceRef>,
}

impl Resize {
    pub(super) fn increase(group: &NodeGroup, delta: i32) -> Result<Self, Error> {
        if delta <= 0 {
            return Err(Error::new(Code::Invalid, format!("an increase must be positive, but is {delta}")));
        }
        // The autoscaler would wait for the nodes, and not try another group.
        check_not_paused(group)?;
        Self::checked(group, group.size.saturating_add(delta.unsigned_abs()), Vec::new())
    }

    pub(super) fn decrease(group: &NodeGroup, delta: i32) -> Result<Self, Error> {
        if delta >= 0 {
            return Err(Error::new(Code::Invalid, format!("a decrease must be negative, but is {delta}")));
        }
        let staying = group.state.staying();
        let size = group.size.checked_sub(delta.unsigned_abs()).filter(|it| *it as usize >= staying);
        let size = size.ok_or_else(|| {
            Error::new(
                Code::Guarded,
                format!(
                    "group `{}` cannot shrink by {} without destroying members",
                    group.id(),
                    delta.unsigned_abs()
                ),
            )
            .cause(format!(
                "its target size is {}, and {staying} members exist or are being created",
                group.size
            ))
        })?;
        Self::checked(group, size, Vec::new())
    }

    /// Placeholders lower the size only as far as `Allocation.Min`. The autoscaler deletes all failed instances in one request, so
    /// refusing that request would leave all of them in place.
    pub(super) fn delete(
        state: &State,
        group: &NodeGroup,
        instances: &[Instance],
        nodes: &[pb::NodeRef],
    ) -> Result<Self, Error> {
        check_not_paused(group)?;
        let by_id: BTreeMap<&str, &Instance> = instances.iter().map(|it| (it.id.as_str(), it)).collect();
        let (mut withdrawn, mut remove) = (0, Vec::new());
        for id in nodes.iter().map(|it| it.provider_id.as_str()).collect::<BTreeSet<_>>() {
            let instance = by_id.get(id).ok_or_else(|| {
                Error::new(
                    Code::NotFound,
                    format!("group `{}` has no instance `{}`", group.id(), excerpt(id)),
                )
                .remedy("nothing was changed")
            })?;
            match &instance.member {
                None => withdrawn += 1,
                Some(member) if needs_removal(state, group, member)? => remove.push(member.clone()),
                Some(_) => {}
            }
        }
        let spare = group.size.saturating_sub(group.min).saturating_sub(remove.len() as u32);
        Self::checked(group, group.size - spare.min(withdrawn), remove)
    }

    fn checked(group: &NodeGroup, size: u32, remove: Vec<InstanceRef>) -> Result<Self, Error> {
        match group.state.refuse_size(size.saturating_sub(remove.len() as u32)) {
            Some(refusal) => Err(refused(&refusal)),
            None => Ok(Self { size, remove }),
        }
    }
}

fn check_not_paused(group: &NodeGroup) -> Result<(), Error> {
    if group.state.paused.is_none() {
        return Ok(());
    }
    Err(Error::new(Code::Conflict, format!("group `{}` is paused", group.id()))
        .remedy("resume it with `infrakit group resume`; nothing was changed"))
}

/// False if the member is already on its way out, so that a repeated request does not lower the size twice.
fn needs_removal(state: &State, group: &NodeGroup, member: &InstanceRef) -> Result<bool, Error> {
    let roster = &group.state.roster;
    let is_terminating = group.state.occupied(member).is_none_or(|it| it.terminating.is_some());
    if is_terminating || group.state.care.mark(member).asked == Some(Asked::Shrink) {
        return Ok(false);
    }
    if state.keeps(group.id(), member) {
        return Err(refused(&Refusal::Stays { group: group.id().clone(), instance: member.id.clone() }));
    }
    // Removing the slot would also destroy its other instance, whose pods the autoscaler has not evicted.
    if roster.slot_of(member).and_then(|it| roster.get(it)).is_some_and(|it| it.incoming.is_some()) {
        return Err(Error::new(
            Code::Conflict,
            format!("the slot of `{}` is getting a new member", member.id),
        )
        .remedy("try again when the replacement is complete; nothing was changed"));
    }
    Ok(true)
}

impl Service {
    /// Plans a change from the group's current size, and makes it before any other resize can intervene.
    pub(super) async fn resize_node_group(
        &self,
        by: &Actor,
        id: &str,
        plan: impl FnOnce(&NodeGroup) -> Result<Resize, Error>,
    ) -> Result<pb::Empty, Error> {
        let _resizing = tokio::time::timeout(LOCK_TIMEOUT, self.resizing.write()).await.map_err(|_| {
            Error::new(Code::Busy, "other resizes are still in progress")
                .remedy("try again; nothing was changed")
        })?;
        let group = NodeGroup::named(&self.read().await?.state, by, id)?;
        let Resize { size, remove } = plan(&group)?;
        if size != group.size {
            let change =
                Change::Resize { group: group.id().clone(), size, if_revision: Some(group.state.revision) };
            self.propose(RequestId(raft::unique()), by, change).await?;
        }
        // Each entry removes a member and lowers the size together, so the group is consistent if the leader fails in between.
        for instance in remove {
            let order = MemberOrder { group: group.id().clone(), instance, order: Order::Shrink };
            self.propose(RequestId(raft::unique()), by, Change::Member(order)).await?;
        }
        Ok(pb::Empty {})
    }
}
