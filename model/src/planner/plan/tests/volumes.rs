//! Members with volumes: what keeps them, what consent covers, and how they are healed.

use super::*;
use crate::answer::Refusal;
use crate::command::{MemberOrder, Order};
use crate::group::intent::Reason;
use crate::group::volumes::{GroupVolumes, Holding, SINCE_BACKUP, UNREPORTED, VolumeRef, VolumeReport};
use crate::limits::{MAX_MAINTENANCE, UNHEALTHY_FOR};
use crate::state::Rebuild;

const VOLUME: &str = "volume db";

fn member(story: &Story, number: u32) -> InstanceRef {
    story.held_by(&Slot::Ordinal(number)).expect("the slot is occupied").instance.clone()
}

fn report_of(instance: &InstanceRef, names: &[&str]) -> VolumeReport {
    let volumes = names.iter().map(|it| ((*it).to_owned(), vec!["service db".to_owned()])).collect();
    VolumeReport {
        instance: instance.clone(),
        holding: Holding { volumes, survives_destroy: false },
        released: [UNREPORTED.to_owned()].into(),
        in_maintenance: false,
    }
}

fn record(story: &mut Story, reports: Vec<VolumeReport>) {
    let reporting = vec![story.group().target];
    story.apply(Change::ReportVolumes(GroupVolumes { group: web(), reporting, reports }));
}

/// A settled group in which only the last member holds a volume. Scale-in would otherwise remove that member first.
fn with_holder(spec: GroupSpec) -> (Story, InstanceRef) {
    let mut story = Story::new(spec).settles();
    let holder = member(&story, story.group().desired() as u32 - 1);
    let report = |it: &InstanceRef| report_of(it, if *it == holder { &[VOLUME] } else { &[] });
    let reports = story.group().members().map(report).collect();
    record(&mut story, reports);
    (story, holder)
}

fn group_with_holder(size: u32) -> (Story, InstanceRef) {
    with_holder(spec("v1", Allocation::Size(size)))
}

fn losing(change: Change, instance: &InstanceRef, name: &str) -> Change {
    change.losing(vec![VolumeRef { instance: instance.clone(), name: name.to_owned() }])
}

fn order(instance: &InstanceRef, order: Order) -> Change {
    Change::Member(MemberOrder { group: web(), instance: instance.clone(), order })
}

fn update() -> Change {
    Change::Declare { items: vec![Declaration::of(spec("v2", Allocation::Size(2)))] }
}

fn exists(story: &Story, instance: &InstanceRef) -> bool {
    story.provider.iter().any(|it| it.0 == instance.id)
}

fn reasons(story: &Story) -> Vec<&'static str> {
    story.plan().waits.iter().map(Wait::reason).collect()
}

fn names_the_volume(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(it @ Refusal::Object { .. }) if it.to_string().contains(VOLUME))
}

/// Records that the member has been unhealthy for long enough to be healed.
fn fail(story: &mut Story, instance: &InstanceRef) {
    let slot = story.group().roster.slot_of(instance).expect("it is a member").clone();
    story.provider.iter_mut().filter(|it| it.0 == instance.id).for_each(|it| it.2 = Health::Unhealthy);
    let fact = Fact::Unhealthy { slot, instance: instance.clone(), since: story.now };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([fact])));
    story.now = story.now + UNHEALTHY_FOR;
}

/// Takes steps in which all members count as recently checked, and the unhealthy ones have never passed a check.
fn heal(story: &mut Story) {
    for _ in 0..20 {
        story.now = story.now + Millis(1000);
        story.look();
        story.observed.asked_all_since = story.now;
        let failing = story.observed.health.values_mut().filter(|it| it.health == Health::Unhealthy);
        failing.for_each(|it| it.since = Timestamp(0));
        story.act();
    }
}

fn recover(story: &mut Story) {
    story.provider.iter_mut().for_each(|it| it.2 = Health::Healthy);
    story.look();
    story.observed.health.values_mut().for_each(|it| it.streak = crate::limits::HEALTH_AGREES);
    story.apply(Change::Report(story.report()));
    heal(story);
}

#[test]
fn scale_in_removes_the_members_without_volumes_and_refuses_to_go_further() {
    let (mut story, holder) = group_with_holder(3);
    story.resize(1);
    let mut story = story.settles();
    assert!(exists(&story, &holder) && story.provider.len() == 1, "{:?}", story.provider);
    assert!(names_the_volume(&story.resize(0)));
    story.apply(losing(Change::Resize { group: web(), size: 0, if_revision: None }, &holder, VOLUME));
    let story = story.settles();
    assert!(story.provider.is_empty() && story.group().volumes.holders.is_empty());
}

#[test]
fn a_rollout_waits_for_a_member_with_volumes_until_its_loss_is_accepted() {
    let (mut story, holder) = group_with_holder(2);
    story.apply(update());
    let mut story = story.settles();
    assert!(exists(&story, &holder) && story.provider.len() == 2, "{:?}", story.provider);
    assert!(reasons(&story).contains(&"HoldsVolumes"), "{:?}", reasons(&story));
    story.apply(losing(update(), &holder, VOLUME));
    let story = story.settles();
    story.is_as_declared();
    assert!(!exists(&story, &holder));
}

#[test]
fn a_consent_does_not_cover_a_volume_that_appears_later() {
    let (mut story, holder) = group_with_holder(2);
    story.apply(losing(update(), &holder, VOLUME));
    record(&mut story, vec![report_of(&holder, &["volume new"])]);
    assert!(exists(&story.settles(), &holder));
}

#[test]
fn a_consent_ends_with_the_change_that_it_was_given_for() {
    let (mut story, holder) = group_with_holder(2);
    story.apply(losing(update(), &holder, VOLUME));
    story.commit(spec("v1", Allocation::Size(2)));
    story.apply(update());
    assert!(exists(&story.settles(), &holder));
}

#[test]
fn no_leader_gets_a_destroy_past_admission() {
    for reason in [Reason::Terminate, Reason::RollingUpdate, Reason::Remediation, Reason::SetAside] {
        let (mut story, holder) = group_with_holder(2);
        story.apply(update());
        let (slot, template) = (Some(Slot::Ordinal(1)), Revision(1));
        let claim = Claim::Destroy { instance: holder.id, slot, template, reason };
        let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_claims([claim]);
        let denied = Answer::Admitted(vec![Admission::Denied(Denial::Protected)]);
        assert_eq!(story.apply(Change::Report(report)), denied, "{reason:?}");
    }
}

#[test]
fn an_order_that_destroys_needs_consent() {
    for kind in [Order::Replace, Order::Destroy, Order::Shrink, Order::Interrupt] {
        let (mut story, holder) = group_with_holder(2);
        assert!(names_the_volume(&story.apply(order(&holder, kind))), "{kind:?}");
        story.apply(losing(order(&holder, kind), &holder, VOLUME));
        assert!(!exists(&story.settles(), &holder), "{kind:?}");
    }
}

#[test]
fn deletion_protection_overrides_a_consent() {
    let (mut story, holder) = group_with_holder(2);
    story.apply(Change::SetProtection { key: ObjectKey::group(&web()), protected: true });
    let answer = story.apply(losing(order(&holder, Order::Destroy), &holder, VOLUME));
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    assert!(exists(&story.settles(), &holder));
}

#[test]
fn a_group_that_discards_data_treats_members_with_volumes_like_any_other() {
    let discarding = |version| GroupSpec { discards_data: true, ..spec(version, Allocation::Size(2)) };
    let (mut story, holder) = with_holder(discarding("v1"));
    story.commit(discarding("v2"));
    assert!(!exists(&story.settles(), &holder));
}

#[test]
fn a_member_without_a_report_is_presumed_to_hold_data() {
    let mut story = Story::of(1).settles();
    let first = member(&story, 0);
    record(&mut story, Vec::new());
    assert!(matches!(story.resize(0), Answer::Refused(_)));
    record(&mut story, vec![report_of(&first, &[])]);
    story.resize(0);
    assert!(story.settles().provider.is_empty());
}

#[test]
fn a_failed_member_is_preserved_and_taken_back_when_it_recovers() {
    let (mut story, holder) = group_with_holder(3);
    fail(&mut story, &holder);
    heal(&mut story);
    let successor = member(&story, 2);
    assert!(successor != holder && exists(&story, &holder), "{:?}", story.plan());
    assert!(reasons(&story).contains(&"PreservedWithVolumes"), "{:?}", reasons(&story));
    assert!(names_the_volume(&story.apply(order(&holder, Order::Destroy))));
    record(&mut story, vec![report_of(&successor, &[])]);

    recover(&mut story);
    assert_eq!(member(&story, 2), holder);
    assert!(!exists(&story, &successor) && story.provider.len() == 3, "{:?}", story.provider);
}

#[test]
fn a_preserved_instance_is_destroyed_once_its_volumes_are_given_up() {
    let (mut story, holder) = group_with_holder(3);
    fail(&mut story, &holder);
    heal(&mut story);
    story.apply(Change::ForgetVolumes(vec![VolumeRef { instance: holder.clone(), name: VOLUME.into() }]));
    heal(&mut story);
    assert!(!exists(&story, &holder) && story.provider.len() == 3, "{:?}", story.provider);
}

#[test]
fn a_node_in_maintenance_is_not_healed_and_is_reported_after_a_day() {
    let (mut story, _) = group_with_holder(3);
    let node = member(&story, 0);
    record(&mut story, vec![VolumeReport { in_maintenance: true, ..report_of(&node, &[]) }]);
    fail(&mut story, &node);
    heal(&mut story);
    assert_eq!((member(&story, 0), story.made), (node.clone(), 3));
    assert!(reasons(&story).contains(&"InMaintenance"), "{:?}", reasons(&story));
    story.now = story.now + MAX_MAINTENANCE;
    heal(&mut story);
    assert!(reasons(&story).contains(&"MaintenanceOverdue"), "{:?}", reasons(&story));

    record(&mut story, vec![report_of(&node, &[])]);
    heal(&mut story);
    assert!(exists(&story, &node), "it gets the whole of `UnhealthyFor` to recover");
    story.now = story.now + UNHEALTHY_FOR;
    heal(&mut story);
    assert!(!exists(&story, &node), "{:?}", story.plan());
}

#[test]
fn a_consent_does_not_pass_to_another_change() {
    let resize = |size| Change::Resize { group: web(), size, if_revision: None };
    let newer = Change::Declare { items: vec![Declaration::of(spec("v3", Allocation::Size(2)))] };
    let protect = Change::SetProtection { key: ObjectKey::group(&web()), protected: true };
    for (consented, next) in [(resize(0), resize(2)), (update(), newer), (update(), protect)] {
        let (mut story, holder) = group_with_holder(2);
        story.apply(update());
        story.apply(losing(consented, &holder, VOLUME));
        story.apply(next.clone());
        assert!(exists(&story.settles(), &holder), "{next:?}");
    }
}

#[test]
fn a_member_that_returns_outranks_a_successor_with_volumes() {
    let (mut story, holder) = group_with_holder(1);
    fail(&mut story, &holder);
    heal(&mut story);
    let successor = member(&story, 0);
    record(&mut story, vec![report_of(&successor, &[VOLUME])]);
    recover(&mut story);
    assert_eq!([member(&story, 0), member(&story, 1)], [holder, successor.clone()]);
    assert_eq!(Vec::from_iter(story.group().endangered().into_keys()), [&successor]);
}

#[test]
fn a_preserved_instance_is_destroyed_with_its_group() {
    let (mut story, holder) = group_with_holder(3);
    fail(&mut story, &holder);
    heal(&mut story);
    assert!(story.group().care.preserved.contains_key(&holder));
    assert_eq!(
        story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Destroy }),
        Answer::Done
    );
    story.step();
    assert!(story.provider.is_empty(), "{:?}", story.provider);
}

#[test]
fn the_first_report_of_a_new_template_presumes_nothing_about_the_old_members() {
    let (mut story, _) = group_with_holder(2);
    story.apply(update());
    story.step();
    assert_eq!(story.group().roster.pairs(), 1);
    let old = member(&story, 0);
    record(&mut story, Vec::new());
    assert!(!story.group().volumes.exist_on(&old));
}

#[test]
fn a_short_gap_in_the_listings_does_not_lose_a_member_with_volumes() {
    let (mut story, holder) = group_with_holder(3);
    story.provider.retain(|it| it.0 != holder.id);
    story.steps(20);
    assert_eq!(member(&story, 2), holder);
    story.steps(20);
    assert_ne!(member(&story, 2), holder);
}

#[test]
fn the_consent_for_a_rollout_covers_a_member_that_was_surplus_when_it_was_given() {
    let (mut story, holder) = group_with_holder(2);
    let other = member(&story, 0);
    record(&mut story, vec![report_of(&other, &[VOLUME])]);
    let smaller = Change::Declare { items: vec![Declaration::of(spec("v2", Allocation::Size(1)))] };
    let consent = [&holder, &other].map(|it| VolumeRef { instance: it.clone(), name: VOLUME.into() });
    story.apply(smaller.losing(consent.into()));
    story.apply(Change::ForgetVolumes(vec![VolumeRef { instance: other, name: VOLUME.into() }]));
    record(&mut story, Vec::new());
    assert!(!story.group().keeps_volumes_on(&holder));
    story.settles().is_as_declared();
}

#[test]
fn a_machine_that_a_restore_has_retired_is_reported() {
    let (mut story, holder) = group_with_holder(1);
    let old_machines = &[(holder.clone(), Generation(1))];
    let resources = &crate::objects::key("resource/prod").unwrap();
    let rebuild = Rebuild { control_plane: &web(), old_machines, resources, is_gone: &|_| false };
    story.state.begin_rebuild(&rebuild, LogId::default());
    story.state.end_rebuild(&web(), &|_| true);
    story.commit(spec("v1", Allocation::Size(1)));
    heal(&mut story);
    assert!(reasons(&story).contains(&"PreservedWithVolumes"), "{:?}", story.plan());
    assert!(names_the_volume(&story.apply(order(&holder, Order::Destroy))));
}

#[test]
fn no_report_ends_the_presumption_of_volumes_that_are_newer_than_a_backup() {
    let (mut story, _) = group_with_holder(2);
    let worker = member(&story, 0);
    story.state.presume_newer_volumes(&web(), &worker);
    record(&mut story, vec![report_of(&worker, &[])]);
    assert!(matches!(story.apply(order(&worker, Order::Replace)), Answer::Refused(_)));
    story.apply(Change::ForgetVolumes(vec![VolumeRef {
        instance: worker.clone(),
        name: SINCE_BACKUP.into(),
    }]));
    story.apply(order(&worker, Order::Replace));
    assert!(!exists(&story.settles(), &worker));
}

#[test]
fn the_successor_of_a_member_stays_until_that_member_has_its_first_report() {
    let mut story = Story::of(2).settles();
    story.apply(update());
    story.step();
    let (old, made) = ([member(&story, 0), member(&story, 1)], story.made);
    let reporting = Vec::from_iter(story.group().templates.keys().copied());
    story.apply(Change::ReportVolumes(GroupVolumes { group: web(), reporting, reports: Vec::new() }));
    story.steps(5);
    assert_eq!((story.provider.len(), story.made), (3, made));
    assert!(reasons(&story).contains(&"VolumeReportAwaited"), "{:?}", reasons(&story));
    record(&mut story, old.iter().map(|it| report_of(it, &[])).collect());
    story.settles().is_as_declared();
}

#[test]
fn an_outdated_successor_with_volumes_takes_the_slot_from_an_empty_member() {
    for next in ["v1", "v3"] {
        let mut story = Story::of(1).settles();
        story.apply(Change::Declare { items: vec![Declaration::of(spec("v2", Allocation::Size(1)))] });
        story.step();
        let slot = story.group().roster.get(&Slot::Ordinal(0)).expect("the slot exists");
        let successor = slot.incoming_occupied().expect("the rollout has begun").instance.clone();
        let reports = vec![report_of(&successor, &[VOLUME])];
        story.apply(Change::ReportVolumes(GroupVolumes { group: web(), reporting: Vec::new(), reports }));
        story.commit(spec(next, Allocation::Size(1)));
        story.steps(20);
        assert_eq!((member(&story, 0), story.provider.len()), (successor, 1), "{next}");
    }
}
