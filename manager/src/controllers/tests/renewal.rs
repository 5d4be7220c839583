//! `MaxAge`.

use model::GroupSpec;
use model::command::{Declaration, MemberOrder, Order, Steer};
use model::spec::{OnFailure, Window, Windows};
use model::volumes::{GroupVolumes, Holding, VolumeReport};
use serde_json::json;

use super::*;

const POOLS: [&str; 2] = ["control", "web"];

/// A cluster whose machines may be ten minutes old.
async fn cluster(adjust: impl Fn(&mut GroupSpec, &Alone)) -> (Tabletop, Alone) {
    let world = Tabletop::new();
    world.boots_in(Duration::from_secs(20));
    let manager = Alone::with(world.clone()).await;
    let properties = json!({
        "Swarm": {}, "Provider": {"Plugin": "tabletop"}, "Workers": {"web": {"Size": 3}}, "Access": {"SSHKey": "key"}, "MaxAge": "10m",
    });
    let options = json!({"Groups": POOLS, "Images": {"control": {"Field": "/image", "Newest": "newest"}}});
    let (spec, _) = model::objects::check(key(), properties, options).unwrap();
    let mut groups = POOLS.map(|it| group(it, 3, "v1"));
    groups[0].template.instance.properties = model::Opaque::from_json(with_image("v1"));
    groups.iter_mut().for_each(|it| adjust(it, &manager));
    let (objects, groups, (origin, renames)) =
        (vec![spec.into()], groups.map(Declaration::of).into(), Default::default());
    manager.propose(Change::DeclareObjects { objects, groups, origin, prune: None, renames }).await;
    pass(500).await;
    assert_eq!(deeds(&world), 6, "young machines stay");
    (world, manager)
}

fn with_image(image: &str) -> String {
    json!({"image": image, "source": "newest"}).to_string()
}

fn key() -> ObjectKey {
    model::objects::key("cluster/prod").unwrap()
}

fn is_overdue(manager: &Alone) -> bool {
    manager.assessments.status(&key()).unwrap().1.troubles.iter().any(|it| it.0 == "MachinesOverdue")
}

#[tokio::test(start_paused = true)]
async fn old_machines_are_replaced_once_and_one_at_a_time_unless_protected() {
    let (world, manager) = cluster(|_, _| {}).await;
    let instance = manager.group("control").members().next().unwrap().clone();
    manager
        .propose(Change::Member(MemberOrder { group: "control".into(), instance, order: Order::Protect }))
        .await;
    for _ in 0..600 {
        pass(1).await;
        assert!((6..=7).contains(&world.see(|it| it.living().count())));
    }
    assert_eq!((calls(&world, CallKind::Destroy).len(), is_overdue(&manager)), (5, false));
    pass(600).await;
    assert_eq!(calls(&world, CallKind::Destroy).len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_machine_with_volumes_holds_only_its_own_pool_until_it_is_protected() {
    let (world, manager) = cluster(|_, _| {}).await;
    let instance = manager.group("web").members().next().unwrap().clone();
    let holding = Holding { volumes: [("volume db".to_owned(), Vec::new())].into(), survives_destroy: false };
    let report =
        VolumeReport { instance: instance.clone(), holding, released: [].into(), in_maintenance: false };
    let news = GroupVolumes { group: "web".into(), reporting: Vec::new(), reports: vec![report] };
    manager.propose(Change::ReportVolumes(news)).await;
    pass(400).await;
    assert_eq!((calls(&world, CallKind::Destroy).len(), is_overdue(&manager)), (3, true));

    let order = MemberOrder { group: "web".into(), instance: instance.clone(), order: Order::Protect };
    manager.propose(Change::Member(order)).await;
    pass(200).await;
    assert_eq!((calls(&world, CallKind::Destroy).len(), is_overdue(&manager)), (5, false));
    assert!(manager.group("web").members().any(|it| *it == instance));
}

#[tokio::test(start_paused = true)]
async fn the_first_failure_stops_every_pool_until_an_operator_acts() {
    for (on_failure, steer) in [(OnFailure::Pause, Steer::Resume), (OnFailure::Rollback, Steer::Restart)] {
        let (world, manager) = cluster(|it, _| {
            (it.updating.on_failure, it.updating.healthy_deadline) = (on_failure, Some(Millis::seconds(60)));
        })
        .await;
        let members = || {
            POOLS.map(|it| {
                Vec::from_iter(
                    manager.group(it).roster.values().map(|it| it.occupied().unwrap().instance.clone()),
                )
            })
        };
        let old = members();
        world.boots_in(Duration::from_secs(100_000));
        pass(800).await;
        let tried = Vec::from_iter(POOLS.into_iter().filter(|it| manager.group(it).revision.0 > 1));
        assert!(is_overdue(&manager) && tried.len() == 1 && members() == old, "{on_failure:?} {tried:?}");
        assert_eq!(calls(&world, CallKind::Provision).len(), 7, "{on_failure:?}");
        world.boots_in(Duration::from_secs(20));
        manager
            .propose(Change::Object { key: ObjectKey::group(&tried[0].into()), verb: Verb::Rollout(steer) })
            .await;
        pass(400).await;
        assert!(
            !is_overdue(&manager) && members().concat().iter().all(|it| !old.concat().contains(it)),
            "{on_failure:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_window_holds_only_its_own_pool() {
    let (_, manager) = cluster(|it, manager| {
        let opens = ((manager.state().time.0 / 3_600_000 + 6) % 24 * 60) as u16;
        if it.id.as_str() == "control" {
            it.updating.windows = Windows::new(&[Window::new(0x7f, opens, opens + 59).unwrap()]).unwrap();
        }
    })
    .await;
    pass(500).await;
    assert_eq!(POOLS.map(|it| manager.group(it).revision.0), [1, 2]);
}

/// The images of the ready members of `control`.
fn images(manager: &Alone) -> Vec<String> {
    let group = manager.group("control");
    let ready = group.roster.values().filter_map(|it| it.occupied()).filter(|it| it.is_ready());
    ready.map(|it| group.templates[&it.template].template.instance.properties.as_json().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_renewal_waits_for_the_lookup_of_the_newest_image_and_rolls_it_out() {
    let (world, manager) = cluster(|_, _| {}).await;
    world.publishes(None);
    pass(900).await;
    assert_eq!((manager.group("control").revision.0, is_overdue(&manager)), (1, true));
    world.publishes(Some("v2"));
    pass(400).await;
    assert_eq!(images(&manager), vec![with_image("v2"); 3]);
    assert!(!is_overdue(&manager));
}

#[tokio::test(start_paused = true)]
async fn healing_keeps_the_proven_image_while_the_newest_is_broken() {
    let (world, manager) = cluster(|it, _| it.updating.healthy_deadline = Some(Millis::seconds(60))).await;
    world.publishes(Some("v2"));
    world.boots_in(Duration::from_secs(100_000));
    pass(400).await;
    assert!(is_overdue(&manager) && manager.group("control").revision.0 == 2);
    world.boots_in(Duration::from_secs(20));
    let group = manager.group("control");
    let (slot, lost) = group.roster.iter().find(|(_, it)| it.incoming_occupied().is_none()).unwrap();
    let lost = &lost.occupied().unwrap().instance;
    while world.see(|it| it.living().any(|it| it.id == lost.id)) {
        world.kill(slot);
    }
    pass(200).await;
    assert!(manager.group("control").members().all(|it| it != lost));
    assert_eq!(images(&manager), vec![with_image("v1"); 3]);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_was_rolled_back_to_another_source_keeps_its_image() {
    let (world, manager) = cluster(|it, _| it.template = group("any", 3, "other").template).await;
    world.publishes(Some("v2"));
    pass(500).await;
    assert_eq!(manager.group("control").revision.0, 2);
    assert_eq!(images(&manager), [r#"{"image":"other"}"#; 3]);
}
