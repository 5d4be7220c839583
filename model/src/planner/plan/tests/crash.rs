//! Members that exit before they were ever ready.

use super::*;
use crate::RunStatus;

/// Runs for this long while the instances numbered `crashing` exit as soon as they exist. Returns the seconds at which instances were created.
fn creations(story: &mut Story, seconds: u64, crashing: std::ops::RangeInclusive<usize>) -> Vec<u64> {
    let (status, message) = (RunStatus::Failed, String::new());
    let state = InstanceState { status, ended: true, exit_code: Some(3), since: None, message };
    story.states.extend(crashing.map(|n| (InstanceId::new(format!("i{n:03}")), state.clone())));
    let mut times = Vec::new();
    for second in 0..seconds {
        let before = story.made;
        story.step();
        times.extend((before..story.made).map(|_| second));
    }
    times
}

#[test]
fn a_member_that_crashes_at_start_is_retried_with_growing_delays() {
    let times = creations(&mut Story::of(1), 1100, 1..=9);
    let delays: Vec<u64> = times.windows(2).map(|two| two[1] - two[0]).collect();
    assert!(matches!(delays[..], [10..15, 100..105, 900..905]), "{times:?}");
}

#[test]
fn a_group_whose_members_all_crashed_at_start_recovers_despite_the_breaker() {
    let mut story = Story::of(4);
    assert_eq!(creations(&mut story, 30, 1..=4).len(), 8);
    story.is_as_declared();
}

#[test]
fn an_adopted_member_that_has_exited_is_not_taken_for_a_crash() {
    let mut story = Story::of(1).settles();
    story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Release });
    let mut story = story.wants("v1", Allocation::Size(1));
    assert_eq!(creations(&mut story, 300, 1..=1), [0; 0]);
    assert_eq!(story.group().running(), 1);
}

#[test]
fn members_that_ran_past_their_boot_deadline_are_protected_by_the_breaker_when_they_exit() {
    let mut story = Story::of(4);
    story.step();
    story.provider.iter_mut().for_each(|(.., health)| *health = Health::Unhealthy);
    story.now = story.now + Millis::seconds(86_400);
    assert_eq!(creations(&mut story, 30, 1..=4), [0; 0]);
    assert_eq!(story.provider.len(), 4);
}
