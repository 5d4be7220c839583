//! Failures of an earlier template or attempt do not use up the replacements of a slot.

use super::*;
use crate::RunStatus;

const PATIENCE: Millis = Millis::seconds(5);

/// With `MaxSurge: 0`, a failed member of a rollout holds its slot, and healing replaces it.
fn impatient(version: &str, surge: u32) -> GroupSpec {
    let canary = Some(Canary { count: 1, bake: Millis(0), manual: true });
    let updating =
        Updating { canary, max_surge: members(surge), max_unavailable: members(1), ..Updating::default() };
    let mut spec = updated(version, 5, updating);
    spec.healing.unhealthy_for = Some(PATIENCE);
    spec
}

/// Lets the member of the first slot exit, which is also where the canary goes. Returns whether it was replaced.
fn is_healed(story: &mut Story) -> bool {
    let id = story.held_by(&Slot::Ordinal(0)).expect("the slot is held").instance.id.clone();
    let (status, message) = (RunStatus::Failed, String::new());
    story
        .states
        .insert(id.clone(), InstanceState { status, ended: true, exit_code: Some(1), since: None, message });
    story.steps(20);
    story.provider.iter().all(|(it, ..)| *it != id)
}

fn use_up_replacements(story: &mut Story) {
    assert_eq!([(); 4].map(|()| is_healed(story)), [true, true, true, false]);
}

#[test]
fn a_slot_is_healed_however_many_canaries_failed_in_it() {
    for surge in [0, 1] {
        let mut story = Story::new(impatient("v1", surge)).settles();
        for version in ["v2", "v3", "v4", "v5"] {
            story.commit(impatient(version, surge));
            story.steps(10);
            assert!(is_healed(&mut story), "the canary of {version}: {:?}", story.plan().waits);
        }
        story.steers(Steer::Abort);
        use_up_replacements(&mut story.settles());
    }
}

#[test]
fn a_slot_is_healed_however_often_a_failing_rollout_is_resumed() {
    let mut story = Story::new(impatient("v1", 0)).settles();
    story.commit(impatient("v2", 0));
    for attempt in 1..=4 {
        story.steps(10);
        assert_eq!(story.of_image("v2"), 1);
        assert!(is_healed(&mut story), "attempt {attempt}: {:?}", story.plan().waits);
        assert_eq!(story.steers(Steer::Resume), Answer::Done);
    }
}

#[test]
fn the_members_of_a_fixed_template_or_of_a_restart_get_all_replacements() {
    let ways: [fn(&mut Story); 2] =
        [|story| story.commit(impatient("v2", 1)), |story| drop(story.steers(Steer::Restart))];
    for roll_out in ways {
        let mut story = Story::new(impatient("v1", 1)).settles();
        use_up_replacements(&mut story);
        roll_out(&mut story);
        story.steps(10);
        story.steers(Steer::Promote);
        use_up_replacements(&mut story.settles());
    }
}

#[test]
fn commands_that_start_no_rollout_keep_the_limit() {
    let mut story = Story::new(impatient("v1", 1)).settles();
    use_up_replacements(&mut story);
    story.commit(impatient("v1", 2));
    story.resize(6);
    story.steers(Steer::Resume);
    assert!(!is_healed(&mut story));
}

/// Managers of 0.3.0 apply the same log, and must reach the same state.
#[test]
fn below_feature_level_3_a_rollout_keeps_the_counts() {
    let mut story = Story::new(impatient("v1", 1)).settles();
    use_up_replacements(&mut story);
    story.state.level = 2;
    let counts = story.group().care.remedies.clone();
    story.commit(impatient("v2", 1));
    for steer in [Steer::Pause, Steer::Resume, Steer::Restart] {
        assert!(!matches!(story.steers(steer), Answer::Refused(_)), "{steer:?}");
    }
    assert_eq!(story.group().care.remedies, counts);
}

/// This rollback keeps the template, and with it the target.
#[test]
fn aborting_a_restart_resets_the_limit() {
    let mut story = Story::new(impatient("v1", 1)).settles();
    story.steers(Steer::Restart);
    assert_eq!(story.steers(Steer::Pause), Answer::Done);
    assert!(is_healed(&mut story), "replacing the member from before the restart is not counted");
    use_up_replacements(&mut story);
    story.steers(Steer::Abort);
    story.steps(20);
    assert!(is_healed(&mut story), "{:?}", story.plan().waits);
}
