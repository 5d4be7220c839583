//! Groups that are paused, and members that fall ill.

use super::*;

#[test]
fn a_paused_group_is_left_alone_and_goes_on_when_it_is_resumed() {
    let mut story = Story::of(3).settles().wants("v2", Allocation::Size(4));
    let key = ObjectKey::group(&web());
    assert_eq!(story.apply(Change::Object { key: key.clone(), verb: Verb::Pause }), Answer::Done);
    story.provider.remove(1);
    for _ in 0..5 {
        story.step();
        let plan = story.plan();
        assert!(plan.actions.is_empty() && plan.adopt.is_empty(), "{plan:?}");
        assert!(matches!(plan.waits[0], Wait::Paused { .. }));
    }
    let claims = [Claim::provision(Slot::Ordinal(3))];
    let report = Report::new(key.clone(), story.group().revision, TERM).with_claims(claims);
    let answer = story.apply(Change::Report(report));
    assert_eq!(answer, Answer::Admitted(vec![Admission::Denied(Denial::Paused)]), "no leader gets past it");
    assert_eq!((story.provider.len(), story.made), (2, 3));
    story.apply(Change::Object { key, verb: Verb::Resume });
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.provider.len(), 4);
}

#[test]
fn a_member_that_falls_ill_is_not_called_ready_and_why_it_stays_is_said() {
    let mut story = Story::of(2).settles();
    let instance = story.held_by(&Slot::Ordinal(1)).expect("it is held").instance.clone();
    let since = story.now;
    let answer = |story: &mut Story, health, streak| {
        let sample = HealthSample { streak, ..HealthSample::after(None, health, "503".into(), since) };
        story.observed.health.insert(instance.clone(), sample);
        let report = story.report();
        story.apply(Change::Report(report));
        (story.held_by(&Slot::Ordinal(1)).expect("it is held").health, story.plan())
    };
    let (health, plan) = answer(&mut story, Health::Unhealthy, 1);
    assert_eq!(health, Verdict::Ready, "one answer is no verdict");
    assert_eq!(plan.ask.len(), 1, "it is asked again");
    let (health, plan) = answer(&mut story, Health::Unhealthy, 2);
    assert_eq!(health, Verdict::Unhealthy { since });
    assert!(plan.actions.is_empty() && matches!(plan.waits[0], Wait::Unhealthy { .. }), "{plan:?}");
    assert!(plan.waits[0].to_string().contains("It will be restarted or replaced at "));
    assert_eq!(plan.waits[0].until(), Some(since + crate::limits::UNHEALTHY_FOR));
    assert!(plan.is_at_rest(), "nothing is in motion because of it");
    let (health, _) = answer(&mut story, Health::Unknown, 3);
    assert_eq!(health, Verdict::Unhealthy { since }, "not to know is not to be well");
    let views = std::mem::take(&mut story.observed.views);
    let (health, _) = answer(&mut story, Health::Healthy, 2);
    assert_eq!(health, Verdict::Unhealthy { since }, "a new leader does not know yet whether it runs");
    story.observed.views = views;
    let (health, _) = answer(&mut story, Health::Healthy, 2);
    assert_eq!(health, Verdict::Ready);
}

#[test]
fn everybody_at_rest_is_asked_in_turn() {
    let mut story = Story::of(200).settles();
    story.observed.health.clear();
    let mut asked = std::collections::BTreeSet::new();
    for _ in 0..10 {
        let plan = story.plan();
        assert!(plan.patrol.len() <= crate::limits::LARGEST_ROUND);
        if let Some((slot, _)) = plan.patrol.last() {
            story.observed.patrolled = Some(slot.clone());
            story.observed.patrolled_at = story.now;
        }
        asked.extend(plan.patrol.into_iter().map(|(slot, _)| slot));
        story.now = plan.wake_at.expect("the next turn comes");
    }
    assert_eq!(asked.len(), 200);
    assert!(story.now.since(story.observed.patrolled_at) < Millis::seconds(10));
}

#[test]
fn thousands_of_groups_are_asked_in_turn_unless_they_say_how_often() {
    for (groups, said, seconds) in [(1, None, 10), (1000, None, 10), (5000, None, 50), (5000, Some(10), 10)] {
        let mut spec = spec("v1", Allocation::Size(1));
        spec.healing.check_every = said.map(Millis::seconds);
        let mut story = Story::new(spec).settles();
        (story.observed.bounds.groups, story.observed.patrolled_at) = (groups, story.now);
        assert_eq!(story.plan().wake_at, Some(story.now + Millis::seconds(seconds)), "{groups}");
    }
}

#[test]
fn a_member_that_flapped_is_ready_again_when_it_has_stayed_healthy() {
    let mut story = Story::of(2).settles();
    let (slot, since) = (Slot::Ordinal(1), story.now);
    let instance = story.held_by(&slot).expect("it is held").instance.clone();
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([Fact::Unhealthy {
        slot,
        instance: instance.clone(),
        since,
    }])));
    let flaps = crate::planner::observed::Flaps { unhealthy_time: Millis::seconds(3600), episodes: 2 };
    let sample =
        HealthSample { streak: 9, flaps, ..HealthSample::after(None, Health::Healthy, String::new(), since) };
    story.observed.health.insert(instance, sample);
    assert_eq!(story.plan().ready.len(), 0);
    story.now = since + story.group().spec.healing.flap_memory();
    assert_eq!(story.plan().ready.len(), 1);
}

#[test]
fn a_recovering_member_is_replaced_only_when_the_group_can_spare_it() {
    let mut story = Story::new(spec("v1", ids(&["a", "b"]))).settles();
    let held = |story: &Story, name: &str| {
        let slot = Slot::Logical(name.into());
        (story.held_by(&slot).expect("it is held").instance.clone(), slot)
    };
    let (a, since) = (held(&story, "a").0, story.now);
    let unhealthy = ["a", "b"].map(|it| held(&story, it)).map(|(instance, slot)| Fact::Unhealthy {
        slot,
        instance,
        since,
    });
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts(unhealthy)));
    let group = story.state.groups.get_mut(&web()).expect("the group exists");
    Arc::make_mut(group).care.update(&a, |it| it.asked = Some(crate::group::remediation::Asked::Replace));
    story.look();
    assert!(story.told().is_empty(), "{:?}", story.told());
    story.provider[0].2 = Health::Unhealthy;
    story.look();
    assert_eq!(story.told().len(), 1);
}

/// Records that the member of a slot has been unhealthy for long enough to be replaced.
fn make_due(story: &mut Story, number: u32) {
    let (slot, since) = (Slot::Ordinal(number), story.now);
    let instance = story.held_by(&slot).expect("it is held").instance.clone();
    story.provider[number as usize].2 = Health::Unhealthy;
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([Fact::Unhealthy { slot, instance, since }])));
    story.look();
    story.now = since + crate::limits::UNHEALTHY_FOR;
    story.observed.asked_all_since = story.now;
}

#[test]
fn a_remedy_is_announced_only_if_it_is_carried_out() {
    type Obstacle = fn(&mut Story);
    let obstacles: [(&str, Obstacle); 4] = [
        ("none", |_| {}),
        ("a rejected spec", |it| it.observed.unaccepted = "rejects".into()),
        ("a pause", |it| drop(it.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Pause }))),
        ("empty slots", |it| drop(it.apply(Change::Resize { group: web(), size: 9, if_revision: None }))),
    ];
    for (name, obstacle) in obstacles {
        let mut story = Story::of(5).settles();
        make_due(&mut story, 0);
        obstacle(&mut story);
        let plan = story.plan();
        let is_announced = plan.waits.iter().any(|it| matches!(it, Wait::Unhealthy { until: Some(_), .. }));
        let is_replaced = plan.actions.iter().any(|it| it.slot() == Some(&Slot::Ordinal(0)));
        assert_eq!([is_announced, is_replaced], [name == "none"; 2], "{name}: {plan:?}");
    }
}

#[test]
fn the_status_of_many_stopped_members_has_the_breaker_and_announces_no_replacement() {
    let mut story = Story::of(20).settles();
    let stopped = InstanceState {
        status: crate::RunStatus::Stopped,
        ended: true,
        exit_code: None,
        since: None,
        message: String::new(),
    };
    story.states.extend(story.provider.iter().map(|it| (it.0.clone(), stopped.clone())));
    (0..3).for_each(|_| _ = story.step());
    let status = crate::planner::status::status(
        &web(),
        story.group(),
        Some((&story.observed, &story.plan())),
        story.now,
    );
    assert!(status.waits.iter().any(|it| matches!(it, Wait::Breaker { .. })), "{:?}", status.waits);
    assert!(status.waits.iter().all(|it| it.until().is_none()), "{:?}", status.waits);
}

#[test]
fn healing_waits_while_single_failed_checks_could_open_the_breaker() {
    for (failing, replaced) in [(1, 1), (2, 0)] {
        let mut story = Story::of(5).settles();
        story.provider[1..=failing].iter_mut().for_each(|it| it.2 = Health::Unhealthy);
        make_due(&mut story, 0);
        assert_eq!(story.plan().actions.len(), replaced, "{failing} others have failed once");
    }
}

#[test]
fn a_refused_successor_does_not_use_up_the_replacements_of_its_slot() {
    let mut story = Story::of(2).settles();
    make_due(&mut story, 0);
    for attempt in 0..2 * crate::limits::MOST_REMEDIES {
        story.apply(Change::Report(story.report()));
        let intent = *story.group().intents.keys().next().unwrap_or_else(|| panic!("attempt {attempt}"));
        let refused = Outcome::Refused { message: "no capacity".into(), retryable: true };
        let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
        story.apply(Change::Report(report.with_facts([Fact::Outcome(intent, refused)])));
        let health = story.observed.health.clone();
        story.look();
        story.observed.health = health;
    }
}

#[test]
fn a_member_misses_its_boot_deadline_only_by_evidence_from_after_it() {
    let mut story = Story::of(1);
    story.step();
    let starting = InstanceState {
        status: crate::RunStatus::Starting,
        ended: false,
        exit_code: None,
        since: None,
        message: String::new(),
    };
    story.states.insert(story.provider[0].0.clone(), starting);
    story.look();
    story.now = story.now + crate::limits::BOOTS_WITHIN;
    let is_given_up = |plan: &Plan| !plan.overdue.is_empty() || !plan.actions.is_empty();
    let plan = story.plan();
    assert!(!is_given_up(&plan) && !plan.needs_listing.is_empty(), "the listing is old: {plan:?}");
    let mut booted = story.clone();
    booted.states.clear();
    booted.look();
    booted.observed.health.clear();
    assert!(!is_given_up(&booted.plan()), "it has not been checked yet");
    story.look();
    assert!(is_given_up(&story.plan()));
    story.observed.founding_at = story.now;
    assert!(!is_given_up(&story.plan()), "it could not join before the first machine had booted");
}

#[test]
fn a_scarce_member_is_not_destroyed_while_the_provider_has_no_successor() {
    for is_scarce in [false, true] {
        let mut story = Story::of(2).settles();
        story.provider[0].1.insert(tags::SCARCE.into(), is_scarce.to_string());
        make_due(&mut story, 0);
        let refused = crate::planner::observed::Backoff {
            since: story.now,
            failures: 9,
            capacity_refusals: 9,
            template: story.group().target,
            until: story.now,
            message: "no capacity".into(),
        };
        story.observed.backoff.insert(Slot::Ordinal(0), refused);
        let actions = story.plan().actions;
        assert_eq!(matches!(actions[..], [Action::Replace { .. }]), is_scarce, "{actions:?}");
        assert_eq!(matches!(actions[..], [Action::Destroy { .. }]), !is_scarce, "{actions:?}");
    }
}

#[test]
fn a_blocked_machine_keeps_its_address_until_a_successor_serves() {
    let mut story = Story::of(1);
    let slot = Slot::Ordinal(0);
    let block_newest = |story: &mut Story| {
        let newest =
            story.group().roster.get(&slot).expect("it is held").instances().last().expect("a member");
        story.observed.blocked.insert(newest.instance.clone(), (slot.clone(), story.now));
    };
    // Without health checks, no member becomes ready.
    let advance = |story: &mut Story| {
        for _ in 0..3 {
            story.look();
            story.observed.health.clear();
            story.act();
        }
        (story.made, story.provider.len())
    };
    assert_eq!(advance(&mut story), (1, 1));
    block_newest(&mut story);
    assert_eq!(advance(&mut story), (2, 2));
    block_newest(&mut story);
    assert_eq!(advance(&mut story), (3, 2));
    let story = story.settles();
    assert_eq!((story.made, story.provider.len()), (3, 1));
}
