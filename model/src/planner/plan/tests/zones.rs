//! Groups on a selector, one of whose zones is unreachable or full.

use super::*;
use crate::group::spec::Amount;
use crate::limits::{CAPACITY_REFUSALS, PROGRESS_WITHIN};
use crate::planner::observed::Backoff;
use crate::planner::status::{SlotState, status};

/// Three members in the zones `a`, `b` and `c`, after `a` has become unreachable.
fn with_zone_a_down() -> Story {
    let mut story = Story::of(3);
    let hash = story.group().template().hash.clone();
    for (number, id) in ["a::1", "b::1", "c::1"].into_iter().enumerate() {
        let tags = tags_of(&hash, Some(&Slot::Ordinal(number as u32)), None);
        story.provider.push((id.into(), tags, Health::Healthy));
    }
    let mut story = story.settles();
    story.provider.remove(0);
    story.unreachable.insert("a".into(), Trouble::new(story.now, "timed out".into()));
    story
}

#[test]
fn members_of_an_unreachable_zone_are_unknown_and_are_not_replaced() {
    let mut story = with_zone_a_down();
    story.steps(600);
    assert_eq!(story.made, 0);
    let shown = status(&web(), story.group(), Some((&story.observed, &story.plan())), story.now);
    assert_eq!((shown.ready, shown.by_state[&SlotState::Unknown], shown.converged), (2, 1, false));
}

#[test]
fn the_other_zones_are_healed_and_scaled() {
    let mut story = with_zone_a_down();
    story.provider.retain(|(id, ..)| id.as_str() != "b::1");
    story.resize(4);
    story.steps(20);
    assert_eq!((story.made, story.group().roster.ready()), (2, 4));
}

#[test]
fn scale_in_does_not_destroy_serving_members_in_place_of_unreachable_ones() {
    let mut story = with_zone_a_down();
    story.resize(2);
    story.steps(20);
    assert_eq!(story.provider.len(), 2);
}

#[test]
fn after_refusals_for_capacity_only_a_slot_without_a_logical_id_moves() {
    for (allocation, slot, expected) in
        [(Allocation::Size(1), Slot::Ordinal(0), 1), (ids(&["db"]), Slot::Logical("db".into()), 0)]
    {
        let mut story = Story::new(spec("v1", allocation));
        let backoff = Backoff {
            since: story.now,
            failures: CAPACITY_REFUSALS,
            capacity_refusals: CAPACITY_REFUSALS,
            template: story.group().target,
            until: story.now,
            message: "no capacity".into(),
        };
        story.observed.backoff.insert(slot, backoff);
        story.look();
        let plan = story.plan();
        let [Action::Provision { creation, .. }] = &plan.actions[..] else { panic!("{plan:?}") };
        assert_eq!(creation.detour, expected);
    }
}

#[test]
fn an_outage_does_not_count_toward_the_progress_deadline() {
    let mut story = with_zone_a_down().wants("v2", Allocation::Size(3));
    story.steps(2 * PROGRESS_WITHIN.0 as usize / 1000);
    assert_eq!((story.group().phase, story.made), (Phase::Running { to: Revision(2) }, 2));
    let hash = &story.group().template_of(Revision(1)).hash;
    story.provider.push(("a::1".into(), tags_of(hash, Some(&Slot::Ordinal(0)), None), Health::Healthy));
    story.unreachable.clear();
    story.settles().is_as_declared();
}

#[test]
fn a_new_leader_destroys_nothing_before_its_first_listing() {
    let mut story = with_zone_a_down();
    story.resize(2);
    let (bounds, plugin) = (story.observed.bounds.clone(), PluginName::new("simulator/compute"));
    story.observed = Observed { bounds, awaited_listing: Some(plugin.clone()), ..Observed::default() };
    let plan = story.plan();
    assert!(plan.actions.is_empty() && plan.waits.contains(&Wait::Listing { plugin }), "{plan:?}");
}

#[test]
fn a_member_whose_zone_is_back_counts_only_after_a_health_check() {
    let mut story = with_zone_a_down();
    let updating = Updating {
        max_surge: Some(Amount::Members(0)),
        max_unavailable: Some(Amount::Members(1)),
        ..Updating::default()
    };
    story.commit(GroupSpec { updating, ..spec("v2", Allocation::Size(3)) });
    story.steps(5);
    let hash = &story.group().template_of(Revision(1)).hash;
    story.provider.push(("a::1".into(), tags_of(hash, Some(&Slot::Ordinal(0)), None), Health::Unhealthy));
    story.unreachable.clear();
    story.look();
    assert_eq!(story.told(), ["destroy a::1: rolling_update"]);
    story.observed.health.clear();
    let plan = story.plan();
    assert!(
        plan.actions.is_empty() && plan.ask.iter().any(|(slot, _)| *slot == Slot::Ordinal(0)),
        "{plan:?}"
    );
}
