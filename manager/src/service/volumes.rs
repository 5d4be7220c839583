//! Names the volumes that a request would destroy, and turns `allow_data_loss` into a consent for exactly those.

use std::time::Duration;

use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::problem::excerpt;
use model::volumes::{self, VolumeRef};
use model::{GroupId, GroupState, InstanceRef, Slot, State};
use raft::Role;

use super::Service;
use crate::lease::Lease;
use crate::volumes::Inspection;

/// After this, a request continues with the stored record. The final check before each destroy still asks the flavor.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// The most volumes that a group's status lists.
const MAX_LISTED: usize = 1000;
/// The most volumes that an error names.
const MAX_NAMED: usize = 10;

/// The volumes that a request destroys.
#[derive(Default)]
pub(crate) struct Losses {
    /// Each volume as a consent names it, with its group, and as a plan shows it.
    items: Vec<(VolumeRef, GroupId, pb::Volume)>,
}

impl Losses {
    /// The volumes of those of the instances that keep theirs.
    pub(crate) fn of<'a>(group: &GroupState, instances: impl IntoIterator<Item = &'a InstanceRef>) -> Self {
        let mut items = Vec::new();
        for instance in in_slot_order(group, instances.into_iter().filter(|it| group.keeps_volumes_on(it))) {
            let both = group.volumes.refs_on(instance).zip(volumes_on(group, instance));
            items.extend(both.map(|(reference, shown)| (reference, group.spec.id.clone(), shown)));
        }
        Self { items }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.items.extend(other.items);
    }

    pub(crate) fn references(&self) -> Vec<VolumeRef> {
        self.items.iter().map(|(reference, ..)| reference.clone()).collect()
    }

    pub(crate) fn by_group(&self) -> impl Iterator<Item = (&GroupId, &VolumeRef)> {
        self.items.iter().map(|(reference, group, _)| (group, reference))
    }

    /// Those of one group.
    pub(crate) fn shown(&self, group: &str) -> Vec<pb::Volume> {
        self.items.iter().filter(|(_, id, _)| id.as_str() == group).map(|(.., shown)| shown.clone()).collect()
    }

    /// Fails if there are any, unless the caller allows their loss.
    pub(crate) fn check(&self, is_allowed: bool) -> Result<(), Error> {
        if is_allowed || self.is_empty() {
            return Ok(());
        }
        let mut names =
            Vec::from_iter(self.items.iter().take(MAX_NAMED).map(|(_, group, it)| describe(group, it)));
        names.extend(
            (self.items.len() > MAX_NAMED).then(|| format!("and {} more", self.items.len() - MAX_NAMED)),
        );
        Err(Error::new(Code::Guarded, format!("this would destroy {}", names.join("; "))).remedy(
            "move or save the data, and then pass --allow-data-loss. A rollout can instead skip these members, after `infrakit \
             instance protect`. If a pool's data is disposable, set `Data: Discard`; nothing was changed",
        ))
    }

    /// The consent that a change needs.
    pub(crate) fn consent(&self, is_allowed: bool) -> Result<Vec<VolumeRef>, Error> {
        self.check(is_allowed).map(|()| self.references())
    }

    /// Adds what was given up to the reply of a commit.
    pub(crate) fn warn_in(&self, reply: &mut pb::CommitReply) {
        for committed in &mut reply.committed {
            let of_group = self.items.iter().filter(|(_, id, _)| id.as_str() == committed.group);
            committed
                .warnings
                .extend(of_group.map(|(_, id, it)| format!("this destroys {}", describe(id, it))));
        }
    }
}

fn describe(group: &GroupId, volume: &pb::Volume) -> String {
    let what = excerpt(&volumes::describe(&volume.name, &volume.users));
    match volume.slot.as_str() {
        "" => format!("{what} on instance {}", volume.instance),
        slot => format!("{what} on {group}/{slot}"),
    }
}

fn volumes_on<'a>(group: &'a GroupState, instance: &'a InstanceRef) -> impl Iterator<Item = pb::Volume> {
    group.volumes.on(instance).map(move |(name, users)| pb::Volume {
        instance: instance.id.to_string(),
        slot: group.roster.slot_of(instance).map(Slot::to_string).unwrap_or_default(),
        name: name.to_owned(),
        users: users.to_vec(),
    })
}

/// The volumes of a group's members and preserved instances.
pub(super) fn listed(group: &GroupState) -> Vec<pb::Volume> {
    let holders = in_slot_order(group, group.volumes.instances().filter(|it| group.manages(it)));
    holders.into_iter().flat_map(|it| volumes_on(group, it)).take(MAX_LISTED).collect()
}

fn in_slot_order<'a>(
    group: &GroupState,
    instances: impl Iterator<Item = &'a InstanceRef>,
) -> Vec<&'a InstanceRef> {
    let mut instances = Vec::from_iter(instances);
    instances.sort_by_key(|it| group.roster.slot_of(it));
    instances
}

impl Service {
    /// Asks the flavors of these groups now, so that a request sees a volume that was created a moment ago. Returns whether
    /// all have answered.
    pub(crate) async fn refresh_volumes(&self, groups: impl IntoIterator<Item = GroupId>) -> bool {
        let Role::Leader { term } = *self.role.borrow() else { return false };
        let lease = Lease::new(self.replica.clone(), term);
        let state = self.replica.published().state;
        let inspections = groups.into_iter().filter_map(|id| self.inspection(&state, &id));
        let all = join_all(inspections.map(|it| it.run(&*self.world, &lease, self.clock.now())));
        tokio::time::timeout(REFRESH_TIMEOUT, all).await.is_ok_and(|all| all.iter().all(Result::is_ok))
    }

    fn inspection(&self, state: &State, id: &GroupId) -> Option<Inspection> {
        let group = state.group(id).filter(|it| !it.volumes.reporting.is_empty())?;
        Some(Inspection::of_group(group, &self.assessments.of(id)?.observed))
    }
}
