//! A group is created, healed, scaled, changed and destroyed.

use super::*;

#[test]
fn nothing_is_made_before_somebody_has_looked() {
    let mut story = Story::of(2);
    assert!(story.told().is_empty());
    assert!(matches!(story.plan().waits[0], Wait::Listing { .. }));
    story.look();
    assert_eq!(story.told(), ["create slot 0", "create slot 1"]);
}

#[test]
fn a_group_comes_true_and_then_rests() {
    let story = Story::of(3).settles();
    story.is_as_declared();
    assert!(story.plan().is_at_rest());
    assert!(story.report().is_empty(), "nothing is written when nothing changes");
}

#[test]
fn a_lost_member_is_replaced_in_its_slot_with_the_next_generation() {
    let mut story = Story::of(3).settles();
    story.provider.remove(1);
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.generation(&Slot::Ordinal(1)), Generation(2));
    assert_eq!(story.generation(&Slot::Ordinal(0)), Generation(1));
}

#[test]
fn scaling_in_takes_the_sick_then_the_old_then_the_highest_slot() {
    let mut story = Story::of(4).settles();
    story.provider[2].2 = Health::Unhealthy;
    let mut story = story.wants("v1", Allocation::Size(2));
    story.look();
    assert_eq!(story.told(), ["destroy i003: terminate", "destroy i004: terminate"]);
    let story = story.settles().wants("v1", Allocation::Size(0)).settles();
    assert!(story.provider.is_empty());
    story.is_as_declared();
    let story = story.wants("v1", Allocation::Size(1)).settles();
    assert_eq!(story.generation(&Slot::Ordinal(0)), Generation(2), "the lowest free slot is used again");
}

#[test]
fn the_gate_waits_for_its_count_or_its_duration() {
    for (gate, listings_seen) in [(HealthGate::Count(3), 3), (HealthGate::Duration(Millis(2000)), 3)] {
        let mut describe_spec = spec("v2", Allocation::Size(2));
        describe_spec.updating.gate = gate;
        let mut story = Story::of(2).settles();
        story.commit(describe_spec);
        story.step(); // destroys the first
        story.step(); // makes its replacement
        story.step(); // ready
        let begun = story.now;
        for look in 1..=listings_seen {
            story.now = begun + Millis(1000 * (look - 1));
            story.look();
            for sample in story.observed.health.values_mut() {
                *sample = HealthSample {
                    since: begun,
                    streak: look as u32,
                    ..HealthSample::after(None, Health::Healthy, String::new(), story.now)
                };
            }
            assert_eq!(story.told().is_empty(), look < listings_seen, "{gate:?} at look {look}");
        }
    }
}

#[test]
fn going_back_to_the_old_template_replaces_only_what_was_already_new() {
    let mut story = Story::of(3).settles().wants("v2", Allocation::Size(3));
    story.step();
    story.step();
    story.step();
    let story = story.wants("v1", Allocation::Size(3)).settles();
    story.is_as_declared();
    assert!(story.provider.iter().any(|(id, ..)| id.as_str() == "i003"), "untouched members stay");
}

#[test]
fn changing_the_plugin_leaves_nobody_behind() {
    let mut story = Story::of(2).settles();
    let mut describe_spec = spec("v1", Allocation::Size(2));
    describe_spec.template.instance.plugin = "file".into();
    story.commit(describe_spec);
    story.look();
    let old = story.held_by(&Slot::Ordinal(0)).expect("it is held").template;
    assert_eq!(story.group().template_of(old).template.instance.plugin.as_str(), "simulator/compute");
    assert_eq!(
        story.told(),
        ["replace slot 0"],
        "by the new plugin, and the old one's is destroyed by the old"
    );
}

#[test]
fn pets_keep_their_names_and_no_other_stays() {
    let story = Story::new(spec("v1", ids(&["a", "b", "c"]))).settles();
    story.is_as_declared();
    let mut story = story.wants("v1", ids(&["c", "a", "d"]));
    story.look();
    assert_eq!(story.told(), ["destroy i002: terminate", "create slot d"]);
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.made, 4);
}

#[test]
fn a_second_instance_of_a_pet_is_reported_and_never_destroyed() {
    let mut story = Story::new(spec("v1", ids(&["a"]))).settles();
    let hash = story.group().template().hash.clone();
    let duplicate = tags_of(&hash, Some(&Slot::Logical("a".into())), None);
    let mut foreign = duplicate.clone();
    foreign.remove(tags::OWNER);
    let mut other_cluster = duplicate.clone();
    other_cluster.insert(tags::OWNER.into(), "another".into());
    story.provider.push(("z-foreign".into(), foreign, Health::Healthy));
    story.provider.push(("z-twin".into(), duplicate, Health::Healthy));
    story.look();
    assert!(story.told().is_empty(), "which of the two is in use, an operator decides");
    let story = story.settles();
    let left: Vec<_> = story.provider.iter().map(|(id, ..)| id.as_str()).collect();
    assert_eq!(left, ["i001", "z-foreign", "z-twin"]);
    let plan = story.plan();
    assert_eq!(plan.strays, [instance_ref("z-foreign"), instance_ref("z-twin")]);
    assert!(
        matches!(&plan.anomalies[..], [Anomaly::SecondOfName { instance, .. }] if instance.as_str() == "z-twin")
    );
}

#[test]
fn an_open_intent_is_settled_by_its_token_and_never_doubled() {
    let mut story = Story::of(1);
    story.look();
    let report = story.report();
    let Answer::Admitted(granted) = story.apply(Change::Report(report)) else { panic!() };
    let Admission::Granted(intent) = granted[0] else { panic!() };
    // The leader died here. The next one finds nothing: the same intent, once more.
    story.look();
    assert_eq!(story.told(), [format!("repeat {intent}")]);
    // It had come true after all: the token on the instance says so.
    let hash = story.group().template().hash.clone();
    story.provider.push(("late".into(), tags_of(&hash, None, Some(intent)), Health::Healthy));
    let story = story.settles();
    story.is_as_declared();
    assert_eq!((story.provider.len(), story.made), (1, 0), "its plugin knows the token");
}

#[test]
fn a_plugin_that_does_not_know_tokens_is_asked_again_only_when_the_first_call_is_surely_over() {
    let mut story = Story::of(1);
    story.look();
    let report = story.report();
    story.apply(Change::Report(report));
    story.observed.leading_since = story.now;
    let begun = story.now;
    let told_at = |story: &mut Story, after: Millis| {
        story.now = begun + after;
        story.look();
        let view = story.observed.views.values_mut().next().expect("it was looked");
        Arc::make_mut(view).guarantees = Guarantees::default();
        story.told()
    };
    assert!(told_at(&mut story, Millis(0)).is_empty());
    assert!(told_at(&mut story, LONGEST_CALL.min(Millis(LONGEST_CALL.0 - 1))).is_empty());
    assert!(story.plan().wake_at.is_some(), "it will look again by itself");
    assert_eq!(told_at(&mut story, LONGEST_CALL).len(), 1);
}

#[test]
fn open_intents_are_repeated_even_when_no_more_may_be_opened() {
    let most = crate::limits::MOST_OPEN;
    let mut story = Story::of(most as u32);
    for _ in 0..2 {
        story.look();
        let report = story.report();
        story.apply(Change::Report(report));
        story.observed.in_flight = story.group().intents.keys().copied().collect();
    }
    assert_eq!(story.group().intents.len(), most, "every slot has an intent");
    // The leader dies, and its successor makes no call yet.
    story.observed.in_flight.clear();
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.made as usize, most);
}

#[test]
fn members_of_unknown_origin_stay_known_when_the_plugin_changes() {
    let mut story = Story::of(2);
    for name in ["old1", "old2"] {
        story.provider.push((name.into(), tags_of("whatever", None, None), Health::Unhealthy));
    }
    story.step();
    assert_eq!(story.group().running(), 2, "both are adopted");
    let mut describe_spec = spec("v1", Allocation::Size(2));
    describe_spec.template.instance.plugin = "file".into();
    story.commit(describe_spec);
    let old = story.group().template_of(Revision(0));
    assert_eq!(
        old.template.instance.plugin.as_str(),
        "simulator/compute",
        "they are destroyed where they live"
    );
    let plan = story.plan();
    assert!(plan.gone.is_empty(), "another plugin's listing says nothing about them: {plan:?}");
}

#[test]
fn destroying_leaves_nothing_and_then_forgets_the_group() {
    let mut story = Story::of(3).settles();
    story.provider.push(("foreign".into(), tags::Tags::new(), Health::Healthy));
    story.apply(Change::Object { key: ObjectKey::group(&web()), verb: Verb::Destroy });
    for _ in 0..5 {
        if story.state.group(&web()).is_none() {
            break;
        }
        story.step();
    }
    assert!(story.state.group(&web()).is_none());
    assert_eq!(story.provider.len(), 1, "only the foreign one is left");
}
