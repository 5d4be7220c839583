//! How soon an ill member gets a successor, and what it costs to ask ten thousand how they are.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cluster_tests::{Cluster, group, until, until_listening};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::load::cpu_seconds;
use crate::table::{Row, median, quantile, row};
use crate::wait::{converged, until_looked_at_rest};

/// How many members fall ill, one after the other.
const ILL: usize = 30;

/// What it costs to ask ten thousand members at rest.
pub(crate) async fn asked() -> Vec<Row> {
    let port = answers(Arc::default()).await;
    let probe = format!(", Health: {{TCP: '127.0.0.1:{port}'}}");
    // The same group with a question an hour: it is listed and planned all the same.
    let unasked = at_rest("", "1h").await;
    let asked = |what: &str, bar, share: f64| {
        row(
            &format!("asking 10,000 members at rest how they are, {what}: leader and plugins"),
            bar,
            format!("{share:.1} % of a core; {unasked:.1} % with a question an hour"),
        )
    };
    let plain = asked("without a probe", "≤ 5 %", at_rest("", "10s").await);
    vec![plain, asked("with a TCP probe", "≤ 25 %", at_rest(&probe, "10s").await)]
}

/// Answers probes of `/ID`: with 503 for whoever is ill.
async fn answers(ill: Arc<Mutex<BTreeSet<String>>>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    tokio::spawn(async move {
        while let Ok((mut probe, _)) = listener.accept().await {
            let ill = ill.clone();
            tokio::spawn(async move {
                let mut asked = [0; 1024];
                let Ok(length @ 1..) = probe.read(&mut asked).await else { return };
                let text = String::from_utf8_lossy(&asked[..length]).into_owned();
                let id = text.split_whitespace().nth(1).unwrap_or_default().trim_start_matches('/');
                let is_ill = ill.lock().expect("nobody panics while holding this").contains(id);
                let status = if is_ill { "503 Unavailable" } else { "200 OK" };
                let _ = probe
                    .write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes())
                    .await;
            });
        }
    });
    port
}

/// From the moment at which a member turns ill until another is made for its slot, by a plugin that restarts nobody.
pub(crate) async fn replaced() -> Row {
    let ill: Arc<Mutex<BTreeSet<String>>> = Arc::default();
    let port = answers(ill.clone()).await;
    let mut cluster = Cluster::of(3).await;
    cluster.start_files();
    until_listening(&cluster.plugins_dir().join("file")).await;
    let text = group("web", 20, "v1").replace("simulator/compute", "file").replace(
        "Init: [echo hi]",
        &format!("Init: [echo hi], Health: {{HTTP: 'http://127.0.0.1:{port}/{{ID}}'}}"),
    );
    let text = format!("{text}  Healing: {{UnhealthyFor: 3s, CheckEvery: 1s}}\n");
    cluster.commit(&text).await.expect("it is accepted");
    converged(&cluster, "web", 20).await;
    let mut times = Vec::new();
    for n in 0..ILL {
        let before = cluster.describe("web").await.expect("it is there");
        let victim = before.slots[n * 7 % 20].clone();
        ill.lock().expect("nobody panics while holding this").insert(victim.instance.clone());
        let began = Instant::now();
        until("another is made for its slot", async || {
            let group = cluster.describe("web").await?;
            let is_next = |it: &api::proto::Slot| it.slot == victim.slot && it.instance != victim.instance;
            group.slots.iter().any(is_next).then_some(())
        })
        .await;
        times.push(began.elapsed().as_secs_f64());
        converged(&cluster, "web", 20).await;
    }
    let (p99, p50) = (quantile(&mut times, 0.99), median(&mut times));
    row(
        "a member turns ill (asked every 1 s, borne for 3 s) → its successor is asked for",
        "≤ 4.5 s p99",
        format!("p50 {p50:.2} s, p99 {p99:.2} s of {ILL}"),
    )
}

/// The share of a core, in percent, that the leader and the plugins take together while ten thousand members are at rest.
async fn at_rest(health: &str, asked_every: &str) -> f64 {
    let cluster = Cluster::without_history(3).await;
    let text = group("big", 10_000, "v1").replace("Init: [echo hi]", &format!("Init: [echo hi]{health}"));
    let text = format!("{text}  Healing: {{CheckEvery: {asked_every}}}\n");
    cluster.commit(&text).await.expect("it is accepted");
    converged(&cluster, "big", 10_000).await;
    until_looked_at_rest(&cluster, "big").await;
    let pids = [cluster.manager(cluster.leader().await).pid(), cluster.plugins_pid()];
    let spent = || pids.iter().map(|pid| cpu_seconds(*pid)).sum::<f64>();
    let (before, began) = (spent(), Instant::now());
    let window = Duration::from_secs(40);
    until("forty seconds at rest are over", async || (began.elapsed() >= window).then_some(())).await;
    (spent() - before) / began.elapsed().as_secs_f64() * 100.0
}
