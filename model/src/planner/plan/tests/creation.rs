//! Creations that a leader change or a plugin restart has interrupted.

use super::*;
use crate::RunStatus;

/// The only instance of the group is listed as starting, and its intent is open.
fn interrupted(class: PluginClass) -> (Story, IntentId) {
    let mut story = Story::of(1);
    story.guarantees = Guarantees { class, resumes: true, ..story.guarantees };
    story.look();
    story.apply(Change::Report(story.report()));
    let intent = *story.group().intents.keys().next().expect("an intent");
    let tags = tags_of(&story.group().template().hash, None, Some(intent));
    story.provider.push(("half".into(), tags, Health::Healthy));
    let status = RunStatus::Starting;
    let state = InstanceState { status, ended: false, exit_code: None, since: None, message: String::new() };
    story.states.insert("half".into(), state);
    story.now = story.now + LONGEST_CALL + LONGEST_CALL;
    story.look();
    (story, intent)
}

#[test]
fn a_listed_instance_does_not_end_a_creation_that_its_plugin_can_resume() {
    for class in [PluginClass::A, PluginClass::C] {
        let (story, intent) = interrupted(class);
        assert_eq!((story.plan().outcomes, story.told()), (vec![], vec![format!("repeat {intent}")]));
    }
}

#[test]
fn an_unwanted_overdue_or_blocked_creation_becomes_a_member_that_can_be_destroyed() {
    let changes: [fn(&mut Story); 4] = [
        |story| drop(story.resize(0)),
        |story| story.commit(spec("corrected", Allocation::Size(1))),
        |story| story.now = story.now + crate::limits::BOOTS_WITHIN,
        |story| {
            let intent = *story.group().intents.keys().next().expect("an intent");
            story.observed.unsettled.insert(intent, Trouble::new(story.now, "locked".into()));
            story.now = story.now + Millis(crate::limits::BOOTS_WITHIN.0 / 2);
            story.apply(Change::Report(story.report()));
            story.now = story.now + Millis(crate::limits::BOOTS_WITHIN.0 / 2);
        },
    ];
    for change in changes {
        let (mut story, intent) = interrupted(PluginClass::A);
        change(&mut story);
        story.look();
        assert_eq!(story.plan().outcomes, [(intent, Outcome::Done("half".into()))]);
    }
}

#[test]
fn failed_creations_stop_a_rollout_before_its_progress_deadline() {
    let mut story = Story::of(2).settles().wants("broken", Allocation::Size(2));
    let spec = &story.group().spec;
    story.observed.failed_creations = vec![story.now; spec.updating.disruption(&spec.allocation).failures];
    story.steps(3);
    assert_eq!(story.group().rollout.cause, Some(crate::group::rollout::Cause::Failures(1)));
    assert_eq!((story.made, story.provider.len()), (2, 2));
}

#[test]
fn an_overdue_creation_completes_no_rollout_and_is_not_recorded_if_it_has_failed() {
    let (mut story, _) = interrupted(PluginClass::A);
    story.now = story.now + crate::limits::BOOTS_WITHIN;
    story.look();
    assert_eq!((story.plan().outcomes.len(), story.plan().replaced), (1, None));
    story.states.values_mut().for_each(|it| it.status = RunStatus::Failed);
    story.look();
    assert_eq!(story.plan().outcomes, []);
}

#[test]
fn a_creation_in_a_low_slot_is_not_awaited_when_the_other_members_suffice() {
    let mut story = Story::of(2);
    story.look();
    story.apply(Change::Report(story.report()));
    let intents: Vec<Intent> = story.group().intents.values().cloned().collect();
    story.perform(intents[1].id);
    assert!(story.group().awaits_creation(&intents[0]));
    story.resize(1);
    assert!(story.group().awaits_creation(&intents[0]), "the other member may be unfinished");
    let slot = Slot::Ordinal(1);
    let instance = story.held_by(&slot).expect("it was created").instance.clone();
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, story.report().term);
    story.apply(Change::Report(report.with_facts([Fact::Ready { slot, instance }])));
    assert!(!story.group().awaits_creation(&intents[0]));
}

/// A scale-in has recorded the unfinished instance, and the group has grown again before it was destroyed.
fn abandoned() -> Story {
    let (mut story, _) = interrupted(PluginClass::A);
    story.resize(0);
    story.look();
    story.apply(Change::Report(story.report()));
    story.resize(1);
    story.look();
    story
}

#[test]
fn an_abandoned_creation_is_replaced_although_its_slot_is_wanted_again() {
    let mut story = abandoned();
    story.steps(6);
    assert_eq!((story.made, story.provider.len()), (1, 1));
}

#[test]
fn an_abandoned_creation_that_becomes_ready_is_kept() {
    let mut story = abandoned();
    story.states.clear();
    let slot = Slot::Ordinal(0);
    let instance = story.held_by(&slot).expect("it was recorded").instance.clone();
    assert!(!story.group().care.marks.is_empty());
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, story.report().term);
    story.apply(Change::Report(report.with_facts([Fact::Ready { slot, instance }])));
    story.steps(6);
    assert_eq!((story.made, story.provider.len(), story.group().care.marks.len()), (0, 1, 0));
}
