//! The cloud plugins, against the clouds of `cluster-tests/clouds`. The parts run only when they, or `cloud`, are named.

mod kills;
mod tofu;

use std::time::{Duration, Instant, UNIX_EPOCH};

use cluster_tests::{Cloud, Cluster, EC2, Process, cloud_group, within};
use serde_json::{Value, json};

use crate::table::{Row, median, quantile, row};
use crate::wait::{LONGEST, converged};

pub(crate) async fn run(desired: &[String]) -> Vec<Row> {
    let wants =
        |part: &str| desired.iter().any(|it| it == "cloud" || it.strip_prefix("cloud-") == Some(part));
    let mut rows = Vec::new();
    if wants("aws-kills") {
        rows.push(kills::on_aws().await);
    }
    if wants("openstack-kills") {
        rows.push(kills::on_openstack().await);
    }
    if wants("thousand") {
        rows.push(growth().await);
    }
    if wants("idle") {
        rows.push(idle().await);
    }
    if wants("spot") {
        rows.push(spot().await);
    }
    if wants("tofu") {
        rows.push(tofu::compare().await);
    }
    rows
}

async fn with_queue(cloud: &Cloud) -> Value {
    cloud.aws("sqs.create_queue", json!({"QueueName": "warnings"})).await["QueueUrl"].clone()
}

/// Creates 1,000 instances in 50 groups under these rate limits. Also returns how many seconds that took.
async fn thousand(rates: Value) -> (Cluster, Process, Cloud, f64) {
    let (cloud, cluster) = (Cloud::start("aws"), Cluster::of(3).await);
    let vpc = cloud.vpc("10.0").await;
    with_queue(&cloud).await;
    let plugin = cloud.plugin(&cluster.plugins_dir(), &["interruption-queue=warnings"]).await;
    let group = |n: usize| {
        let mut properties = vpc.instance();
        properties["Tags"] = json!({"team": n.to_string()});
        cloud_group(&format!("g{n}"), 20, EC2, &properties).to_string()
    };
    let groups: Vec<String> = (0..50).map(group).collect();
    let began = Instant::now();
    Cluster::commit_all_by(&cluster.client(), &groups).await.expect("accepted");
    cloud.set_faults(json!({"rates": rates})).await;
    for n in 0..50 {
        converged(&cluster, &format!("g{n}"), 20).await;
    }
    let took = began.elapsed().as_secs_f64();
    assert_eq!(cloud.instances().await.len(), 1000);
    (cluster, plugin, cloud, took)
}

async fn growth() -> Row {
    let (_cluster, _plugin, cloud, took) =
        thousand(json!({"RunInstances": [2, 5], "DescribeInstances": [20, 100]})).await;
    let (all, throttled) = (cloud.count("all").await, cloud.count("throttled").await);
    let (ratio, share) = (took / (f64::from(1000 - 5) / 2.0), throttled as f64 / all as f64 * 100.0);
    row(
        "0 to 1,000 instances, all ready, at two creates a second",
        "≤ 1.15 × the limit's time, < 2 % throttled",
        format!("{took:.0} s = {ratio:.2} ×; {throttled} of {all} calls throttled ({share:.1} %)"),
    )
}

/// Counts for longer than the five minutes between two validations.
async fn idle() -> Row {
    let (_cluster, _plugin, cloud, _) = thousand(json!({})).await;
    let counts = async || {
        [
            cloud.count("all").await,
            cloud.count("DescribeInstances").await,
            cloud.count("ReceiveMessage").await,
        ]
    };
    tokio::time::sleep(Duration::from_secs(30)).await;
    let before = counts().await;
    tokio::time::sleep(Duration::from_secs(330)).await;
    let after = counts().await;
    let [all, listings, polls] = [0, 1, 2].map(|at| (after[at] - before[at]) as f64 / 5.5);
    assert!(polls > 2.5, "the interruption queue was not read all the time: {polls:.1} polls a minute");
    row(
        "1,000 idle instances in 50 groups, with an interruption queue",
        "≤ 12 calls a minute",
        format!("{all:.1}, of which {listings:.1} list and {polls:.1} read the queue"),
    )
}

async fn spot() -> Row {
    let (cloud, cluster) = (Cloud::start("aws"), Cluster::of(3).await);
    let (vpc, queue) = (cloud.vpc("10.0").await, with_queue(&cloud).await);
    let _plugin = cloud.plugin(&cluster.plugins_dir(), &["interruption-queue=warnings"]).await;
    let mut properties = vpc.instance();
    properties["Spot"] = json!({});
    cluster.commit(&cloud_group("web", 20, EC2, &properties).to_string()).await.expect("accepted");
    let mut times = Vec::new();
    for round in 0..10 {
        converged(&cluster, "web", 20).await;
        // The warnings arrive at different points of the listing interval.
        tokio::time::sleep(Duration::from_millis(700 * round)).await;
        let (all, victim) = (cloud.instances().await.len(), cloud.living().await.remove(0).id);
        let warning = json!({"detail-type": "EC2 Spot Instance Interruption Warning", "detail": {"instance-id": victim}});
        let sent = UNIX_EPOCH.elapsed().expect("after 1970").as_secs_f64();
        cloud.aws("sqs.send_message", json!({"QueueUrl": queue, "MessageBody": warning.to_string()})).await;
        let replaced = async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let now = cloud.instances().await;
            now.iter()
                .filter_map(|it| it.created)
                .reduce(f64::max)
                .filter(|_| now.len() > all && now.iter().any(|it| it.id == victim && !it.living))
        };
        times.push(within(LONGEST, "it is replaced", replaced).await - sent);
    }
    let worst = quantile(&mut times, 1.0);
    row(
        "spot warning sent to replacement created, 10 times",
        "≤ 2 s",
        format!("median {:.2} s, worst {worst:.2} s", median(&mut times)),
    )
}
