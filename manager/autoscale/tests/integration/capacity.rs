//! Fallback between groups, and all-or-nothing allocation.

use autoscale::MemberState;
use model::Millis;

use crate::fleet::{Fleet, load};

#[test]
fn refused_slots_move_on_in_one_decision_and_return_one_at_a_time() {
    let mut fleet = Fleet::of(2);
    (fleet.policy.min, fleet.policy.max, fleet.capacity[0]) = (4, 4, 1);
    fleet.policy.scale_up_delay = Millis::seconds(5);
    fleet.run(6);
    assert_eq!(fleet.sizes(), [4, 0]);
    fleet.decide();
    assert_eq!(fleet.sizes(), [1, 3]);
    fleet.run(1000);
    assert_eq!((fleet.sizes(), fleet.created), (vec![1, 3], 4), "a failed probe costs nothing");
    fleet.capacity[0] = 9;
    for _ in 0..320 {
        fleet.run(1);
        let members = fleet.groups.iter().flat_map(|it| &it.members);
        assert!((4..=5).contains(&members.filter(|it| it.state == MemberState::Ready).count()));
    }
    assert_eq!(fleet.sizes(), [4, 0]);
}

#[test]
fn members_stay_in_the_fallback_group_if_the_policy_says_so() {
    let mut fleet = Fleet::of(2);
    (fleet.signals, fleet.capacity[0], fleet.policy.returns_to_preferred) = (vec![load(2.0)], 0, false);
    fleet.run(5);
    fleet.capacity[0] = 9;
    fleet.run(400);
    fleet.signals = vec![load(3.0)];
    fleet.run(5);
    assert_eq!(fleet.sizes(), [1, 2]);
}

#[test]
fn the_last_group_keeps_its_empty_slots_and_is_reported() {
    let mut fleet = Fleet::of(2);
    (fleet.signals, fleet.capacity) = (vec![load(3.0)], vec![0, 1]);
    assert!(fleet.run(100).contains("no group has capacity"));
    assert_eq!(fleet.sizes(), [0, 3]);
}

/// A fleet whose first group has four members, of which three have failed to boot.
fn with_failed_members(groups: usize) -> Fleet {
    let mut fleet = Fleet::of(groups);
    fleet.signals = vec![load(4.0)];
    fleet.run(3);
    fleet.groups[0].members[..3].iter_mut().for_each(|it| it.state = MemberState::Failed);
    fleet
}

#[test]
fn members_that_failed_to_boot_move_on_and_return() {
    let mut fleet = with_failed_members(2);
    fleet.decide();
    assert_eq!(fleet.sizes(), [1, 3]);
    assert_eq!(fleet.groups[0].members[0].state, MemberState::Ready);
    fleet.run(400);
    assert_eq!(fleet.sizes(), [4, 0]);
}

#[test]
fn failed_members_at_the_minimum_stay_but_are_no_capacity() {
    let mut fleet = with_failed_members(2);
    fleet.groups[0].limits.min = Some(3);
    fleet.run(2000);
    assert_eq!(fleet.sizes(), [3, 3]);
}

#[test]
fn failed_members_that_healing_must_not_replace_stay_but_are_no_capacity() {
    let mut fleet = with_failed_members(2);
    fleet.groups[0].members[..3].iter_mut().for_each(|it| it.stays = true);
    fleet.run(2000);
    assert_eq!(fleet.sizes(), [4, 3]);
}

#[test]
fn failed_members_stay_without_an_alternative_and_delay_no_resize() {
    let mut fleet = with_failed_members(1);
    fleet.run(1000);
    assert_eq!((fleet.sizes(), fleet.created), (vec![4], 4));
    for size in [6, 4] {
        fleet.signals = vec![load(size.into())];
        fleet.run(700);
        assert_eq!(fleet.sizes(), [size]);
    }
}

#[test]
fn failed_members_stay_in_a_group_that_must_not_shrink() {
    let mut fleet = with_failed_members(2);
    fleet.groups[0].no_shrink = Some("is paused".to_owned());
    fleet.run(10);
    assert_eq!(fleet.sizes(), [4, 0]);
}

fn allocation(capacity: Vec<u32>) -> Fleet {
    let mut fleet = Fleet::of(capacity.len());
    (fleet.policy.all_or_nothing, fleet.capacity, fleet.signals) =
        (Some(Millis::seconds(60)), capacity, vec![load(4.0)]);
    fleet
}

#[test]
fn a_partial_allocation_is_given_back_and_the_next_zone_is_tried() {
    let mut fleet = allocation(vec![3, 0, 4]);
    for sizes in [[4, 0, 0], [0, 4, 0], [0, 0, 4]] {
        fleet.run(1);
        assert_eq!(fleet.sizes(), sizes);
    }
    fleet.capacity[0] = 9;
    fleet.run(1000);
    assert_eq!(fleet.sizes(), [0, 0, 4]);
    // What it had before a failed growth stays.
    fleet.capacity[2] = 5;
    let before: Vec<_> = fleet.groups[2].members.iter().map(|it| it.instance.clone()).collect();
    fleet.signals = vec![load(6.0)];
    assert!(fleet.run(10).contains("group/g2 has no capacity"));
    assert_eq!(fleet.sizes(), [0, 0, 4]);
    assert!(fleet.groups[2].members.iter().map(|it| &it.instance).eq(&before));
}

#[test]
fn an_allocation_that_misses_its_deadline_is_given_back_including_late_machines() {
    let mut fleet = allocation(vec![3, 4]);
    fleet.run(1);
    (fleet.groups[0].refusal, fleet.groups[0].creating) = (None, 1);
    fleet.now = fleet.now + Millis::seconds(58);
    assert_eq!(fleet.decide().resizes, []);
    fleet.now = fleet.now + Millis::seconds(1);
    fleet.decide();
    assert_eq!(fleet.sizes(), [1, 4]);
    fleet.groups[0].creating = 0;
    fleet.provision();
    fleet.run(3);
    assert_eq!(fleet.sizes(), [0, 4]);
}

#[test]
fn refused_slots_move_on_while_a_signal_has_no_data() {
    let mut fleet = Fleet::of(2);
    (fleet.signals, fleet.capacity[0]) = (vec![load(3.0)], 1);
    fleet.run(1);
    fleet.signals = vec![autoscale::Reading::Missing("unreachable".into())];
    fleet.run(10);
    assert_eq!(fleet.sizes(), [1, 2]);
}

#[test]
fn every_zone_gets_its_turn_when_the_deadline_is_longer_than_the_backoff() {
    let mut fleet = allocation(vec![4, 4, 4]);
    fleet.policy.capacity_backoff = Millis::seconds(10);
    for sizes in [[4, 0, 0], [0, 4, 0], [0, 0, 4]] {
        fleet.decide();
        assert_eq!(fleet.sizes(), sizes);
        fleet.now = fleet.now + Millis::seconds(30);
        assert!(fleet.decide().wake_at > Some(fleet.now));
        fleet.now = fleet.now + Millis::seconds(30);
    }
}
