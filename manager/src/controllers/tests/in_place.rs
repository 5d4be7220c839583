//! Changes of the flavor's part that take effect in members that run.

use model::event::Kind;
use model::spec::OnFailure;
use model::{GroupSpec, GroupState, Opaque, Phase};

use super::*;

/// The group with another word for its flavor.
fn probed(size: u32, by: &str) -> GroupSpec {
    let mut spec = group("web", size, "v1");
    spec.template.flavor.properties = Opaque::from_json(format!("{{\"Health\":\"{by}\"}}"));
    spec
}

/// A group at rest, whose flavor can change what runs.
async fn updatable(size: u32) -> (Tabletop, Alone) {
    let world = Tabletop::new();
    world.updates();
    let manager = Alone::with(world.clone()).await;
    manager.commit(probed(size, "8080")).await;
    manager.until_ready("web").await;
    (world, manager)
}

fn updated(manager: &Alone) -> usize {
    manager.replica.events().0.iter().filter(|it| it.kind == Kind::InstanceUpdated).count()
}

fn is_paused(group: &GroupState) -> bool {
    matches!(group.phase, Phase::Paused { .. })
}

#[tokio::test(start_paused = true)]
async fn a_change_that_its_flavor_can_bring_to_them_replaces_nobody() {
    let (world, manager) = updatable(5).await;
    manager.commit(probed(5, "9090")).await;
    manager.until_ready("web").await;
    assert_eq!((deeds(&world), calls(&world, CallKind::Update).len()), (5 + 5, 5), "each is updated once");
    assert_eq!(updated(&manager), 5);
    let here = manager.group("web");
    assert!(here.outdated().next().is_none() && here.care.marks.is_empty(), "{:?}", here.care);
    let hashes = world.see(|table| {
        table
            .living()
            .map(|it| it.tags[model::tags::CONFIG_HASH].clone())
            .collect::<std::collections::BTreeSet<_>>()
    });
    assert!(hashes.iter().eq([&here.template().hash]), "and has its tag: {hashes:?}");
    // Who needs another machine is replaced as ever, and so is everybody when the flavor says that it cannot.
    let mut other = probed(5, "9090");
    other.template.instance.properties = Opaque::from_json("\"v2\"");
    manager.commit(other).await;
    manager.until_ready("web").await;
    assert_eq!(calls(&world, CallKind::Provision).len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_makes_members_ill_stops_at_the_first_and_goes_back_without_replacing_anybody() {
    let (world, manager) = updatable(5).await;
    world.ends(CallKind::Update, Fate::Refused);
    let mut broken = probed(5, "nobody there");
    broken.updating.healthy_deadline = Some(Millis::seconds(60));
    broken.updating.on_failure = OnFailure::Pause;
    manager.commit(broken).await;
    manager.until_group("web", "its rollout is paused", is_paused).await;
    let outdated = manager.group("web").outdated().count();
    assert_eq!(outdated, 4, "one was tried");
    world.ends(CallKind::Update, Fate::Done);
    manager.commit(probed(5, "8080")).await;
    manager.until_ready("web").await;
    assert_eq!(calls(&world, CallKind::Provision).len(), 5, "nobody was made for it");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_its_flavor_cannot_bring_to_them_replaces_everybody() {
    let (world, manager) = at_rest(3).await;
    manager.commit(probed(3, "9090")).await;
    manager.until_ready("web").await;
    let made = [CallKind::Provision, CallKind::Destroy, CallKind::Update].map(|it| calls(&world, it).len());
    assert_eq!(made, [6, 3, 0]);
}

#[tokio::test(start_paused = true)]
async fn members_that_are_protected_get_such_a_change_too() {
    let (_world, manager) = updatable(3).await;
    for n in 0..3 {
        super::healing::order(&manager, &holder(&manager, n), model::command::Order::Protect).await;
    }
    manager.commit(probed(3, "9090")).await;
    pass(60).await;
    assert_eq!(
        (manager.group("web").phase, updated(&manager)),
        (Phase::Succeeded { at: model::Revision(2) }, 3)
    );
}
