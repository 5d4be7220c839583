//! The holds that the state has added for adopted members and for strays that are being destroyed. Such a hold must stay until every load balancer has been searched for the
//! member, also if one of them has drained the member and the leader then changes.
//!
//! Since feature level 4, each such member has a record whose name is the JSON list `["unchecked", PLUGIN, ID]`.

use std::collections::{BTreeMap, BTreeSet};

use model::intent::{Reason, Task};
use model::objects::change::ReportedChanges;
use model::state::{ObjectState, Verdict};
use model::{GroupState, InstanceRef, PluginName, State};
use serde_json::json;

use super::record::Records;
use super::wanted::Wanted;

const RECORD_KIND: &str = "unchecked";

pub(super) struct Unchecked(BTreeSet<InstanceRef>);

impl Unchecked {
    /// The members that are stored as unchecked, and those that are held without the record of a backend.
    pub(super) fn of(object: &ObjectState, records: &BTreeMap<PluginName, Records>) -> Self {
        let recorded = BTreeSet::from_iter(records.values().flat_map(Records::members).map(|it| &it.1));
        let mut all = stored(object);
        all.extend(object.holds.iter().filter(|it| !recorded.contains(it)).cloned());
        Self(all)
    }

    /// The report that stores this set.
    pub(super) fn changes(&self, state: &State, object: &ObjectState) -> ReportedChanges {
        let record = |it: &InstanceRef| {
            let name = json!([RECORD_KIND, it.plugin.as_str(), it.id.as_str()]).to_string();
            (name, self.0.contains(it).then(|| "true".to_owned()))
        };
        let records =
            self.0.symmetric_difference(&stored(object)).filter(|_| state.level >= 4).map(record).collect();
        ReportedChanges { records, ..ReportedChanges::default() }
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
            groups.filter_map(|it| state.group(it)).any(|group| match group.occupied(member) {
                Some(_) => !silent.contains(name) || !is_removed_as_failed(group, member),
                None => !silent.contains(name) && group.given_up.contains_key(member),
            })
        };
        self.0.retain(|it| unlisted.contains(it) || skipped.iter().any(|name| may_serve(name, it)));
    }

    pub(super) fn contains(&self, member: &InstanceRef) -> bool {
        self.0.contains(member)
    }
}

fn stored(object: &ObjectState) -> BTreeSet<InstanceRef> {
    let prefix = format!("[\"{RECORD_KIND}\",");
    let names = object.records.keys().filter(|it| it.starts_with(&prefix));
    names
        .filter_map(|it| serde_json::from_str::<[String; 3]>(it).ok())
        .map(|[_, plugin, id]| InstanceRef { plugin: plugin.into(), id: id.into() })
        .collect()
}

/// An adopted member counts as booting until its first health check, so that verdict alone does not show a failure.
fn is_removed_as_failed(group: &GroupState, member: &InstanceRef) -> bool {
    let ending =
        group.occupied(member).and_then(|it| Some((it.health, &group.intents.get(&it.terminating?)?.task)));
    matches!(
        ending,
        Some(
            (Verdict::Unhealthy { .. }, _)
                | (Verdict::Booting, Task::Destroy { reason: Reason::Remediation, .. })
        )
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::Change;

    use super::super::wanted::{WantedBalancer, WantedEntry};
    use super::*;
    use crate::alone::{Alone, group};
    use crate::world::tabletop::{CallKind, Fate, Tabletop};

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

    #[tokio::test(start_paused = true)]
    async fn a_member_without_a_health_check_has_not_failed_when_it_is_scaled_in() {
        let world = Tabletop::new();
        world.boots_in(Duration::from_secs(3600));
        world.ends(CallKind::Destroy, Fate::Hangs);
        let manager = Alone::with(world.clone()).await;
        manager.commit(group("web", 1, "v1")).await;
        manager.until_group("web", "it has a member", |it| it.running() == 1).await;
        let member = manager.group("web").members().next().cloned().expect("a member");
        manager.commit(group("web", 0, "v1")).await;
        let is_ending = |it: &GroupState| it.occupied(&member).is_some_and(|it| it.terminating.is_some());
        manager.until_group("web", "it is being destroyed", is_ending).await;
        assert!(!is_removed_as_failed(&manager.group("web"), &member));
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_stays_unchecked_for_the_next_leader_after_one_load_balancer_has_recorded_it() {
        let manager = Alone::leads().await;
        let key = model::objects::key("ingress/web").expect("a key");
        let properties = json!([{"L4Plugin": "one", "Backends": {"Instances": ["a"]}}]);
        let (spec, _) = model::objects::check(key.clone(), properties, json!(null)).expect("it is valid");
        let (groups, origin, prune, renames) = Default::default();
        manager
            .propose(Change::DeclareObjects { objects: vec![spec.into()], groups, origin, prune, renames })
            .await;
        let (state, member) = (manager.state(), InstanceRef { plugin: "cloud".into(), id: "i".into() });
        let mut object = ObjectState::clone(&state.objects[&key]);
        object.holds.insert(member.clone());

        let backends = [((80, "i".to_owned()), Some(("web".into(), member.clone())))].into();
        let found =
            Records { backends, ..Records::default() }.changes_since(&Records::default(), &"one".into());
        let marked = Unchecked::of(&object, &Records::all(&object)).changes(&state, &object);
        for (name, value) in [marked.records, found.records].concat() {
            object.records.insert(name, value.expect("it is new").into());
        }
        let records = Records::all(&object);
        assert_eq!(records.len(), 1, "the mark is no load balancer");
        assert!(Unchecked::of(&object, &records).contains(&member));
    }
}
