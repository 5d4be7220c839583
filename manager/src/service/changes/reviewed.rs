//! The facts of a reviewed plan that its apply depends on. Wording and timing are left out, because they may change meanwhile.

use std::collections::BTreeSet;
use std::fmt;

use api::proto as pb;
use model::{ClusterId, GroupId, InstanceId, Revision};

pub(crate) struct ReviewedPlan {
    pub(super) cluster: ClusterId,
    pub(super) lineage: u32,
    pub(super) groups: Vec<ReviewedGroup>,
    pub(super) objects: Vec<ReviewedObject>,
    /// Only compared, as a whole, with the same part of a new plan's reply.
    pub(super) takeovers: pb::TakeoverPlan,
}

pub(super) struct ReviewedGroup {
    pub(super) id: GroupId,
    pub(super) stored_revision: Revision,
    pub(super) actions: BTreeSet<GroupAction>,
    /// The volumes that the change destroys, each with its instance.
    pub(super) volumes: BTreeSet<(InstanceId, String)>,
}

pub(super) struct ReviewedObject {
    /// `KIND/NAME`.
    pub(super) name: String,
    pub(super) stored_revision: Revision,
    pub(super) actions: Vec<String>,
    pub(super) data_loss: Vec<String>,
}

/// An action without its start time, which depends on the actions that have begun since the plan.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupAction {
    verb: String,
    slot: String,
    instance: String,
}

/// A spec that a prune deletes. The number of its instances is left out, because an autoscaler changes it at any time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PrunedSpec {
    /// `KIND/NAME`.
    pub(super) name: String,
    revision: Revision,
    data_loss: Vec<String>,
}

impl From<pb::ObjectsPlan> for ReviewedPlan {
    fn from(plan: pb::ObjectsPlan) -> Self {
        let groups = plan.groups.unwrap_or_default();
        Self {
            cluster: groups.cluster.into(),
            lineage: groups.lineage,
            groups: groups.planned.into_iter().map(ReviewedGroup::from).collect(),
            objects: plan.objects.into_iter().map(ReviewedObject::from).collect(),
            takeovers: plan.takeovers.unwrap_or_default(),
        }
    }
}

impl From<pb::Planned> for ReviewedGroup {
    fn from(planned: pb::Planned) -> Self {
        Self {
            id: planned.group.into(),
            stored_revision: Revision(planned.stored_revision),
            actions: group_actions(planned.actions),
            volumes: planned
                .volumes
                .into_iter()
                .map(|volume| (volume.instance.into(), volume.name))
                .collect(),
        }
    }
}

impl From<pb::ObjectChange> for ReviewedObject {
    fn from(change: pb::ObjectChange) -> Self {
        Self {
            name: change.name,
            stored_revision: Revision(change.stored_revision),
            actions: change.actions,
            data_loss: change.data_loss,
        }
    }
}

impl fmt::Display for GroupAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.verb)?;
        if !self.slot.is_empty() {
            write!(f, " slot {}", self.slot)?;
        }
        if !self.instance.is_empty() {
            write!(f, " {}", self.instance)?;
        }
        Ok(())
    }
}

pub(super) fn group_actions(actions: Vec<pb::PlannedAction>) -> BTreeSet<GroupAction> {
    let convert = |pb::PlannedAction { verb, slot, instance, .. }| GroupAction { verb, slot, instance };
    actions.into_iter().map(convert).collect()
}

pub(super) fn pruned_specs(plan: pb::PrunePlan) -> BTreeSet<PrunedSpec> {
    let convert = |pb::PrunedObject { name, revision, data_loss, .. }| PrunedSpec {
        name,
        revision: Revision(revision),
        data_loss,
    };
    plan.items.into_iter().map(convert).collect()
}
