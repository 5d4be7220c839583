use types::tags::{self, Tags};

use super::*;
use crate::address::Address;
use crate::config::Config;
use crate::fake::{self, Fake};

const PROPERTIES: &str = r#"{"SwarmJoinIP":"10.0.0.1","EngineLabels":{"rack":"7"},
    "Attachments":{"*":[{"ID":"v","Type":"ebs"}]}}"#;

fn flavor(role: Role, fake: &Arc<Fake>) -> Nodes {
    let engines = Engines::new(Config { rotate: true, ..Config::default() });
    engines.insert(Arc::clone(fake) as Arc<dyn Engine>);
    Nodes { role, engines: Arc::new(engines) }
}

fn three() -> Allocation {
    Allocation::LogicalIds(["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(LogicalId::from).into())
}

fn base(logical_id: Option<&str>, slot: &str) -> InstanceSpec {
    let tags = [(tags::OWNER, "c"), (tags::GROUP, "g"), (tags::SLOT, slot), (tags::GENERATION, "1")];
    InstanceSpec {
        properties: Opaque::null(),
        tags: tags.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        init: "echo own".into(),
        logical_id: logical_id.map(Into::into),
        attachments: Vec::new(),
    }
}

async fn prepare(it: &Nodes, properties: &str, spec: InstanceSpec) -> Result<InstanceSpec, Error> {
    let index = Index { group: "g".into(), sequence: 3 };
    let allocation = if it.role == Role::Manager { three() } else { Allocation::Size(2) };
    it.prepare(&Opaque::from_json(properties), spec, &allocation, &index).await
}

fn described(tags: Tags) -> Description {
    Description { id: "i".into(), logical_id: None, tags, properties: None, state: None }
}

#[tokio::test]
async fn the_first_manager_makes_the_swarm_and_everybody_else_waits_for_it() {
    let fake = Arc::new(Fake::default());
    fake.world().membership = Membership::None;
    let (managers, workers) = (flavor(Role::Manager, &fake), flavor(Role::Worker, &fake));
    let first = prepare(&managers, PROPERTIES, base(Some("10.0.0.1"), "1")).await.expect("it is prepared");
    assert!(
        first.init.starts_with("#!/bin/sh\n")
            && kit::boot::steps_of(&first.init).unwrap()[0].ends_with("\necho own")
    );
    assert!(
        first.init.contains("ADDRESS='10.0.0.1'\nOTHERS='10.0.0.2 10.0.0.3'\nJOIN=''\nTOKEN=''\n")
            && first.init.contains("\"rack=7\"")
    );
    assert_eq!(first.attachments.len(), 1);
    assert!(!first.tags.contains_key(link::CLUSTER) && first.tags.contains_key(link::KEY));
    for (it, id) in [(&managers, Some("10.0.0.2")), (&workers, None)] {
        let error = prepare(it, PROPERTIES, base(id, "2")).await.expect_err("there is no Swarm");
        assert!(
            error.class == Class::Unavailable
                && error.message.contains("the manager 10.0.0.1 to initialize it"),
            "{error}"
        );
    }
    let error = prepare(&managers, PROPERTIES, base(Some("10.0.0.9"), "2")).await.expect_err("a stranger");
    assert!(error.message.contains("not in LogicalIDs"), "{error}");
    fake.world().strangers.push("10.0.0.3".parse().expect("an address"));
    let error =
        prepare(&managers, PROPERTIES, base(Some("10.0.0.1"), "1")).await.expect_err("a second Swarm");
    assert!(error.message.contains("a Swarm manager is listening at 10.0.0.3"), "{error}");
}

#[tokio::test]
async fn a_deferred_join_needs_no_engine_and_keeps_the_link() {
    let (fake, properties) =
        (Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)])), r#"{"BootService":{}}"#);
    let workers = flavor(Role::Worker, &fake);
    let mut spec = InstanceSpec { init: String::new(), ..base(None, "0") };
    let complete = prepare(&workers, properties, spec.clone()).await.expect("the Swarm exists");
    fake.is_away(true);
    spec.tags.insert(DEFER_TAG.to_owned(), "true".to_owned());
    let deferred = prepare(&workers, properties, spec).await.expect("no Swarm is needed");
    let [early, late] = [&deferred, &complete].map(|it| boot::steps_of(&it.init).expect("steps"));
    assert_eq!(early.last().copied().and_then(boot::step_name), Some(DEFERRED_STEP));
    assert_eq!(early[..early.len() - 1], late[..late.len() - 1]);
    assert_eq!(deferred.tags[link::KEY], complete.tags[link::KEY]);
}

#[tokio::test]
async fn the_engine_of_the_first_manager_need_not_run_before_its_machine() {
    let address = Address::Tcp("10.0.0.1:2375".into(), None);
    let engines = Engines::new(Config { engine: address, ..Config::default() });
    let fake = Arc::new(Fake::default());
    fake.is_away(true);
    engines.insert(Arc::clone(&fake) as Arc<dyn Engine>);
    let managers = Nodes { role: Role::Manager, engines: Arc::new(engines) };
    assert!(prepare(&managers, PROPERTIES, base(Some("10.0.0.1"), "1")).await.is_ok());
    let error =
        prepare(&managers, PROPERTIES, base(Some("10.0.0.2"), "2")).await.expect_err("nobody answers");
    assert_eq!(error.class, Class::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_token_is_in_the_script_alone_and_replaced_after_use() {
    let fake = Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)]));
    let workers = flavor(Role::Worker, &fake);
    let [a, b] = ["1", "2"].map(|slot| prepare(&workers, PROPERTIES, base(None, slot)));
    let (a, b) = (a.await.expect("it is prepared"), b.await.expect("it is prepared"));
    assert!(a.init.contains("JOIN='10.0.0.1:2377'\nTOKEN='SWMTKN-1-worker-0'\nCLUSTER='swarm-1'\n"));
    assert!(!format!("{:?} {:?}", a.tags, a.attachments).contains("SWMTKN"));
    assert_eq!(a.tags[link::CLUSTER], "swarm-1");
    let again = prepare(&workers, PROPERTIES, base(None, "1")).await.expect("it is prepared");
    assert_eq!(again.tags[link::KEY], a.tags[link::KEY], "it is the same machine");

    let health = async |spec: &InstanceSpec| {
        let verdict = workers.healthy(&Opaque::from_json(PROPERTIES), &described(spec.tags.clone())).await;
        verdict.expect("it is told").health
    };
    assert_eq!(health(&a).await, Health::Unknown, "it has not joined");
    for (id, spec) in [("2", &a), ("3", &b)] {
        assert_eq!(fake.world().rotated, [], "somebody is still to join");
        fake.world().nodes.push(fake::node(id, &spec.tags[link::KEY]));
        tokio::time::sleep(Duration::from_millis(1100)).await;
        assert_eq!(health(spec).await, Health::Healthy);
    }
    assert_eq!(fake.world().rotated, [Role::Worker]);
    assert_eq!(health(&a).await, Health::Healthy);
    assert_eq!(fake.world().rotated.len(), 1, "once is enough");
    let all = fake.world().nodes.clone();
    for _ in 0..3 {
        fake.world().nodes.clone_from(&all);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(health(&a).await, Health::Healthy);
        fake.world().nodes.retain(|it| it.id != "2");
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(health(&a).await, Health::Unknown, "one list is no proof");
    }
    tokio::time::sleep(crate::verdict::REMOVED_AFTER).await;
    assert_eq!(health(&a).await, Health::Unhealthy, "it was removed, and has not to join any more");
    fake.is_away(true);
    tokio::time::sleep(Duration::from_millis(1100)).await;
    assert_eq!(health(&a).await, Health::Unknown, "the Swarm cannot be asked");
}

#[tokio::test]
async fn a_template_gets_the_names_of_infrakit() {
    let fake = Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)]));
    let managers = flavor(Role::Manager, &fake);
    let of = |template: &str| {
        let url = serde_json::to_string(&format!("str://{template}")).expect("a text");
        format!(r#"{{"SwarmJoinIP":"10.0.0.1","InitScriptTemplateURL":{url}}}"#)
    };
    let template = "\n#!/bin/sh\n{{ SPEC.SwarmJoinIP }} {{ INSTANCE_LOGICAL_ID }} {{ index ALLOCATIONS.LogicalIDs 2 }} \
                    {{ INDEX.Group }} {{ SWARM_MANAGER_ADDR }} {{ SWARM_JOIN_TOKENS.Manager }}{{ SWARM_JOIN_TOKENS.Worker }} \
                    {{ SWARM_CLUSTER_ID }} {{ SWARM_INITIALIZED }}\n{{ range INFRAKIT_LABELS }}{{ . }}\n{{ end }}";
    let made = prepare(&managers, &of(template), base(Some("10.0.0.2"), "2")).await.expect("it is prepared");
    let lines: Vec<&str> = made.init.lines().collect();
    assert_eq!(lines[0], "#!/bin/sh");
    assert_eq!(lines[1], "10.0.0.1 10.0.0.2 10.0.0.3 g 10.0.0.1:2377 SWMTKN-1-manager-0 swarm-1 true");
    let label = format!("{}={}", link::KEY, made.tags[link::KEY]);
    assert!(lines.contains(&label.as_str()), "{lines:?}");

    let broken = of("{{ SWARM_JOIN_TOKENS.Manager | fetch }}");
    let error = prepare(&managers, &broken, base(Some("10.0.0.2"), "2")).await.expect_err("it fails");
    assert!(!error.message.contains("SWMTKN-1"), "{error}");
    let error = managers.validate(&Opaque::from_json(broken), &three()).await.expect_err("it fails");
    assert_eq!(error.class, Class::InvalidSpec, "it is told when the group is committed");
}

#[tokio::test]
async fn which_engine_is_asked_replaces_nobody() {
    let it = flavor(Role::Worker, &Arc::new(Fake::default()));
    let from = Opaque::from_json(PROPERTIES);
    for (to, can) in [
        (PROPERTIES.replace("10.0.0.1", "10.0.0.2"), true),
        (PROPERTIES.replacen('{', r#"{"Docker":{"Host":"tcp://a"},"#, 1), true),
        (PROPERTIES.replacen('{', r#"{"Capacity":{"CPU":2},"#, 1), true),
        (PROPERTIES.replacen('{', r#"{"GPUs":{"Count":2},"#, 1), false),
        (PROPERTIES.replace("\"7\"", "\"8\""), false),
    ] {
        assert_eq!(it.can_update(&from, &Opaque::from_json(&to)).await, Ok(can), "{to}");
    }
}

#[tokio::test]
async fn it_is_what_groups_expect_of_a_flavor() {
    let fake = Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)]));
    let place = tempfile::tempdir().expect("a directory");
    let plugin = spi::Plugin::default().with_flavor("worker", Arc::new(flavor(Role::Worker, &fake)));
    let _running = spi::serve(place.path(), "swarm", plugin).expect("it is served");
    let client = spi::Directory::new(place.path()).find(&"swarm".into()).expect("it is there").client();
    let report = spi::conformance::flavors(&client, "worker", &Opaque::from_json(PROPERTIES)).await;
    assert!(report.passed(), "{report}");
}

#[tokio::test(start_paused = true)]
async fn the_node_of_a_lost_machine_leaves_when_another_has_its_slot() {
    let slot = |generation: &str| {
        let mut tags = base(Some("10.0.0.3"), "3").tags;
        tags.insert(tags::GENERATION.to_owned(), generation.to_owned());
        tags
    };
    let link = |generation| link::of(&slot(generation)).expect("it has a slot");
    let up = |id: &str, link: &str| fake::manager(id, link, true);
    let nodes = vec![up("10.0.0.1", "a"), up("10.0.0.2", "b"), fake::manager("lost", &link("1"), false)];
    let fake = Arc::new(Fake::of(nodes));
    let managers = flavor(Role::Manager, &fake);
    let next = Description { logical_id: Some("10.0.0.3".into()), ..described(slot("2")) };
    for _ in 0..40 {
        managers.healthy(&Opaque::from_json(PROPERTIES), &next).await.expect("it is told");
        assert!(fake.ids().contains(&"lost".to_owned()), "it may only be cut off");
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    for _ in 0..20 {
        managers.healthy(&Opaque::from_json(PROPERTIES), &next).await.expect("it is told");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(fake.ids(), ["10.0.0.1", "10.0.0.2"]);

    // The seed was adopted, and had a link that nobody can know. Its successor has its address.
    let mut seed = fake::manager("seed", "random", false);
    seed.address = "10.0.0.3".to_owned();
    fake.world().nodes.push(seed);
    let ask = async || {
        for _ in 0..60 {
            managers.healthy(&Opaque::from_json(PROPERTIES), &next).await.expect("it is told");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    ask().await;
    assert!(fake.ids().contains(&"seed".to_owned()), "nobody has succeeded it");
    fake.world().nodes.push(up("10.0.0.3", &link("2")));
    ask().await;
    assert_eq!(fake.ids(), ["10.0.0.1", "10.0.0.2", "10.0.0.3"]);

    // An engine was ended as it joined: nobody will ever know whose node that was.
    let nameless = |id: &str, state| {
        let (hostname, labels) = Default::default();
        crate::engine::Node { hostname, labels, manager: None, state, ..fake::node(id, "") }
    };
    fake.world().nodes.extend([nameless("never", State::Down), nameless("joins", State::Unknown)]);
    ask().await;
    assert_eq!(fake.ids(), ["10.0.0.1", "10.0.0.2", "10.0.0.3", "joins"]);
}

#[tokio::test(start_paused = true)]
async fn the_node_of_a_lost_machine_leaves_without_a_successor() {
    let tags = base(None, "3").tags;
    let link = link::of(&tags).expect("it has a slot");
    let up = |id: &str, link: &str| fake::manager(id, link, true);
    let fake = Arc::new(Fake::of(vec![
        up("10.0.0.1", "a"),
        up("10.0.0.2", "b"),
        fake::manager("lost", &link, false),
    ]));
    let (managers, properties) = (flavor(Role::Manager, &fake), Opaque::from_json(PROPERTIES));
    let by_address = Description { logical_id: Some("10.0.0.2".into()), ..described(Tags::new()) };
    for lost in [described(tags), by_address] {
        assert_eq!(managers.lost(&properties, &lost).await, Ok(()));
    }
    assert_eq!(fake.ids(), ["10.0.0.1", "10.0.0.2"]);
}

#[tokio::test(start_paused = true)]
async fn the_node_of_a_stopped_machine_stays_although_another_has_its_slot() {
    let warm = described(base(None, "3").tags);
    let mut next = warm.clone();
    next.tags.insert(tags::GENERATION.to_owned(), "2".to_owned());
    let node = |id, it: &Description| fake::node(id, &link::of(&it.tags).expect("it has a slot"));
    let fake = Arc::new(Fake::of(vec![node("warm", &warm), node("next", &next)]));
    let (workers, properties) = (flavor(Role::Worker, &fake), Opaque::from_json(PROPERTIES));
    let stop_for_long = async || {
        fake.world().nodes[0].state = State::Down;
        for _ in 0..100 {
            workers.healthy(&properties, &next).await.expect("a verdict");
            tokio::time::sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(fake.ids(), ["warm", "next"]);
    };
    // A worker with volumes is preserved without a drain.
    stop_for_long().await;
    fake.world().nodes[0].state = State::Ready;
    assert_eq!(workers.enter_maintenance(&properties, &warm).await, Ok(()));
    stop_for_long().await;
    assert_eq!(workers.enter_maintenance(&properties, &warm).await, Ok(()), "the call is repeated");
    let boot = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        fake.world().nodes[0].state = State::Ready;
    };
    assert_eq!(tokio::join!(workers.leave_maintenance(&properties, &warm), boot).0, Ok(()));
    assert_eq!(fake.world().nodes[0].spec.availability, crate::engine::Availability::Active);
    // It is a member again, in another slot, and may be restarted.
    stop_for_long().await;
    assert_eq!(workers.drain(&properties, &warm).await, Ok(()));
    assert_eq!(fake.ids(), ["next"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_has_its_earlier_availability_after_maintenance() {
    use crate::engine::Availability::{Active, Drain, Pause};
    for availability in [Active, Pause, Drain] {
        let member = described(base(None, "3").tags);
        let fake = Arc::new(Fake::of(vec![fake::node("n", &link::of(&member.tags).expect("it has a slot"))]));
        let (workers, properties) = (flavor(Role::Worker, &fake), Opaque::from_json(PROPERTIES));
        fake.world().nodes[0].spec.availability = availability;
        for _ in 0..2 {
            assert_eq!(workers.enter_maintenance(&properties, &member).await, Ok(()));
        }
        assert_eq!(fake.world().nodes[0].spec.availability, Drain);
        for _ in 0..2 {
            assert_eq!(workers.leave_maintenance(&properties, &member).await, Ok(()));
        }
        assert_eq!(fake.world().nodes[0].spec.availability, availability);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_with_gpus_is_scarce_and_healthy_only_with_all_of_them() {
    let written = r#"{"SwarmJoinIP":"10.0.0.1","GPUs":{"Count":2,"Model":"a100"}}"#;
    let fake = Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)]));
    let workers = flavor(Role::Worker, &fake);
    let made = prepare(&workers, written, base(None, "1")).await.expect("it is prepared");
    assert!(made.init.contains("\"gpu.model=a100\"") && made.tags[tags::SCARCE] == "true");
    let mut common = base(None, "1");
    assert!(
        !prepare(&workers, PROPERTIES, common.clone()).await.expect("a spec").tags.contains_key(tags::SCARCE)
    );
    common.tags.insert(tags::SCARCE.to_owned(), "false".to_owned());
    assert_eq!(prepare(&workers, written, common).await.expect("a spec").tags[tags::SCARCE], "false");

    let (properties, member) = (Opaque::from_json(written), described(made.tags));
    for (offered, missing, why) in
        [(2, "0", ""), (1, "0", "offers 1 GPUs"), (2, "1", "has lost 1 of its 2 GPUs")]
    {
        let mut node = fake::node("a", &member.tags[link::KEY]);
        node.resources.insert(hardware::GPU.to_owned(), offered);
        node.labels.insert(hardware::MISSING_LABEL.to_owned(), missing.to_owned());
        fake.world().nodes = vec![node];
        tokio::time::sleep(Duration::from_secs(2)).await;
        let verdict = workers.healthy(&properties, &member).await.expect("a verdict");
        assert_eq!(verdict.health, if why.is_empty() { Health::Healthy } else { Health::Unhealthy });
        assert!(verdict.message.contains(why), "{}", verdict.message);
    }
}

#[tokio::test]
async fn a_swarm_that_does_not_answer_is_not_an_idle_swarm() {
    let fake = Arc::new(Fake::default());
    let (workers, properties) = (flavor(Role::Worker, &fake), Opaque::from_json(PROPERTIES));
    assert!(workers.workloads(&properties, &[]).await.is_err(), "every Swarm has a node");
    fake.world().nodes.push(fake::manager("10.0.0.1", "m", true));
    fake.world().electing = 1;
    assert_eq!(workers.workloads(&properties, &[]).await.expect_err("no leader").class, Class::Unavailable);
    assert_eq!(workers.workloads(&properties, &[]).await.expect("a snapshot").nodes.len(), 1);
}

const ASSIGNED: &str = r#"{"BootService":{}}"#;

#[tokio::test]
async fn without_fixed_addresses_only_the_first_member_of_a_bootstrap_creates_a_swarm() {
    for (initialize, membership, slot, expected) in [
        (true, Membership::Manager, "0", Some("JOIN=''")),
        (true, Membership::None, "2", None),
        (false, Membership::None, "0", None),
        (false, Membership::Manager, "0", Some("JOIN='10.0.0.7:2377'")),
    ] {
        let fake = Fake::of(vec![fake::manager("10.0.0.7", "m", true)]);
        fake.world().membership = membership;
        let engines = Engines::new(Config { initialize, ..Config::default() });
        engines.insert(Arc::new(fake));
        let managers = Nodes { role: Role::Manager, engines: Arc::new(engines) };
        let index = Index { group: "g".into(), sequence: 3 };
        let prepared = managers
            .prepare(&Opaque::from_json(ASSIGNED), base(None, slot), &Allocation::Size(3), &index)
            .await;
        let script = prepared.map(|it| it.init).unwrap_or_default();
        assert_eq!(script.lines().find(|it| it.starts_with("JOIN=")), expected, "{initialize} {slot}");
    }
}

#[tokio::test]
async fn another_way_of_installing_needs_new_machines() {
    let workers = flavor(Role::Worker, &Arc::new(Fake::default()));
    for other in [r#"{"SwarmJoinIP":"10.0.0.1"}"#, r#"{"BootService":{},"Engine":{"Package":"docker-ce"}}"#] {
        assert!(!workers.can_update(&Opaque::from_json(ASSIGNED), &Opaque::from_json(other)).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_worker_of_the_boot_service_is_contacted_and_only_while_it_is_down() {
    for (written, state, is_contacted) in [
        (ASSIGNED, State::Down, true),
        (ASSIGNED, State::Ready, false),
        (ASSIGNED, State::Unknown, false),
        (PROPERTIES, State::Down, false),
    ] {
        let fake = Arc::new(Fake::of(vec![fake::manager("10.0.0.1", "m", true)]));
        let workers = flavor(Role::Worker, &fake);
        let made = prepare(&workers, written, base(None, "1")).await.unwrap();
        assert_eq!(made.init.contains("infrakit-reconnect"), written == ASSIGNED);
        fake.world().nodes.push(Node { state, ..fake::node("10.0.0.5", &made.tags[link::KEY]) });
        let (properties, member) = (Opaque::from_json(written), described(made.tags));

        workers.healthy(&properties, &member).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(
            fake.world().contacted,
            Vec::from_iter(is_contacted.then_some(IpAddr::from([10, 0, 0, 5])))
        );

        assert_eq!(workers.leave_maintenance(&properties, &member).await.is_ok(), state == State::Ready);
        assert_eq!(fake.world().contacted.len() > 2, is_contacted, "a member that leaves a warm pool");
    }
}

#[tokio::test]
async fn the_engine_changes_in_place_only_where_the_agent_can_maintain_it() {
    let workers = flavor(Role::Worker, &Arc::new(Fake::default()));
    let with = |base: &str, field: &str| Opaque::from_json(base.replacen('{', &format!("{{{field},"), 1));
    for (base, field, can) in [
        (ASSIGNED, r#""EngineLabels":{"a":"b"}"#, true),
        (ASSIGNED, r#""Engine":{"Config":{"registry-mirrors":["https://mirror"]}}"#, true),
        (ASSIGNED, r#""Engine":{"Version":"28"}"#, true),
        (ASSIGNED, r#""Engine":{"Config":{"data-root":"/data"}}"#, false),
        (r#"{"SwarmJoinIP":"10.0.0.1"}"#, r#""EngineLabels":{"a":"b"}"#, false),
        (r#"{"BootService":{},"InitScriptTemplateURL":"str://x"}"#, r#""EngineLabels":{"a":"b"}"#, false),
    ] {
        let from = Opaque::from_json(base);
        let to = with(base, field);
        assert_eq!(workers.can_update(&from, &to).await, Ok(can), "{base} {field}");
        assert!(!can || workers.steps(&from).await != workers.steps(&to).await, "{base} {field}");
    }
}

#[tokio::test]
async fn a_node_gets_its_labels_when_it_has_joined_and_when_they_change() {
    let fake = Arc::new(Fake::of(vec![fake::node("a", "a")]));
    let workers = flavor(Role::Worker, &fake);
    let with =
        |labels: &str| Opaque::from_json(format!(r#"{{"SwarmJoinIP":"10.0.0.1","NodeLabels":{labels}}}"#));
    let tier = || fake.world().nodes[0].spec.labels.get("tier").cloned();
    let verdict = workers.healthy(&with(r#"{"tier":"db"}"#), &fake::member("a")).await.unwrap();
    assert_eq!((verdict.health, tier().as_deref()), (Health::Healthy, Some("db")));
    assert_eq!(workers.can_update(&with(r#"{"tier":"db"}"#), &with("{}")).await, Ok(true));
    workers.update(&with("{}"), &fake::member("a")).await.unwrap();
    assert_eq!(tier(), None);
}

#[tokio::test(start_paused = true)]
async fn a_health_check_sees_the_labels_that_an_update_has_just_written() {
    let fake = Arc::new(Fake::of(vec![fake::node("a", "a")]));
    let workers = flavor(Role::Worker, &fake);
    let member = fake::member("a");
    let plain = Opaque::from_json(r#"{"SwarmJoinIP":"10.0.0.1"}"#);
    let labelled = Opaque::from_json(r#"{"SwarmJoinIP":"10.0.0.1","NodeLabels":{"tier":"db"}}"#);
    let before = workers.healthy(&plain, &member).await.unwrap();
    assert_eq!(before.health, Health::Healthy);
    workers.update(&labelled, &member).await.unwrap();
    assert_eq!(workers.healthy(&labelled, &member).await.unwrap(), before);
}
