//! The copy of a `cluster`'s deletion protection at its provider.

use model::command::{Declaration, MemberOrder, Order};
use model::tags;
use serde_json::json;

use super::*;

const POOLS: [&str; 2] = ["prod-control-plane", "prod-web"];

fn key() -> ObjectKey {
    model::objects::key("cluster/prod").unwrap()
}

/// One machine in each pool. Without `has_object`, they are created without the tag, like those of 0.5.0.
async fn declare(manager: &Alone, has_object: bool) {
    let properties = json!({
        "Swarm": {}, "Provider": {"Plugin": "tabletop"}, "Workers": {"web": {"Size": 1}}, "Access": {"SSHKey": "key"},
    });
    let (spec, _) = model::objects::check(key(), properties, json!({"Groups": POOLS})).unwrap();
    let objects = Vec::from_iter(has_object.then(|| spec.into()));
    let groups = POOLS.map(|it| Declaration::of(group(it, 1, "v1"))).into();
    let (origin, renames) = Default::default();
    manager.propose(Change::DeclareObjects { objects, groups, origin, prune: None, renames }).await;
    pass(60).await;
}

/// The tag of each pool's machine, soon after a change.
async fn tags(world: &Tabletop) -> [String; 2] {
    pass(2).await;
    world.see(|table| {
        POOLS.map(|pool| {
            let machine = table.living().find(|it| it.tags[tags::GROUP] == pool).unwrap();
            machine.tags.get(tags::PROTECTION).cloned().unwrap_or_default()
        })
    })
}

#[tokio::test(start_paused = true)]
async fn the_tags_follow_each_protection_and_cost_no_call_while_idle() {
    let world = Tabletop::new();
    let manager = Alone::with(world.clone()).await;
    declare(&manager, true).await;
    assert_eq!(tags(&world).await, ["none", ""]);
    assert!(calls(&world, CallKind::Label).is_empty());

    let web = ObjectKey::group(&POOLS[1].into());
    for (key, expected) in [(key(), ["cluster", "cluster"]), (web, ["other", "group"])] {
        manager.propose(Change::SetProtection { key: key.clone(), protected: true }).await;
        assert_eq!(tags(&world).await, expected);
        manager.propose(Change::SetProtection { key, protected: false }).await;
        assert_eq!(tags(&world).await, ["none", "none"]);
    }
    let instance = manager.group(POOLS[1]).members().next().unwrap().clone();
    manager
        .propose(Change::Member(MemberOrder { group: POOLS[1].into(), instance, order: Order::Protect }))
        .await;
    assert_eq!(tags(&world).await, ["other", "instance"]);

    let before = deeds(&world);
    pass(1000).await;
    assert_eq!(deeds(&world), before);
    assert_eq!(calls(&world, CallKind::Provision).len(), 2, "a tag has replaced a machine");
}

#[tokio::test(start_paused = true)]
async fn older_machines_get_the_tag_despite_failures_and_new_ones_are_created_with_it() {
    let world = Tabletop::new();
    let manager = Alone::with(world.clone()).await;
    declare(&manager, false).await;
    assert_eq!(tags(&world).await, ["", ""]);
    declare(&manager, true).await;
    assert_eq!(tags(&world).await, ["none", ""]);

    world.next_end(CallKind::Label, [Fate::Refused, Fate::Refused]);
    manager.propose(Change::SetProtection { key: key(), protected: true }).await;
    pass(30).await;
    assert_eq!(tags(&world).await, ["cluster", "cluster"]);

    let labelled = calls(&world, CallKind::Label).len();
    world.kill(&slot(0));
    world.until("it is replaced", |table| table.calls(CallKind::Provision).count() > 2).await;
    pass(120).await;
    assert_eq!(tags(&world).await, ["cluster", "cluster"]);
    assert_eq!(calls(&world, CallKind::Label).len(), labelled);
}
