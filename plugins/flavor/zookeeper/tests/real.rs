//! The plugin, over its socket, with real servers that its own scripts configure and start.
//!
//! It needs root, a Docker engine, and a minute or two.
#![allow(clippy::print_stderr, reason = "the times are for whoever runs this by hand")]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use spi::{Client, Flavors, Index, InstanceSpec};
use types::tags::{self, Tags};
use types::{Allocation, Description, Health, Opaque};

/// Debian with ZooKeeper.
const IMAGE: &str = "infrakit-test:zookeeper";
const NETWORK: &str = "172.28.73";

fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, String> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program is there");
    // Whoever does not read its input has ended.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stdout) + &text(&output.stderr))
    }
}

fn docker(line: &str) -> String {
    run("docker", &line.split_whitespace().collect::<Vec<_>>(), "").expect(line)
}

fn address(last: u8) -> String {
    format!("{NETWORK}.{last}")
}

/// What a server says that it is.
fn mode(last: u8) -> Option<String> {
    let at: SocketAddr = format!("{}:2181", address(last)).parse().expect("an address");
    let mut stream = TcpStream::connect_timeout(&at, Duration::from_secs(1)).ok()?;
    stream.write_all(b"srvr").ok()?;
    let mut said = String::new();
    stream.read_to_string(&mut said).ok()?;
    said.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
}

/// Containers that stand for machines, and the plugin as their group sees it.
struct Lab {
    name: String,
    client: Client,
    generation: u32,
}

impl Lab {
    fn machine(&self, last: u8) -> String {
        format!("{}-{last}", self.name)
    }

    fn members(all: &[u8]) -> Allocation {
        Allocation::LogicalIds(all.iter().map(|last| address(*last).into()).collect())
    }

    fn properties() -> Opaque {
        Opaque::from_json(r#"{"Type":"member","Password":"s'ecret"}"#)
    }

    /// Makes a machine without any data a member, as a group does.
    async fn make(&mut self, last: u8, members: &[u8]) -> Description {
        self.generation += 1;
        let base = InstanceSpec {
            properties: Opaque::null(),
            tags: Tags::from([(tags::GENERATION.to_owned(), self.generation.to_string())]),
            // With a command after the flavor's, the server restarts before it gets its vote.
            init: if last % 2 == 1 { "sleep 2".into() } else { String::new() },
            logical_id: Some(address(last).into()),
            attachments: Vec::new(),
        };
        let index = Index { group: "zk".into(), sequence: members.len() as u32 };
        let flavor = self.client.flavors("");
        let began = Instant::now();
        let spec = loop {
            match flavor.prepare(&Self::properties(), base.clone(), &Self::members(members), &index).await {
                Ok(spec) => break spec,
                Err(error) if error.class.is_retryable() && began.elapsed().as_secs() < 30 => {
                    eprintln!("         not yet: {error}");
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                Err(error) => panic!("it is not prepared: {error}"),
            }
        };
        let (machine, at) = (self.machine(last), address(last));
        docker(&format!(
            "run -d --init --name {machine} --network {} --ip {at} {IMAGE} sleep infinity",
            self.name
        ));
        run("docker", &["exec", "-i", &machine, "sh", "-c", "cat >/init; exec sh /init 2>&1"], &spec.init)
            .expect("it starts ZooKeeper");
        Description {
            id: machine.into(),
            logical_id: spec.logical_id,
            tags: spec.tags,
            properties: None,
            state: None,
        }
    }

    async fn until_healthy(&self, member: &Description) {
        let began = Instant::now();
        loop {
            let verdict =
                self.client.flavors("").healthy(&Self::properties(), member).await.expect("a verdict");
            if verdict.health == Health::Healthy {
                return;
            }
            assert!(began.elapsed().as_secs() < 60, "{}: {}", member.id, verdict.message);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Removes a machine with its disk, and waits until another is as good.
    async fn replace(&mut self, last: u8, members: &[u8]) -> Description {
        docker(&format!("rm -fv {}", self.machine(last)));
        let member = self.make(last, members).await;
        self.until_healthy(&member).await;
        member
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for last in 11..=20 {
            let _ = run("docker", &["rm", "-fv", &self.machine(last)], "");
        }
        let _ = run("docker", &["network", "rm", &self.name], "");
    }
}

/// ZooKeeper's own client, which writes one thing after another, wherever it finds a server.
struct Writer {
    client: Child,
    stop: Sender<()>,
    feeds: JoinHandle<()>,
}

impl Writer {
    fn start(lab: &Lab, servers: &[u8]) -> Self {
        let servers: Vec<String> = servers.iter().map(|last| format!("{}:2181", address(*last))).collect();
        let name = format!("{}-20", lab.name);
        // It says what it has done on its standard error.
        let zk = format!("exec /usr/share/zookeeper/bin/zkCli.sh -server {} 2>&1", servers.join(","));
        let mut client = Command::new("docker")
            .args(["run", "-i", "--name", &name, "--network", &lab.name, IMAGE, "sh", "-c", &zk])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("docker is there");
        let mut input = client.stdin.take().expect("it is piped");
        let (stop, stopped) = mpsc::channel();
        let feeds = std::thread::spawn(move || {
            for n in 0.. {
                // What stands in the pipe was not written yet: a few at a time.
                if writeln!(input, "create /w{n} {n}").is_err()
                    || stopped.recv_timeout(Duration::from_millis(20)).is_ok()
                {
                    break;
                }
            }
        });
        Self { client, stop, feeds }
    }

    /// All that was acknowledged.
    fn written(mut self) -> BTreeSet<String> {
        let _ = self.stop.send(());
        self.feeds.join().expect("it ends");
        let said = BufReader::new(self.client.stdout.take().expect("it is piped"));
        let lines = said.lines().map_while(Result::ok);
        let all =
            lines.filter_map(|line| line.split("Created /").nth(1).map(|it| it.trim().to_owned())).collect();
        let _ = self.client.wait();
        all
    }
}

fn said(what: &str, since: Instant) {
    eprintln!("{:5.1} s  {what}", since.elapsed().as_secs_f64());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and a Docker engine: ./deploy/test zookeeper"]
async fn an_ensemble_loses_machines_grows_and_shrinks_and_no_write() {
    let make = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/machine-image");
    run(make, &[IMAGE, "zookeeperd"], "").expect("the image is made");
    let place = tempfile::tempdir().expect("a directory");
    let running = spi::serve(place.path(), "zookeeper", zookeeper::plugin()).expect("it is served");
    let client = spi::Directory::new(place.path()).find(&"zookeeper".into()).expect("it is there").client();
    let mut lab = Lab { name: format!("infrakit-zookeeper-{}", std::process::id()), client, generation: 0 };
    docker(&format!("network create --subnet {NETWORK}.0/24 {}", lab.name));

    let (three, five) = ([11, 12, 13], [11, 12, 13, 14, 15]);
    let began = Instant::now();
    let mut members = Vec::new();
    for last in three {
        // All of them are the first of their slots.
        lab.generation = 0;
        members.push(lab.make(last, &three).await);
    }
    for member in &members {
        lab.until_healthy(member).await;
    }
    said("three members have a quorum", began);
    let writer = Writer::start(&lab, &five);

    let leader = three.into_iter().find(|last| mode(*last).as_deref() == Some("leader")).expect("one leads");
    for (last, member) in three.into_iter().zip(&members) {
        let verdict = lab.client.flavors("").healthy(&Lab::properties(), member).await.expect("a verdict");
        assert_eq!(verdict.leads, last == leader, "{last}");
    }
    let began = Instant::now();
    lab.replace(leader, &three).await;
    said("the leader was lost with its disk, and another machine has its place and its data", began);

    // Every member, one after another, as in a rollout: the leader gives its vote back first, like everybody else.
    // `INFRAKIT_TEST_ROUNDS=20` replaces as many.
    let rounds = std::env::var("INFRAKIT_TEST_ROUNDS").map_or(3, |it| it.parse().expect("a number"));
    let began = Instant::now();
    for last in three.into_iter().cycle().take(rounds) {
        let member = Description { id: lab.machine(last).into(), ..members[usize::from(last) - 11].clone() };
        lab.client.flavors("").drain(&Lab::properties(), &member).await.expect("two are enough");
        lab.replace(last, &three).await;
    }
    said(&format!("{rounds} were replaced"), began);

    let began = Instant::now();
    let new = [lab.make(14, &five).await, lab.make(15, &five).await];
    for member in &new {
        lab.until_healthy(member).await;
    }
    said("there are five", began);
    docker(&format!("rm -fv {} {}", lab.machine(11), lab.machine(12)));
    let needed =
        lab.client.flavors("").drain(&Lab::properties(), &new[0]).await.expect_err("three of five are left");
    eprintln!("         a member that is needed: {needed}");
    for last in [11, 12] {
        let member = lab.make(last, &five).await;
        lab.until_healthy(&member).await;
    }
    said("two of five were lost at once, and replaced", began);
    for member in &new {
        lab.client.flavors("").drain(&Lab::properties(), member).await.expect("three are enough");
        docker(&format!("rm -fv {}", member.id));
    }
    said("there are three again", began);

    let written = writer.written();
    assert!(written.len() > 100, "it has written all the time: {}", written.len());
    for last in three {
        let at = format!("{}:2181", address(last));
        let list =
            ["exec", &lab.machine(last), "/usr/share/zookeeper/bin/zkCli.sh", "-server", &at, "ls", "/"];
        let found = run("docker", &list, "").expect("it answers");
        let found: BTreeSet<String> = found.split(['[', ']', ',', ' ', '\n']).map(str::to_owned).collect();
        let lost: Vec<_> = written.difference(&found).collect();
        assert!(lost.is_empty(), "{last} lacks {lost:?} of {}", written.len());
    }
    eprintln!("         {} acknowledged writes, and all are on every member", written.len());
    running.stop(async {}).await;
}
