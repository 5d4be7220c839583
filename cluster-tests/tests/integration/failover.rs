//! Forming, losing the leader, losing everybody.

use std::time::Duration;

use api::proto as pb;
use cluster_tests::{Cluster, Options, group, until};
use model::tags::Tags;
use spi::{Call, Instances};

#[tokio::test(flavor = "multi_thread")]
async fn three_managers_keep_a_group_real_and_survive_their_leader() {
    let mut cluster = Cluster::of(3).await;
    cluster.commit(&group("web", 5, "v1")).await.expect("it is accepted");
    cluster.settles("web", 5).await;

    let simulator = cluster.simulator();
    let victim = simulator.describe(&Tags::new(), false).await.expect("a listing").remove(0).id;
    simulator.destroy(&victim, "terminate", &Call::default()).await.expect("it goes");
    until("another instance takes its slot", async || {
        let group = cluster.describe("web").await?;
        let held = group.slots.iter().any(|slot| slot.instance == victim.as_str());
        (!held && group.converged).then_some(())
    })
    .await;

    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.commit(&group("web", 8, "v1")).await.expect("the others accept it");
    let after = cluster.settles("web", 8).await;
    assert_eq!(after.slots.len(), 8);
    assert_eq!(cluster.history().made("web"), 5 + 1 + 3);
    cluster.history().shows_nothing_twice();

    // The dead one comes back with its own command and no clean-up.
    cluster.start(leader);
    cluster.until_voters(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_three_die_at_once_and_come_back_with_everything() {
    let mut cluster = Cluster::of(3).await;
    cluster.commit(&group("web", 4, "v1")).await.expect("it is accepted");
    let before = cluster.settles("web", 4).await;
    cluster.set("k", "v").await.expect("it is stored");
    for i in 0..3 {
        cluster.kill(i);
    }
    for i in 0..3 {
        cluster.start(i);
    }
    cluster.until_voters(3).await;
    let after = cluster.settles("web", 4).await;
    let instances =
        |group: &pb::Group| group.slots.iter().map(|slot| slot.instance.clone()).collect::<Vec<_>>();
    assert_eq!(instances(&after), instances(&before));
    assert_eq!(cluster.history().made("web"), 4, "nothing was made again");
    let request = pb::GetVariableRequest { key: "k".into() };
    let read = cluster.client().call(async |c| c.variables().get(request.clone()).await).await;
    assert_eq!(read.expect("it is there").value, "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_dies_while_instances_are_being_made_leaves_none_twice_and_none_behind() {
    let options = Options {
        simulator: ["--set", "provision-delay=300ms"].map(String::from).into(),
        ..Options::default()
    };
    let mut cluster = Cluster::with(3, options).await;
    cluster.commit(&group("web", 30, "v1")).await.expect("it is accepted");
    until("calls are under way", async || {
        let asked = cluster.history().0.iter().filter(|call| call.call == "provision-asked").count();
        (asked >= 10).then_some(())
    })
    .await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.settles("web", 30).await;
    cluster.history().shows_nothing_twice();
    let there = cluster.simulator().describe(&Tags::new(), false).await.expect("a listing").len();
    assert_eq!(there, 30, "one for each slot, and none that nobody knows");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manager_answers_any_command() {
    let cluster = Cluster::of(3).await;
    for i in 0..3 {
        let client = Cluster::client_of(&cluster.address(i));
        let name = format!("g{i}");
        let draft = model::draft::read("f", group(&name, 1, "v1").as_bytes(), model::draft::Yaml::Unsaid)
            .expect("a valid file");
        let request = pb::CommitRequest {
            items: vec![pb::CommitItem {
                spec: Some(api::spec(&draft.specs[0], model::Revision(0))),
                if_revision: Some(0),
            }],
            ..Default::default()
        };
        client.call(async |c| c.groups().commit(request.clone()).await).await.expect("it is accepted");
        let listed =
            client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await.expect("a list");
        assert_eq!(listed.groups.len(), i + 1, "a read after a write sees it, whoever is asked");
        let watch = pb::GroupRequest { group: name.clone(), ..Default::default() };
        let stream = client.call(async |c| c.groups().watch(watch.clone()).await).await;
        let first = stream.expect("a stream").message().await.expect("a message").expect("a group");
        assert_eq!(first.id, name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_missed_more_than_the_log_keeps_catches_up_by_a_snapshot() {
    let mut cluster = Cluster::of(3).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is accepted");
    cluster.settles("web", 3).await;
    // More than a megabyte that it has already.
    for key in 0..25 {
        let value: Vec<String> = (0..7_000).map(|n| format!("{key}.{n}")).collect();
        cluster.set(&format!("large{key}"), &value.join(" ")).await.expect("it is stored");
    }
    let caught_up = async |cluster: &Cluster| {
        let status = cluster.status().await?;
        status.nodes.iter().all(|node| node.lag == Some(0)).then_some(())
    };
    // How far is committed goes to a follower with the next entry, and to its disk with the one after.
    for _ in 0..3 {
        cluster.set("small", "").await.expect("it is stored");
        until("all have it", async || caught_up(&cluster).await).await;
    }
    let follower = (cluster.leader().await + 1) % 3;
    cluster.kill(follower);
    let log_of_leader = async |cluster: &Cluster| {
        let request = pb::InspectNodeRequest { manager: format!("m{}", cluster.leader().await + 1) };
        cluster.client().call(async |c| c.nodes().inspect(request.clone()).await).await.ok()
    };
    let had = until("the leader tells its log", async || log_of_leader(&cluster).await).await.log_last;
    // More than a snapshot every 5,000 entries and the 10,000 that are kept behind it.
    let client = cluster.client();
    let writers = (0..64).map(|writer| {
        let client = client.clone();
        async move {
            for n in 0..330 {
                let request = pb::SetVariableRequest {
                    key: format!("k{writer}"),
                    value: format!("{n}"),
                    ..Default::default()
                };
                client.call(async |c| c.variables().set(request.clone()).await).await.expect("it is stored");
            }
        }
    });
    futures_util::future::join_all(writers).await;
    // Entries are dropped only between two attempts to send them.
    until("the log has dropped what the follower lacks", async || {
        (log_of_leader(&cluster).await?.log_first > had + 1).then_some(())
    })
    .await;
    cluster.start(follower);
    cluster.until_voters(3).await;
    // With the other follower gone, the one that was behind must vote and lead or follow correctly.
    let other = (0..3).find(|i| *i != follower && *i != 0).unwrap_or(0);
    until("it has caught up", async || caught_up(&cluster).await).await;
    let logs: String = (0..3).map(|i| cluster.manager(i).log()).collect();
    let line =
        logs.lines().find(|it| it.contains("sending a snapshot to a manager")).expect("a snapshot was sent");
    let number =
        |name| line.split(' ').find_map(|it| it.strip_prefix(name)?.parse::<u64>().ok()).expect(line);
    assert!(number("sent=") + 500_000 < number("bytes="), "what it had was sent again: {line}");
    // Whoever has followed the events until then is told that some are gone.
    let request = pb::EventsRequest { after: had, ..Default::default() };
    let mut events =
        cluster.client().call(async |c| c.cluster().events(request.clone()).await).await.expect("a stream");
    assert_eq!(events.message().await.expect("it is read").expect("there are some").kind, "EventsLost");
    cluster.kill(other);
    let request = pb::GetVariableRequest { key: "k63".into() };
    let read = cluster.client().call(async |c| c.variables().get(request.clone()).await).await;
    assert_eq!(read.expect("it is there").value, "329");
    cluster.settles("web", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_that_wakes_up_does_no_harm() {
    let cluster = Cluster::of(3).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is accepted");
    cluster.settles("web", 3).await;
    let leader = cluster.leader().await;
    cluster.manager(leader).signal(rustix::process::Signal::STOP);
    let others: Vec<String> = (0..3).filter(|i| *i != leader).map(|i| cluster.address(i)).collect();
    let client = Cluster::client_of(&others.join(",")).with_deadline(Duration::from_secs(30));
    let request = pb::ScaleRequest { group: "web".into(), size: 6, ..Default::default() };
    client.call(async |c| c.groups().scale(request.clone()).await).await.expect("a new leader accepts it");
    cluster.manager(leader).signal(rustix::process::Signal::CONT);
    cluster.until_voters(3).await;
    cluster.settles("web", 6).await;
    cluster.history().shows_nothing_twice();
    assert_eq!(cluster.history().made("web"), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_have_everything_once_and_their_tokens_are_for_one_call_and_one_leader() {
    let mut cluster = Cluster::of(3).await;
    let client = cluster.client();
    let names: Vec<String> = (0..510).map(|n| format!("g{n:03}")).collect();
    for some in names.chunks(170) {
        let files: Vec<String> =
            some.iter().map(|it| group(it, if it == "g000" { 7 } else { 0 }, "v1")).collect();
        Cluster::commit_all_by(&client, &files).await.expect("they are accepted");
    }
    let table = String::from_utf8(cluster.run(&["group", "ls"], b"").stdout).expect("text");
    assert_eq!(table.lines().skip(1).map(|it| &it[..4]).collect::<Vec<_>>(), names);

    let whole = cluster.settles("g000", 7).await;
    let page = async |group: &str, token: &str| {
        let (group, page_token) = (group.to_owned(), token.to_owned());
        let request = pb::GroupRequest { group, page_size: 4, page_token, ..Default::default() };
        client.call(async |c| c.groups().describe(request.clone()).await).await.map_err(|error| error.code)
    };
    let first = page("g000", "").await.expect("the first page");
    let token = &first.next_page_token;
    let last = page("g000", token).await.expect("the last page");
    assert_eq!((first.slots.len(), last.next_page_token.as_str()), (4, ""));
    assert_eq!([first.slots, last.slots].concat(), whole.slots);
    assert_eq!(page("g001", token).await, Err(api::Code::Invalid));
    assert_eq!(page("g000", "?").await, Err(api::Code::Invalid));
    let list = async |token: &str| {
        let request = pb::ListRequest { page_size: 4, page_token: token.to_owned() };
        let page = client.call(async |c| c.groups().list(request.clone()).await).await;
        page.map(|it| it.next_page_token).map_err(|error| error.code)
    };
    let of_list = list("").await.expect("the first page");
    assert_eq!(list(token).await, Err(api::Code::Invalid));
    assert_eq!(page("g000", &of_list).await, Err(api::Code::Invalid));
    cluster.kill(cluster.leader().await);
    cluster.leader().await;
    assert_eq!(page("g000", token).await, Err(api::Code::Conflict));
    assert_eq!(list(&of_list).await, Err(api::Code::Conflict));
}
