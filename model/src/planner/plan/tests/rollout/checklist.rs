//! What rollouts of Docker's InfraKit are known to do, where no other story tells it.

use super::*;
use crate::command::{Manager, Program};
use crate::group::report::Finding;
use crate::planner::plan::tests::laws::{Held, after_a_crash};

#[test]
fn nobody_else_is_replaced_while_a_new_member_that_was_proven_is_ill() {
    let mut story = Story::of(3).settles().wants("v2", Allocation::Size(3));
    while story.of_image("v1") == 3 {
        story.step();
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 1), "the first slot is done");
    let mut chance = seeded(1);
    for _ in 0..30 {
        story.turn("v2", Health::Unhealthy, 9, &mut chance);
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 1), "{:?}", story.plan());
    story.turn("v2", Health::Healthy, 9, &mut chance);
    story.settles().is_as_declared();
}

#[test]
fn a_group_whose_members_are_all_ill_is_mended_by_an_update() {
    for allocation in [Allocation::Size(3), ids(&["a", "b", "c"])] {
        let mut story = Story::new(spec("v1", allocation.clone())).settles();
        let mut chance = seeded(2);
        for _ in 0..5 {
            story.turn("v1", Health::Unhealthy, 9, &mut chance);
        }
        assert_eq!(story.group().roster.ready(), 0);
        let mut story = story.wants("v2", allocation);
        for _ in 0..60 {
            story.turn("v2", Health::Healthy, 9, &mut chance);
        }
        let story = story.settles();
        story.is_as_declared();
        assert_eq!((story.of_image("v1"), story.of_image("v2")), (0, 3));
    }
}

#[test]
fn the_machine_of_a_manager_is_the_only_one_that_a_rollout_leaves() {
    let mut story = Story::of(3).settles();
    let manager = Manager {
        name: "m1".into(),
        address: "m1:1".into(),
        storage: "d1".into(),
        instance: Some("i001".into()),
        program: Program { version: String::new(), level: crate::command::LEVEL },
    };
    story.apply(Change::Join { manager, token: None });
    let mut story = story.wants("v2", Allocation::Size(3));
    for _ in 0..30 {
        story.step();
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (1, 2));
    assert!(story.provider.iter().any(|(id, ..)| id.as_str() == "i001"));
    let waits = |it: &Wait| matches!(it, Wait::Manager { manager, .. } if manager == "m1");
    assert!(story.plan().waits.iter().any(waits), "{:?}", story.plan().waits);
    let claim = Claim::replace(Slot::Ordinal(0));
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_claims([claim]);
    let answer = story.apply(Change::Report(report));
    assert_eq!(answer, Answer::Admitted(vec![Admission::Denied(Denial::HostsManager)]));
}

#[test]
fn scale_in_keeps_stable_members_until_the_target_is_proven() {
    let mut story = after_a_crash([Held::Old, Held::New, Held::Nobody], 1);
    story.look();
    assert_eq!(story.told(), ["destroy i002: terminate"]);
    let proven = Fact::Rollout { to: story.group().target, finding: Finding::TemplateProven };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([proven]);
    story.apply(Change::Report(report));
    assert_eq!(story.told(), ["destroy i001: terminate"], "though its slot is the lowest");
}

#[test]
fn a_group_that_is_freed_in_the_middle_of_its_rollout_leaves_everybody() {
    let mut story = Story::of(3).settles().wants("v2", Allocation::Size(3));
    let mut chance = seeded(3);
    (0..3).for_each(|_| story.turn("v2", Health::Unhealthy, 9, &mut chance));
    let before = story.provider.len();
    assert_eq!(before, 4, "it waits for the new one");
    assert_eq!(
        story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Release }),
        Answer::Done
    );
    assert!(story.state.group(&web()).is_none());
    assert_eq!(story.provider.len(), before);
}
