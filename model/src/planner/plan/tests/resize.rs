//! The size of a group changes outside its revision history.

use super::*;
use crate::Refusal;
use crate::group::spec::SizeLimits;

#[test]
fn scaling_leaves_the_revisions_alone() {
    let mut story = Story::of(2).settles().wants("v2", Allocation::Size(2)).settles();
    let before = story.group().clone();
    for size in 3..20 {
        story.resize(size);
    }
    assert_eq!((story.group().revision, &story.group().revisions), (before.revision, &before.revisions));
    assert_eq!(story.settles().provider.len(), 19);
}

#[test]
fn scaling_in_does_not_reset_the_crash_loop_limit() {
    let mut story = Story::of(5).settles();
    let before = story.group().paid_until;
    assert!(before > story.now, "the five instances are counted");
    story.resize(4);
    assert_eq!(story.group().paid_until, before);
}

#[test]
fn a_size_outside_min_and_max_is_refused() {
    let size_limits = SizeLimits { min: Some(2), max: Some(4), keeps_size: false };
    let mut story = Story::new(GroupSpec { size_limits, ..spec("v1", Allocation::Size(3)) });
    for size in [0, 1, 5] {
        let refusal = Refusal::SizeOutOfRange { group: web(), size, limits: size_limits };
        assert_eq!(story.resize(size), Answer::Refused(refusal));
    }
    for size in [2, 4] {
        story.resize(size);
        assert_eq!(story.group().desired(), size as usize);
    }
}

#[test]
fn a_group_with_logical_ids_cannot_be_resized() {
    let mut story = Story::new(spec("v1", ids(&["a"])));
    assert_eq!(story.resize(2), Answer::Refused(Refusal::OtherAllocation { group: web() }));
}

#[test]
fn a_member_whose_drain_is_refused_does_not_keep_its_group_from_growing() {
    let mut story = Story::of(2).settles();
    let instance = story.held_by(&Slot::Ordinal(0)).expect("it is held").instance.clone();
    story.apply(Change::Member(crate::command::MemberOrder {
        group: web(),
        instance,
        order: crate::command::Order::Shrink,
    }));
    story.resize(2);
    story.look();
    assert!(story.told().contains(&"create slot 2".to_owned()), "{:?}", story.told());
    story.apply(Change::Report(story.report()));
    assert!(story.group().intents.values().any(|it| matches!(it.task, Task::Provision { .. })));
}
