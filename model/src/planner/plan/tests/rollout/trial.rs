//! The stable template serves healing and scaling until the target is proven, and returning to it is a rollback.

use super::*;
use crate::group::report::Finding;

fn manual_canary() -> Updating {
    Updating { canary: Some(Canary { count: 1, bake: Millis(0), manual: true }), ..Updating::default() }
}

fn with_a_canary() -> Story {
    let mut story = Story::new(updated("v1", 4, manual_canary())).settles();
    story.commit(updated("v2", 4, manual_canary()));
    story.steps(6);
    assert!(matches!(story.group().phase, Phase::Baking { .. }), "{:?}", story.group().phase);
    story
}

#[test]
fn healing_and_scaling_leave_one_canary() {
    let mut story = with_a_canary();
    story.provider.retain(|(id, ..)| id.as_str() != "i003");
    story.resize(7);
    story.steps(20);
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (6, 1));
    story.resize(3);
    story.steps(20);
    assert!(story.of_image("v2") <= 1 && story.provider.len() == 3, "{:?}", story.provider);
    story.steers(Steer::Promote);
    story.settles().is_as_declared();
}

#[test]
fn a_group_heals_and_scales_from_the_stable_template_until_its_plugins_accept_the_target() {
    let mut story = Story::of(3).settles();
    let item = Declaration { unvalidated: true, ..Declaration::of(spec("v2", Allocation::Size(3))) };
    story.apply(Change::Declare { items: vec![item] });
    story.provider.retain(|(id, ..)| id.as_str() != "i003");
    story.resize(5);
    story.steps(20);
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (5, 0));
    assert_eq!(story.plan().waits[0].reason(), "PluginsHaveNotAccepted");
    let claim = Claim::Replace { slot: Slot::Ordinal(0), creation: Default::default() };
    let answer = story.apply(Change::Report(story.report().with_claims([claim])));
    assert_eq!(answer, Answer::Admitted(vec![Admission::Denied(Denial::GroupNotManaged)]));
    story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Accept(story.group().revision) });
    story.settles().is_as_declared();
}

#[test]
fn a_group_that_grows_from_zero_tries_one_member_of_an_unproven_template() {
    let mut story = Story::of(2)
        .settles()
        .wants("v1", Allocation::Size(0))
        .settles()
        .wants("v2", Allocation::Size(0))
        .settles();
    story.resize(5);
    let mut chance = seeded(1);
    (0..6).for_each(|_| story.turn("v2", Health::Unhealthy, 9, &mut chance));
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (4, 1));
}

#[test]
fn no_replacement_is_announced_for_a_failed_member_that_a_paused_rollout_keeps() {
    let (mut story, mut chance) = (Story::of(3).settles().wants("v2", Allocation::Size(3)), seeded(3));
    for _ in 0..=story.group().spec.healing.boots_within().max(HEALTHY_WITHIN).0 / 1000 + 10 {
        story.turn("v2", Health::Unhealthy, 9, &mut chance);
    }
    let waits = story.plan().waits;
    assert!(waits.iter().any(|it| matches!(it, Wait::Overdue { replaced: false, .. })), "{waits:?}");
}

#[test]
fn scale_in_takes_the_member_that_its_load_balancer_does_not_serve() {
    let mut story = Story::of(3).settles();
    let unserved = story.held_by(&Slot::Ordinal(0)).expect("a member").instance.clone();
    story.observed.unserved.insert(unserved);
    story.resize(2);
    story.look();
    assert_eq!(
        Vec::from_iter(story.plan().actions.iter().filter_map(Action::destroys_in)),
        [Slot::Ordinal(0)]
    );
}

/// The drain or the destroy may be refused, and the group would then have both canaries.
#[test]
fn a_canary_that_scale_in_destroys_keeps_its_place_until_it_is_gone() {
    let updating = Updating { max_surge: members(0), max_unavailable: members(1), ..manual_canary() };
    let mut story = Story::new(updated("v1", 4, updating)).settles();
    story.commit(updated("v2", 4, updating));
    story.steps(6);
    story.resize(3);
    let mut chance = seeded(1);
    (0..5).for_each(|_| story.pass(0, &mut chance));
    let open: Vec<&Task> = story.group().intents.values().map(|it| &it.task).collect();
    assert!(matches!(open[..], [Task::Destroy { reason: Reason::Terminate, .. }]), "{open:?}");
    (0..9).for_each(|_| story.pass(9, &mut chance));
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (2, 1));
}

#[test]
fn every_way_back_to_the_stable_template_is_a_rollback_without_a_promotion() {
    let ways: [fn(&mut Story); 2] =
        [|story| story.commit(updated("v1", 4, manual_canary())), |story| drop(story.steers(Steer::Abort))];
    for go_back in ways {
        let mut story = with_a_canary();
        go_back(&mut story);
        let story = story.settles();
        assert!(matches!(story.group().phase, Phase::RolledBack { .. }), "{:?}", story.group().phase);
        assert_eq!((story.of_image("v1"), story.of_image("v2"), story.made), (4, 0, 6));
    }
}

/// Slot 0 has been refused for lack of capacity, and may be tried again.
fn refused_by_quota(updating: Updating) -> Story {
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    let (since, template) = (story.now, story.group().target);
    let message = "quota exceeded".to_owned();
    let backoff = Backoff { since, failures: 2, capacity_refusals: 2, template, until: since, message };
    story.observed.backoff.insert(Slot::Ordinal(0), backoff);
    story.look();
    story
}

#[test]
fn without_room_to_surge_a_rollout_uses_max_unavailable() {
    let updating = Updating { max_surge: members(1), max_unavailable: members(1), ..Updating::default() };
    assert_eq!(refused_by_quota(updating).told(), ["destroy i001: rolling_update"]);
    assert_eq!(refused_by_quota(Updating::default()).told(), ["replace slot 0"]);
}

#[test]
fn a_rollout_that_pauses_without_progress_names_the_refusal() {
    let mut story = refused_by_quota(Updating::default());
    story.now = story.now + PROGRESS_WITHIN;
    story.step();
    let rollout = &story.group().rollout;
    assert_eq!((&rollout.cause, rollout.detail.as_str()), (&Some(Cause::NoProgress), "quota exceeded"));
}

#[test]
fn a_successor_that_a_restored_cluster_does_not_know_is_adopted() {
    let mut story = Story::of(2).settles().wants("v2", Allocation::Size(2));
    let mut tags = tags_of(&story.group().template().hash, Some(&Slot::Ordinal(0)), None);
    tags.insert(tags::INTENT.into(), LOST.into());
    story.provider.push(("successor".into(), tags, Health::Healthy));
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.held_by(&Slot::Ordinal(0)).expect("it is held").instance.id.as_str(), "successor");
    assert_eq!((story.provider.len(), story.made), (2, 3));
}

#[test]
fn a_slot_that_waits_for_a_listing_keeps_its_place_in_the_trial() {
    let updating = Updating { max_surge: members(0), max_unavailable: members(2), ..manual_canary() };
    let mut story = Story::new(updated("v1", 4, updating)).settles();
    story.commit(updated("v2", 4, updating));
    assert_eq!(story.told(), ["destroy i001: rolling_update"]);
    story.apply(Change::Report(story.report()));
    story.perform(*story.group().intents.keys().next().expect("it was granted"));
    assert!(story.told().is_empty(), "{:?}", story.told());
}

#[test]
fn a_canary_does_not_replace_the_last_stable_member_after_a_scale_in() {
    let mut story = with_a_canary();
    story.resize(1);
    story.steps(20);
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (1, 0));
    story.steers(Steer::Promote);
    story.settles().is_as_declared();
}

#[test]
fn a_new_member_whose_logical_id_is_removed_does_not_block_the_trial() {
    let mut story = Story::new(spec("v1", ids(&["a"]))).settles().wants("v2", ids(&["a", "b", "c", "d"]));
    story.step();
    story.provider.retain(|(id, ..)| id.as_str() != "i001");
    story.wants("v2", ids(&["x", "y", "z"])).settles().is_as_declared();
}

fn stop_first(unavailable: u32, updating: Updating) -> Updating {
    Updating { max_surge: members(0), max_unavailable: members(unavailable), ..updating }
}

fn refuse(story: &mut Story, slot: u32) {
    let (since, template) = (story.now, story.group().target);
    let (until, message) = (since + Millis::seconds(60), "no".to_owned());
    let backoff = Backoff { since, failures: 1, capacity_refusals: 0, template, until, message };
    story.observed.backoff.insert(Slot::Ordinal(slot), backoff);
    story.look();
}

#[test]
fn no_further_slot_is_emptied_while_a_step_of_the_trial_is_backing_off() {
    let updating = stop_first(2, Updating::default());
    for is_emptied in [false, true] {
        let mut story = Story::new(updated("v1", 4, updating)).settles();
        story.commit(updated("v2", 4, updating));
        if is_emptied {
            story.step();
            assert_eq!(story.provider.len(), 3);
        }
        refuse(&mut story, 0);
        assert!(story.told().is_empty(), "{is_emptied}: {:?}", story.told());
    }
}

#[test]
fn a_rollout_does_not_rely_on_old_members_of_unknown_health() {
    let updating = Updating { max_surge: members(1), max_unavailable: members(1), ..Updating::default() };
    let mut story = Story::new(updated("v1", 4, updating)).settles();
    story.commit(updated("v2", 4, updating));
    let proven = Fact::Rollout { to: story.group().target, finding: Finding::TemplateProven };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([proven])));
    story.look();
    assert_eq!(story.told(), ["replace slot 0", "destroy i002: rolling_update"]);
    story.provider[3].2 = Health::Unknown;
    story.look();
    assert_eq!(story.told(), ["replace slot 3"]);
}

#[test]
fn a_failed_successor_that_does_not_run_is_destroyed_whatever_its_flavor_answers() {
    let mut story = Story::of(2).settles().wants("v2", Allocation::Size(2));
    let (status, message) = (crate::RunStatus::Failed, String::new());
    story.states.insert(
        "i003".into(),
        InstanceState { status, ended: true, exit_code: Some(1), since: None, message },
    );
    story.steps(HEALTHY_WITHIN.0 as usize / 1000 + 5);
    assert!(matches!(story.group().phase, Phase::Paused { .. }), "{:?}", story.group().phase);
    story.steers(Steer::Resume);
    story.look();
    assert_eq!(story.told(), ["destroy i003: rolling_update"]);
}

#[test]
fn a_logical_id_is_not_removed_in_reliance_on_old_members_of_unknown_health() {
    let mut story = Story::new(spec("v1", ids(&["a", "b", "c"]))).settles().wants("v2", ids(&["a", "b"]));
    story.look();
    let removes = |story: &Story| story.told().contains(&"destroy i003: terminate".to_owned());
    assert!(removes(&story));
    story.provider[..2].iter_mut().for_each(|it| it.2 = Health::Unknown);
    story.look();
    assert!(!removes(&story));
}

#[test]
fn resume_replaces_a_failed_member_that_holds_its_slot_although_the_breaker_is_open() {
    let updating = Updating { monitor: Millis::seconds(30), ..stop_first(1, Updating::default()) };
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    story.steps(2);
    let (slot, mut chance) = (Slot::Ordinal(0), seeded(1));
    story.provider[..2].iter_mut().for_each(|it| it.2 = Health::Unhealthy);
    story.steers(Steer::Pause);
    (0..3).for_each(|_| story.pass(9, &mut chance));
    story.steers(Steer::Resume);
    story.provider.iter_mut().for_each(|it| it.2 = Health::Unhealthy);
    story.pass(0, &mut chance);
    story.pass(0, &mut chance);
    assert_eq!(story.group().rollout.cause, Some(Cause::Failures(1)));
    assert!(story.group().breaker(&story.observed.bounds).is_some());
    let failed = story.held_by(&slot).expect("it is held").instance.id.clone();
    story.steers(Steer::Resume);
    (0..3).for_each(|_| story.pass(9, &mut chance));
    assert!(story.provider.iter().all(|(id, ..)| *id != failed), "{:?}", story.plan());
}

#[test]
fn of_the_renamed_members_one_of_unknown_health_goes_first() {
    let mut story = Story::new(spec("v1", ids(&["a", "b"]))).settles().wants("v1", ids(&["x", "y"]));
    story.provider[1].2 = Health::Unknown;
    story.look();
    assert_eq!(story.told()[0], "destroy i002: terminate");
}

#[test]
fn a_canary_whose_destruction_a_listing_confirms_leaves_its_place_to_the_next() {
    let updating = Updating { max_surge: members(0), max_unavailable: members(1), ..manual_canary() };
    let mut story = Story::new(updated("v1", 4, updating)).settles();
    story.commit(updated("v2", 4, updating));
    story.steps(6);
    let (slot, template) = (Some(Slot::Ordinal(0)), story.group().target);
    let destroy = Claim::Destroy { instance: "i005".into(), slot, template, reason: Reason::RollingUpdate };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_claims([destroy]);
    story.apply(Change::Report(report));
    story.provider.retain(|(id, ..)| id.as_str() != "i005");
    let mut chance = seeded(1);
    (0..600).for_each(|_| story.pass(0, &mut chance));
    assert_eq!(story.group().pending_of_target(), 1, "{:?}", story.group().intents);
    story.steps(6);
    assert_eq!((story.of_image("v2"), story.made), (1, 6));
}
