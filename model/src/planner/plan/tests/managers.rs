//! Groups whose members managers run on.

use super::*;
use crate::command::{Machine, Manager, MemberOrder, MemberRole, Order, Program, Steer};
use crate::group::remediation::Effect;
use crate::group::spec::OnFailure;
use crate::ids::NodeId;
use crate::joining::JOIN_TOKEN;
use crate::limits::{HEALTH_EVERY, MANAGERS_REST, UNHEALTHY_FOR};
use crate::managers::retirement::Retirement;
use crate::planner::observed::{Backoff, Refusals};

fn managers(version: &str, allocation: Allocation) -> GroupSpec {
    let mut spec = spec(version, allocation);
    spec.template.flavor.properties = Opaque::from_json(format!("{{\"Init\":[\"{JOIN_TOKEN}\"]}}"));
    spec
}

/// A manager runs on every member that has none.
fn join(story: &mut Story) {
    let members: Vec<InstanceRef> = story.group().roster.instances().cloned().collect();
    for member in members {
        let there = story.state.bounds(LogIndex(story.index), &web()).hosts.has(&member);
        if there {
            continue;
        }
        let name = format!("on-{}", member.id);
        let manager = Manager {
            address: format!("{name}:1"),
            storage: name.clone(),
            name,
            instance: Some(Machine::new(member.id.clone(), Some(member.plugin.clone()))),
            program: Program { version: String::new(), level: crate::command::LEVEL },
        };
        story.apply(Change::Join { manager, token: None });
    }
}

/// Whoever is to leave leaves, one at a time.
fn leave(story: &mut Story, plan: &Plan) -> bool {
    let Some(machine) = plan.retire.first() else { return false };
    let node = manager_on(story, machine);
    story.apply(Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed });
    story.look();
    assert!(
        story
            .plan()
            .actions
            .iter()
            .all(|it| !matches!(it, Action::Destroy { instance, .. } if *instance == machine.id))
    );
    story.state.apply_membership(|it| it != node);
    true
}

#[test]
fn members_are_replaced_when_their_managers_have_left_and_never_before() {
    for allocation in
        [Allocation::Size(3), Allocation::LogicalIds(["a", "b", "c"].map(LogicalId::from).into())]
    {
        let mut story = Story::new(managers("v1", allocation.clone())).settles();
        join(&mut story);
        let before: BTreeSet<InstanceId> = story.provider.iter().map(|(id, ..)| id.clone()).collect();
        story.commit(managers("v2", allocation.clone()));
        let mut left = 0;
        for _ in 0..200 {
            story.step();
            join(&mut story);
            let there: BTreeSet<InstanceId> = story.provider.iter().map(|(id, ..)| id.clone()).collect();
            let plan = story.plan();
            for it in plan.retire.iter() {
                assert!(there.contains(&it.id), "its machine is still there: {it}");
            }
            left += usize::from(leave(&mut story, &plan));
            assert!(there.len() >= 2, "{there:?}");
        }
        assert_eq!(left, 3, "{allocation:?}");
        assert!(story.provider.iter().all(|(id, ..)| !before.contains(id)), "{:?}", story.provider);
        assert_eq!(story.state.managers.len(), 3);
    }
}

#[test]
fn the_machine_of_the_leader_goes_last() {
    let mut story = Story::new(managers("v1", Allocation::Size(3))).settles();
    join(&mut story);
    let first = story.held_by(&Slot::Ordinal(0)).expect("it is held").instance.clone();
    story.observed.leader_on = Some(first);
    story.commit(managers("v2", Allocation::Size(3)));
    story.look();
    let replaced = |it: &Action| matches!(it, Action::Replace { slot, .. } if *slot == Slot::Ordinal(1));
    assert!(story.plan().actions.iter().any(replaced), "{:?}", story.plan().actions);
}

/// The heal of a cut is what takes the leader away from a Swarm, and not the cut.
#[test]
fn after_a_manager_was_ill_the_others_are_left_alone_for_a_while() {
    let three = || Allocation::LogicalIds(["a", "b", "c"].map(LogicalId::from).into());
    let mut story = Story::new(managers("v1", three())).settles();
    join(&mut story);
    let slot = Slot::Logical("b".into());
    let instance = story.held_by(&slot).expect("it is held").instance.clone();
    let since = story.now;
    let ill = Fact::Unhealthy { slot: slot.clone(), instance: instance.clone(), since };
    let well = Fact::Ready { slot, instance: instance.clone() };
    let said = |story: &mut Story, fact| {
        let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([fact]);
        story.apply(Change::Report(report));
    };
    said(&mut story, ill);
    story.commit(managers("v2", three()));
    story.look();
    // Its Swarm may take longer than the rest to find it again.
    let until = since + UNHEALTHY_FOR;
    assert!(story.plan().waits.contains(&Wait::Unsettled { until }), "{:?}", story.plan().waits);
    // Whoever finds that it is well again does not go on in the same breath.
    let mut sample = HealthSample::after(None, Health::Healthy, String::new(), story.now);
    sample.streak = 2;
    story.observed.health.insert(instance, sample);
    let plan = story.plan();
    assert_eq!(plan.ready.len(), 1, "{plan:?}");
    assert!(plan.retire.is_empty() && plan.actions.is_empty(), "{plan:?}");
    assert!(plan.waits.contains(&Wait::Unsettled { until: story.now + MANAGERS_REST }), "{:?}", plan.waits);
    said(&mut story, well);
    let until = story.group().troubled.expect("it is well again") + MANAGERS_REST;
    while story.now + Millis::seconds(1) < until {
        story.step();
        let plan = story.plan();
        assert!(plan.retire.is_empty() && plan.actions.is_empty(), "{plan:?}");
        assert!(plan.waits.contains(&Wait::Unsettled { until }), "{:?}", plan.waits);
    }
    story.step();
    assert_eq!(story.plan().retire.len(), 1, "{:?}", story.plan());
}

#[test]
fn only_a_live_change_goes_ahead_while_the_managers_rest() {
    for effect in [Effect::Live, Effect::Drain, Effect::Replace] {
        let mut story = Story::new(managers("v1", Allocation::Size(3))).settles();
        join(&mut story);
        let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
        story.apply(Change::Report(report.with_facts([Fact::OutOfSight])));
        let from = story.group().target;
        let mut changed = managers("v1", Allocation::Size(3));
        changed.template.flavor.properties =
            Opaque::from_json(format!("{{\"Init\":[\"{JOIN_TOKEN}\"],\"Label\":1}}"));
        story.commit(changed);
        story.look();
        story.observed.in_place.insert((from, story.group().target), effect);
        let plan = story.plan();
        let rests = plan.waits.iter().any(|it| matches!(it, Wait::Unsettled { .. }));
        assert_eq!(rests, effect != Effect::Live, "{effect:?}: {plan:?}");
        assert_eq!(plan.updating.is_empty(), rests, "{effect:?}: {plan:?}");
        assert!(plan.actions.is_empty() && plan.draining_for_update.is_none(), "{effect:?}: {plan:?}");
    }
}

#[test]
fn after_nobody_could_say_how_managers_are_they_are_left_alone_for_a_while() {
    let mut story = Story::new(managers("v1", Allocation::Size(3))).settles();
    join(&mut story);
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM);
    story.apply(Change::Report(report.with_facts([Fact::OutOfSight])));
    let until = story.group().troubled.expect("it is written") + MANAGERS_REST;
    story.commit(managers("v2", Allocation::Size(3)));
    story.look();
    assert!(story.plan().waits.contains(&Wait::Unsettled { until }), "{:?}", story.plan().waits);
    while story.now < until {
        assert!(story.plan().retire.is_empty(), "{:?}", story.plan());
        story.step();
    }
    let plan = story.plan();
    assert!(!plan.waits.iter().any(|it| matches!(it, Wait::Unsettled { .. })), "{plan:?}");
}

/// As when its drain takes more than one call.
#[test]
fn a_member_that_is_ill_because_its_manager_has_left_goes_at_once_and_no_other() {
    let three = || Allocation::LogicalIds(["a", "b", "c"].map(LogicalId::from).into());
    let mut story = Story::new(managers("v1", three())).settles();
    join(&mut story);
    story.commit(managers("v2", three()));
    story.step();
    let plan = story.plan();
    assert!(leave(&mut story, &plan), "{plan:?}");
    let instance = plan.retire.first().expect("it has left").clone();
    let slot = story.group().roster.slot_of(&instance).expect("it is a member").clone();
    let ill = Fact::Unhealthy { slot: slot.clone(), instance: instance.clone(), since: story.now };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([ill]);
    story.apply(Change::Report(report));
    story.look();
    story
        .observed
        .health
        .insert(instance, HealthSample::after(None, Health::Unhealthy, String::new(), story.now));
    let plan = story.plan();
    assert_eq!(Vec::from_iter(plan.actions.iter().filter_map(Action::destroys_in)), [slot], "{plan:?}");
    assert!(plan.retire.is_empty(), "{plan:?}");
}

/// The old leader has spared its own machine, which the new leader would otherwise choose.
#[test]
fn a_new_leader_continues_with_the_member_whose_manager_has_left() {
    let named = |ids: [&str; 3]| Allocation::LogicalIds(ids.map(LogicalId::from).into());
    let changes = [
        (named(["a", "b", "c"]), managers("v2", named(["a", "b", "c"]))),
        (Allocation::Size(3), managers("v1", Allocation::Size(2))),
    ];
    for (allocation, change) in changes {
        for (has_left_raft, old_leaders_health) in [
            (false, None),
            (true, None),
            (true, Some(Health::Unknown)),
            (false, Some(Health::Unhealthy)),
            (true, Some(Health::Unhealthy)),
        ] {
            let mut story = Story::new(managers("v1", allocation.clone())).settles();
            join(&mut story);
            story.commit(change.clone());
            story.step();
            let old_leader = story.plan().retire.first().expect("one is first in line").clone();
            story.observed.leader_on = Some(old_leader.clone());
            let chosen = story.plan().retire.first().expect("another goes instead").clone();
            let node = manager_on(&story, &chosen);
            story.apply(Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed });
            if has_left_raft {
                story.state.apply_membership(|it| it != node);
            }
            story.look();
            let third =
                story.group().roster.instances().find(|it| ![&old_leader, &chosen].contains(it)).cloned();
            story.observed.leader_on = third;
            if let Some(health) = old_leaders_health {
                let sample = HealthSample::after(None, health, String::new(), story.now);
                if health == Health::Unhealthy {
                    // A member without a manager fails its check too.
                    story.observed.health.insert(chosen.clone(), sample.clone());
                }
                story.observed.health.insert(old_leader, sample);
            }
            let plan = story.plan();
            assert!(plan.retire.iter().all(|it| *it == chosen), "{allocation:?}: {plan:?}");
            let destroys =
                |it: &Action| matches!(it, Action::Destroy { instance, .. } if *instance == chosen.id);
            if old_leaders_health != Some(Health::Unknown) {
                assert_eq!(plan.actions.iter().any(destroys), has_left_raft, "{allocation:?}: {plan:?}");
            }
        }
    }
}

fn manager_on(story: &Story, machine: &InstanceRef) -> NodeId {
    let runs_there = |it: &Manager| it.instance.as_ref().is_some_and(|it| it.may_be(machine));
    *story.state.managers.iter().find(|(_, it)| runs_there(it)).expect("a manager runs there").0
}

/// Three members with logical IDs, and their instances.
fn three_named() -> (Story, [InstanceRef; 3]) {
    let ids = ["a", "b", "c"].map(LogicalId::from);
    let mut story = Story::new(managers("v1", Allocation::LogicalIds(ids.clone().into()))).settles();
    join(&mut story);
    let members = ids.map(|it| story.held_by(&Slot::Logical(it)).expect("it is held").instance.clone());
    (story, members)
}

#[test]
fn a_group_that_lacks_a_manager_keeps_a_majority_unless_the_retirement_is_urgent() {
    let (mut story, [a, b, _]) = three_named();
    let of = |story: &Story, is_urgent| Retirement::of(&story.state, &web(), &a, is_urgent);
    assert_eq!(of(&story, false), Retirement { stop_first: true, min_voters: 0 });
    story.apply(Change::SetMemberRole { nodes: vec![manager_on(&story, &b)], role: MemberRole::Removed });
    assert_eq!(of(&story, false), Retirement { stop_first: false, min_voters: 2 });
    assert_eq!(of(&story, true), Retirement { stop_first: true, min_voters: 0 });
}

#[test]
fn only_an_interruption_makes_an_order_urgent() {
    for (order, is_urgent) in [(Order::Replace, false), (Order::Destroy, false), (Order::Interrupt, true)] {
        let (mut story, [a, ..]) = three_named();
        story.apply(Change::Member(MemberOrder { group: web(), instance: a.clone(), order }));
        story.look();
        let plan = story.plan();
        assert_eq!((plan.retire.contains(&a), plan.urgent.contains(&a)), (true, is_urgent), "{order:?}");
    }
}

/// Returns a member of three that has just become unhealthy, and another whose manager has left.
fn unhealthy_and_without_manager() -> (Story, [InstanceRef; 2]) {
    let (mut story, [a, b, _]) = three_named();
    let node = manager_on(&story, &b);
    story.apply(Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed });
    story.state.apply_membership(|it| it != node);
    let since = story.now;
    let unhealthy = Fact::Unhealthy { slot: Slot::Logical("a".into()), instance: a.clone(), since };
    let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([unhealthy]);
    story.apply(Change::Report(report));
    (story, [a, b])
}

/// Kubernetes removes no healthy etcd member while another is unhealthy.
#[test]
fn an_unhealthy_member_stops_waiting_for_one_whose_drain_keeps_failing() {
    let (mut story, [a, b]) = unhealthy_and_without_manager();
    let since = story.now;
    story.apply(Change::Member(MemberOrder { group: web(), instance: a.clone(), order: Order::Replace }));
    story.now = since + UNHEALTHY_FOR;
    story.look();
    let sample = HealthSample::after(None, Health::Unhealthy, String::new(), story.now);
    story.observed.health.insert(a.clone(), sample);
    let recently = since + Millis::seconds(60);
    for (first, last, is_urgent) in [
        (since, since + UNHEALTHY_FOR, true),
        (recently, since + UNHEALTHY_FOR, false),
        // The drain was refused long before the member became unhealthy, but not for long afterwards.
        (since - UNHEALTHY_FOR, recently, false),
    ] {
        story.observed.conflicts.insert(b.clone(), Refusals { since: first, last });
        let plan = story.plan();
        assert_eq!((plan.retire.contains(&a), plan.urgent.contains(&a)), (true, is_urgent), "{plan:?}");
    }
}

#[test]
fn an_outdated_member_that_blocks_a_rollouts_drain_is_replaced_without_healing() {
    let (mut story, [a, b]) = unhealthy_and_without_manager();
    let since = story.now;
    let last = since + UNHEALTHY_FOR;
    story.observed.conflicts.insert(b.clone(), Refusals { since, last });
    let rollout = |replace| {
        let mut spec = managers("v2", story.group().spec.allocation.clone());
        spec.healing.replace = replace;
        Change::Declare { items: vec![Declaration::of(spec)] }
    };
    let pause = Change::Object { key: ObjectKey::group(&web()), verb: Verb::Rollout(Steer::Pause) };
    for (changes, now, hold, is_replaced) in [
        (vec![rollout(None)], last, None, true),
        (vec![rollout(None)], last, Some("a backup has to succeed first"), false),
        // The drain is no longer attempted.
        (vec![rollout(None)], last + MANAGERS_REST, None, false),
        (vec![rollout(None), pause], last, None, false),
        (vec![rollout(Some(false))], last, None, false),
        (vec![], last, None, false),
    ] {
        let mut story = story.clone();
        for change in &changes {
            story.apply(change.clone());
        }
        story.observed.hold = hold.map(|why| (story.group().target, why.to_owned()));
        story.now = now;
        story.look();
        let sample = HealthSample::after(None, Health::Unhealthy, String::new(), now);
        // A member without a manager fails its check too.
        story.observed.health.insert(b.clone(), sample.clone());
        story.observed.health.insert(a.clone(), HealthSample { since, ..sample });
        story.observed.asked_all_since = now;
        story.now = now + HEALTH_EVERY;
        let plan = story.plan();
        let leaves = (plan.retire.contains(&a), plan.urgent.contains(&a));
        assert_eq!(leaves, (is_replaced, is_replaced), "{changes:?}: {plan:?}");
        assert!(!plan.patrol.is_empty(), "healing waits for a round of health checks: {plan:?}");
    }
}

#[test]
fn a_series_of_refused_drains_outlasts_the_wait_for_an_unhealthy_manager_but_no_long_pause() {
    let (first, healing) = (Timestamp(1000), Default::default());
    let earlier = Some(Refusals::and_one(None, first, &healing));
    let since = |gap| Refusals::and_one(earlier, first + gap, &healing).since;
    assert_eq!(since(UNHEALTHY_FOR), first);
    assert_eq!(since(UNHEALTHY_FOR * 2), first + UNHEALTHY_FOR * 2);
}

#[test]
fn a_rollout_begins_with_a_demoted_manager() {
    let (mut story, [_, b, _]) = three_named();
    story.apply(Change::SetMemberRole { nodes: vec![manager_on(&story, &b)], role: MemberRole::Learner });
    story.commit(managers("v2", story.group().spec.allocation.clone()));
    story.step();
    assert_eq!(story.plan().retire, BTreeSet::from([b]));
}

#[test]
fn a_failed_member_that_waits_for_a_missing_manager_does_not_keep_it_from_being_created() {
    let named = |ids: &[&str]| Allocation::LogicalIds(ids.iter().copied().map(LogicalId::from).collect());
    let mut story = Story::new(managers("v1", named(&["a"]))).settles();
    join(&mut story);
    let mut grown = managers("v2", named(&["a", "b", "c"]));
    (grown.updating.on_failure, grown.healing.replace) = (OnFailure::Continue, Some(true));
    (grown.updating.healthy_deadline, grown.healing.boot_deadline) =
        (Some(Millis::seconds(10)), Some(Millis::seconds(10)));
    grown.healing.unhealthy_for = Some(Millis::seconds(10));
    story.commit(grown);
    for _ in 0..120 {
        story.step();
        join(&mut story);
        story.provider.iter_mut().skip(1).for_each(|(.., health)| *health = Health::Unhealthy);
        let plan = story.plan();
        assert!(plan.urgent.is_empty(), "{plan:?}");
    }
    assert_eq!(story.state.voters().count(), 3, "{:?}", story.plan());
}

#[test]
fn a_member_that_was_never_ready_makes_way_if_the_flavor_refuses_a_creation_but_not_if_the_provider_does() {
    let named = |ids: &[&str]| Allocation::LogicalIds(ids.iter().copied().map(LogicalId::from).collect());
    let mut story = Story::new(managers("v1", named(&["a"]))).settles();
    story.commit(managers("v1", named(&["a", "b", "c"])));
    let (empty, since, message) = (Slot::Logical("c".into()), story.now, String::new());
    let (template, until) = (story.group().target, since + UNHEALTHY_FOR);
    let backoff = Backoff { since, failures: 1, capacity_refusals: 0, template, until, message };
    story.observed.backoff.insert(empty.clone(), backoff);
    for _ in 0..3 {
        story.step();
        story.provider.iter_mut().skip(1).for_each(|(.., health)| *health = Health::Unhealthy);
    }
    join(&mut story);
    let b = story.held_by(&Slot::Logical("b".into())).expect("it is held").instance.clone();
    story.apply(Change::Member(MemberOrder { group: web(), instance: b.clone(), order: Order::Replace }));
    story.look();
    for is_by_flavor in [false, true] {
        story.observed.unprepared.extend(is_by_flavor.then(|| empty.clone()));
        let plan = story.plan();
        assert_eq!((plan.retire.contains(&b), plan.urgent.contains(&b)), (true, is_by_flavor), "{plan:?}");
    }
}

#[test]
fn a_command_that_needs_the_last_managers_machine_destroyed_is_refused() {
    let key = ObjectKey::group(&web());
    let order = |order| Change::Member(MemberOrder { group: web(), instance: instance_ref("i001"), order });
    let (three, one) = (Allocation::Size(3), Allocation::LogicalIds(vec!["a".into()]));
    let declare = |version, ids: &[&str]| {
        let allocation = Allocation::LogicalIds(ids.iter().copied().map(LogicalId::from).collect());
        Change::Declare { items: vec![Declaration::of(managers(version, allocation))] }
    };
    let with_field = |name: &str| {
        let mut spec = managers("v1", one.clone());
        let properties =
            spec.template.flavor.properties.as_json().replacen('{', &format!("{{\"{name}\":1,"), 1);
        spec.template.flavor.properties = crate::Opaque::from_json(properties);
        Change::Declare { items: vec![Declaration::of(spec)] }
    };
    for (allocation, change, is_refused) in [
        (&one, with_field("AddOns"), false),
        (&one, with_field("NodeLabels"), false),
        (&one, with_field("Sysctls"), false),
        (&one, with_field("Version"), true),
        (&one, declare("v1", &["a"]), false),
        (&one, declare("v2", &["a"]), true),
        (&one, declare("v2", &["b"]), false),
        (&one, declare("v2", &["a", "b", "c"]), false),
        (&Allocation::LogicalIds(["a", "b", "c"].map(LogicalId::from).into()), declare("v2", &["a"]), true),
        (&three, Change::Object { key: key.clone(), verb: Verb::Destroy }, true),
        (&three, Change::DeleteObjects { keys: vec![key.clone()], orphan: false }, true),
        (&three, Change::DeleteObjects { keys: vec![key.clone()], orphan: true }, false),
        (&three, Change::Resize { group: web(), size: 0, if_revision: None }, true),
        (&three, Change::Resize { group: web(), size: 1, if_revision: None }, false),
        (&three, Change::Declare { items: vec![Declaration::of(managers("v1", Allocation::Size(0)))] }, true),
        (&three, order(Order::Destroy), false),
        (&one, order(Order::Destroy), true),
        (&one, order(Order::Replace), true),
        (&Allocation::Size(1), order(Order::Replace), false),
        (&one, Change::Object { key: key.clone(), verb: Verb::Rollout(Steer::Restart) }, true),
    ] {
        let mut story = Story::new(managers("v1", allocation.clone())).settles();
        join(&mut story);
        let refusal = Answer::Refused(crate::Refusal::LastManagers { group: web() });
        assert_eq!(story.clone().apply(change.clone()) == refusal, is_refused, "{change:?}");
        let mut older = story.clone();
        older.state.level = 3;
        assert_ne!(older.apply(change.clone()), refusal, "managers of 0.4.0 must compute the same state");
        let any = story.state.managers.values().next().expect("a manager").clone();
        let outside =
            Manager { name: "x".into(), address: "x:1".into(), storage: "x".into(), instance: None, ..any };
        story.apply(Change::Join { manager: outside, token: None });
        assert_ne!(story.apply(change), refusal);
    }
}

#[test]
fn a_failed_first_replacement_in_a_quorum_returns_to_the_stable_template() {
    for (is_quorum, replace, returns) in
        [(true, None, true), (true, Some(false), false), (false, None, false)]
    {
        let of = |version| {
            let mut spec = spec(version, Allocation::LogicalIds(["a", "b", "c"].map(LogicalId::from).into()));
            (spec.updating.healthy_deadline, spec.healing.replace) = (Some(Millis::seconds(10)), replace);
            spec
        };
        let mut story = Story::new(of("v1")).settles();
        story.commit(of("v2"));
        for _ in 0..60 {
            story.step();
            for (_, tags, health) in story.provider.iter_mut().filter(|(id, ..)| id.as_str() == "i004") {
                tags.insert(tags::QUORUM.into(), is_quorum.to_string());
                *health = Health::Unhealthy;
            }
        }
        assert_eq!(story.group().phase, Phase::Paused { to: Revision(2) });
        let expected = if returns { (5, 3, 3) } else { (4, 2, 2) };
        let roster = &story.group().roster;
        assert_eq!(
            (story.made, roster.ready(), roster.other_than(Revision(2))),
            expected,
            "{is_quorum} {replace:?}"
        );
    }
}

#[test]
fn an_unhealthy_member_without_its_manager_is_replaced_instead_of_restarted() {
    for (spec, restarts) in
        [(spec("v1", Allocation::Size(3)), true), (managers("v1", Allocation::Size(3)), false)]
    {
        let mut story = Story::new(spec).settles();
        story.guarantees.restarts = true;
        let (slot, since) = (Slot::Ordinal(1), story.now);
        let instance = story.held_by(&slot).expect("it is held").instance.clone();
        let fact = Fact::Unhealthy { slot, instance: instance.clone(), since };
        let report = Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([fact]);
        story.apply(Change::Report(report));
        story.now = since + UNHEALTHY_FOR + Millis::seconds(1);
        story.look();
        let mut sample = HealthSample::after(None, Health::Unhealthy, String::new(), story.now);
        sample.since = since;
        story.observed.health.insert(instance, sample);
        story.observed.asked_all_since = story.now;
        let plan = story.plan();
        assert_eq!(
            (plan.restart.len(), plan.actions.is_empty()),
            (usize::from(restarts), restarts),
            "{plan:?}"
        );
    }
}

#[test]
fn a_dead_voter_waits_for_the_replacement_of_another_only_without_a_majority() {
    for (is_quorum, dead, is_destroyed) in [(true, 1, true), (true, 2, false), (false, 1, false)] {
        let mut story = Story::of(3).settles();
        for (_, tags, _) in &mut story.provider {
            tags.insert(tags::QUORUM.into(), is_quorum.to_string());
        }
        let order = Order::Replace;
        story.apply(Change::Member(MemberOrder { group: web(), instance: instance_ref("i001"), order }));
        story.step();
        story.provider[3].2 = Health::Unknown;
        let (since, mut samples) = (story.now, Vec::new());
        let later = since + UNHEALTHY_FOR + Millis::seconds(1);
        for slot in (1..=dead).map(Slot::Ordinal) {
            let instance = story.held_by(&slot).expect("it is held").instance.clone();
            let fact = Fact::Unhealthy { slot, instance: instance.clone(), since };
            let report =
                Report::new(ObjectKey::group(&web()), story.group().revision, TERM).with_facts([fact]);
            story.apply(Change::Report(report));
            let sample = HealthSample::after(None, Health::Unhealthy, String::new(), later);
            samples.push((instance, HealthSample { since, ..sample }));
        }
        story.now = later;
        story.look();
        story.observed.health.extend(samples);
        story.observed.asked_all_since = later;
        let plan = story.plan();
        let destroyed = Vec::from_iter(plan.actions.iter().filter_map(Action::destroys_in));
        assert_eq!(destroyed, Vec::from_iter(is_destroyed.then_some(Slot::Ordinal(1))), "{plan:?}");
        if is_destroyed {
            let answer = story.apply(Change::Report(story.report()));
            assert!(
                matches!(&answer, Answer::Admitted(it) if matches!(it[..], [Admission::Granted(_)])),
                "{answer:?}"
            );
        }
    }
}
