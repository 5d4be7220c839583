//! Managers on the members of a group that the managers themselves manage.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use api::{Client, proto as pb};
use cluster_tests::{Cluster, Machines, Process, free_ports, program, until};
use model::InstanceId;
use tokio::process::{Child, Command};

/// A group of three machines, each of which starts a manager that joins.
fn managers(plugins: &str, version: u32) -> String {
    format!(
        "kind: group\nmetadata: {{name: managers}}\nproperties:\n  Allocation: {{Size: 3}}\n  \
         Updating: {{MaxSurge: 1}}\n  Instance: {{Plugin: machines}}\n  Flavor:\n    Plugin: vanilla\n    Properties:\n      \
         Init:\n        - 'VERSION={version}'\n        - 'printf %s infrakit://join-token > $DISK/token'\n        - 'exec \
         $INFRAKIT manager start --name m-$PORT --data-dir $DISK/data --listen 127.0.0.1:$PORT --plugins-dir {plugins} \
         --join infrakit://managers --token-file $DISK/token'\n"
    )
}

/// The names of the managers that vote and answer.
async fn voters(client: &Client) -> Option<BTreeSet<String>> {
    let status = client.call(async |c| c.cluster().status(pb::StatusRequest::default()).await).await.ok()?;
    let well = |node: &&pb::Node| node.role != "Learner" && node.status == "Reachable";
    Some(status.nodes.iter().filter(well).map(|node| node.address.clone()).collect())
}

/// Waits until exactly the managers on the machines are the cluster, and their group is at rest.
async fn until_they_are_it(machines: &Machines, without: &BTreeSet<InstanceId>) -> Client {
    until_so_many_are_it(3, machines, without).await
}

async fn until_so_many_are_it(many: u64, machines: &Machines, without: &BTreeSet<InstanceId>) -> Client {
    // On a busy machine a manager can miss a heartbeat, after which a rollout of the managers deliberately rests.
    let deadline = Instant::now() + Duration::from_millis(model::limits::MANAGERS_REST.0 + 60_000);
    loop {
        let there = machines.addresses();
        let client = Cluster::client_of(&there.values().cloned().collect::<Vec<_>>().join(","));
        let is_new = there.len() as u64 == many && there.keys().all(|id| !without.contains(id));
        let describe = async || {
            let request = pb::GroupRequest { group: "managers".into(), ..Default::default() };
            client.call(async |c| c.groups().describe(request.clone()).await).await.ok()
        };
        if is_new
            && describe().await.is_some_and(|it| [it.ready, it.updated, it.running] == [many; 3])
            && voters(&client).await == Some(there.values().cloned().collect())
        {
            return client;
        }
        if Instant::now() > deadline {
            let (voters, group) = (voters(&client).await, describe().await);
            let logs = there.keys().map(|id| machines.log(id)).collect::<Vec<_>>().join("\n---\n");
            panic!("timed out waiting for {many} new managers; {there:?}\n{voters:?}\n{group:?}\n{logs}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_makes_three_managers_which_outlive_it_and_replace_one_another() {
    let mut cluster = Cluster::of(1).await;
    let dir = cluster.path().join("machines");
    let machines = Machines::serve(&cluster.plugins_dir(), &dir);
    let plugins = cluster.plugins_dir().display().to_string();
    cluster.commit(&managers(&plugins, 1)).await.expect("it is accepted");
    until("three managers beside the seed vote", async || {
        voters(&cluster.client()).await.filter(|it| it.len() == 4)
    })
    .await;

    // Nobody needs the seed any more.
    cluster.set_member_role(&["m1"], pb::MemberRole::Removed, false).await.expect("three are left");
    cluster.kill(0);
    let client = until_they_are_it(&machines, &BTreeSet::new()).await;

    // All of them are replaced, the leader too, and somebody answers at any time.
    let before: BTreeSet<InstanceId> = machines.addresses().into_keys().collect();
    Cluster::commit_by(&client, &managers(&plugins, 2), false).await.expect("it is accepted");
    let client = until_they_are_it(&machines, &before).await;

    // One burns down.
    let before = machines.addresses();
    let lost = before.keys().next().expect("there are three").clone();
    machines.lose(&lost);
    until_they_are_it(&machines, &BTreeSet::from([lost])).await;
    drop(client);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_five_machines_that_burn_down_together_are_replaced() {
    let mut cluster = Cluster::of(1).await;
    let machines = Machines::serve(&cluster.plugins_dir(), &cluster.path().join("machines"));
    let five = managers(&cluster.plugins_dir().display().to_string(), 1).replace("Size: 3", "Size: 5");
    cluster.commit(&five).await.expect("it is accepted");
    until("five managers beside the seed vote", async || {
        voters(&cluster.client()).await.filter(|it| it.len() == 6)
    })
    .await;
    cluster.set_member_role(&["m1"], pb::MemberRole::Removed, false).await.expect("five are left");
    cluster.kill(0);
    let are_five = async |without: &BTreeSet<InstanceId>| {
        let client = until_so_many_are_it(5, &machines, without).await;
        until("the dead are no members any more, and a majority knows that", async || {
            (client.status().await.ok()?.nodes.len() == 5).then_some(())?;
            let request = pb::SetVariableRequest { key: "after".into(), ..Default::default() };
            client.call(async |c| c.variables().set(request.clone()).await).await.ok()
        })
        .await;
    };
    are_five(&BTreeSet::new()).await;

    let lost: BTreeSet<InstanceId> = machines.addresses().into_keys().take(2).collect();
    lost.iter().for_each(|it| machines.lose(it));
    are_five(&lost).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_its_flavor_refuses_is_told_before_the_boot_script_runs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (groups, state) = (dir.path().join("groups.yaml"), dir.path().join("state"));
    let workers = cluster_tests::group("workers", 1, "v1")
        .replace("Init: [echo hi]", "InitScriptTemplateURL: 'file:///etc/passwd'");
    std::fs::write(&groups, format!("{}---\n{workers}", managers("nowhere", 1))).expect("it can be written");
    let mut command = Command::new(program());
    command.arg("bootstrap").arg(&groups).arg("--state-dir").arg(&state).arg("--plugins-dir").arg(dir.path());
    let output =
        command.args(["--host", &format!("127.0.0.1:{}", free_ports(1)[0])]).output().await.expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(65) && said.contains("group `workers`"), "{said}");
    assert!(!state.join("init").exists(), "no script was written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_stays_text_in_the_boot_script_of_the_first_machine() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [groups, secret] = ["groups.yaml", "secret"].map(|it| dir.path().join(it));
    let spec = cluster_tests::group("managers", 1, "v1")
        .replace("Init: [echo hi]", "Init: ['echo own infrakit://join-token, data secret://pw', 'exit 1']");
    std::fs::write(&groups, spec).expect("it can be written");
    std::fs::write(&secret, "infrakit://join-token").expect("it can be written");
    let mut command = Command::new(program());
    command.arg("bootstrap").arg(&groups).arg("--state-dir").arg(dir.path().join("state"));
    command.arg("--plugins-dir").arg(dir.path()).arg(format!("--secret=pw={}", secret.display()));
    let output =
        command.args(["--host", &format!("127.0.0.1:{}", free_ports(1)[0])]).output().await.expect("it ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(printed.contains("own bootstrap, data infrakit://join-token"), "{printed}");
}

/// One command on one machine: it becomes the first of three managers, which then replace it. Whoever interrupts that and
/// begins again gets the same.
#[tokio::test(flavor = "multi_thread")]
async fn one_machine_makes_a_cluster_and_is_replaced_by_it() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let plugins = dir.path().join("plugins");
    let machines = Machines::serve(&plugins, &dir.path().join("machines"));
    let (groups, at) = (dir.path().join("managers.yaml"), plugins.display());
    let vanilla = ["plugin", "start", "vanilla", "--plugins-dir", &at.to_string()];
    let _vanilla = Process::start(&vanilla, &dir.path().join("vanilla.log"));
    let text = managers(&at.to_string(), 1).replace("exec $INFRAKIT", "$INFRAKIT").replace(
        "--token-file $DISK/token'\n",
        "--token-file $DISK/token --instance ${DISK##*/} >>$DISK/manager 2>&1 & ps -o pgid= $! >$DISK/group'\n",
    );
    std::fs::write(&groups, text).expect("it can be written");
    let command = format!(
        "export INFRAKIT_HOST=127.0.0.1:$PORT; set -- $INFRAKIT bootstrap {} --plugins-dir {at} --state-dir $DISK/state \
         --peers 127.0.0.1:$PORT --disposable-seed; \"$@\" & sleep 0.3; kill -KILL $!; \"$@\"",
        groups.display()
    );
    let seed = machines.start("seed", &command);
    until("the seed is a member of the group", async || {
        let log = machines.log(&seed);
        assert!(!log.contains("error"), "{log}");
        log.contains("as a member of `managers`").then_some(())
    })
    .await;
    until_they_are_it(&machines, &BTreeSet::from([seed])).await;
}

/// One command on a machine that is nobody's instance: it makes three managers and is not needed any more. Whoever kills it
/// and begins again gets the same.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_is_no_member_makes_a_cluster_and_leaves_it() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let plugins = dir.path().join("plugins");
    let machines = Machines::serve(&plugins, &dir.path().join("machines"));
    let (groups, at) = (dir.path().join("managers.yaml"), plugins.display().to_string());
    let _vanilla = Process::start(
        &["plugin", "start", "vanilla", "--plugins-dir", &at],
        &dir.path().join("vanilla.log"),
    );
    let pool = "kind: pool\nmetadata: {name: spare}\nproperties: {plugin: machines, count: 0}\n";
    std::fs::write(&groups, format!("{}---\n{pool}", managers(&at, 1))).expect("it can be written");
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let infrakit = |arguments: &[&str]| {
        let mut command = Command::new(program());
        command.args(arguments).env("XDG_CONFIG_HOME", dir.path().join("config")).env_remove("INFRAKIT_HOST");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command.spawn().expect("the program starts")
    };
    let (groups, state) = (groups.display().to_string(), dir.path().join("state").display().to_string());
    let bootstrap = [
        "bootstrap",
        &groups,
        "--outside",
        "--advertise",
        &address,
        "--plugins-dir",
        &at,
        "--state-dir",
        &state,
        "--timeout",
        "60s",
    ];
    let ended = async |child: Child| {
        let ended = tokio::time::timeout(Duration::from_secs(100), child.wait_with_output()).await;
        let output = ended.expect("it ends").expect("it can be waited for");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let logs: Vec<String> = machines.addresses().keys().map(|id| machines.log(id)).collect();
        assert_eq!(output.status.code(), Some(0), "{said}\n{}", logs.join("\n---\n"));
        said
    };
    let mut first = infrakit(&bootstrap);
    let has_ended = until("it makes a machine", async || {
        let has_ended = first.try_wait().expect("it can be waited for").is_some();
        (has_ended || !machines.addresses().is_empty()).then_some(has_ended)
    })
    .await;
    assert!(!has_ended, "it ended early: {}", ended(first).await);
    drop(first);
    // Another time when one of the others may lead: whoever is killed with it is not needed for the next attempt.
    let second = infrakit(&bootstrap);
    until("somebody else votes", async || {
        let there = machines.addresses().values().cloned().collect::<Vec<_>>().join(",");
        voters(&Cluster::client_of(&there)).await.filter(|it| it.len() > 1)
    })
    .await;
    drop(second);
    let said = ended(infrakit(&bootstrap)).await;
    assert!(said.contains("the cluster is self-managing and no longer needs this machine"), "{said}");
    until_they_are_it(&machines, &BTreeSet::new()).await;
    let there = machines.addresses();
    // This user reaches the cluster from now on, and a second call makes nothing.
    let said = ended(infrakit(&["status"])).await;
    assert!(said.contains("managers"), "{said}");
    ended(infrakit(&["get", "pool/spare"])).await;
    ended(infrakit(&bootstrap)).await;
    // A call that is killed while it deletes the temporary manager's data leaves this directory.
    std::fs::create_dir(dir.path().join("state/manager")).expect("it was deleted");
    ended(infrakit(&bootstrap)).await;
    assert_eq!(machines.addresses(), there);
}
