//! Chains of groups in trouble and at rest.

use super::*;

fn slot(name: &str, instance: &str, state: &str) -> pb::Slot {
    pb::Slot {
        slot: name.into(),
        instance: instance.into(),
        state: state.into(),
        generation: 1,
        template_revision: 2,
        since_ms: Some(200),
        ..pb::Slot::default()
    }
}

fn event(at_ms: u64, kind: &str, slot: &str, instance: &str) -> pb::Event {
    let (kind, slot, instance) = (kind.into(), slot.into(), instance.into());
    pb::Event { at_ms, kind, slot, instance, group: "web".into(), ..pb::Event::default() }
}

fn web() -> Known {
    Known {
        group: pb::Group {
            id: "web".into(),
            revision: 2,
            target_revision: 2,
            committed_at_ms: 100,
            converged: true,
            slots: vec![slot("0", "i-0", "Ready"), slot("1", "i-1", "Ready")],
            ..pb::Group::default()
        },
        rollout: pb::Rollout {
            phase: "Succeeded".into(),
            began_ms: 100,
            since_ms: 300,
            ..Default::default()
        },
        changes: vec!["Allocation.Size: 1 -> 2".into()],
        events: vec![
            event(50, "InstanceLost", "1", "i-9"),
            event(100, "GroupCommitted", "", ""),
            event(100, "RolloutStarted", "", ""),
            event(200, "InstanceProvisioned", "0", "i-0"),
            event(200, "InstanceProvisioned", "1", "i-1"),
            event(250, "InstanceReady", "1", "i-1"),
            event(300, "RolloutSucceeded", "", ""),
        ],
    }
}

fn unwell() -> Known {
    let mut known = web();
    known.group.converged = false;
    known.group.slots[1].state = "Unhealthy".into();
    known.group.waits = vec![pb::Wait {
        reason: "SomethingNew".into(),
        subject: "i-1".into(),
        until_ms: Some(900),
        acts: "Operator".into(),
        next: "infrakit do it".into(),
        ..pb::Wait::default()
    }];
    known.group.more_waits = 2;
    known.events.push(event(400, "ARefusalOfLater", "1", ""));
    known.events.push(event(500, "ARefusalOfLater", "1", ""));
    known
}

/// Type, reason and time of each link.
fn told(links: &[Link]) -> Vec<String> {
    let at = |it: &Link| it.at.map_or("-".to_owned(), |at| at.to_string());
    links.iter().map(|it| format!("{} {} {}", at(it), it.kind.as_str(), it.reason)).collect()
}

#[test]
fn a_group_at_rest_says_so_and_since_when() {
    assert_eq!(
        told(&chain(&web(), None)),
        ["100 Commit Committed", "300 Rollout Succeeded", "300 AsDeclared AsDeclared"]
    );
}

#[test]
fn a_converged_group_and_the_former_slot_report_the_wait_of_a_preserved_instance() {
    let mut known = web();
    let reason = "PreservedWithVolumes";
    known.group.preserved = vec!["i-9".into()];
    known.group.waits = vec![pb::Wait { reason: reason.into(), subject: "i-9".into(), ..Default::default() }];
    for (slot, last) in [(None, reason), (Some("1"), reason), (Some("0"), "AsDeclared")] {
        assert_eq!(chain(&known, slot).pop().unwrap().reason, last, "{slot:?}");
    }
}

#[test]
fn the_chain_of_a_group_leads_over_the_slot_that_it_waits_for() {
    let links = chain(&unwell(), None);
    assert_eq!(
        told(&links),
        [
            "100 Commit Committed",
            "200 Event InstanceProvisioned",
            "250 Event InstanceReady",
            "300 Rollout Succeeded",
            "500 Event ARefusalOfLater",
            "200 Slot Unhealthy",
            "- Wait SomethingNew",
            "- Wait More",
        ]
    );
    assert_eq!(links[4].times, 2, "what happens again and again is told once");
    let wait = &links[6];
    assert_eq!((wait.until, &*wait.acts, &*wait.next), (Some(900), "Operator", "infrakit do it"));
}

#[test]
fn a_slot_has_its_own_past_and_is_at_rest_by_itself() {
    assert_eq!(
        told(&chain(&unwell(), Some("0"))),
        [
            "100 Commit Committed",
            "200 Event InstanceProvisioned",
            "300 Rollout Succeeded",
            "200 Slot Ready",
            "200 AsDeclared AsDeclared"
        ]
    );
    let ill = told(&chain(&unwell(), Some("1")));
    assert_eq!(ill[0], "50 Event InstanceLost", "also from before the commit: {ill:?}");
    assert!(ill.contains(&"- Wait SomethingNew".to_owned()), "{ill:?}");
}

#[test]
fn a_slot_of_an_older_template_waits_with_its_group() {
    let mut known = web();
    known.group.converged = false;
    known.group.target_revision = 3;
    known.group.waits = vec![pb::Wait { reason: "RolloutPaused".into(), ..pb::Wait::default() }];
    let links = told(&chain(&known, Some("0")));
    assert_eq!(links.last().map(String::as_str), Some("- Wait RolloutPaused"));
}

#[test]
fn members_that_wait_alike_are_one_link_and_an_operators_wait_comes_first() {
    let mut known = unwell();
    let wait = |reason: &str, acts: &str| pb::Wait {
        reason: reason.into(),
        acts: acts.into(),
        ..Default::default()
    };
    let (calls, ill) = (wait("CallsUnderWay", "Managers"), wait("Ill", "Operator"));
    known.group.waits = vec![calls, ill.clone(), ill];
    known.group.more_waits = 0;
    let links = chain(&known, None);
    let waits: Vec<(&str, usize)> =
        links.iter().filter(|it| it.kind == Kind::Wait).map(|it| (&*it.reason, it.times)).collect();
    assert_eq!(waits, [("Ill", 2), ("CallsUnderWay", 1)]);
}

#[test]
fn a_members_chain_has_the_unreachable_plugin_before_its_own_wait() {
    let mut known = unwell();
    let wait = |reason: &str, subject: &str| pb::Wait {
        reason: reason.into(),
        subject: subject.into(),
        acts: "Operator".into(),
        ..Default::default()
    };
    known.group.waits = vec![wait("NotRunning", "1"), wait("PluginUnreachable", "aws")];
    let links = chain(&known, Some("1"));
    let waits = Vec::from_iter(links.iter().filter(|it| it.kind == Kind::Wait).map(|it| &*it.reason));
    assert_eq!(waits[..2], ["PluginUnreachable", "NotRunning"]);
}

#[test]
fn a_chain_fits_a_screen() {
    let mut known = unwell();
    for at in 0..500 {
        known.events.push(event(600 + at, ["A", "B"][at as usize % 2], "1", ""));
        known.group.waits.push(pb::Wait { reason: at.to_string(), ..pb::Wait::default() });
    }
    assert!(chain(&known, None).len() <= 2 + MOST_EVENTS + 1 + MOST_WAITS + 1);
}

#[test]
fn a_wait_for_a_members_health_shows_whether_the_member_is_in_a_boot_step() {
    let mut group = pb::Group { slots: vec![slot("0", "i-0", "Booting")], ..pb::Group::default() };
    let wait = |reason: &str| pb::Wait { reason: reason.into(), subject: "0".into(), ..pb::Wait::default() };
    assert!(!is_in_boot_step(&wait("NotHealthyYet"), &group));
    group.slots[0].boot_step = Some(pb::BootStep::default());
    assert!(is_in_boot_step(&wait("NotHealthyYet"), &group));
    assert!(!is_in_boot_step(&wait("SlotBackoff"), &group));
}
