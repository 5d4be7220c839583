//! A new member counts only with positive evidence.

use super::*;

const PERIOD: Millis = Millis::seconds(30);

fn baking() -> Updating {
    Updating { canary: Some(Canary { count: 1, bake: PERIOD, manual: false }), ..Updating::default() }
}

fn monitored() -> Updating {
    Updating { monitor: PERIOD, ..Updating::default() }
}

/// Three members, the first of which has been replaced.
fn with_one_new_member(updating: Updating) -> Story {
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    story.steps(2);
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 1));
    story
}

#[test]
fn a_healthy_answer_without_a_later_listing_destroys_nothing() {
    let mut story = Story::of(3).settles().wants("v2", Allocation::Size(3));
    story.step();
    let sample = HealthSample::after(None, Health::Healthy, String::new(), story.now);
    story.observed.health.insert(instance_ref("i004"), sample);
    let plan = story.plan();
    assert!(plan.ready.is_empty() && plan.actions.is_empty(), "{plan:?}");
    story.look();
    assert_eq!(story.told(), ["destroy i001: rolling_update"]);
}

#[test]
fn a_new_member_that_disappears_while_it_is_observed_pauses_the_rollout() {
    for updating in [baking(), monitored()] {
        let mut story = with_one_new_member(updating);
        story.provider.retain(|(id, ..)| id.as_str() != "i004");
        story.steps(20);
        let group = story.group();
        assert!(matches!(group.phase, Phase::Paused { .. }), "{updating:?}: {:?}", group.phase);
        assert!(group.rollout.cause.as_ref().is_some_and(Cause::is_failure));
        assert_eq!(group.running(), 3, "the slot is healed");
    }
}

#[test]
fn an_observation_period_does_not_end_while_health_is_unknown() {
    for updating in [baking(), monitored()] {
        let mut story = with_one_new_member(updating);
        story.steps(2);
        let set_health = |story: &mut Story, health| {
            story.provider.iter_mut().filter(|it| it.0.as_str() == "i004").for_each(|it| it.2 = health);
        };
        set_health(&mut story, Health::Unknown);
        story.steps(90);
        assert!(!story.group().phase.is_over() && !story.group().rollout.promoted, "{updating:?}");
        set_health(&mut story, Health::Healthy);
        story.steps(45);
        story.is_as_declared();
    }
}

#[test]
fn a_template_that_never_had_a_member_does_not_become_stable() {
    let mut story = Story::of(2).settles();
    let stable = story.group().rollout.stable_template;
    story.resize(0);
    let story = story.settles().wants("v2", Allocation::Size(0)).settles();
    assert_eq!(story.group().rollout.stable_template, stable);
}

#[test]
fn no_member_is_replaced_while_the_health_of_a_monitored_one_is_unknown() {
    let mut story = with_one_new_member(monitored());
    story.provider.iter_mut().filter(|it| it.0.as_str() == "i004").for_each(|it| it.2 = Health::Unknown);
    story.steps(20);
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 1));
}

/// The previous leader may have known that the member no longer answers.
#[test]
fn a_new_leader_checks_observed_and_abandoned_members_before_it_relies_on_them() {
    for (latest, unavailable, next) in [("v2", 1, "i002"), ("v3", 1, "i004"), ("v3", 2, "i004")] {
        let updating =
            Updating { max_surge: members(0), max_unavailable: members(unavailable), ..monitored() };
        let mut story = with_one_new_member(updating);
        story.look();
        // The new member becomes ready, and the leader fails before it begins the next replacement.
        let report = Report { claims: Vec::new(), ..story.report() };
        story.apply(Change::Report(report));
        story.commit(updated(latest, 3, updating));
        story.look();
        story.observed.health.clear();
        story.observed.unchecked = story.group().abandoned_members().cloned().collect();
        let plan = story.plan();
        assert_eq!(story.told(), [""; 0], "{latest}");
        assert!(plan.ask.iter().any(|(_, it)| it.id.as_str() == "i004"), "{plan:?}");
        story.look();
        assert_eq!(story.told(), [format!("destroy {next}: rolling_update")]);
    }
}

/// A restart has no trial, so only the count of its canaries limits it.
#[test]
fn a_new_leader_adds_no_canary_to_a_restart_while_it_checks_the_first() {
    let updating =
        Updating { canary: Some(Canary { count: 1, bake: PERIOD, manual: true }), ..Updating::default() };
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.steers(Steer::Restart);
    story.steps(6);
    assert_eq!(story.made, 4);
    story.observed.health.clear();
    story.observed.unchecked = story.group().abandoned_members().cloned().collect();
    assert_eq!(story.told(), [""; 0]);
}
