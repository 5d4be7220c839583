//! New members that fail: they hold no place for ever, and a rollout that goes on in spite of them ends.

use super::*;

const DEADLINE: Millis = Millis::seconds(5);

fn tolerant(size: u32, on_failure: OnFailure) -> Updating {
    Updating {
        on_failure,
        max_failures: (size > 1).then_some(1000),
        healthy_deadline: Some(DEADLINE),
        progress_deadline: Some(DEADLINE * 12),
        ..Updating::default()
    }
}

impl Story {
    /// Passes until it is over; whoever is named here is never well.
    fn ends(&mut self, ill: impl Fn(&InstanceId) -> bool) -> Phase {
        let mut chance = seeded(43);
        for _ in 0..2000 {
            for (id, _, health) in &mut self.provider {
                *health = if ill(id) { Health::Unhealthy } else { Health::Healthy };
            }
            self.pass(9, &mut chance);
            assert!(self.group().roster.ready() >= self.group().desired(), "nobody is taken away for it");
            if self.group().phase.is_over() || matches!(self.group().phase, Phase::Paused { .. }) {
                break;
            }
        }
        self.group().phase
    }
}

#[test]
fn one_that_fails_by_chance_is_tried_again_after_the_others() {
    for on_failure in OnFailure::ALL {
        let updating = tolerant(4, on_failure);
        let mut story = Story::new(updated("v1", 4, updating)).settles();
        story.commit(updated("v2", 4, updating));
        // With one above the size: its place is free again.
        let end = story.ends(|id| id.as_str() == "i005");
        assert_eq!(end, Phase::Succeeded { at: Revision(2) }, "{:?}", story.plan());
        assert_eq!((story.of_image("v2"), story.provider.len(), story.made), (4, 4, 9));
        let generations: Vec<u32> = story.group().roster.values().map(|it| it.generation.0).collect();
        assert_eq!(generations, [3, 2, 2, 2], "the first slot was tried twice");
    }
}

#[test]
fn a_version_that_always_fails_is_given_up_whatever_is_tolerated() {
    let updating = tolerant(3, OnFailure::Continue);
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    let end = story.ends(|id| id.as_str() > "i003");
    assert_eq!(end, Phase::Failed { to: Revision(2) }, "{:?}", story.plan());
    assert!(story.made as usize <= 3 + 3 * crate::limits::MOST_TRIES, "{} were made", story.made);
    assert_eq!(story.of_image("v1"), 3);
    // Even when each of them is well for a moment, which looks like progress.
    let updating = Updating {
        gate: HealthGate::Duration(DEADLINE),
        monitor: DEADLINE,
        progress_deadline: Some(DEADLINE * 2),
        ..updating
    };
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    let mut chance = seeded(47);
    for turn in 0.. {
        let health = if turn % 4 < 2 { Health::Healthy } else { Health::Unhealthy };
        story.turn("v2", health, 9, &mut chance);
        if story.group().phase.is_over() {
            break;
        }
        assert!(turn < 2000, "{:?}", story.plan());
    }
    assert!(story.made as usize <= 3 + 3 * crate::limits::MOST_TRIES, "{} were made", story.made);
}

#[test]
fn after_a_resume_whoever_failed_makes_room_unless_it_is_well_by_then() {
    for is_well in [false, true] {
        let updating = Updating { healthy_deadline: Some(DEADLINE), ..Updating::default() };
        let mut story = Story::new(updated("v1", 3, updating)).settles();
        story.commit(updated("v2", 3, updating));
        assert_eq!(story.ends(|id| id.as_str() == "i004"), Phase::Paused { to: Revision(2) });
        assert_eq!(story.provider.len(), 4, "it stays, to be looked at");
        assert_eq!(story.steers(Steer::Resume), Answer::Done);
        let end = story.ends(|id| id.as_str() == "i004" && !is_well);
        assert_eq!(end, Phase::Succeeded { at: Revision(2) }, "{:?}", story.plan());
        assert_eq!((story.of_image("v2"), story.made), (3, if is_well { 6 } else { 7 }));
    }
}

/// The old one is ill, the new one serves and is not wanted any more: it serves until there is another.
#[test]
fn what_is_taken_back_ends_though_the_old_one_of_a_pair_is_ill() {
    let mut chance = seeded(53);
    let mut story = Story::of(2).settles();
    story.provider[0].2 = Health::Unhealthy;
    (0..3).for_each(|_| story.pass(9, &mut chance));
    // The old one stays until the new one has been well for long enough.
    let mut patient = spec("v2", Allocation::Size(2));
    patient.updating.gate = HealthGate::Count(9);
    story.commit(patient);
    let serves = |member: &Member| member.incoming_occupied().is_some_and(Occupied::is_ready);
    (0..20).for_each(|_| story.pass(9, &mut chance));
    assert!(story.group().roster.values().any(serves), "{:?}", story.group());
    story.commit(spec("v1", Allocation::Size(2)));
    let end = story.ends(|id| id.as_str() == "i001");
    assert_eq!(end, Phase::RolledBack { at: Revision(1) }, "{:?}", story.plan());
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 0));
}

/// The instance that was made last.
fn newest(story: &Story) -> InstanceId {
    story.provider.last().expect("there is one").0.clone()
}

impl Story {
    /// So many seconds pass, in which only these are ill.
    fn lasts(&mut self, seconds: u32, ill: &[&InstanceId]) {
        let mut chance = seeded(47);
        for _ in 0..seconds {
            for (id, _, health) in &mut self.provider {
                *health = if ill.contains(&&*id) { Health::Unhealthy } else { Health::Healthy };
            }
            self.pass(9, &mut chance);
        }
    }
}

/// Ten members, whose canary has just begun to bake for a minute.
fn with_canary(max_failures: u32) -> Story {
    let canary = Some(Canary { count: 1, bake: Millis::seconds(60), manual: false });
    let updating = Updating { canary, max_failures: Some(max_failures), ..Updating::default() };
    let mut story = Story::new(updated("v1", 10, updating)).settles();
    story.commit(updated("v2", 10, updating));
    story.lasts(10, &[]);
    assert_eq!(story.group().phase, Phase::Baking { to: Revision(2) });
    story
}

#[test]
fn one_that_follows_a_failed_canary_bakes_as_long() {
    let mut story = with_canary(500);
    story.lasts(35, &[]);
    let first = newest(&story);
    story.lasts(45, &[&first]);
    assert_eq!((story.group().phase, story.of_image("v2")), (Phase::Baking { to: Revision(2) }, 2));
    story.lasts(30, &[&first]);
    assert!(story.group().rollout.promoted);
}

#[test]
fn canaries_that_are_promoted_in_spite_of_a_failure_are_followed_by_the_others() {
    let mut story = with_canary(100);
    let canary = newest(&story);
    story.lasts(5, &[&canary]);
    assert_eq!(story.group().rollout.cause, Some(Cause::Failures(1)));
    assert_eq!(story.steers(Steer::Promote), Answer::Done);
    story.lasts(60, &[]);
    assert_eq!(story.group().phase, Phase::Succeeded { at: Revision(2) }, "{:?}", story.plan());
}

#[test]
fn each_new_member_is_watched_for_its_own_time() {
    for (ill_after, fails) in [(0, true), (30, false)] {
        let gate = HealthGate::Duration(Millis::seconds(5));
        let updating = Updating { gate, monitor: Millis::seconds(20), ..Updating::default() };
        let mut story = Story::new(updated("v1", 20, updating)).settles();
        story.commit(updated("v2", 20, updating));
        story.lasts(3, &[]);
        let first = newest(&story);
        story.lasts(ill_after, &[]);
        story.lasts(5, &[&first]);
        let expected =
            if fails { Phase::Paused { to: Revision(2) } } else { Phase::Running { to: Revision(2) } };
        assert_eq!(story.group().phase, expected, "ill after {ill_after} s");
    }
}

#[test]
fn a_canary_that_was_restarted_has_not_failed_and_is_watched_again() {
    let mut story = with_canary(100);
    let canary = newest(&story);
    let instance = story.group().roster.with_id(&canary).next().expect("it is a member").clone();
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([Fact::Restarted { instance }])));
    story.lasts(5, &[&canary]);
    story.lasts(5, &[]);
    assert_eq!(story.group().phase, Phase::Baking { to: Revision(2) });
    story.lasts(5, &[&canary]);
    assert_eq!(story.group().rollout.cause, Some(Cause::Failures(1)));
}
