//! The tools of Docker's InfraKit drive a cluster by the socket of its manager, with the calls that they were recorded to make.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use api::proto as pb;
use cluster_tests::{Cluster, Process, free_ports, group, until};
use model::tags::{self, Tags};
use serde_json::{Value, json};
use spi::Instances;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// The result of a call, or the message of its error. None if nobody answers.
async fn ask(socket: &Path, method: &str, params: Value) -> Option<Result<Value, String>> {
    let body = json!({"jsonrpc": "2.0", "method": method, "params": params, "id": 1356771590509549321u64});
    let body = body.to_string();
    let mut stream = UnixStream::connect(socket).await.ok()?;
    let head = format!(
        "POST / HTTP/1.1\r\nHost: h\r\nUser-Agent: Go-http-client/1.1\r\nContent-Length: {}\r\nContent-Type: \
         application/json\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    let answer: Value = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
    Some(match answer.get("error") {
        Some(error) => Err(error["message"].as_str().expect("a text").to_owned()),
        None => Ok(answer["result"].clone()),
    })
}

fn properties(size: u32, image: &str) -> Value {
    json!({
        "Allocation": {"Size": size},
        "Instance": {"Plugin": "simulator/compute", "Properties": {"image": image}},
        "Flavor": {"Plugin": "vanilla", "Properties": {"Init": ["echo hi"], "Tags": {"tier": "w"}}},
        "Updating": {"Duration": "0s"},
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_declared_scaled_and_destroyed_by_the_socket_though_the_leader_dies() {
    let mut cluster = Cluster::of(3).await;
    let socket = cluster.plugins_dir().join("group");
    let done = async |method: &str, params: Value| {
        let answer = until(method, async || ask(&socket, method, params.clone()).await).await;
        answer.unwrap_or_else(|why| panic!("{method} {params}: {why}"))
    };
    let web = json!({"Name": "group/web", "ID": "web"});
    let ready = async |size: usize| {
        until(&format!("{size} instances are listed"), async || {
            let found = ask(&socket, "Group.DescribeGroup", web.clone()).await?.ok()?;
            let found = &found["Description"];
            let count = found["Instances"].as_array().map_or(0, Vec::len);
            (count == size && found["Converged"] == true).then(|| found["Instances"].clone())
        })
        .await
    };

    let hello = done("Handshake.Hello", json!({})).await;
    assert_eq!(hello["Objects"]["Stack/0.1.1"][0]["Name"], ".");
    assert_eq!(done("Manager.IsLeader", json!({})).await, json!({"Leader": true}));
    let spec = json!({"ID": "web", "Properties": properties(4, "v1")});
    let commit = |pretend: bool| json!({"Name": "group/groups", "Spec": spec, "Pretend": pretend});
    for pretend in [true, false] {
        let said = done("Group.CommitGroup", commit(pretend)).await;
        assert_eq!(said, json!({"Name": "group/groups", "ID": "web", "Details": "Managing 4 instances"}));
    }
    let first = ready(4).await;
    assert_eq!(first[0]["Tags"]["tier"], "w");
    assert_eq!(done("Group.CommitGroup", commit(true)).await["Details"], "Noop");

    // Whoever serves the socket may be the one that dies: each machine has its own, and these share one.
    let leader = cluster.leader().await;
    cluster.kill(leader);
    until("somebody leads", async || {
        let said = ask(&socket, "Manager.IsLeader", json!({})).await?.ok()?;
        (said["Leader"] == true).then_some(())
    })
    .await;
    done("Group.SetSize", json!({"Name": "group/web", "ID": "web", "Size": 6})).await;
    let all = ready(6).await;
    let is_there = |it: &Value| all.as_array().expect("a list").iter().any(|other| other["ID"] == it["ID"]);
    assert!(first.as_array().expect("a list").iter().all(is_there), "nobody was replaced");

    let victim = &first[1]["ID"];
    done("Group.DestroyInstances", json!({"Name": "group/web", "ID": "web", "Instances": [victim]})).await;
    let left = ready(5).await;
    assert!(left.as_array().expect("a list").iter().all(|it| it["ID"] != *victim));
    assert_eq!(done("Group.Size", web.clone()).await["Size"], 5);

    let spec = |name: &str, size: u32| json!({"kind": "group", "version": "", "metadata": {"name": name, "tags": null}, "properties": properties(size, "v1")});
    let change = |name: &str, size: u32, operation: u32| json!({"Name": format!("group/{name}"), "Operation": operation, "Spec": spec(name, size)});
    let planned = done("Controller.Plan", change("web", 7, 0)).await;
    let adds = "Adding 2 instances to increase the group size to 7";
    assert_eq!(planned["Plan"]["Message"], json!([adds]));
    assert_eq!(
        planned["Object"]["properties"]["Allocation"],
        json!({"Size": 5, "LogicalIDs": null}),
        "as it was"
    );
    let described = done("Controller.Describe", json!({"Name": "group/groups", "Metadata": null})).await;
    assert_eq!(described["Objects"][0]["metadata"], json!({"id": "web", "name": "group/web", "tags": null}));
    let value = json!({"Name": "group/web", "Path": "status/ready"});
    assert_eq!(done("Metadata.Get", value.clone()).await["Value"], 5);
    // The original command line reads a group through `Updatable`, because the socket has that interface.
    assert_eq!(done("Updatable.Get", value).await["Value"], 5);
    let top = json!({"Name": "group/web", "Path": "."});
    for method in ["Metadata.Keys", "Updatable.Keys"] {
        assert_eq!(
            done(method, top.clone()).await["Nodes"],
            json!(["members", "spec", "status"]),
            "{method}"
        );
    }
    let no_changes = json!({"Name": "group/web", "Changes": []});
    assert_eq!(ask(&socket, "Updatable.Changes", no_changes).await, Some(Err("readonly".to_owned())));

    for name in ["", "simulator", "group"] {
        let answer = ask(&socket, "Controller.Free", json!({"Name": name, "Metadata": null})).await;
        assert!(
            matches!(&answer, Some(Err(why)) if why.contains("refers to all groups")),
            "`{name}`: {answer:?}"
        );
    }
    let ids = [&left[0]["ID"], &left[1]["ID"]];
    assert!(cluster.run(&["instance", "protect", ids[1].as_str().expect("an id")], b"").status.success());
    until("it is refused", async || {
        let both = json!({"Name": "group/web", "ID": "web", "Instances": [ids[1], ids[0]]});
        ask(&socket, "Group.DestroyInstances", both)
            .await?
            .err()
            .filter(|why| why.contains("nothing was destroyed"))
    })
    .await;
    let both = json!({"Name": "group/web", "ID": "web", "Instances": ids});
    assert!(matches!(ask(&socket, "Group.DestroyInstances", both).await, Some(Err(_))));
    assert_eq!(done("Group.Size", web.clone()).await["Size"], 5, "all or none");

    let metadata = json!({"name": "group/web", "tags": null});
    let freed = done("Controller.Free", json!({"Name": "group/web", "Metadata": metadata})).await;
    assert_eq!(freed["Objects"][0]["state"]["Instances"].as_array().map(Vec::len), Some(5));
    let why =
        until("it is gone", async || ask(&socket, "Group.DescribeGroup", web.clone()).await?.err()).await;
    assert_eq!(why, "Group 'web' is not being watched");
    assert_eq!(cluster.history().made("web"), 6, "none was made twice, and its instances stay");

    for (name, method) in [("kept", "Group.FreeGroup"), ("ended", "Group.DestroyGroup")] {
        done("Controller.Commit", change(name, 1, 0)).await;
        cluster.settles(name, 1).await;
        done(method, json!({"Name": format!("group/{name}"), "ID": name})).await;
    }
    done("Controller.Commit", change("db", 2, 0)).await;
    cluster.settles("db", 2).await;
    done("Controller.Commit", change("db", 2, 1)).await;
    let gone = async || {
        cluster.client().call(async |c| c.groups().list(pb::ListRequest::default()).await).await.ok()
    };
    until("it is destroyed", async || gone().await?.groups.is_empty().then_some(())).await;
    let left = cluster.simulator().describe(&Tags::new(), false).await.expect("a listing");
    let groups: BTreeSet<&str> = left.iter().map(|it| it.tags[tags::GROUP].as_str()).collect();
    assert_eq!(groups, BTreeSet::from(["kept", "web"]), "those that were freed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_plugins_describes_a_group_as_the_leader_sees_it() {
    let cluster = Cluster::of(1).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is valid");
    cluster.settles("web", 3).await;
    let [data, plugins] = ["data", "bare"].map(|it| cluster.path().join(it).display().to_string());
    let (listen, join) = (format!("127.0.0.1:{}", free_ports(1)[0]), cluster.addresses());
    let own = [
        "--name",
        "m2",
        "--data-dir",
        &data,
        "--plugins-dir",
        &plugins,
        "--listen",
        &listen,
        "--join",
        &join,
    ];
    let _follower =
        Process::start(&[&["manager", "start"], &own[..]].concat(), &cluster.path().join("m2.log"));
    let (socket, web) = (Path::new(&plugins).join("group"), json!({"Name": "group/web", "ID": "web"}));
    let told =
        until("it answers", async || ask(&socket, "Group.DescribeGroup", web.clone()).await?.ok()).await;
    let members = told["Description"]["Instances"].as_array().expect("a list");
    assert!(members.len() == 3 && members[0]["Properties"]["Init"] == "echo hi", "{told}");
}

/// One round of a group controller from before Hello, with the calls that version 0.5 was recorded to make: returns the members
/// that it found.
async fn converge(plugins: &Path, size: usize) -> Vec<Value> {
    let call = async |plugin: &str, method: &str, params: Value| {
        let socket = plugins.join(plugin);
        let known =
            ask(&socket, "Handshake.Implements", json!({})).await.expect("it answers").expect("it is known");
        let interface = method.split('.').next().expect("a first part");
        assert!(
            known["APIs"].as_array().expect("a list").iter().any(|it| it["Name"] == interface),
            "{known}"
        );
        ask(&socket, method, params)
            .await
            .expect("it answers")
            .unwrap_or_else(|why| panic!("{method}: {why}"))
    };
    let (tags, flavor) = (json!({"infrakit.group": "old"}), json!({"Init": ["echo hi"]}));
    let listed =
        call("file", "Instance.DescribeInstances", json!({"Type": "", "Tags": tags, "Properties": false}))
            .await;
    let members = listed["Descriptions"].as_array().cloned().unwrap_or_default();
    for sequence in members.len()..size {
        let spec =
            json!({"Properties": {"a": 1}, "Tags": tags, "Init": "", "LogicalID": null, "Attachments": null});
        let (allocation, index) =
            (json!({"Size": size, "LogicalIDs": null}), json!({"Group": "old", "Sequence": sequence}));
        let asked =
            json!({"Type": "", "Properties": flavor, "Spec": spec, "Allocation": allocation, "Index": index});
        let prepared = call("vanilla", "Flavor.Prepare", asked).await;
        call("file", "Instance.Provision", json!({"Type": "", "Spec": prepared["Spec"]})).await;
    }
    for (at, member) in members.iter().enumerate() {
        let about = json!({"Type": "", "Properties": flavor, "Instance": member});
        if at < size {
            assert_eq!(call("vanilla", "Flavor.Healthy", about).await["Health"], 1, "healthy");
        } else {
            call("vanilla", "Flavor.Drain", about).await;
            call("file", "Instance.Destroy", json!({"Type": "", "Instance": member["ID"]})).await;
        }
    }
    members
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_of_the_old_kind_keeps_five_heals_and_scales_with_our_plugins() {
    let mut cluster = Cluster::of(1).await;
    let (files, plugins) = (cluster.start_files(), cluster.plugins_dir());
    until("the plugin serves", async || UnixStream::connect(plugins.join("file")).await.ok()).await;
    let settled = async |size: usize| {
        converge(&plugins, size).await;
        let members = converge(&plugins, size).await;
        assert_eq!(members.len(), size);
        members
    };
    let first = settled(5).await;
    assert_eq!(settled(5).await, first, "it keeps them");
    let lost = first[0]["ID"].as_str().expect("an id");
    std::fs::remove_file(files.join(format!("{lost}.json"))).expect("it is a file");
    assert!(settled(5).await.iter().all(|it| it["ID"] != lost));
    settled(8).await;
    settled(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_commits_that_saw_the_same_variables_one_wins_whichever_they_change() {
    let cluster = Cluster::of(1).await;
    let socket = cluster.plugins_dir().join("group");
    let whole = json!({"Name": "group/vars", "Changes": []});
    let shown =
        until("it answers", async || ask(&socket, "Updatable.Changes", whole.clone()).await?.ok()).await;
    let commits = (0..16).map(|n| {
        let mut proposed = shown["Proposed"].clone();
        proposed[format!("key{n}")] = json!(n);
        ask(
            &socket,
            "Updatable.Commit",
            json!({"Name": "group/vars", "Proposed": proposed, "Cas": shown["Cas"]}),
        )
    });
    let answers = futures_util::future::join_all(commits).await;
    assert_eq!(answers.iter().filter(|it| matches!(it, Some(Ok(_)))).count(), 1, "{answers:?}");
}

/// How often two writers change one variable in all, and how often the leader dies meanwhile. `INFRAKIT_TEST_ROUNDS=10000`
/// takes minutes.
fn rounds_and_deaths() -> (u64, u64) {
    let rounds = std::env::var("INFRAKIT_TEST_ROUNDS").ok().map(|it| it.parse().expect("a number"));
    let rounds = rounds.unwrap_or(200);
    (rounds, (rounds / 1000).max(2))
}

/// Adds to a number as long as it is below a limit, and says which numbers it made. The answer to a change may be lost: what
/// became of it is read from a note that was changed with the number, before the next attempt.
async fn count(socket: &Path, writer: &str, limit: u64) -> BTreeSet<u64> {
    let mut made = BTreeSet::new();
    loop {
        let whole = json!({"Name": "group/vars", "Changes": []});
        let Some(Ok(shown)) = ask(socket, "Updatable.Changes", whole).await else { continue };
        let of = |name: &str| shown["Original"][name].as_u64();
        made.extend(of(writer));
        let counter = of("counter").unwrap_or(0);
        if counter >= limit {
            return made;
        }
        let mut proposed = shown["Proposed"].clone();
        proposed["counter"] = json!(counter + 1);
        proposed[writer] = json!(counter + 1);
        let commit = json!({"Name": "group/vars", "Proposed": proposed, "Cas": shown["Cas"]});
        if let Some(Err(why)) = ask(socket, "Updatable.Commit", commit).await {
            assert!(why == "cas mismatch" || why.contains("leader"), "{why}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_who_change_a_variable_at_once_one_wins_though_leaders_die() {
    let mut cluster = Cluster::of(3).await;
    let socket = cluster.plugins_dir().join("group");
    let (rounds, deaths) = rounds_and_deaths();
    let get = async |path: &str| {
        let asked = json!({"Name": "group/vars", "Path": path});
        ask(&socket, "Updatable.Get", asked).await?.ok().map(|it| it["Value"].clone())
    };
    let dying = async {
        for death in 1..=deaths {
            let at = death * rounds / (deaths + 1);
            // As long as it takes, and they get on.
            while get("counter").await.and_then(|it| it.as_u64()).unwrap_or(0) < at {
                let before = get("counter").await.or(Some(Value::Null));
                until("another change is made", async || {
                    (get("counter").await? != *before.as_ref()?).then_some(())
                })
                .await;
            }
            let leader = cluster.leader().await;
            cluster.kill(leader);
            cluster.start(leader);
            cluster.until_back(leader).await;
        }
    };
    let (one, two, ()) = tokio::join!(count(&socket, "one", rounds), count(&socket, "two", rounds), dying);
    assert!(one.is_disjoint(&two), "nobody made the same number: {one:?} {two:?}");
    let all: Vec<u64> = one.union(&two).copied().collect();
    assert_eq!(all, (1..=rounds).collect::<Vec<_>>(), "each number was made once");
}

/// Reads a stream of events until one has this text in it.
async fn read_until(stream: &mut UnixStream, text: &str, read: &mut String) {
    let mut piece = [0; 4096];
    let found = async {
        while !read.contains(text) {
            let count = stream.read(&mut piece).await.expect("the stream goes on");
            assert!(count > 0, "it ended before `{text}`: {read}");
            read.push_str(&String::from_utf8_lossy(&piece[..count]));
        }
    };
    let in_time = tokio::time::timeout(Duration::from_secs(60), found).await;
    in_time.unwrap_or_else(|_| panic!("no `{text}` in: {read}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_hears_of_its_group_whoever_leads() {
    let cluster = Cluster::of(3).await;
    let socket = cluster.plugins_dir().join("group");
    let mut stream = until("the socket is served", async || UnixStream::connect(&socket).await.ok()).await;
    let head = "GET /events?topic=groups%2Fweb HTTP/1.1\r\nHost: e\r\nAccept: text/event-stream\r\n\r\n";
    stream.write_all(head.as_bytes()).await.expect("it is sent");
    let mut read = String::new();
    read_until(&mut stream, "text/event-stream", &mut read).await;
    for (name, size) in [("db", 1), ("web", 1)] {
        cluster.commit(&cluster_tests::group(name, size, "v1")).await.expect("it is valid");
    }
    read_until(&mut stream, "\"Type\":\"GroupCommitted\"", &mut read).await;
    let leader = cluster.leader().await;
    let moved = cluster.run(&["node", "transfer-leader"], b"");
    assert!(moved.status.success(), "{moved:?}");
    until("another one leads", async || (cluster.leader().await != leader).then_some(())).await;
    cluster.commit(&cluster_tests::group("web", 2, "v1")).await.expect("it is valid");
    read_until(&mut stream, "revision 2", &mut read).await;
    assert!(!read.contains("groups/db"), "{read}");
    let topics = ask(&socket, "Event.List", json!({"Topic": "groups"})).await;
    assert_eq!(topics, Some(Ok(json!({"Nodes": ["db", "web"]}))));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lines_of_old_scripts_drive_a_cluster_and_its_plugins() {
    let cluster = Cluster::of(1).await;
    let socket = cluster.plugins_dir().join("group");
    until("the socket is served", async || ask(&socket, "Handshake.Hello", json!({})).await?.ok()).await;
    let run = |line: &str, input: &str| {
        let words: Vec<&str> = std::iter::once("local").chain(line.split_whitespace()).collect();
        cluster.run(&words, input.as_bytes())
    };
    let said = |line: &str, input: &str| {
        let output = run(line, input);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("a text").trim_end().to_owned()
    };
    let web = cluster_tests::group("web", 2, "v1");
    for (line, told) in [
        ("group/groups commit-group --pretend -", "Committing web would involve: Managing 2 instances"),
        ("group/groups commit-group -y -", "Committed web: Managing 2 instances"),
    ] {
        assert_eq!(said(line, &web), told);
    }
    cluster.settles("web", 2).await;
    let committed = cluster.run(&["-H", "local", "group", "controller", "commit", "-y", "-"], web.as_bytes());
    assert_eq!(String::from_utf8_lossy(&committed.stdout), "Committed web\n", "{committed:?}");
    assert_eq!(said("group/web scale 3", ""), "Group web at 2 instances, scale to 3");
    cluster.settles("web", 3).await;
    let members: Value = serde_json::from_str(&said("group/web ls -r", "")).expect("JSON");
    let ids: Vec<&str> =
        members.as_array().expect("a list").iter().filter_map(|it| it["ID"].as_str()).collect();
    let listed = said("simulator/compute describe -q --tags infrakit.group=web", "");
    assert!(ids.len() == 3 && listed.lines().count() == 3, "{listed}");
    assert!(ids.iter().all(|id| listed.contains(id)), "{ids:?}: {listed}");
    let told = said(&format!("group/web destroy-instance {}", ids[0]), "");
    assert_eq!(told, format!("Destroy {} of web initiated", ids[0]));
    cluster.settles("web", 2).await;

    assert!(said("group/vars change -c a/b=1 a/c=two", "").ends_with("committed"));
    assert_eq!(said("group/vars cat a/b a/c", ""), "1\ntwo");
    assert_eq!(said("group/web cat status/ready", ""), "2");
    let all = said("", "");
    assert!(all.lines().any(|line| line.starts_with("vanilla ") && line.contains("prepare")), "{all}");
    for (line, code, told) in [
        ("group/web scal 3", 64, "'scale'"),
        ("group/wep scale 3", 4, "did you mean `group/web`?"),
        ("group/vars cat no/such", 4, "no value at `no/such`"),
    ] {
        let output = run(line, "");
        let why = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && why.contains(told), "{line}: {output:?}");
    }
    assert_eq!(said("group/web destroy", ""), "Destroy web initiated");
    let gone = async || {
        cluster.client().call(async |c| c.groups().list(pb::ListRequest::default()).await).await.ok()
    };
    until("it is destroyed", async || gone().await?.groups.is_empty().then_some(())).await;
}

/// Writes the spec of the group `cattle` in the format of Docker's InfraKit, and returns the file's path.
fn cattle_file(cluster: &Cluster, size: u32, image: &str) -> String {
    let path = cluster.path().join(format!("cattle-{size}-{image}.json"));
    let spec = json!({"ID": "cattle", "Properties": properties(size, image)});
    std::fs::write(&path, spec.to_string()).expect("the file is writable");
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn group_watch_only_creates_a_group_and_group_update_only_changes_one() {
    let cluster = Cluster::of(1).await;
    let first = cattle_file(&cluster, 2, "v1");
    let second = cattle_file(&cluster, 3, "v2");
    let (_, error) = cluster.expect(4, &format!("group update {first}"));
    assert!(error.contains("group `cattle` is not being watched"), "{error}");
    assert_eq!(cluster.expect(0, &format!("group watch {first}")).0, "watching cattle\n");
    let watched = cluster.settles("cattle", 2).await;

    let (_, error) = cluster.expect(5, &format!("group watch {second}"));
    assert!(error.contains("already watching group `cattle`"), "{error}");
    cluster.expect(64, &format!("group update {second} --timeout soon"));
    assert_eq!(cluster.describe("cattle").await.expect("the group").revision, watched.revision);

    // The second update changes nothing.
    for _ in 0..2 {
        assert_eq!(cluster.expect(0, &format!("group update {second}")).0, "update cattle completed\n");
        let updated = cluster.describe("cattle").await.expect("the group");
        assert_eq!((updated.revision, updated.updated, updated.ready), (watched.revision + 1, 3, 3));
    }

    cluster.expect(0, "group free cattle --yes");
    until("the group is released", async || cluster.describe("cattle").await.is_none().then_some(())).await;
    assert_eq!(cluster.expect(0, &format!("group watch {second}")).0, "watching cattle\n");
    cluster.settles("cattle", 3).await;

    cluster.expect(0, "pause cattle");
    assert_eq!(cluster.expect(1, &format!("group update {first}")).0, "", "the update has not completed");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_watch_takes_a_file_with_exactly_one_group() {
    let cluster = Cluster::of(1).await;
    let (_, error) = cluster.expect(65, "group watch web");
    assert!(error.contains("`infrakit watch web`"), "{error}");
    let web = group("web", 1, "v1");
    let both = format!("{web}---\n{}", group("db", 1, "v1"));
    let refused = cluster.run(&["group", "watch", "-"], both.as_bytes());
    assert_eq!(refused.status.code(), Some(65), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("exactly one group"), "{refused:?}");
    assert_eq!(cluster.run(&["group", "watch", "-"], web.as_bytes()).stdout, b"watching web\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_wrong_is_said_in_the_words_of_the_protocol_and_changes_nothing() {
    let cluster = Cluster::of(1).await;
    let socket = cluster.plugins_dir().join("group");
    let commit = |id: &str, properties: Value| json!({"Name": "group/groups", "Spec": {"ID": id, "Properties": properties}, "Pretend": false});
    let about = |name: &str, id: &str| json!({"Name": name, "ID": id});
    for (method, params, why) in [
        ("Group.CommitGroup", commit("", properties(1, "x")), "Group ID must not be blank"),
        ("Group.CommitGroup", commit("web", Value::Null), "Allocation must not be blank"),
        ("Group.CommitGroup", commit("web", json!({"Allocation": {"Size": 1}})), "`Instance` is missing"),
        ("Group.DestroyGroup", about("group/groups", "nosuch"), "Group 'nosuch' is not being watched"),
        ("Group.InspectGroups", about("group/../x", ""), "not found: group/../x (key=../x)"),
        ("Group.SetSize", json!({"Name": "group", "ID": "web", "Size": -1}), "size cannot be negative"),
        (
            "Controller.Commit",
            json!({"Name": "group/groups", "Spec": {"kind": "widget"}}),
            "for the kind `widget`",
        ),
        (
            "Controller.Describe",
            json!({"Name": "group/zzz", "Metadata": null}),
            "not found: group/zzz (key=zzz)",
        ),
        (
            "Updatable.Changes",
            json!({"Name": "group/status", "Changes": [{"Path": "leader", "Value": 1}]}),
            "readonly",
        ),
        (
            "Updatable.Commit",
            json!({"Name": "group/vars", "Proposed": {"z": 1}, "Cas": "bad"}),
            "cas mismatch",
        ),
        (
            "Updatable.Get",
            json!({"Name": "group/nosuch", "Path": "."}),
            "not found: group/nosuch (key=nosuch)",
        ),
        ("Group.Nope", json!({}), "can't find method \"Group.Nope\""),
        ("Nope.Size", json!({}), "can't find service \"Nope.Size\""),
    ] {
        let answer = until(method, async || ask(&socket, method, params.clone()).await).await;
        let said = answer.expect_err(method);
        assert!(said.contains(why), "{method}: {said}");
    }
    let all = ask(&socket, "Group.InspectGroups", about("group", "")).await.expect("an answer");
    assert_eq!(all, Ok(json!({"Name": "group", "ID": "", "Groups": null})));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_too_old_are_replaced_one_at_a_time() {
    let cluster = Cluster::of(1).await;
    cluster.commit(&group("web", 3, "v1")).await.expect("it is valid");
    let first = cluster.settles("web", 3).await;
    let (host, log) = (cluster.addresses(), cluster.path().join("maxlife.log"));
    let mut reaper = Process::start(&["x", "maxlife", "web", "2s", "--host", &host], &log);
    until("nobody is left who was there at first", async || {
        let now = cluster.describe("web").await?;
        assert!(now.ready >= 2, "more than one is away: {now:?}");
        let is_first = |id: &str| first.slots.iter().any(|it| it.instance == id);
        now.slots.iter().all(|it| !is_first(&it.instance)).then_some(())
    })
    .await;
    reaper.kill();
    cluster.history().shows_no_third();
    let nosuch = cluster.run(&["x", "maxlife", "nosuch", "2s"], b"");
    assert_eq!(nosuch.status.code(), Some(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_reads_the_variables_of_a_cluster() {
    let cluster = Cluster::of(1).await;
    cluster.set("region", "eu").await.expect("it is set");
    let template = "str://{{ metadata `group/vars/region` `1s` `10s` }} {{ metadata `nosuch/x` }}";
    let shown = cluster.run(&["template", template], b"");
    assert_eq!(String::from_utf8_lossy(&shown.stdout).trim(), "eu <no value>");
}

#[test]
fn a_template_is_written_to_the_output_file_only_if_it_renders() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |template: &str, output: &str| {
        let mut command = std::process::Command::new(cluster_tests::program());
        command.args(["template", template, "-o", output]).current_dir(directory.path());
        command.output().expect("the program runs")
    };
    let written = run("str://{{ add 1 2 }}", "out.txt");
    assert!(written.status.success() && written.stdout.is_empty(), "{written:?}");
    assert_eq!(run("str://{{ if }}", "out.txt").status.code(), Some(65));
    assert_eq!(std::fs::read_to_string(directory.path().join("out.txt")).expect("a file"), "3");
    let printed: Value = serde_json::from_slice(&run("str://text", "json").stdout).expect("JSON");
    assert!(printed["text"] == "text" && !directory.path().join("json").exists(), "{printed}");
}
