//! How long a group takes to change its template, one at a time and many at once, in the same run.
//!
//! `INFRAKIT_BENCH_BEFORE` names an older `infrakit` to do it one at a time, which needs no option that it might not know.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::proto as pb;
use cluster_tests::{Cluster, Options, group};

use crate::table::{Row, median, row};
use crate::wait::{converged, converged_for};

/// How often each is measured, in turns.
const TURNS: usize = 5;

pub(crate) async fn run() -> Vec<Row> {
    let mut rows = beside("20 members", 20, 5, None, "≤ 1 s, ≤ 0.25 × one at a time").await;
    rows.extend(beside("20 members, each made in 1 s", 20, 5, Some("1s"), "≤ 0.25 × one at a time").await);
    rows.push(thousand().await);
    rows.push(plan(1000, "≤ 0.3 s").await);
    rows.push(plan(10_000, "≤ 1.5 s").await);
    rows
}

fn updated(size: u32, image: &str, surge: u32) -> String {
    format!("{}  Updating: {{MaxSurge: {surge}}}\n", group("web", size, image))
}

async fn with_delay(delay: Option<&str>, program: Option<PathBuf>) -> Cluster {
    let simulator = delay.map(|delay| vec!["--set".to_owned(), format!("provision-delay={delay}")]);
    let options = Options { simulator: simulator.unwrap_or_default(), program, ..Options::default() };
    Cluster::with(3, options).await
}

/// From the commit of another template until every member has it and is ready. Like `group commit --wait`, it uses one
/// connection for both; that is there before.
async fn rolled(cluster: &Cluster, text: &str, size: u64) -> Duration {
    let client = cluster.client();
    client.status().await.expect("somebody leads");
    let began = Instant::now();
    Cluster::commit_by(&client, text, false).await.expect("it is accepted");
    converged_for(&client, "web", size).await;
    began.elapsed()
}

/// One at a time and with a surge, in turns.
async fn beside(what: &str, size: u32, surge: u32, delay: Option<&str>, bar: &'static str) -> Vec<Row> {
    let before = std::env::var_os("INFRAKIT_BENCH_BEFORE").map(PathBuf::from);
    let (cluster, other) = (with_delay(delay, None).await, with_delay(delay, before).await);
    for it in [&cluster, &other] {
        it.commit(&group("web", size, "v0")).await.expect("it is accepted");
        converged(it, "web", size.into()).await;
    }
    let (mut single, mut many) = (Vec::new(), Vec::new());
    let turns = if delay.is_some() { 3 } else { 3 * TURNS };
    for turn in 0..turns {
        let text = group("web", size, &format!("a{turn}"));
        single.push(rolled(&other, &text, size.into()).await.as_secs_f64());
        let text = updated(size, &format!("b{turn}"), surge);
        many.push(rolled(&cluster, &text, size.into()).await.as_secs_f64());
    }
    let (single, many) = (median(&mut single), median(&mut many));
    vec![row(
        &format!("rolling update of {what}, surge {surge}"),
        bar,
        format!("{many:.3} s; one at a time {single:.3} s; ratio {:.2}", many / single),
    )]
}

async fn thousand() -> Row {
    let cluster = with_delay(None, None).await;
    cluster.commit(&updated(1000, "v0", 50)).await.expect("it is accepted");
    converged(&cluster, "web", 1000).await;
    let mut times = Vec::new();
    for turn in 0..3 {
        let text = updated(1000, &format!("v{}", turn + 1), 50);
        times.push(rolled(&cluster, &text, 1000).await.as_secs_f64());
    }
    row("rolling update of 1,000 members, surge 50", "≤ 3 s", format!("{:.2} s", median(&mut times)))
}

/// What ten times as many members cost.
pub(crate) async fn large() -> Row {
    let mut times = [0.0; 2];
    for (size, time) in [3_000, 30_000].into_iter().zip(&mut times) {
        let cluster = Cluster::without_history(3).await;
        cluster.commit(&updated(size, "v0", 50)).await.expect("it is accepted");
        converged(&cluster, "web", size.into()).await;
        *time = rolled(&cluster, &updated(size, "v1", 50), size.into()).await.as_secs_f64();
    }
    let [small, large] = times;
    let measured = format!("{large:.1} s; {small:.2} s; {:.1} ×", large / small);
    row("rolling update with surge 50: 30,000 members; 3,000", "≤ 14 ×", measured)
}

/// What a commit of another template would do, to its end.
async fn plan(size: u32, bar: &'static str) -> Row {
    let cluster = with_delay(None, None).await;
    cluster.commit(&updated(size, "v0", 50)).await.expect("it is accepted");
    converged(&cluster, "web", size.into()).await;
    let text = updated(size, "v1", 50);
    let draft = model::draft::read("f", text.as_bytes(), model::draft::Yaml::Unsaid).expect("a valid file");
    let request = pb::CommitRequest {
        items: vec![pb::CommitItem {
            spec: Some(api::spec(&draft.specs[0], model::Revision(0))),
            if_revision: None,
        }],
        ..Default::default()
    };
    let client = cluster.client();
    let mut times = Vec::new();
    for _ in 0..TURNS {
        let began = Instant::now();
        client.call(async |c| c.groups().plan(request.clone()).await).await.expect("a plan");
        times.push(began.elapsed().as_secs_f64());
    }
    row(&format!("plan of another template for {size} members"), bar, format!("{:.2} s", median(&mut times)))
}
