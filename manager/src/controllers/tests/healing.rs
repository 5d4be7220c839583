//! What is done about members that are of no use, and when nothing is.

use std::collections::BTreeSet;

use model::command::{MemberOrder, Order};
use model::event::Kind;
use model::plan::Wait;
use model::rollout::Phase;
use model::spec::{Amount, Canary, OnFailure};
use model::{Answer, Change, GroupSpec, GroupState, Health, InstanceRef, Refusal, Revision};

use super::*;
use crate::world::Rejection;

/// A group that bears an ill member for a minute, at rest.
async fn impatient(size: u32) -> (Tabletop, Alone) {
    let world = Tabletop::new();
    let manager = Alone::with(world.clone()).await;
    manager.commit(impatient_spec(size)).await;
    manager.until_ready("web").await;
    (world, manager)
}

fn impatient_spec(size: u32) -> GroupSpec {
    let mut spec = group("web", size, "v1");
    spec.healing.unhealthy_for = Some(Millis::seconds(60));
    spec
}

fn living(world: &Tabletop) -> BTreeSet<InstanceId> {
    world.see(|table| table.living().map(|it| it.id.clone()).collect())
}

fn waits(manager: &Alone) -> Vec<Wait> {
    manager.assessments.of(&"web".into()).expect("it is looked after").plan.waits.clone()
}

fn told(manager: &Alone, kind: Kind) -> usize {
    manager.replica.events().0.iter().filter(|it| it.kind == kind).count()
}

pub(super) async fn order(manager: &Alone, instance: &InstanceId, order: Order) -> Answer {
    let instance = InstanceRef::new(&"tabletop/compute".into(), instance);
    manager.propose(Change::Member(MemberOrder { group: "web".into(), instance, order })).await
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stays_ill_is_replaced_when_its_group_has_borne_it_for_long_enough() {
    let (world, manager) = impatient(5).await;
    let before = living(&world);
    let sick = holder(&manager, 2);
    world.is(&sick, Health::Unhealthy);
    pass(55).await;
    assert_eq!(living(&world), before, "it may get well by itself");
    let gone =
        |group: &GroupState| group.roster.values().all(|it| it.instances().all(|it| it.instance.id != sick));
    manager.until_group("web", "another has its slot", gone).await;
    manager.until_ready("web").await;
    let after = living(&world);
    assert_eq!((after.len(), before.difference(&after).count()), (5, 1), "one was replaced");
    assert_eq!(manager.group("web").roster.len(), 5, "in its slot");
    let most = world.see(|table| table.census.iter().map(|it| it.living).max());
    assert_eq!(most, Some(6), "the new one was there first");
}

#[tokio::test(start_paused = true)]
async fn nobody_is_replaced_while_the_plugins_do_not_accept_what_is_stored() {
    let (world, manager) = impatient(5).await;
    let (before, is_told) = (deeds(&world), || {
        waits(&manager).iter().any(|it| matches!(it, Wait::Validation { was_accepted: true, .. }))
    });
    let rejects = |absent| {
        let (plugin, message) = ("tabletop/compute".into(), "unknown field `image`".into());
        world.rejects(vec![Rejection { flavor: false, plugin, absent, message, problems: Vec::new() }]);
    };
    rejects(true);
    pass(400).await;
    assert!(!is_told(), "a plugin that is away has said nothing");
    rejects(false);
    pass(400).await;
    assert!(is_told(), "{:?}", waits(&manager));
    let sick = holder(&manager, 2);
    world.is(&sick, Health::Unhealthy);
    pass(600).await;
    assert_eq!(deeds(&world), before, "it would have no successor");
    world.rejects(Vec::new());
    let gone =
        |group: &GroupState| group.roster.values().all(|it| it.instances().all(|it| it.instance.id != sick));
    manager.until_group("web", "another has its slot", gone).await;
    assert!(!is_told());
}

#[tokio::test(start_paused = true)]
async fn what_does_not_go_is_named_as_the_reason_why_no_other_is_made() {
    let (world, manager) = impatient(5).await;
    world.ends(CallKind::Destroy, Fate::Refused);
    world.is(&holder(&manager, 2), Health::Unhealthy);
    world.until("another is made", |table| table.instances.len() == 6).await;
    world.is(&holder(&manager, 4), Health::Unhealthy);
    pass(300).await;
    assert_eq!(living(&world).len(), 6, "one more than its size is there already");
    assert!(waits(&manager).contains(&Wait::Surge { above: 1 }), "{:?}", waits(&manager));
    world.ends(CallKind::Destroy, Fate::Done);
    manager.until_ready("web").await;
    assert_eq!(living(&world).len(), 5);
}

#[tokio::test(start_paused = true)]
async fn who_gets_well_while_its_successor_boots_stays() {
    let (world, manager) = impatient(3).await;
    let before = living(&world);
    let sick = holder(&manager, 1);
    world.boots_in(Duration::from_secs(200));
    world.is(&sick, Health::Unhealthy);
    manager.until_group("web", "a successor is made", |group| group.roster.pairs() == 1).await;
    world.is(&sick, Health::Healthy);
    manager.until_group("web", "it goes again", |group| group.roster.existing() == 3).await;
    assert_eq!(living(&world), before);
}

#[tokio::test(start_paused = true)]
async fn a_flapping_member_is_replaced_and_one_that_rarely_fails_a_check_is_not() {
    for (healthy_seconds, is_replaced) in [(1, true), (30, false)] {
        let (world, manager) = impatient(3).await;
        let flapping = holder(&manager, 1);
        for _ in 0..1800 / (healthy_seconds + 1) {
            world.is(&flapping, Health::Unhealthy);
            pass(1).await;
            world.is(&flapping, Health::Healthy);
            pass(healthy_seconds).await;
        }
        assert_eq!(holder(&manager, 1) != flapping, is_replaced, "healthy for {healthy_seconds} s at a time");
    }
}

#[tokio::test(start_paused = true)]
async fn when_many_are_ill_at_once_nobody_is_replaced_and_everybody_is_told() {
    let (world, manager) = impatient(100).await;
    let before = deeds(&world);
    let sick: Vec<InstanceId> = (0..40).map(|n| holder(&manager, n * 2)).collect();
    sick.iter().for_each(|it| world.is(it, Health::Unhealthy));
    pass(15).await;
    assert_eq!(told(&manager, Kind::BreakerOpened), 1, "within one round of asking");
    pass(3600).await;
    assert_eq!(deeds(&world), before, "nobody is destroyed, and nobody made");
    assert!(waits(&manager).iter().any(|wait| matches!(wait, Wait::Breaker { .. })), "{:?}", waits(&manager));
    // Whoever an operator names is replaced all the same.
    assert_eq!(order(&manager, &sick[0], Order::Replace).await, Answer::Done);
    world.until("one more is there", |table| table.instances.len() == 101).await;
    sick.iter().for_each(|it| world.is(it, Health::Healthy));
    manager.until_ready("web").await;
    assert_eq!(told(&manager, Kind::BreakerClosed), 1);
    assert_eq!(living(&world).len(), 100);
}

#[tokio::test(start_paused = true)]
async fn max_unhealthy_of_100_percent_lets_healing_replace_every_member() {
    let (world, manager) = impatient(4).await;
    let mut spec = impatient_spec(4);
    spec.healing.max_unhealthy = Some(Amount::Percent(100));
    manager.commit(spec).await;
    let before = living(&world);
    before.iter().for_each(|it| world.is(it, Health::Unhealthy));
    pass(300).await;
    assert!(living(&world).is_disjoint(&before), "{:?}", waits(&manager));
    assert_eq!(told(&manager, Kind::BreakerOpened), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slot_that_never_gets_well_is_given_a_new_member_three_times_an_hour() {
    let (world, manager) = impatient(5).await;
    let made = || calls(&world, CallKind::Provision).len() - 5;
    for second in 0..7200 {
        let all = manager.group("web");
        let here = all.roster.get(&slot(1)).into_iter().flat_map(|it| it.instances());
        // Each is well for a moment.
        here.filter(|it| it.is_ready()).for_each(|it| world.is(&it.instance.id, Health::Unhealthy));
        pass(1).await;
        assert!(second > 3500 || made() <= 3, "{} after {second} s", made());
    }
    assert!((4..=5).contains(&made()), "it is tried again, more rarely: {}", made());
    assert!(
        waits(&manager).iter().any(|wait| matches!(wait, Wait::Remedies { .. })),
        "{:?}",
        waits(&manager)
    );
}

#[tokio::test(start_paused = true)]
async fn a_plugin_that_can_restarts_it_first_and_the_next_time_it_is_replaced() {
    let (world, manager) = impatient(5).await;
    world.promises(Guarantees { restarts: true, ..foreign(Millis(0)) });
    let sick = holder(&manager, 1);
    world.is(&sick, Health::Unhealthy);
    world.until("it is restarted", |table| table.calls(CallKind::Restart).count() == 1).await;
    manager.until_ready("web").await;
    assert_eq!(calls(&world, CallKind::Provision).len(), 5, "nobody was made for it");
    assert_eq!(told(&manager, Kind::InstanceRestarted), 1);
    world.is(&sick, Health::Unhealthy);
    world.until("another takes its slot", |table| table.living().all(|it| it.id != sick)).await;
    assert_eq!(calls(&world, CallKind::Restart).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_member_is_replaced_and_a_pet_only_where_its_group_asks_for_it() {
    let (world, manager) = impatient(3).await;
    let stopped = holder(&manager, 1);
    world.stop(&slot(1));
    world.until("another takes its slot", |table| table.living().all(|it| it.id != stopped)).await;
    let mut pets = impatient_spec(0);
    pets.id = "db".into();
    pets.allocation = model::Allocation::LogicalIds(vec!["a".into(), "b".into(), "c".into()]);
    manager.commit(pets.clone()).await;
    manager.until_ready("db").await;
    let holder = |manager: &Alone| {
        let group = manager.group("db");
        let member = group.roster.get(&model::Slot::Logical("b".into())).and_then(|it| it.occupied());
        member.expect("somebody holds it").instance.id.clone()
    };
    let sick = holder(&manager);
    world.is(&sick, Health::Unhealthy);
    pass(3600).await;
    assert_eq!(holder(&manager), sick, "who has a name may have data");
    pets.healing.replace = Some(true);
    manager.commit(pets).await;
    world.until("another takes its name", |table| table.living().all(|it| it.id != sick)).await;
    manager.until_ready("db").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_that_never_boots_is_replaced_and_its_successor_is_when_it_does_not_either() {
    let (world, manager) = impatient(3).await;
    let mut spec = impatient_spec(4);
    spec.healing.boot_deadline = Some(Millis::seconds(30));
    world.boots_in(Duration::from_secs(100_000));
    manager.commit(spec).await;
    world.until("three were tried", |table| table.calls(CallKind::Provision).count() == 6).await;
    world.boots_in(Duration::from_secs(1));
    pass(7200).await;
    manager.until_ready("web").await;
    assert_eq!(living(&world).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn an_operator_says_what_becomes_of_single_members() {
    let (world, manager) = impatient(5).await;
    let at = |n| holder(&manager, n);
    // A protected one stays, however ill it is and however small its group gets.
    let dear = at(4);
    assert_eq!(order(&manager, &dear, Order::Protect).await, Answer::Done);
    let refused = order(&manager, &dear, Order::Replace).await;
    assert!(matches!(refused, Answer::Refused(Refusal::Stays { .. })), "{refused:?}");
    world.is(&dear, Health::Unhealthy);
    pass(600).await;
    manager.commit(impatient_spec(4)).await;
    world.until("another goes", |table| table.living().count() == 4).await;
    assert!(living(&world).contains(&dear));
    world.is(&dear, Health::Healthy);
    // One that is kept leaves its slot, and another takes it.
    let odd = at(1);
    assert_eq!(order(&manager, &odd, Order::Preserve).await, Answer::Done);
    manager.until_ready("web").await;
    assert!(at(1) != odd && living(&world).len() == 5 && living(&world).contains(&odd));
    pass(600).await;
    assert_eq!(living(&world).len(), 5, "nobody takes it in again, or destroys it");
    assert_eq!(order(&manager, &odd, Order::Destroy).await, Answer::Done);
    world.until("it is destroyed", |table| table.living().count() == 4).await;
    // A smaller group, without this very one.
    let spare = at(0);
    assert_eq!(order(&manager, &spare, Order::Shrink).await, Answer::Done);
    world.until("it goes", |table| table.living().count() == 3).await;
    assert!(!living(&world).contains(&spare));
    assert_eq!(manager.group("web").desired(), 3);
    // Replaced at once, though it is well.
    let (well, before) = (at(2), living(&world));
    assert_eq!(order(&manager, &well, Order::Replace).await, Answer::Done);
    world.until("another has its slot", |table| table.living().all(|it| it.id != well)).await;
    manager.until_ready("web").await;
    assert_eq!(living(&world).difference(&before).count(), 1);
    let none = order(&manager, &well, Order::Restart).await;
    assert!(matches!(none, Answer::Refused(Refusal::NotAMember { .. })), "{none:?}");
}

#[tokio::test(start_paused = true)]
async fn a_drained_member_stays_without_work_until_it_is_given_some() {
    let (world, manager) = impatient(3).await;
    let (one, other, before) = (holder(&manager, 1), holder(&manager, 2), deeds(&world));
    assert_eq!(order(&manager, &one, Order::Drain).await, Answer::Done);
    let has_none = |group: &GroupState| group.care.marks.values().any(|mark| mark.drained.is_some());
    manager.until_group("web", "it has no work", has_none).await;
    assert_eq!((told(&manager, Kind::InstanceDrained), deeds(&world)), (1, before + 1));
    let refused = order(&manager, &other, Order::Drain).await;
    assert!(matches!(refused, Answer::Refused(Refusal::NotSpared { .. })), "{refused:?}");
    pass(3600).await;
    assert_eq!(deeds(&world), before + 1, "nothing is done about it, though its flavor calls it healthy");
    assert_eq!(manager.group("web").roster.ready(), 2, "and it does not count");
    assert!(waits(&manager).iter().any(|wait| matches!(wait, Wait::Drained { .. })), "{:?}", waits(&manager));
    assert_eq!(order(&manager, &one, Order::Activate).await, Answer::Done);
    manager.until_ready("web").await;
    assert_eq!(order(&manager, &other, Order::Drain).await, Answer::Done, "now another can be spared");
    manager.until_group("web", "it has no work", has_none).await;
    // A rollout does not wait for it.
    let mut changed = impatient_spec(3);
    changed.template.instance.properties = model::Opaque::from_json("\"v2\"");
    manager.commit(changed).await;
    manager.until_ready("web").await;
}

#[tokio::test(start_paused = true)]
async fn members_that_an_operator_destroys_go_as_the_group_can_spare_them() {
    let (world, manager) = impatient(4).await;
    let (before, counted) = (living(&world), world.see(|table| table.census.len()));
    let orders = before.iter().map(|it| order(&manager, it, Order::Destroy));
    assert!(futures_util::future::join_all(orders).await.iter().all(|it| *it == Answer::Done));
    world.until("all are gone", |table| table.living().all(|it| !before.contains(&it.id))).await;
    manager.until_ready("web").await;
    assert_eq!(world.see(|table| table.census[counted..].iter().map(|it| it.living).min()), Some(3));
}

#[tokio::test(start_paused = true)]
async fn probes_that_fail_in_all_groups_are_an_event_and_so_is_their_end() {
    let (world, manager) = impatient(1).await;
    for name in ["a", "b", "c"] {
        manager.commit(group(name, 1, "v1")).await;
        manager.until_ready(name).await;
    }
    let all = living(&world);
    for (health, events) in [(Health::Unhealthy, [1, 0]), (Health::Healthy, [1, 1])] {
        all.iter().for_each(|it| world.is(it, health));
        pass(600).await;
        assert_eq!([Kind::BreakerOpened, Kind::BreakerClosed].map(|it| told(&manager, it)), events);
        assert_eq!(living(&world), all);
    }
}

#[tokio::test(start_paused = true)]
async fn the_member_that_leads_the_others_is_replaced_last() {
    let (world, manager) = impatient(3).await;
    let (before, leader) = (living(&world), holder(&manager, 0));
    world.leads(&leader);
    pass(30).await;
    manager.commit(group("web", 3, "v2")).await;
    world.until("the leader is gone", |table| table.living().all(|it| it.id != leader)).await;
    assert!(living(&world).is_disjoint(&before));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_that_only_protected_members_hold_up_pauses_heals_and_goes_on_when_they_may_go() {
    let (world, manager) = impatient(4).await;
    let dear = holder(&manager, 0);
    assert_eq!(order(&manager, &dear, Order::Protect).await, Answer::Done);
    let mut changed = impatient_spec(4);
    changed.template.instance.properties = model::Opaque::from_json("\"v2\"");
    changed.updating.on_failure = OnFailure::Rollback;
    // More than may be replaced.
    changed.updating.canary = Some(Canary { count: 4, bake: Millis::seconds(10), manual: false });
    manager.commit(changed).await;
    manager.until_group("web", "it pauses", |group| group.rollout.is_held_by_members()).await;
    let sick = holder(&manager, 2);
    // One that gets well while its successor boots leaves one too many, which is no reason to go on.
    world.boots_in(Duration::from_secs(30));
    world.is(&sick, Health::Unhealthy);
    world.until("a successor boots", |table| table.living().count() == 5).await;
    world.is(&sick, Health::Healthy);
    pass(100).await;
    assert_eq!(told(&manager, Kind::RolloutResumed), 0);
    world.is(&sick, Health::Unhealthy);
    pass(3600).await;
    assert!(!living(&world).contains(&sick), "it is healed");
    assert_eq!(
        manager.group("web").phase,
        Phase::Paused { to: Revision(2) },
        "and nothing is taken back for it"
    );
    assert_eq!(waits(&manager), [Wait::Protected { instance: dear.clone() }]);
    assert_eq!(order(&manager, &dear, Order::Unprotect).await, Answer::Done);
    manager.until_group("web", "it ends", |group| group.phase == Phase::Succeeded { at: Revision(2) }).await;
    assert!(!living(&world).contains(&dear));
}

#[tokio::test(start_paused = true)]
async fn members_that_an_operator_restarts_go_one_after_the_other_is_well_again() {
    let (world, manager) = impatient(3).await;
    world.promises(Guarantees { restarts: true, ..foreign(Millis(0)) });
    world.boots_in(Duration::from_secs(20));
    let all = living(&world);
    let orders = all.iter().map(|it| order(&manager, it, Order::Restart));
    assert!(futures_util::future::join_all(orders).await.iter().all(|it| *it == Answer::Done));
    world.until("all are restarted", |table| table.calls(CallKind::Restart).count() == 3).await;
    let restarts = calls(&world, CallKind::Restart);
    assert!(restarts.windows(2).all(|it| it[1].at - it[0].at >= Duration::from_secs(20)), "{restarts:?}");
    pass(60).await;
    assert_eq!((manager.group("web").roster.ready(), living(&world)), (3, all));
}

#[tokio::test(start_paused = true)]
async fn an_ordered_restart_drains_one_member_at_a_time_and_activates_it_when_it_is_back() {
    let (world, manager) = impatient(3).await;
    world.promises(Guarantees { restarts: true, ..foreign(Millis(0)) });
    world.boots_in(Duration::from_secs(20));
    world.has_maintenance();
    world.next_end(CallKind::Drain, [Fate::Refused; 3]);
    for number in [1, 0] {
        assert_eq!(order(&manager, &holder(&manager, number), Order::Restart).await, Answer::Done);
        world.until("a drain has begun", |table| table.calls(CallKind::Drain).count() > 0).await;
    }
    world.until("both are activated", |table| table.calls(CallKind::Activate).count() == 2).await;
    let [drains, restarts, activations] =
        [CallKind::Drain, CallKind::Restart, CallKind::Activate].map(|it| calls(&world, it));
    assert_eq!((drains.len(), restarts.len()), (5, 2));
    assert!(drains[3].at < restarts[0].at && drains[4].at < restarts[1].at, "{drains:?} {restarts:?}");
    assert!(drains[4].at >= restarts[0].at + Duration::from_secs(20), "{drains:?} {restarts:?}");
    assert!(drains[4].at > activations[0].at, "{drains:?} {activations:?}");
    assert!(activations[0].at >= restarts[0].at + Duration::from_secs(20), "{activations:?}");
    manager
        .until_group("web", "no order is left", |it| it.care.marks.values().all(|it| it.order().is_none()))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_never_ends_keeps_only_a_healthy_member_from_its_restart() {
    let (world, manager) = impatient(3).await;
    world.promises(Guarantees { restarts: true, ..foreign(Millis(0)) });
    world.has_maintenance();
    world.ends(CallKind::Drain, Fate::Refused);
    let member = holder(&manager, 1);
    for (round, cancel) in [(1, Order::Activate), (2, Order::Protect)] {
        order(&manager, &member, Order::Restart).await;
        pass(600).await;
        assert_eq!(manager.group("web").serving(), 2, "the log has that it is away");
        order(&manager, &member, cancel).await;
        pass(60).await;
        assert_eq!([CallKind::Restart, CallKind::Activate].map(|it| calls(&world, it).len()), [0, round]);
    }
    order(&manager, &member, Order::Unprotect).await;
    world.is(&member, Health::Unhealthy);
    manager.until_group("web", "it is unhealthy", |it| it.roster.ready() == 2).await;
    order(&manager, &member, Order::Restart).await;
    pass(30).await;
    assert_eq!(calls(&world, CallKind::Restart).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn what_a_member_said_when_it_failed_is_in_one_event_whether_it_was_ready_or_not() {
    let (world, manager) = impatient(2).await;
    world.boots_in(Duration::from_secs(100));
    manager.commit(impatient_spec(3)).await;
    world.until("a third boots", |table| table.living().count() == 3).await;
    world.fail(&slot(0), "out of memory");
    world.fail(&slot(2), "Init exited with 6: late");
    pass(30).await;
    let (events, _) = manager.replica.events();
    let failed: Vec<_> = events.iter().filter(|it| it.kind == Kind::InstanceFailed).collect();
    assert_eq!(failed.len(), 2, "{failed:?}");
    assert!(failed.iter().any(|it| it.message.contains("Init exited with 6: late")), "{failed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_is_not_replaced_while_the_checks_of_the_others_are_timing_out() {
    let (world, manager) = impatient(5).await;
    let mut spec = impatient_spec(5);
    spec.healing.unhealthy_for = Some(Millis::seconds(2));
    manager.commit(spec).await;
    let before = deeds(&world);
    for number in 0..5 {
        world.is(&holder(&manager, number), Health::Unhealthy);
        world.checks_in(&holder(&manager, number), Duration::from_secs(if number == 0 { 0 } else { 14 }));
    }
    pass(60).await;
    assert_eq!(deeds(&world), before);
}
