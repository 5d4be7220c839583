//! The holds that the state has added for adopted members. Such a hold has no record, and must stay until every load balancer has been
//! searched for the member.

use std::collections::{BTreeMap, BTreeSet};

use model::state::ObjectState;
use model::{InstanceRef, PluginName, State};

use super::record::Records;
use super::wanted::Wanted;

#[derive(Default)]
pub(super) struct Unchecked(BTreeSet<InstanceRef>);

impl Unchecked {
    /// Call it before a sync.
    pub(super) fn add(&mut self, object: &ObjectState, records: &BTreeMap<PluginName, Records>) {
        let recorded = BTreeSet::from_iter(records.values().flat_map(Records::members).map(|it| &it.1));
        self.0.extend(object.holds.iter().filter(|it| !recorded.contains(it)).cloned());
    }

    /// Call it after a sync that has `skipped` these load balancers. One that is `silent` must not delay the healing of a failed member.
    pub(super) fn settle(
        &mut self,
        state: &State,
        wanted: &Wanted,
        skipped: &BTreeSet<&PluginName>,
        silent: &BTreeSet<&PluginName>,
    ) {
        let unlisted =
            BTreeSet::from_iter(wanted.held.iter().filter(|(_, id)| id.is_none()).map(|((_, it), _)| it));
        let may_serve = |name: &PluginName, member: &InstanceRef| {
            let groups =
                wanted.balancers.get(name).into_iter().flat_map(|it| &it.0).flat_map(|it| &it.groups);
            groups
                .filter_map(|it| state.group(it)?.occupied(member))
                .any(|it| !silent.contains(name) || it.is_ready() || it.terminating.is_none())
        };
        self.0.retain(|it| unlisted.contains(it) || skipped.iter().any(|name| may_serve(name, it)));
    }

    pub(super) fn contains(&self, member: &InstanceRef) -> bool {
        self.0.contains(member)
    }
}

#[cfg(test)]
mod tests {
    use super::super::wanted::{WantedBalancer, WantedEntry};
    use super::*;
    use crate::alone::{Alone, group};
    use crate::world::tabletop::Tabletop;

    #[tokio::test(start_paused = true)]
    async fn a_hold_stays_only_while_a_load_balancer_of_its_group_is_skipped() {
        let manager = Alone::with(Tabletop::new()).await;
        manager.commit(group("web", 1, "v1")).await;
        manager.until_ready("web").await;
        let member = manager.group("web").members().next().cloned().expect("a member");
        let [own, other] = ["own", "other"].map(PluginName::from);
        let of = |group: &str| {
            WantedBalancer(vec![WantedEntry { groups: [group.into()].into(), ..Default::default() }])
        };
        let wanted = Wanted {
            balancers: [(own.clone(), of("web")), (other.clone(), of("api"))].into(),
            ..Default::default()
        };
        for (skipped, stays) in [(&own, true), (&other, false)] {
            let mut unchecked = Unchecked([member.clone()].into());
            unchecked.settle(&manager.state(), &wanted, &[skipped].into(), &[skipped].into());
            assert_eq!(unchecked.contains(&member), stays, "{skipped}");
        }
    }
}
