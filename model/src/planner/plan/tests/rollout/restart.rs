//! A restart: every member is replaced by one of the same template.

use super::*;
use crate::answer::Committed;

fn ids_of(story: &Story) -> BTreeSet<InstanceId> {
    story.group().members().map(|it| it.id.clone()).collect()
}

/// What was made, and what is being made.
fn asked_for(story: &Story) -> usize {
    let open = |it: &&Intent| matches!(it.task, Task::Provision { .. });
    story.made as usize + story.group().intents.values().filter(open).count()
}

#[test]
fn a_restart_replaces_everybody_once_and_a_commit_of_the_same_template_nobody() {
    let surge = Updating { max_surge: members(2), ..Updating::default() };
    let away = Updating { max_surge: members(0), max_unavailable: members(2), ..Updating::default() };
    for updating in [surge, away] {
        let mut story = Story::new(updated("v1", 4, updating)).settles();
        let before = ids_of(&story);
        let (group, revision, replaced) = (web(), Revision(2), Some(Revision(1)));
        let begun = Committed { group, revision, replaced, unchanged: false };
        assert_eq!(story.steers(Steer::Restart), Answer::Committed(vec![begun]));
        story.step();
        // In the middle of it, another size: it goes on, and nobody is replaced twice.
        story.commit(updated("v1", 5, updating));
        let mut story = story.settles();
        story.is_as_declared();
        assert_eq!((story.made, story.provider.len()), (9, 5));
        assert!(ids_of(&story).is_disjoint(&before));
        assert_eq!(story.group().revisions.len(), 3, "it is in the history");
        story.commit(updated("v1", 6, updating));
        let story = story.settles();
        story.is_as_declared();
        assert_eq!(story.made, 10, "only what is more");
        assert_eq!(story.group().templates.len(), 1);
    }
}

#[test]
fn pets_are_restarted_under_their_names() {
    let mut story = Story::new(spec("v1", ids(&["a", "b"]))).settles();
    story.steers(Steer::Restart);
    let story = story.settles();
    story.is_as_declared();
    assert_eq!((story.made, story.provider.len()), (4, 2));
}

/// At whatever step, and whoever leads then: who is there stays, and nobody else is made.
#[test]
fn a_restart_that_is_taken_back_keeps_what_is_there() {
    for seed in 1..=400u64 {
        let mut chance = seeded(seed);
        let surge = chance(3) as u32;
        let updating =
            Updating { max_surge: members(surge), max_unavailable: members(1), ..Updating::default() };
        let mut story = Story::new(updated("v1", 4, updating)).settles();
        story.steers(Steer::Restart);
        for _ in 0..chance(9) {
            let calls = chance(3) as usize;
            story.turn("v1", Health::Healthy, calls, &mut chance);
        }
        if matches!(story.group().phase, Phase::Succeeded { .. }) {
            continue;
        }
        assert_eq!(story.group().goes_back_to(), Some(Revision(1)), "seed {seed}");
        assert_eq!(story.steers(Steer::Abort), Answer::Done, "seed {seed}");
        // A slot whose member was to go before its successor comes is filled.
        let empty = |it: &&Member| it.incarnations().all(|it| !it.counts());
        let (asked, empty) = (asked_for(&story), story.group().roster.values().filter(empty).count());
        let stay = story.group().roster.values().filter_map(Member::occupied);
        let stay: BTreeSet<InstanceId> =
            stay.filter(|it| it.terminating.is_none()).map(|it| it.instance.id.clone()).collect();
        if chance(2) == 0 {
            story.observed = Observed { leading_since: story.now, ..Observed::default() };
        }
        for turn in 0.. {
            story.turn("v1", Health::Healthy, 9, &mut chance);
            let group = story.group();
            if group.phase == (Phase::RolledBack { at: group.target }) && group.intents.is_empty() {
                break;
            }
            assert!(turn < 100, "seed {seed}: it does not end: {:?}", story.plan());
        }
        assert_eq!(asked_for(&story), asked + empty, "seed {seed}: nobody is made for it");
        assert_eq!(story.provider.len(), 4, "seed {seed}");
        assert!(ids_of(&story).is_superset(&stay), "seed {seed}: {stay:?}");
    }
}

#[test]
fn a_rollout_in_the_middle_of_a_restart_goes_back_to_the_template_and_restarts_nobody() {
    let mut chance = seeded(37);
    let mut story = Story::of(4).settles();
    story.steers(Steer::Restart);
    while story.group().outdated().count() > 2 {
        story.turn("v1", Health::Healthy, 9, &mut chance);
    }
    for back in [Steer::Abort, Steer::Pause] {
        let mut story = story.clone();
        story.commit(spec("v2", Allocation::Size(4)));
        let made = asked_for(&story);
        match back {
            Steer::Abort => assert_eq!(story.steers(back), Answer::Done),
            // Or by a commit.
            _ => story.commit(spec("v1", Allocation::Size(4))),
        }
        let story = story.settles();
        assert!(story.group().phase.is_over(), "{:?}", story.group().phase);
        assert_eq!((asked_for(&story), story.of_image("v1"), story.provider.len()), (made, 4, 4));
    }
}

#[test]
fn what_is_not_managed_is_not_restarted() {
    let mut story = Story::of(2).settles();
    story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Destroy });
    let before = story.group().clone();
    let refused = Answer::Refused(Refusal::Rollout { group: web(), why: NoSteer::NotManaged });
    assert_eq!(story.steers(Steer::Restart), refused);
    assert_eq!(*story.group(), before);
}

/// One that was lost and is back carries the fingerprint that the new ones have, too.
#[test]
fn whoever_comes_back_in_the_middle_of_a_restart_is_restarted() {
    let mut chance = seeded(41);
    let mut story = Story::of(3).settles();
    let first = story.provider.iter().position(|(id, ..)| id.as_str() == "i003").expect("it was made");
    let lost = story.provider.remove(first);
    story.steers(Steer::Restart);
    for _ in 0..4 {
        story.turn("v1", Health::Healthy, 1, &mut chance);
    }
    story.provider.push(lost.clone());
    let story = story.settles();
    assert_eq!(story.group().phase, Phase::Succeeded { at: story.group().target }, "{:?}", story.plan());
    assert!(story.group().members().all(|it| it.id != lost.0), "{:?}", story.group().roster);
}
