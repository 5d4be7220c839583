//! Kills the leader and the plugin in turns while instances are created, with lost replies, listing lag and throttling.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::{Cloud, Cluster, EC2, cloud_group, within};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::table::{Row, row};
use crate::wait::{LONGEST, converged, scale_to};

const KILLS: u32 = 200;
/// The time that Nova's fixtures take to build a server grows with the number of servers, so each batch gets a new Nova.
const OPENSTACK_BATCHES: u32 = 10;

struct Outcome {
    /// Instances that were ever created with the token of another, as far as the cloud remembers.
    duplicates: usize,
    /// Living instances that are no members, once the group has settled.
    orphans: usize,
    members: usize,
    kills_during_a_call: usize,
    lost_replies: usize,
    throttled: usize,
    deleted: usize,
}

fn summary(all: &[Outcome]) -> String {
    let sum = |of: fn(&Outcome) -> usize| all.iter().map(of).sum::<usize>();
    format!(
        "{} duplicates, {} orphans, {} delete calls; {} members, {} kills within 0.4 s of a create call, {} replies lost, {} calls throttled",
        sum(|it| it.duplicates),
        sum(|it| it.orphans),
        sum(|it| it.deleted),
        sum(|it| it.members),
        sum(|it| it.kills_during_a_call),
        sum(|it| it.lost_replies),
        sum(|it| it.throttled),
    )
}

pub(super) async fn on_aws() -> Row {
    let cloud = Cloud::start("aws");
    let spec = cloud_group("web", 0, EC2, &cloud.vpc("10.0").await.instance());
    let outcome = kill(&cloud, &spec, ["RunInstances", "TerminateInstances"], KILLS, 1, ()).await;
    row("200 kills during creates on aws", "no duplicate, no orphan", summary(&[outcome]))
}

pub(super) async fn on_openstack() -> Row {
    let properties = json!({"Image": "155d900f-4e14-4e4c-a73d-069cbf4541e6", "Flavor": "m1.tiny", "Networks": ["3cb9bc59-5699-4588-a4b1-b87f96708bc6"]});
    let (spec, turns) = (cloud_group("web", 0, "openstack", &properties), tokio::sync::Mutex::new(()));
    let batch = async |seed: u32| {
        // One batch kills while the earlier ones settle.
        let turn = turns.lock().await;
        let cloud = tokio::task::spawn_blocking(|| Cloud::start_with("openstack", &[("PAGE_SIZE", "1000")]))
            .await
            .expect("it starts");
        kill(&cloud, &spec, ["POST /servers", "DELETE /servers/ID"], KILLS / OPENSTACK_BATCHES, seed, turn)
            .await
    };
    let all = futures_util::future::join_all((0..OPENSTACK_BATCHES).map(batch)).await;
    row("200 kills during creates on openstack", "none left after settling", summary(&all))
}

/// `turn` is dropped after the last kill.
async fn kill(
    cloud: &Cloud,
    spec: &Value,
    [create, delete]: [&str; 2],
    kills: u32,
    seed: u32,
    turn: impl Sized,
) -> Outcome {
    let mut cluster = Cluster::of(3).await;
    let directory = cluster.plugins_dir();
    let start = async || cloud.plugin(&directory, &["listing-lag=30s"]).await;
    let mut plugin = start().await;
    cluster.commit(&spec.to_string()).await.expect("accepted");
    cloud.set_faults(json!({"lose": 0.2, "lag": 30, "throttle": 0.1, "delay": 0.5})).await;
    let (mut random, mut during_a_call) = (rand::rngs::StdRng::seed_from_u64(seed.into()), 0);
    for round in 1..=kills {
        let (before, leader) = (cloud.count(create).await, cluster.leader().await);
        scale_to(&cluster, round).await;
        // The manager may be backing off, and the kill then hits its open calls at another point.
        let arrived = async {
            while cloud.count(create).await == before {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        during_a_call += usize::from(tokio::time::timeout(Duration::from_secs(5), arrived).await.is_ok());
        tokio::time::sleep(Duration::from_millis(random.random_range(0..400))).await;
        if round % 2 == 0 {
            cluster.kill(leader);
            cluster.start(leader);
            cluster.until_back(leader).await;
        } else {
            plugin.kill();
            plugin = start().await;
        }
    }
    drop(turn);
    converged(&cluster, "web", kills.into()).await;
    // Longer than a late call and the lag together.
    tokio::time::sleep(Duration::from_secs(75)).await;
    let group =
        within(LONGEST, "it has settled", async || cluster.describe("web").await.filter(|it| it.converged))
            .await;
    let members: BTreeSet<&str> = group.slots.iter().map(|it| it.instance.as_str()).collect();
    let all = cloud.instances().await;
    let tokens: BTreeSet<&String> = all.iter().map(|it| &it.tags["infrakit.intent"]).collect();
    Outcome {
        duplicates: all.len() - tokens.len(),
        orphans: all.iter().filter(|it| it.living && !members.contains(it.id.as_str())).count(),
        members: members.len(),
        kills_during_a_call: during_a_call,
        lost_replies: cloud.count("lost").await as usize,
        throttled: cloud.count("throttled").await as usize,
        deleted: cloud.count(delete).await as usize,
    }
}
