//! The changes of size that cluster-autoscaler requests. A request is checked as a whole before anything is changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use api::external_grpc::proto as pb;
use api::{Code, Error};
use model::command::{MemberOrder, Order};
use model::problem::excerpt;
use model::remediation::Asked;
use model::{Actor, Change, InstanceRef, Refusal, State};

use super::instances::Instance;
use super::node_group::NodeGroup;
use crate::service::Service;
use crate::service::answers::refused;

/// Shorter than the autoscaler's default timeout of 5 s, so that a request does not start after its caller has given up.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);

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
                "its target size is {}, and the number of members that exist or are being created is {staying}",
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
        .remedy("resume it with `infrakit resume`; nothing was changed"))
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
        return Err(Error::new(Code::Conflict, format!("instance `{}` is being replaced", member.id))
            .remedy("try again when the replacement is complete; nothing was changed"));
    }
    Ok(true)
}

impl Service {
    /// Plans a change from the group's current size, and plans it again if another change comes first.
    pub(super) async fn resize_node_group(
        &self,
        by: &Actor,
        id: &str,
        plan: impl Fn(&NodeGroup) -> Result<Resize, Error>,
    ) -> Result<pb::Empty, Error> {
        let began = Instant::now();
        while began.elapsed() < RETRY_TIMEOUT {
            let group = NodeGroup::named(&self.read().await?.state, by, id)?;
            let (Resize { size, remove }, version) = (plan(&group)?, group.state.version());
            let resize =
                Change::Resize { group: group.id().clone(), size, if_revision: Some(version.revision) };
            let shrink = |instance| {
                Change::Member(MemberOrder { group: group.id().clone(), instance, order: Order::Shrink })
            };
            let changes = (size != group.size)
                .then_some(resize)
                .into_iter()
                .chain(remove.into_iter().map(shrink))
                .collect();
            let is_overtaken = || self.replica.published().state.check_version(group.id(), version).is_err();
            match self.propose_if_version(by, group.id().clone(), version, changes).await {
                Err(error) if error.code == Code::Conflict && is_overtaken() => {}
                result => return result.map(|_| pb::Empty {}),
            }
        }
        Err(Error::new(Code::Busy, "other resizes are still in progress")
            .remedy("try again; nothing was changed"))
    }
}
