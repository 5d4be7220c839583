//! Providers that limit their callers and take instances away.

use model::event::Kind;
use model::{Allocation, Health, Slot};

use super::*;

/// The gaps between the listings of the next five minutes, in seconds, while the plugin sends an event every second.
async fn listing_gaps(world: &Tabletop) -> Vec<f64> {
    let before = calls(world, CallKind::List).len();
    for _ in 0..300 {
        world.says_an_event();
        pass(1).await;
    }
    calls(world, CallKind::List)[before..].windows(2).map(|it| (it[1].at - it[0].at).as_secs_f64()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_failing_listing_backs_off_and_honours_the_providers_delay() {
    let (world, _manager) = at_rest(2).await;
    world.ends(CallKind::List, Fate::Refused);
    let gaps = listing_gaps(&world).await;
    assert!(gaps[0] < 2.0 && gaps[5..].iter().all(|it| (20.0..22.0).contains(it)), "{gaps:?}");
    world.limits_listings(Duration::ZERO, Some(Duration::from_secs(90)));
    let gaps = listing_gaps(&world).await;
    assert!(gaps.len() > 1 && gaps.iter().all(|it| *it >= 90.0), "{gaps:?}");
    world.ends(CallKind::List, Fate::Done);
    assert!(listing_gaps(&world).await.iter().all(|it| *it < 2.0));
}

#[tokio::test(start_paused = true)]
async fn nothing_shortens_the_declared_listing_interval() {
    let (world, manager) = at_rest(2).await;
    world.limits_listings(Duration::from_secs(7), None);
    manager.commit(group("web", 4, "v2")).await;
    let gaps = listing_gaps(&world).await;
    assert!(gaps[1..].iter().all(|it| (7.0..8.0).contains(it)), "{gaps:?}");
    manager.until_ready("web").await;
}

#[tokio::test(start_paused = true)]
async fn interrupted_members_are_replaced_together_although_the_breaker_is_open() {
    let (world, manager) = at_rest(8).await;
    (0..5).for_each(|n| world.is(&holder(&manager, n), Health::Unhealthy));
    pass(200).await;
    let has_event = |kind| manager.replica.events().0.iter().filter(|it| it.kind == kind).count();
    assert_eq!(has_event(Kind::BreakerOpened), 1);
    let interrupted = [5, 6, 7].map(|n| holder(&manager, n));
    (5..8).for_each(|n| world.interrupt(&slot(n)));
    pass(2).await;
    assert_eq!(calls(&world, CallKind::Provision).len(), 11);
    pass(60).await;
    for kind in [CallKind::Drain, CallKind::Destroy] {
        let mut ended: Vec<_> = calls(&world, kind).into_iter().filter_map(|it| it.instance).collect();
        ended.sort_by_key(|id| interrupted.iter().position(|it| it == id));
        assert_eq!(ended, interrupted);
    }
    assert_eq!((has_event(Kind::InstanceInterrupted), world.see(|it| it.living().count())), (3, 8));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_member_with_a_logical_id_is_destroyed_before_it_is_replaced() {
    let world = Tabletop::new();
    let manager = Alone::with(world.clone()).await;
    let allocation = Allocation::LogicalIds(vec!["a".into(), "b".into(), "c".into()]);
    manager.commit(model::GroupSpec { allocation, ..group("web", 0, "v1") }).await;
    manager.until_ready("web").await;
    ["a", "b"].iter().for_each(|id| world.interrupt(&Slot::Logical((*id).into())));
    pass(5).await;
    let (destroys, creates) = (calls(&world, CallKind::Destroy), calls(&world, CallKind::Provision));
    assert_eq!((destroys.len(), creates.len()), (2, 5));
    assert!(destroys.iter().all(|it| it.at <= creates[3].at));
}
