//! What ten times as much costs: members of one group, and groups of one member.

use std::fmt::Write;
use std::time::{Duration, Instant};

use api::proto as pb;
use cluster_tests::{Cluster, group, until, within};

use crate::load::{cpu_seconds, peak_mib, resident_mib};
use crate::table::{Row, row};
use crate::wait::{LONGEST, converged, scale_to, until_looked_at_rest};

/// How long the leader's use of the processor is measured at rest: two rounds of listings and health checks.
const WINDOW: Duration = Duration::from_secs(20);

/// The sizes of the two groups that are compared.
const SIZES: [u32; 2] = [10_000, 99_990];

/// What one group was measured at: seconds, percent of a core, MiB.
struct Large {
    made: f64,
    failed_over: f64,
    caught_up: f64,
    shrunk: f64,
    at_rest: f64,
    leader: f64,
    peak: f64,
    follower: f64,
}

pub(crate) async fn members() -> Vec<Row> {
    let (small, large) = (one_group(SIZES[0]).await, one_group(SIZES[1]).await);
    let times = |what: &str, bar, of: fn(&Large) -> f64| {
        let (small, large) = (of(&small), of(&large));
        row(
            &format!("{what}: 99,990 members; 10,000"),
            bar,
            format!("{large:.2} s; {small:.2} s; {:.1} ×", large / small),
        )
    };
    let each = |of: fn(&Large) -> f64| (of(&large) - of(&small)) * 1024.0 / f64::from(SIZES[1] - SIZES[0]);
    let leader = |it: &Large| format!("{:.1} %, {:.0} MiB, peak {:.0} MiB", it.at_rest, it.leader, it.peak);
    vec![
        times("from none to all ready", "≤ 30 s, ≤ 12 ×", |it| it.made),
        times("leader killed → one more ready", "≤ 14 ×", |it| it.failed_over),
        times("the old leader started → caught up", "≤ 14 ×", |it| it.caught_up),
        times("scaled down to 10", "≤ 14 ×", |it| it.shrunk),
        row(
            "the leader at rest: 99,990 members; 10,000",
            "–",
            format!("{}; {}", leader(&large), leader(&small)),
        ),
        row(
            "memory for each further instance: leader; follower",
            "≤ 1.5 KiB; ≤ 0.8 KiB",
            format!("{:.2} KiB; {:.2} KiB", each(|it| it.leader), each(|it| it.follower)),
        ),
    ]
}

/// The same work, in a minute or two.
pub(crate) async fn train() {
    one_group(SIZES[0]).await;
    of_one(500).await;
}

async fn one_group(size: u32) -> Large {
    let mut cluster = Cluster::without_history(3).await;
    let since = |began: Instant, what: &str| {
        eprintln!("{size} members, {what}: {:.2?}", began.elapsed());
        began.elapsed().as_secs_f64()
    };
    let began = Instant::now();
    cluster.commit(&group("web", size, "v1")).await.expect("accepted");
    converged(&cluster, "web", size.into()).await;
    let made = since(began, "made");

    until_looked_at_rest(&cluster, "web").await;
    let (at_rest, leader) = resting(&cluster).await;
    let first = cluster.leader().await;
    let (peak, follower) =
        (peak_mib(cluster.manager(first).pid()), resident_mib(cluster.manager((first + 1) % 3).pid()));

    let began = Instant::now();
    cluster.kill(first);
    scale_to(&cluster, size + 1).await;
    converged(&cluster, "web", u64::from(size) + 1).await;
    let failed_over = since(began, "one more under the next leader");

    let applied = cluster.status().await.expect("somebody leads").applied_index;
    let began = Instant::now();
    cluster.start(first);
    let request = pb::InspectNodeRequest { manager: format!("m{}", first + 1) };
    within(LONGEST, "the old leader has applied what it missed", async || {
        let itself = Cluster::client_of(&cluster.address(first));
        let asked = itself.call(async |c| c.nodes().inspect(request.clone()).await);
        // A client pauses longer and longer between its attempts.
        let told = tokio::time::timeout(Duration::from_millis(50), asked).await.ok()?.ok()?;
        (told.log_applied >= applied).then_some(())
    })
    .await;
    let caught_up = since(began, "the old leader caught up");

    let began = Instant::now();
    scale_to(&cluster, 10).await;
    converged(&cluster, "web", 10).await;
    Large {
        made,
        failed_over,
        caught_up,
        shrunk: since(began, "scaled down"),
        at_rest,
        leader,
        peak,
        follower,
    }
}

/// What many groups were measured at.
struct Measured {
    made: f64,
    changed: f64,
    at_rest: f64,
    mib: f64,
}

pub(crate) async fn groups() -> Vec<Row> {
    let few = of_one(500).await;
    let many = of_one(5000).await;
    vec![
        row(
            "5,000 groups of one member, beside 500: all ready",
            "–",
            format!("{:.1} s; {:.2} s", many.made, few.made),
        ),
        row(
            "the leader at rest with 5,000 groups, beside 500",
            "–",
            format!("{:.1} %, {:.0} MiB; {:.1} %, {:.0} MiB", many.at_rest, many.mib, few.at_rest, few.mib),
        ),
        row(
            "leader killed → one of 5,000 groups scaled and ready, beside 500",
            "≤ 2 ×",
            format!("{:.1} s; {:.2} s; {:.1} ×", many.changed, few.changed, many.changed / few.changed),
        ),
    ]
}

async fn of_one(groups: usize) -> Measured {
    let mut cluster = Cluster::without_history(3).await;
    let client = cluster.client().with_deadline(LONGEST);
    let began = Instant::now();
    // A file may have only so many.
    for names in (0..groups).collect::<Vec<_>>().chunks(250) {
        let mut text = String::new();
        for n in names {
            let name = if *n == 0 { "web".to_owned() } else { format!("g{n}") };
            write!(text, "---\n{}", group(&name, 1, "v1")).expect("memory");
        }
        // An older program may be too busy to ask its plugins in time.
        while let Err(error) = Cluster::commit_by(&client, &text, false).await {
            assert!(began.elapsed() < LONGEST, "after {LONGEST:?}, groups are still refused: {error}");
            eprintln!("committed again after: {error}");
        }
    }
    loop {
        let listed = client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await;
        let is_ready = |it: &&pb::Group| it.converged && it.ready == 1;
        if listed.is_ok_and(|it| it.groups.iter().filter(is_ready).count() == groups) {
            break;
        }
        assert!(began.elapsed() < LONGEST, "after {LONGEST:?}, not all groups are ready");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let made = began.elapsed().as_secs_f64();
    eprintln!("{groups} groups of one: {made:.2} s");
    until_looked_at_rest(&cluster, "web").await;
    let (at_rest, mib) = resting(&cluster).await;
    let leader = cluster.leader().await;
    let began = Instant::now();
    cluster.kill(leader);
    scale_to(&cluster, 2).await;
    converged(&cluster, "web", 2).await;
    let changed = began.elapsed().as_secs_f64();
    eprintln!("{groups} groups of one: {changed:.2} s from the kill of the leader until one is scaled");
    Measured { made, changed, at_rest, mib }
}

/// Of a core in percent, and its memory.
pub(crate) async fn resting(cluster: &Cluster) -> (f64, f64) {
    let pid = cluster.manager(cluster.leader().await).pid();
    let (before, began) = (cpu_seconds(pid), Instant::now());
    until("the time at rest is over", async || (began.elapsed() >= WINDOW).then_some(())).await;
    ((cpu_seconds(pid) - before) / began.elapsed().as_secs_f64() * 100.0, resident_mib(pid))
}
