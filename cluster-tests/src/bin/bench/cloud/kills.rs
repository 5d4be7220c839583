//! Kills the leader and the plugin in turns while instances are created, with lost replies, listing lag and throttling.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::{Cloud, Cluster, EC2, cloud_group, within};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::table::{Row, row};
use crate::wait::{LONGEST, converged, scale_to};

const KILLS: u32 = 200;

struct Outcome {
    /// Instances that were ever created with the token of another, as far as the cloud remembers.
    duplicates: usize,
    /// Living instances that are no members, once the group has settled.
    orphans: usize,
    summary: String,
}

pub(super) async fn on_aws() -> Row {
    let cloud = Cloud::start("aws");
    let spec = cloud_group("web", 0, EC2, &cloud.vpc("10.0").await.instance());
    let Outcome { duplicates, orphans, summary } = kill(&cloud, &spec, "RunInstances").await;
    let ended = cloud.instances().await.iter().filter(|it| !it.living).count();
    row(
        "200 kills during creates on aws",
        "no duplicate, no orphan",
        format!("{duplicates} duplicates, {orphans} orphans, {ended} destroyed; {summary}"),
    )
}

pub(super) async fn on_openstack() -> Row {
    let cloud = Cloud::start_with("openstack", &[("PAGE_SIZE", "1000")]);
    let properties = json!({"Image": "155d900f-4e14-4e4c-a73d-069cbf4541e6", "Flavor": "m1.tiny", "Networks": ["3cb9bc59-5699-4588-a4b1-b87f96708bc6"]});
    let Outcome { duplicates, orphans, summary } =
        kill(&cloud, &cloud_group("web", 0, "openstack", &properties), "POST /servers").await;
    let deleted = cloud.count("DELETE /servers/ID").await;
    row(
        "200 kills during creates on openstack",
        "none left after settling",
        format!("{duplicates} duplicates, {orphans} orphans, {deleted} delete calls; {summary}"),
    )
}

async fn kill(cloud: &Cloud, spec: &Value, create: &str) -> Outcome {
    let mut cluster = Cluster::of(3).await;
    let directory = cluster.plugins_dir();
    let start = async || cloud.plugin(&directory, &["listing-lag=30s"]).await;
    let mut plugin = start().await;
    cluster.commit(&spec.to_string()).await.expect("accepted");
    cloud.set_faults(json!({"lose": 0.2, "lag": 30, "throttle": 0.1, "delay": 0.5})).await;
    let (mut random, mut during_a_call) = (rand::rngs::StdRng::seed_from_u64(1), 0);
    for round in 1..=KILLS {
        let (before, leader) = (cloud.count(create).await, cluster.leader().await);
        scale_to(&cluster, round).await;
        // The manager may be backing off, and the kill then hits its open calls at another point.
        let arrived = async {
            while cloud.count(create).await == before {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        during_a_call += u32::from(tokio::time::timeout(Duration::from_secs(5), arrived).await.is_ok());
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
    converged(&cluster, "web", KILLS.into()).await;
    // Longer than a late call and the lag together.
    tokio::time::sleep(Duration::from_secs(75)).await;
    let group =
        within(LONGEST, "it has settled", async || cluster.describe("web").await.filter(|it| it.converged))
            .await;
    let members: BTreeSet<&str> = group.slots.iter().map(|it| it.instance.as_str()).collect();
    let all = cloud.instances().await;
    let tokens: BTreeSet<&String> = all.iter().map(|it| &it.tags["infrakit.intent"]).collect();
    let (lost, throttled) = (cloud.count("lost").await, cloud.count("throttled").await);
    Outcome {
        duplicates: all.len() - tokens.len(),
        orphans: all.iter().filter(|it| it.living && !members.contains(it.id.as_str())).count(),
        summary: format!(
            "{} members, {during_a_call} kills within 0.4 s of a create call, {lost} replies lost, {throttled} calls throttled",
            members.len()
        ),
    }
}
