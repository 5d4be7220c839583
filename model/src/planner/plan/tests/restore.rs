//! A group after the cluster was restored from a backup.

use super::*;
use crate::command::{Manager, Program};

/// An instance that was created after the restored backup was taken.
fn made_since(story: &Story, slot: &Slot) -> tags::Tags {
    let mut tags = tags_of(&story.group().template().hash, Some(slot), None);
    tags.insert(tags::INTENT.into(), LOST.into());
    tags
}

/// Restores the current state as if it were a backup.
fn begin_anew(story: &mut Story) {
    let me = Manager {
        name: "m1".into(),
        address: "m1:1".into(),
        storage: "d1".into(),
        instance: None,
        program: Program { version: String::new(), level: crate::command::LEVEL },
    };
    story.state = story.state.begun_anew(2, LogIndex(story.index), crate::NodeId(story.index + 1000), me);
    story.index += 1000;
    story.observed = Observed { leading_since: story.now, ..Observed::default() };
}

#[test]
fn a_pet_that_was_healed_since_the_backup_is_taken_in_and_never_destroyed() {
    let mut story = Story::new(spec("v1", ids(&["a"]))).settles();
    begin_anew(&mut story);
    // The recorded member is gone, and a newer instance has its logical ID.
    story.provider.clear();
    let tags = made_since(&story, &Slot::Logical("a".into()));
    story.provider.push(("since".into(), tags, Health::Healthy));
    let story = story.settles();
    let alive: Vec<&str> = story.provider.iter().map(|(id, ..)| id.as_str()).collect();
    assert_eq!(alive, ["since"], "it was neither destroyed nor doubled");
    let holder = story.held_by(&Slot::Logical("a".into()));
    assert!(holder.is_some_and(|it| it.instance.id.as_str() == "since"), "{holder:?}");
}

#[test]
fn of_two_that_hold_a_name_since_a_backup_nobody_is_destroyed_by_itself() {
    let mut story = Story::new(spec("v1", ids(&["a"]))).settles();
    begin_anew(&mut story);
    let tags = made_since(&story, &Slot::Logical("a".into()));
    story.provider.push(("since".into(), tags, Health::Healthy));
    story.look();
    let plan = story.plan();
    assert!(plan.actions.is_empty() && plan.strays == [instance_ref("since")], "{plan:?}");
    assert!(matches!(&plan.anomalies[..], [Anomaly::SecondOfName { .. }]), "it is reported: {plan:?}");
}

#[test]
fn an_intent_that_was_open_in_a_backup_is_not_repeated_over_what_filled_its_slot_since() {
    for slot in [Slot::Ordinal(0), Slot::Logical("a".into())] {
        let allocation = match &slot {
            Slot::Ordinal(_) => Allocation::Size(1),
            Slot::Logical(_) => ids(&["a"]),
        };
        for filled in [true, false] {
            let mut story = Story::new(spec("v1", allocation.clone()));
            story.apply(Change::Report(
                Report::new(ObjectKey::group(&web()), Revision(1), TERM)
                    .with_claims(vec![Claim::provision(slot.clone())]),
            ));
            begin_anew(&mut story);
            if filled {
                let tags = made_since(&story, &slot);
                story.provider.push(("since".into(), tags, Health::Healthy));
            }
            let story = story.settles();
            assert_eq!(story.provider.len(), 1, "{slot} {filled}");
            assert_eq!(story.provider[0].0.as_str() == "since", filled, "{slot} {filled}");
        }
    }
}

#[test]
fn an_instance_of_a_newer_spec_holds_its_group_until_an_operator_decides() {
    for applies in [true, false] {
        let (mut story, newer) = (Story::new(spec("v1", ids(&["a"]))).settles(), spec("v2", ids(&["a"])));
        begin_anew(&mut story);
        let mut tags = made_since(&story, &Slot::Logical("a".into()));
        tags.insert(tags::CONFIG_HASH.into(), newer.template.fingerprint());
        story.provider = vec![("since".into(), tags, Health::Healthy)];
        story.steps(200);
        assert_eq!(story.plan().waits[0], Wait::NewerThanBackup { instance: "since".into() });
        assert_eq!(story.provider.len(), 1);
        if applies {
            story.commit(newer);
        } else {
            story.apply(Change::Object {
                key: crate::ObjectKey::group(&web()),
                verb: crate::command::Verb::Resume,
            });
        }
        assert_eq!(story.settles().provider[0].0.as_str() == "since", applies);
    }
}

#[test]
fn a_restored_deletion_waits_for_an_operator_if_it_destroys_data() {
    for holds_data in [true, false] {
        let mut story = Story::new(spec("v1", Allocation::Size(2))).settles();
        let steer = |verb| Change::Object { key: crate::ObjectKey::group(&web()), verb };
        if holds_data {
            story.apply(Change::AddDataType { plugin: story.group().spec.template.instance.plugin.clone() });
        }
        story.apply(steer(crate::command::Verb::Destroy));
        begin_anew(&mut story);
        story.look();
        assert_eq!(story.plan().actions.is_empty(), holds_data);
        story.apply(steer(crate::command::Verb::Resume));
        story.look();
        assert_eq!(story.plan().actions.len(), 2);
    }
}
