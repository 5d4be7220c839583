//! The plugin, over its socket, with real engines that its own scripts start and join.
//!
//! It needs root, a Docker engine, and a minute or two.
#![allow(clippy::print_stderr, reason = "the times are for whoever runs this by hand")]

mod machines;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use machines::{CERTIFICATES, Lab, NETWORK, boot, docker, until, within};
use spi::{Client, Error, Flavors, Index, InstanceSpec};
use types::tags::{self, Tags};
use types::{Allocation, Description, Health, Opaque};

/// The plugin as a group sees it.
struct Groups {
    client: Client,
    /// The directory of the certificates.
    certificates: String,
    /// The last part of the address of the manager that is asked.
    asked: u8,
}

fn address(last: u8) -> String {
    format!("{NETWORK}.{last}")
}

impl Groups {
    fn properties(&self) -> Opaque {
        let (join, asked) = (address(11), address(self.asked));
        let [ca, certificate, key] = CERTIFICATES.map(|file| format!("{}/{file}", self.certificates));
        let tls = format!(r#"{{"CAFile":"{ca}","CertFile":"{certificate}","KeyFile":"{key}"}}"#);
        let engine = format!(r#"{{"Host":"tcp://{asked}:2376","TLS":{tls}}}"#);
        Opaque::from_json(format!(
            r#"{{"SwarmJoinIP":"{join}","EngineLabels":{{"rack":"7"}},"Docker":{engine}}}"#
        ))
    }

    fn allocation(role: &str) -> Allocation {
        match role {
            "manager" => Allocation::LogicalIds([11, 12, 13].map(|last| address(last).into()).into()),
            _ => Allocation::Size(1),
        }
    }

    async fn prepare(&self, role: &str, last: u8) -> Result<InstanceSpec, Error> {
        let slot = [
            (tags::OWNER, "cluster"),
            (tags::GROUP, role),
            (tags::SLOT, &last.to_string()),
            (tags::GENERATION, "1"),
        ];
        let base = InstanceSpec {
            properties: Opaque::null(),
            tags: slot.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            init: "#!/bin/bash\ndate >> /srv/own\n".to_owned(),
            logical_id: (role == "manager").then(|| address(last).into()),
            attachments: Vec::new(),
        };
        let index = Index { group: role.into(), sequence: 1 };
        self.client.flavors(role).prepare(&self.properties(), base, &Self::allocation(role), &index).await
    }

    async fn health(&self, role: &str, tags: &Tags) -> (Health, String) {
        let verdict = self.client.flavors(role).healthy(&self.properties(), &described(tags)).await;
        let verdict = verdict.expect("it is told");
        (verdict.health, verdict.message)
    }

    /// Drains as a group does, which calls again while it goes on.
    async fn drain(&self, role: &str, tags: &Tags) -> Result<Duration, Error> {
        let began = Instant::now();
        loop {
            let drained = self.client.flavors(role).drain(&self.properties(), &described(tags)).await;
            match drained {
                Ok(()) => return Ok(began.elapsed()),
                Err(error) if error.class == spi::Class::Unsure && began.elapsed().as_secs() < 90 => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn until(&self, role: &str, tags: &Tags, health: Health, most: u64) -> Duration {
        let began = Instant::now();
        loop {
            let (found, message) = self.health(role, tags).await;
            if found == health {
                return began.elapsed();
            }
            assert!(began.elapsed().as_secs() < most, "{found:?} and not {health:?}: {message}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

fn described(tags: &Tags) -> Description {
    Description { id: "i".into(), logical_id: None, tags: tags.clone(), properties: None, state: None }
}

fn said(what: &str, took: Duration) {
    eprintln!("{:5.1} s  {what}", took.as_secs_f64());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and a Docker engine: ./deploy/test swarm"]
async fn machines_join_are_checked_and_are_drained() {
    let options = BTreeMap::from([("rotate".to_owned(), "true".to_owned())]);
    let plugin = swarm::plugin(swarm::configure(&options).expect("they are right"));
    let place = tempfile::tempdir().expect("a directory");
    let running = spi::serve(place.path(), "swarm", plugin).expect("it is served");
    let client = spi::Directory::new(place.path()).find(&"swarm".into()).expect("it is there").client();
    let mut lab = Lab::new();
    let certificates = lab.certificates.path().display().to_string();
    let mut groups = Groups { client, certificates, asked: 11 };
    for role in ["manager", "worker"] {
        let valid =
            groups.client.flavors(role).validate(&groups.properties(), &Groups::allocation(role)).await;
        valid.expect("the engine need not be there yet");
    }

    let began = Instant::now();
    let m1 = lab.machine(&address(11));
    let first = groups.prepare("manager", 11).await.expect("it makes the Swarm");
    let early = groups.prepare("worker", 21).await.expect_err("there is no Swarm yet");
    eprintln!("         a worker that is too early: {early}");
    let output = boot(&m1, &first.init).expect("it makes the Swarm");
    assert!(!output.contains("SWMTKN"), "its log shows no token: {output}");
    said("the first manager has made the Swarm", began.elapsed());

    let mut all = vec![("manager", m1.clone(), first)];
    let began = Instant::now();
    for (role, last) in [("manager", 12), ("manager", 13), ("worker", 21)] {
        let machine = lab.machine(&address(last));
        let spec = groups.prepare(role, last).await.expect("there is a Swarm");
        let output = boot(&machine, &spec.init).expect("it joins");
        assert!(!output.contains("SWMTKN"), "its log shows no token: {output}");
        all.push((role, machine, spec));
    }
    said("two managers and a worker have joined", began.elapsed());
    let [_, (_, m2, two), (_, m3, three), (_, w, worker)] = &all[..] else { panic!("there are four") };

    let began = Instant::now();
    for (role, machine, spec) in &all {
        groups.until(role, &spec.tags, Health::Healthy, 30).await;
        let labels = within(machine, "docker info --format '{{json .Labels}}'").expect("it answers");
        for label in ["room=attic", "rack=7", &format!("infrakit_link={}", spec.tags["infrakit_link"])] {
            assert!(labels.contains(&format!("\"{label}\"")), "{label}: {labels}");
        }
    }
    said("all are healthy", began.elapsed());
    for (role, spec) in [("worker", worker), ("manager", three)] {
        let token = within(&m1, &format!("docker swarm join-token -q {role}")).expect("it answers");
        assert!(!spec.init.contains(token.trim()), "the token of the {role} was replaced after its use");
    }

    // A reboot runs the script again, with a token that lets nobody in any more.
    let id = "docker info --format '{{.Swarm.NodeID}}'; cat /etc/docker/daemon.json";
    let before = within(w, id).expect("it answers");
    let began = Instant::now();
    lab.reboot(w);
    boot(w, &worker.init).expect("nothing is to be done");
    assert_eq!(within(w, id).expect("it answers"), before);
    assert_eq!(
        within(w, "wc -l < /srv/own").expect("it is there").trim(),
        "2",
        "the own script ran both times"
    );
    groups.until("worker", &worker.tags, Health::Healthy, 60).await;
    said("a worker is back after a reboot", began.elapsed());
    let refused = boot(w, &all[0].2.init).expect_err("a node of one Swarm does not make another");
    assert!(refused.contains("already a node of another Swarm"), "{refused}");
    assert_eq!(within(w, id).expect("it answers"), before);

    for (_, machine, _) in &all {
        within(machine, "tar -C / -hc bin/busybox | docker import - busybox").expect("an image for tasks");
    }
    within(&m1, "docker service create -d --no-resolve-image --name web --replicas 4 --stop-grace-period 3s busybox /bin/busybox sleep 9999")
        .expect("a service");
    let running_on = |node: &str| {
        let line =
            format!("docker node ps --filter desired-state=running --format '{{{{.CurrentState}}}}' {node}");
        within(&m1, &line).map_or(0, |it| it.lines().filter(|it| it.starts_with("Running")).count())
    };
    let node = before.lines().next().expect("the id of its node");
    until("the worker has a task", Duration::from_secs(60), || running_on(node) == 1);
    said("drained: the worker", groups.drain("worker", &worker.tags).await.expect("it is drained"));
    assert_eq!(within(w, "docker ps -q").expect("it answers"), "", "its task has ended");
    assert!(within(&m1, &format!("docker node inspect {node}")).is_err(), "its node is gone");
    let nodes = || {
        within(&m1, "docker node ls -q").expect("it answers").lines().map(str::to_owned).collect::<Vec<_>>()
    };
    until("all tasks run elsewhere", Duration::from_secs(60), || {
        nodes().iter().map(|node| running_on(node)).sum::<usize>() == 4
    });
    groups.drain("worker", &worker.tags).await.expect("who is gone is drained");

    docker(&format!("kill {m3}"));
    let took = groups.until("manager", &three.tags, Health::Unhealthy, 90).await;
    said("a killed manager is unhealthy", took);
    let error = groups.drain("manager", &two.tags).await.expect_err("one of two is no quorum");
    eprintln!("         a manager that is needed: {error}");
    assert!(error.message.contains("quorum") && error.message.ends_with("nothing was changed"), "{error}");
    assert_eq!(groups.health("manager", &two.tags).await.0, Health::Healthy);
    said("drained: the killed manager", groups.drain("manager", &three.tags).await.expect("it may go"));
    let itself = groups.drain("manager", &all[0].2.tags).await.expect_err("it is the one that is asked");
    eprintln!("         the manager that is asked: {itself}");
    groups.asked = 12;
    said(
        "drained: the manager that made the Swarm",
        groups.drain("manager", &all[0].2.tags).await.expect("it may go"),
    );
    let last = groups.drain("manager", &two.tags).await.expect_err("the Swarm would end");
    eprintln!("         the last manager: {last}");
    assert_eq!(within(m2, "docker node ls -q").expect("it answers").lines().count(), 1);
    running.stop(async {}).await;
}
