//! Metrics, delays, limits and the warm pool.

use autoscale::{Measure, MemberState, Reading};
use model::Millis;

use crate::fleet::{DELAY, Fleet, load};

fn with_load(members: f64) -> Fleet {
    let mut fleet = Fleet::of(1);
    fleet.signals = vec![load(members)];
    fleet.run(3);
    fleet
}

#[test]
fn the_largest_demand_wins_within_min_and_max() {
    for (metric, schedule, min, spare, size) in
        [(2.1, 0, 0, 0, 3), (2.0, 5, 0, 1, 5), (2.0, 0, 4, 0, 4), (2.0, 0, 0, 3, 5), (1e30, 0, 0, 1, 100)]
    {
        let mut fleet = Fleet::of(1);
        (fleet.policy.min, fleet.policy.spare) = (min, spare);
        fleet.signals = vec![load(metric), Reading::Value(Measure::Scheduled(Some(schedule)))];
        fleet.run(1);
        assert_eq!(fleet.sizes(), [size]);
    }
}

#[test]
fn it_shrinks_to_the_highest_demand_of_the_last_delay() {
    let mut fleet = with_load(8.0);
    for (demand, seconds, size) in
        [(2.0, 100, 8), (5.0, 1, 8), (2.0, DELAY - 101, 8), (2.0, 1, 5), (2.0, 100, 5), (2.0, 1, 2)]
    {
        fleet.signals = vec![load(demand)];
        fleet.run(seconds);
        assert_eq!(fleet.sizes(), [size], "{demand} for {seconds}");
    }
}

#[test]
fn a_spike_that_is_shorter_than_the_scale_up_delay_is_ignored() {
    let mut fleet = with_load(1.0);
    fleet.policy.scale_up_delay = Millis::seconds(10);
    for (demand, seconds, size) in [(5.0, 9, 1), (1.0, 1, 1), (5.0, 10, 1), (5.0, 1, 5)] {
        fleet.signals = vec![load(demand)];
        fleet.run(seconds);
        assert_eq!(fleet.sizes(), [size]);
    }
}

#[test]
fn a_countdown_is_shown_only_for_a_resize_that_can_happen() {
    for (demand, countdown) in [(8.0, "grows to 8 in"), (1.0, "shrinks to 1 in")] {
        let mut fleet = with_load(4.0);
        fleet.policy.scale_up_delay = Millis::seconds(10);
        fleet.signals = vec![load(demand)];
        let notes = fleet.run(2);
        assert!(notes.contains(countdown), "{notes}");
        let group = &mut fleet.groups[0];
        (group.no_growth, group.no_shrink) = (Some("is paused".into()), Some("is paused".into()));
        let notes = fleet.run(1);
        assert!(!notes.contains(countdown) && notes.contains("but group/g0 is paused"), "{notes}");
    }
}

#[test]
fn missing_data_restarts_the_delay_and_a_new_leader_does_not() {
    for (gap, size) in [(Reading::Missing("NaN".into()), 4), (Reading::Awaited, 0)] {
        let mut fleet = with_load(4.0);
        fleet.signals = vec![load(0.0), load(0.0)];
        fleet.run(10);
        fleet.signals[1] = gap;
        fleet.run(2 * DELAY);
        assert_eq!(fleet.sizes(), [4]);
        fleet.signals[1] = load(0.0);
        fleet.run(1);
        assert_eq!(fleet.sizes(), [size]);
    }
}

#[test]
fn a_missing_signal_does_not_keep_another_from_growing() {
    let mut fleet = Fleet::of(1);
    fleet.signals = vec![Reading::Missing("unreachable".into()), load(2.0)];
    assert!(fleet.run(1).contains("Trouble"));
    assert_eq!(fleet.sizes(), [2]);
}

#[test]
fn an_average_that_lags_behind_new_members_does_not_compound() {
    let mut fleet = with_load(4.0);
    fleet.run(300);
    fleet.signals =
        vec![Reading::Value(Measure::Average { value: 90.0, target: 60.0, warmup: Millis::seconds(120) })];
    fleet.run(120);
    assert_eq!(fleet.sizes(), [6]);
    fleet.run(1);
    assert_eq!(fleet.sizes(), [9]);
}

#[test]
fn protected_members_and_the_minimum_of_the_group_stay() {
    let mut fleet = with_load(4.0);
    fleet.groups[0].members[3].stays = true;
    fleet.groups[0].limits.min = Some(2);
    fleet.signals = vec![load(0.0)];
    fleet.run(DELAY + 1);
    assert_eq!(fleet.sizes(), [2]);
    fleet.groups[0].limits.min = None;
    assert!(fleet.run(2).contains("i4 is protected"));
    assert_eq!(fleet.sizes(), [1]);
}

#[test]
fn no_serving_member_goes_in_place_of_one_that_is_being_created() {
    let mut fleet = with_load(2.0);
    (fleet.groups[0].size, fleet.groups[0].creating) = (3, 1);
    fleet.policy.scale_down_delay = Millis(0);
    assert_eq!(fleet.decide().resizes, []);
}

#[test]
fn a_dry_run_recommends_once_and_resizes_nothing() {
    let mut fleet = Fleet::of(1);
    (fleet.policy.dry_run, fleet.signals) = (true, vec![load(3.0)]);
    let (first, second) = (fleet.decide(), fleet.decide());
    assert_eq!(
        first.events,
        ["the dry run recommends growing group/g0 from 0 to 3: metric: 30 / 10 per member = 3 members"]
    );
    assert_eq!((second.events.len(), second.memory, fleet.sizes()), (0, first.memory, vec![0]));
}

#[test]
fn the_warm_pool_is_filled_used_first_and_refilled() {
    let mut fleet = with_load(1.0);
    fleet.policy.warm_pool = 2;
    fleet.run(5);
    assert_eq!((fleet.sizes(), fleet.groups[0].warm, fleet.created), (vec![1], 2, 3));
    fleet.signals = vec![load(4.0)];
    assert_eq!(fleet.decide().resizes[0].unpark.len(), 2);
    fleet.run(DELAY);
    assert_eq!((fleet.sizes(), fleet.groups[0].warm, fleet.created), (vec![4], 2, 6));
}

#[test]
fn filling_the_warm_pool_does_not_raise_the_demand_of_an_average() {
    let mut fleet = with_load(20.0);
    fleet.signals = vec![Reading::Value(Measure::Average { value: 60.0, target: 60.0, warmup: Millis(0) })];
    fleet.policy.warm_pool = 2;
    fleet.run(20);
    assert_eq!((fleet.sizes(), fleet.created), (vec![20], 22));
}

#[test]
fn a_drain_that_hangs_does_not_stop_other_members_from_going() {
    let mut fleet = with_load(20.0);
    (fleet.groups[0].leaving, fleet.signals, fleet.policy.scale_down_delay) = (1, vec![load(0.0)], Millis(0));
    assert_eq!(fleet.decide().resizes[0].remove.len(), 9);
}

#[test]
fn a_lower_max_holds_while_a_signal_has_no_data() {
    let mut fleet = with_load(8.0);
    (fleet.signals, fleet.policy.max) = (vec![Reading::Missing("NaN".into())], 3);
    fleet.run(DELAY - 1);
    assert_eq!(fleet.sizes(), [8]);
    fleet.run(2 * DELAY);
    assert_eq!(fleet.sizes(), [3]);
}

#[test]
fn members_that_an_operator_adds_stay_for_the_whole_delay() {
    let mut fleet = with_load(2.0);
    (fleet.signals, fleet.groups[0].limits.min) = (vec![load(1.0)], Some(2));
    fleet.run(2 * DELAY);
    fleet.groups[0].size = 10;
    fleet.run(DELAY);
    assert_eq!(fleet.sizes(), [10]);
    fleet.run(2);
    assert_eq!(fleet.sizes(), [2]);
}

#[test]
fn the_highest_slots_go_first_whatever_their_age() {
    let mut fleet = with_load(4.0);
    fleet.groups[0].members.iter_mut().zip([2, 3, 0, 1]).for_each(|(member, slot)| member.slot = slot);
    (fleet.signals, fleet.policy.scale_down_delay) = (vec![load(2.0)], Millis(0));
    fleet.run(1);
    assert_eq!(Vec::from_iter(fleet.groups[0].members.iter().map(|it| it.slot)), [0, 1]);
}

#[test]
fn no_serving_member_goes_in_place_of_one_that_cannot_be_reached() {
    let mut fleet = with_load(6.0);
    for member in &mut fleet.groups[0].members[..2] {
        (member.state, member.stays) = (MemberState::Doubtful, true);
    }
    (fleet.signals, fleet.policy.scale_down_delay) = (vec![load(1.0)], Millis(0));
    assert!(fleet.run(5).contains("1 would be enough"));
    assert_eq!(fleet.groups[0].members.iter().filter(|it| it.state == MemberState::Ready).count(), 1);
}

#[test]
fn a_member_that_may_serve_goes_only_when_enough_others_do() {
    for (registering, size) in [(4, 6), (3, 3)] {
        let mut fleet = with_load(6.0);
        fleet.groups[0].members[..registering].iter_mut().for_each(|it| it.state = MemberState::Registering);
        (fleet.signals, fleet.policy.scale_down_delay) = (vec![load(3.0)], Millis(0));
        fleet.decide();
        assert_eq!(fleet.sizes(), [size]);
    }
}

#[test]
fn a_drained_member_is_no_capacity_but_counts_toward_max() {
    for (max, size) in [(100, 4), (3, 3)] {
        let mut fleet = with_load(3.0);
        fleet.groups[0].members.pop();
        (fleet.groups[0].drained, fleet.policy.max) = (1, max);
        fleet.decide();
        assert_eq!(fleet.sizes(), [size]);
    }
}
