//! Plans and statuses that look at the slots that are awake, held against those that look at all, over random histories.

use super::*;
use crate::command::{Machine, MemberOrder, Order, Steer};
use crate::group::spec::{Amount, Canary};
use crate::planner::awake::Awake;
use crate::planner::observed::{Backoff, RunStatus};
use crate::planner::status::{slots, status};

type Chance<'a> = &'a mut dyn FnMut(u64) -> u64;

fn one_of<T: Clone>(all: &[T], chance: Chance<'_>) -> T {
    all[chance(all.len() as u64) as usize].clone()
}

/// An operator does something, which may be refused.
fn operate(story: &mut Story, chance: Chance<'_>) {
    let change = if chance(3) == 0 {
        let steer =
            Verb::Rollout(one_of(&[Steer::Abort, Steer::Pause, Steer::Resume, Steer::Restart], chance));
        let verb = one_of(&[Verb::Pause, Verb::Resume, Verb::Resume, Verb::Destroy, steer], chance);
        Change::Object { key: ObjectKey::group(&web()), verb }
    } else {
        let mut spec =
            spec(one_of(&["v1", "v1", "v2", "v3"], chance), Allocation::Size(1 + chance(12) as u32));
        spec.updating.gate = one_of(&[HealthGate::Once, HealthGate::Once, HealthGate::Count(1)], chance);
        spec.updating.max_surge = Some(Amount::Members(one_of(&[1, 1, 2, 3, 9], chance)));
        spec.updating.max_unavailable = one_of(&[None, None, Some(1), Some(2)], chance).map(Amount::Members);
        spec.updating.canary =
            (chance(4) == 0).then_some(Canary { count: 1, bake: Millis(1000), manual: false });
        Change::Declare { items: vec![Declaration::of(spec)] }
    };
    story.apply(change);
}

/// Something happens to one instance.
fn befall(story: &mut Story, chance: Chance<'_>) {
    let at = chance(story.provider.len() as u64) as usize;
    let instance = instance_ref(story.provider[at].0.as_str());
    match chance(7) {
        0 => drop(story.provider.remove(at)),
        1 | 2 => {
            story.provider[at].2 = one_of(&[Health::Healthy, Health::Unhealthy, Health::Unknown], chance)
        }
        3 => {
            let (status, message) = (RunStatus::Stopped, String::new());
            story.states.insert(
                instance.id,
                InstanceState { status, ended: false, exit_code: None, since: None, message },
            );
        }
        4 => {
            let Observed { leader_on, leading_member, restarting, .. } = &mut story.observed;
            *[leader_on, leading_member, restarting][chance(3) as usize] = Some(instance);
        }
        5 => {
            let (since, until, template) = (story.now, story.now + Millis(5000), story.group().target);
            let backoff =
                Backoff { since, failures: 2, capacity_refusals: 0, template, until, message: String::new() };
            story.observed.backoff.insert(Slot::Ordinal(chance(12) as u32), backoff);
        }
        _ => {
            let order = one_of(
                &[Order::Replace, Order::Protect, Order::Drain, Order::Shrink, Order::Preserve],
                chance,
            );
            story.apply(Change::Member(MemberOrder { group: web(), instance, order }));
        }
    }
}

/// One turn of a leader; whether anybody rested in it, and anybody of an older template.
fn turn(story: &mut Story, chance: Chance<'_>) -> [bool; 2] {
    story.now = story.now + Millis(one_of(&[10, 1000, 1000, 6000, 400_000], chance));
    if chance(4) > 0 {
        story.look();
    }
    let group = story.group().clone();
    let observed = &mut story.observed;
    // As a leader does, which keeps no answers of those that are known to be well.
    let is_ready = |it: &InstanceRef| group.occupied(it).is_some_and(Occupied::is_ready);
    observed.health.retain(|it, sample| sample.health == Health::Unhealthy || !is_ready(it));
    observed.health.values_mut().for_each(|it| (it.streak, it.since) = (2, Timestamp(0)));
    observed.bounds.open = one_of(&[1, 3, 500], chance);
    let host = Machine { id: format!("i{:03}", chance(40)).into(), plugin: None, by_group: true };
    observed.bounds.hosts = [(host, "m1".to_owned())].into_iter().collect();
    observed.patrolled = Some(Slot::Ordinal(chance(12) as u32));
    observed.in_flight = group.intents.keys().copied().filter(|_| chance(8) > 0).collect();

    let plan = story.plan();
    let seen = (chance(8) > 0).then_some((&story.observed, &plan));
    let mut by_state = checked(|| status(&web(), &group, seen, story.now)).by_state;
    let size = 1 + chance(5) as usize;
    let pages = std::iter::successors(Some(slots(&group, seen, None, size)), |page| {
        Some(slots(&group, seen, Some(page.more_after.as_ref()?), size))
    });
    let all: Vec<_> = pages.flat_map(|it| it.slots).collect();
    assert_eq!(all, slots(&group, seen, None, usize::MAX).slots, "pages have every slot once");
    by_state.retain(|state, many| all.iter().filter(|it| it.state == *state).count() != *many);
    assert!(by_state.is_empty(), "what is counted is what is shown: {by_state:?}");

    let Awake { resting, outdated, .. } = Awake::of(&group, Some(&story.observed));
    story.apply(Change::Report(plan.report(&web(), (group.revision, group.target), TERM, [])));
    let open = story.state.group(&web()).map(|it| it.intents.clone()).unwrap_or_default();
    open.keys().filter(|_| chance(4) > 0).for_each(|it| story.perform(*it));
    [resting > 0, outdated > 0]
}

/// `INFRAKIT_TEST_HISTORIES=100000` tries as many.
#[test]
fn whoever_looks_at_every_slot_plans_and_says_the_same() {
    let histories = std::env::var("INFRAKIT_TEST_HISTORIES").map_or(3000, |it| it.parse().expect("a number"));
    let begun: Vec<Story> = (0..10).map(|size| Story::of(size).settles()).collect();
    let (mut rested, mut outdated) = (0, 0);
    for seed in 0..histories {
        let chance = &mut seeded(seed);
        let mut story = one_of(&begun, chance);
        for _ in 0..16 {
            match chance(5) {
                _ if story.state.groups.is_empty() => break,
                0 => operate(&mut story, chance),
                1 if !story.provider.is_empty() => befall(&mut story, chance),
                _ => {
                    let [any, old] = turn(&mut story, chance).map(u64::from);
                    (rested, outdated) = (rested + any, outdated + old);
                }
            }
        }
    }
    assert!(rested > 4 * histories, "in most turns there are slots that nobody looks at: {rested}");
    assert!(outdated > histories / 3, "and in many during a rollout: {outdated}");
}

#[test]
fn of_a_large_group_only_what_changes_is_looked_at() {
    let mut story = Story::of(300).settles().wants("v1", Allocation::Size(302));
    story.step();
    story.observed.health.clear();
    let awake = Awake::of(story.group(), Some(&story.observed));
    assert_eq!((awake.slots.len(), awake.resting), (2, 300));
}

#[test]
fn of_a_large_rollout_only_those_are_looked_at_that_go_next() {
    let mut story = Story::of(300).settles().wants("v2", Allocation::Size(300));
    story.now = story.now + Millis(2000);
    story.look();
    story.observed.health.clear();
    let awake = Awake::of(story.group(), Some(&story.observed));
    assert_eq!((awake.slots.len(), awake.resting, awake.outdated), (2, 298, 298));
    assert_eq!(story.plan().ask.len(), crate::limits::LARGEST_ROUND);
}

#[test]
fn those_that_go_next_are_asked_before_those_that_have_a_successor() {
    let mut story = Story::of(300).settles();
    let mut spec = spec("v2", Allocation::Size(300));
    spec.updating.max_surge = Some(Amount::Members(100));
    story.commit(spec);
    while story.group().roster.pairs() < crate::limits::LARGEST_ROUND {
        assert!(story.step(), "the rollout begins");
    }
    story.now = story.now + Millis(2000);
    story.look();
    let has_successor = |slot| story.group().roster.get(slot).is_some_and(|it| it.incoming.is_some());
    let plan = story.plan();
    assert!(plan.ask.iter().filter(|(slot, _)| !has_successor(slot)).count() >= crate::limits::LARGEST_ROUND);
}
