use super::*;
use crate::fake::{self, Fake};

const PATIENCE: Duration = Duration::from_secs(45);

/// Calls until it is drained, as a group does.
async fn drained(fake: &Fake, link: &str) -> Result<(), Error> {
    let turn = Mutex::default();
    for _ in 0..20 {
        match Drain::new(fake, PATIENCE, &turn).run(&Who::Link(link.into())).await {
            Err(error) if error.class == Class::Unsure => {}
            ended => return ended,
        }
    }
    panic!("it never ends")
}

fn three_managers_and_a_worker() -> Fake {
    let of = |id, link| fake::manager(id, link, true);
    Fake::of(vec![of("1", "a"), of("2", "b"), of("3", "c"), fake::node("4", "w")])
}

/// All sorts of trouble, together, for a worker and for a manager.
#[tokio::test(start_paused = true)]
async fn a_node_leaves_whatever_goes_wrong() {
    for (link, left) in [("w", "123"), ("b", "134")] {
        for troubles in 0..81 {
            let [lag, electing, mute, rivals] = [1, 3, 9, 27].map(|base| troubles / base % 3);
            let fake = three_managers_and_a_worker();
            {
                let mut world = fake.world();
                world.own = "1".into();
                (world.lag, world.electing, world.mute, world.rivals) = (lag, electing * 30, mute, rivals);
                world.tasks = [("4".to_owned(), 3), ("2".to_owned(), 3), ("3".to_owned(), 3)].into();
            }
            let ended = drained(&fake, link).await;
            assert_eq!(ended, Ok(()), "lag {lag}, electing {electing}, mute {mute}, rivals {rivals}");
            assert_eq!(fake.ids().concat(), left);
            assert_eq!(fake.world().tasks["3"], 3, "nobody else is touched");
            assert_eq!(drained(&fake, link).await, Ok(()), "who is gone is drained");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_one_list_lacks_is_still_drained() {
    let fake = three_managers_and_a_worker();
    let worker = fake.world().nodes.pop().expect("the worker");
    let returns = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        fake.world().nodes.push(worker);
    };
    assert_eq!(tokio::join!(drained(&fake, "w"), returns).0, Ok(()));
    assert_eq!(fake.ids().concat(), "123");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_rests_stays_in_the_swarm_and_gets_tasks_again() {
    for link in ["w", "b"] {
        let fake = three_managers_and_a_worker();
        fake.world().tasks = [("4".to_owned(), 3), ("2".to_owned(), 3)].into();
        let (who, turn) = (Who::Link(link.into()), Mutex::default());
        let drain = Drain::new(&fake, PATIENCE, &turn);
        assert_eq!(drain.rest(&who).await, Ok(()));
        let node = |fake: &Fake| who.among(&fake.world().nodes)[0].clone();
        let resting = node(&fake);
        assert_eq!((resting.spec.availability, fake.ids().len()), (Availability::Drain, 4), "{link}");
        assert_eq!(resting.manager.is_some(), link == "b", "it is what it was");
        assert_eq!(drain.resume(&who).await, Ok(()));
        let node = node(&fake);
        assert_eq!((node.spec.availability, since(&node)), (Availability::Active, None));
        assert_eq!(drain.resume(&who).await, Ok(()), "said twice");
    }
    // What is bound to the node starts nowhere else, and it has nothing to do all the same.
    let fake = three_managers_and_a_worker();
    (fake.world().tasks, fake.world().starts) = ([("4".to_owned(), 0)].into(), 1_000_000);
    let (who, turn) = (Who::Link("w".into()), Mutex::default());
    assert!(Drain::new(&fake, PATIENCE, &turn).rest(&who).await.is_err(), "it is waited for");
    let long_ago = jiff::Timestamp::now() - PATIENCE;
    fake.world().nodes[3].spec.labels.insert(SINCE.into(), long_ago.to_string());
    assert_eq!(Drain::new(&fake, PATIENCE, &turn).rest(&who).await, Ok(()));
    let fake = three_managers_and_a_worker();
    let (who, turn) = (Who::Link("nobody".into()), Mutex::default());
    assert!(Drain::new(&fake, PATIENCE, &turn).rest(&who).await.is_err(), "who has no node is not at rest");
}

#[tokio::test(start_paused = true)]
async fn a_manager_stays_that_the_others_need() {
    let managers = vec![
        fake::manager("1", "a", true),
        fake::manager("2", "b", true),
        fake::manager("3", "c", false),
        fake::node("4", "w"),
    ];
    let fake = Fake::of(managers.clone());
    let error = drained(&fake, "b").await.expect_err("no quorum would be left");
    for part in ["node 2 (localhost)", "need 2 for a quorum", "nothing was changed"] {
        assert!(error.message.contains(part), "{error}");
    }
    assert_eq!(fake.world().nodes, managers);
    assert_eq!(drained(&fake, "c").await, Ok(()), "the dead one may go");
    assert_eq!(drained(&fake, "b").await, Ok(()), "and then this one");
    assert!(drained(&fake, "a").await.expect_err("the last").message.contains("the last manager"));
    assert_eq!(fake.ids(), ["1", "4"]);
}

#[tokio::test(start_paused = true)]
async fn of_two_managers_that_are_drained_at_once_one_stays_if_it_is_needed() {
    let fake = Fake::of(vec![
        fake::manager("1", "a", true),
        fake::manager("2", "b", true),
        fake::manager("3", "c", true),
        fake::manager("4", "d", false),
    ]);
    fake.is_slow(PAUSE);
    let turn = Mutex::default();
    let (a, b) = (Who::Link("a".into()), Who::Link("b".into()));
    let (one, other) = (Drain::new(&fake, PATIENCE, &turn), Drain::new(&fake, PATIENCE, &turn));
    let (one, other) = tokio::join!(one.run(&a), other.run(&b));
    let [stays] =
        [one, other].into_iter().filter_map(Result::err).collect::<Vec<_>>().try_into().expect("one");
    assert!(stays.message.ends_with("the node remains a manager, with availability Drain"), "{stays}");
    assert_eq!(fake.ids().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn tasks_have_their_time_and_no_more() {
    let fake = three_managers_and_a_worker();
    fake.world().tasks.insert("4".into(), 1_000_000);
    let turn = Mutex::default();
    let who = Who::Link("w".into());
    let first = Drain::new(&fake, PATIENCE, &turn).run(&who).await.expect_err("a task runs");
    assert_eq!(first.class, Class::Unsure);
    assert!(
        first
            .message
            .contains("node 4 (localhost) still runs task 1 of service web; the operation continues"),
        "{first}"
    );
    let long_ago = jiff::Timestamp::now() - PATIENCE;
    fake.world().nodes[3].spec.labels.insert(SINCE.into(), long_ago.to_string());
    assert_eq!(Drain::new(&fake, PATIENCE, &turn).run(&who).await, Ok(()));
    assert_eq!(fake.ids().concat(), "123");
}

/// Whoever replaces one machine after another takes the next only when the work of this one is done elsewhere.
#[tokio::test(start_paused = true)]
async fn a_node_stays_until_its_tasks_run_elsewhere_or_it_has_waited_long_enough() {
    let fake = three_managers_and_a_worker();
    (fake.world().tasks, fake.world().starts) = ([("4".to_owned(), 2)].into(), 10);
    assert_eq!(drained(&fake, "w").await, Ok(()));
    assert_eq!(fake.world().starts, 0, "they run");

    let fake = three_managers_and_a_worker();
    (fake.world().tasks, fake.world().starts) = ([("4".to_owned(), 0)].into(), 1_000_000);
    let (turn, who) = (Mutex::default(), Who::Link("w".into()));
    let error = Drain::new(&fake, PATIENCE, &turn).run(&who).await.expect_err("they fit nowhere");
    let why = "tasks from node 4 (localhost) are not running elsewhere yet: task 1 of service web (no suitable node)";
    assert!(error.message.contains(why), "{error}");
    let long_ago = jiff::Timestamp::now() - PATIENCE;
    fake.world().nodes[3].spec.labels.insert(SINCE.into(), long_ago.to_string());
    assert_eq!(Drain::new(&fake, PATIENCE, &turn).run(&who).await, Ok(()));
    assert_eq!(fake.ids().concat(), "123");
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_joined_again_loses_both_its_nodes() {
    let fake = three_managers_and_a_worker();
    let mut old = fake::node("0", "w");
    old.state = State::Down;
    fake.world().nodes.push(old);
    assert_eq!(drained(&fake, "w").await, Ok(()));
    assert_eq!(fake.ids().concat(), "123");
    // Two that are up may be two machines.
    fake.world().nodes.extend([fake::node("5", "x"), fake::node("6", "x")]);
    let error = drained(&fake, "x").await.expect_err("which of them is it?");
    assert!(error.message.contains("the nodes 5, 6 all have this instance's link label"), "{error}");
    assert_eq!(fake.ids().concat(), "12356");
    for node in &mut fake.world().nodes[3..] {
        (node.address, node.spec.role) = ("10.0.0.5".into(), Role::Manager);
    }
    assert_eq!(drained(&fake, "x").await, Ok(()), "these are failed joins of one manager");
    assert_eq!(fake.ids().concat(), "123");
}

#[tokio::test(start_paused = true)]
async fn a_manager_does_not_take_itself_out() {
    let fake = three_managers_and_a_worker();
    fake.world().own = "1".into();
    let error = drained(&fake, "a").await.expect_err("it could not remove itself");
    assert!(error.message.contains("set Docker.Host to another manager; nothing was changed"), "{error}");
    fake.is_away(true);
    let error = Drain::new(&fake, PATIENCE, &Mutex::default()).run(&Who::Link("w".into())).await;
    assert!(error.expect_err("nobody answers").message.contains("connection refused"));
}

#[tokio::test(start_paused = true)]
async fn maintenance_stops_a_pinned_database_and_is_refused_for_an_unpinned_one() {
    let database = |constraints: &[&str]| {
        let mounts = serde_json::json!([{"Type": "volume", "Source": "data"}]);
        serde_json::json!({"ContainerSpec": {"Mounts": mounts}, "Placement": {"Constraints": constraints}})
    };
    let fake = three_managers_and_a_worker();
    let turn = Mutex::default();
    let drain = Drain::new(&fake, PATIENCE, &turn);
    let worker = Who::Link("w".into());
    let before = fake.world().nodes.clone();
    fake.world().deploy("db", "4", database(&[]));
    let error = drain.rest(&worker).await.expect_err("the data would fork");
    assert_eq!(error.class, Class::Conflict);
    assert!(error.message.contains("--constraint-add node.id==4 db"), "{error}");
    assert_eq!(drain.check_forks_nothing(&worker).await, Err(error));
    assert_eq!(fake.world().nodes, before);
    assert_eq!(drain.rest(&Who::Link("b".into())).await, Ok(()), "that node has no data");

    fake.world().deploy("db", "4", database(&["node.id==4"]));
    assert_eq!(drain.check_forks_nothing(&worker).await, Ok(()));
    assert_eq!(drain.rest(&worker).await, Ok(()));
    assert_eq!(fake.world().nodes[3].spec.availability, Availability::Drain);
}

#[tokio::test(start_paused = true)]
async fn a_task_gets_its_whole_stop_grace_period() {
    let grace = Duration::from_secs(180);
    let fake = three_managers_and_a_worker();
    fake.world().tasks.insert("4".into(), 1_000_000);
    fake.world().grace = grace;
    let drained_for = |time: Duration| {
        let node = &mut fake.world().nodes[3];
        node.spec.availability = Availability::Drain;
        node.spec.labels.insert(SINCE.into(), (jiff::Timestamp::now() - time).to_string());
    };
    let turn = Mutex::default();
    let drain = Drain::new(&fake, PATIENCE, &turn);
    let worker = Who::Link("w".into());
    drained_for(grace);
    for result in [drain.rest(&worker).await, drain.run(&worker).await] {
        let error = result.expect_err("the task may still be flushing");
        assert!(error.class == Class::Unsure && error.message.contains(spi::STILL_RUNNING), "{error}");
    }
    drained_for(grace + GRACE_MARGIN);
    assert_eq!(drain.rest(&worker).await.map_err(|it| it.class), Err(Class::Conflict));
    assert_eq!(drain.run(&worker).await, Ok(()));
}

fn set_status(fake: &Fake, task: usize, status: serde_json::Value) {
    fake.world().history[task].status = serde_json::from_value(status).expect("a status");
}

#[tokio::test(start_paused = true)]
async fn replicas_that_share_a_node_move_before_its_drain() {
    let fake = three_managers_and_a_worker();
    fake.world().deploy("web", "4", serde_json::json!({}));
    fake.world().deploy("web", "4", serde_json::json!({}));
    fake.world().mute = 2;
    let turn = Mutex::default();
    let drain = Drain::new(&fake, PATIENCE, &turn);
    let worker = Who::Link("w".into());
    let node = || fake.world().nodes[3].clone();
    for _ in 0..2 {
        let error = drain.rest(&worker).await.expect_err("no replica has moved");
        assert!(error.message.contains("service `web` runs only on node 4"), "{error}");
    }
    assert_eq!(fake.world().forced, ["web"]);
    assert_eq!(node().spec.availability, Availability::Pause);
    assert!(!is_drained_by_user(&node()));

    fake.world().history[0].node_id = Some("1".into());
    assert_eq!(drain.rest(&worker).await, Ok(()));
    assert_eq!(node().spec.availability, Availability::Drain);
    assert_eq!(drain.resume(&worker).await, Ok(()));
    assert_eq!(node().spec.availability, Availability::Active);
}

#[tokio::test(start_paused = true)]
async fn a_bound_task_is_awaited_after_the_maintenance_and_not_during_it() {
    for (constraint, is_bound) in [("node.id==4", true), ("node.id!=1", false)] {
        let fake = three_managers_and_a_worker();
        fake.world().deploy("db", "4", serde_json::json!({"Placement": {"Constraints": [constraint]}}));
        let turn = Mutex::default();
        let drain = Drain::new(&fake, PATIENCE, &turn);
        let worker = Who::Link("w".into());
        assert_eq!(drain.rest(&worker).await, Ok(()));
        fake.world().tasks.insert("4".into(), 0);
        fake.world().starts = 1_000_000;
        set_status(&fake, 0, serde_json::json!({"State": "pending", "Err": "no suitable node"}));
        assert_eq!(drain.rest(&worker).await.is_ok(), is_bound, "{constraint}");
        assert_eq!(drain.resume(&worker).await, Ok(()));

        let start: jiff::Timestamp = "2027-01-01T00:00:00Z".parse().expect("a time");
        let missing = async |seconds| {
            let history = fake.history().await.expect("the engine answers");
            maintenance::missing_workload(&history, &history.nodes[3], start + Duration::from_secs(seconds))
        };
        let expected = "service `db` runs 0 of the 1 tasks that it ran before: no suitable node";
        assert_eq!(missing(0).await.as_deref(), Some(expected));
        set_status(&fake, 0, serde_json::json!({"State": "running", "Timestamp": start.to_string()}));
        assert!(missing(1).await.is_some_and(|it| it.contains("only just started")));
        assert_eq!(missing(4).await, None);
    }
}
