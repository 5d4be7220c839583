//! Whether the manager's processor time grows linearly with the number of logical IDs and the number of groups.
//!
//! Each cluster has one manager, so that a single process does all the measured work.

use std::time::{Duration, Instant};

use api::Client;
use cluster_tests::{Cluster, group};

use crate::load::cpu_seconds;
use crate::retry::{destroy, retry, until_ready};
use crate::table::{Row, row};
use crate::wait::{LONGEST, converged_for, until_looked_at_rest};

/// The limit for ten times as much work.
const MAX_RATIO: &str = "≤ 13 ×";

/// The kernel counts processor time in ticks of 10 ms, and a small group takes only a few ticks. Each round therefore creates
/// several small groups and one large group, and the results are averaged.
const ROUNDS: u32 = 4;
const SMALL_GROUPS_PER_ROUND: u32 = 5;

/// An unchanged commit is repeated until this many specs have been committed in total.
const TOTAL_SPECS: usize = 30_000;

/// How long background work is measured: one listing interval of an idle group.
const IDLE_WINDOW: Duration = Duration::from_secs(10);

pub(crate) async fn run() -> Vec<Row> {
    let (few, many) = (ManyGroups::create(500).await, ManyGroups::create(5000).await);
    // The logical IDs are measured in a third cluster while these two become idle.
    let (ids, (), ()) = tokio::join!(logical_ids(), few.until_idle(), many.until_idle());
    let (few_idle, many_idle) = tokio::join!(few.idle_load(), many.idle_load());
    let (small, large) = (few.unchanged_commit(few_idle).await, many.unchanged_commit(many_idle).await);
    vec![ids, ratio("processor time of an unchanged commit: 5,000 groups; 500", large, small)]
}

fn ratio(what: &str, large: f64, small: f64) -> Row {
    row(what, MAX_RATIO, format!("{:.0} ms; {:.1} ms; {:.1} ×", large * 1e3, small * 1e3, large / small))
}

async fn logical_ids() -> Row {
    let cluster = Cluster::without_history(1).await;
    // The first group also pays for the connections to the plugins.
    create_with_logical_ids(&cluster, "warm-up", 400).await;
    let (mut small, mut large) = (0.0, 0.0);
    for round in 0..ROUNDS {
        for n in 0..SMALL_GROUPS_PER_ROUND {
            small += create_with_logical_ids(&cluster, &format!("small-{round}-{n}"), 400).await;
        }
        large += create_with_logical_ids(&cluster, &format!("large-{round}"), 4000).await;
    }
    ratio(
        "processor time until a new group is ready: 4,000 logical IDs; 400",
        large / f64::from(ROUNDS),
        small / f64::from(ROUNDS * SMALL_GROUPS_PER_ROUND),
    )
}

/// The manager's processor seconds from the commit until every member is ready. The group is destroyed afterwards, so that it
/// adds no background work to the next measurement.
async fn create_with_logical_ids(cluster: &Cluster, name: &str, count: u32) -> f64 {
    let ids: Vec<String> = (0..count).map(|n| format!("id-{n}")).collect();
    let text = group(name, 0, "v1").replace("Size: 0", &format!("LogicalIDs: [{}]", ids.join(", ")));
    let (client, pid) = (cluster.client().with_deadline(LONGEST), cluster.manager(0).pid());
    client.status().await.expect("the cluster has a leader");
    let before = cpu_seconds(pid);
    Cluster::commit_by(&client, &text, false).await.expect("the spec is accepted");
    converged_for(&client, name, count.into()).await;
    let used = cpu_seconds(pid) - before;
    destroy(&client, name).await;
    used
}

/// A cluster with many groups of one member each.
struct ManyGroups {
    cluster: Cluster,
    client: Client,
    specs: Vec<String>,
}

impl ManyGroups {
    /// Declares `count` groups, and waits until all of them are ready.
    async fn create(count: usize) -> Self {
        let cluster = Cluster::without_history(1).await;
        let client = cluster.client().with_deadline(LONGEST);
        let names: Vec<String> = (0..count).map(|n| format!("g{n}")).collect();
        let specs: Vec<String> = names.iter().map(|name| group(name, 1, "v1")).collect();
        for batch in specs.chunks(250) {
            retry("declare groups", async || Cluster::commit_all_by(&client, batch).await).await;
        }
        for name in &names {
            until_ready(&client, name, 1).await;
        }
        Self { cluster, client, specs }
    }

    /// Waits until the group that was declared last is listed at the longest interval.
    async fn until_idle(&self) {
        until_looked_at_rest(&self.cluster, &format!("g{}", self.specs.len() - 1)).await;
    }

    /// The share of a core that the manager uses without any requests.
    async fn idle_load(&self) -> f64 {
        let pid = self.cluster.manager(0).pid();
        let (before, began) = (cpu_seconds(pid), Instant::now());
        tokio::time::sleep(IDLE_WINDOW).await;
        (cpu_seconds(pid) - before) / began.elapsed().as_secs_f64()
    }

    /// The manager's processor seconds for one request that commits every group unchanged, less the background work.
    async fn unchanged_commit(&self, idle_load: f64) -> f64 {
        let (pid, repeats) = (self.cluster.manager(0).pid(), TOTAL_SPECS / self.specs.len());
        let (before, began) = (cpu_seconds(pid), Instant::now());
        for _ in 0..repeats {
            let commit = async || Cluster::commit_all_by(&self.client, &self.specs).await;
            let reply = retry("commit unchanged groups", commit).await;
            assert!(reply.committed.iter().all(|it| it.unchanged), "the commit changed a group");
        }
        let (used, background) = (cpu_seconds(pid) - before, idle_load * began.elapsed().as_secs_f64());
        eprintln!(
            "{repeats} unchanged commits of {} groups: {used:.2} s, of which {background:.2} s are background work",
            self.specs.len()
        );
        (used - background) / repeats as f64
    }
}
