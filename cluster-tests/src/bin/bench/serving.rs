//! Whether a site behind HAProxy stays up while features meet, and what many routes and backends cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Proxy, free_ports, slow_page, within};
use tokio::net::TcpListener;

use crate::load::cpu_seconds;
use crate::table::{Row, row};
use crate::web_provider::{WebProvider, answer};

const CLIENTS: usize = 12;
/// Each step has one change and one leader kill.
const STEP: Duration = Duration::from_secs(60);

fn apply(cluster: &Cluster, text: &str, flags: &[&str]) {
    let output = cluster.run(&[&["apply", "-"], flags].concat(), text.as_bytes());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A stand-in for Prometheus that answers every query with the demand.
async fn serve_demand(listener: TcpListener, demand: Arc<AtomicU32>) {
    while let Ok((stream, _)) = listener.accept().await {
        let value = demand.load(Ordering::Relaxed);
        let body =
            format!(r#"{{"status":"success","data":{{"resultType":"scalar","result":[0,"{value}"]}}}}"#);
        tokio::spawn(answer(stream, 200, body));
    }
}

fn stack(image: &str, [front, back, prometheus]: [u16; 3]) -> String {
    format!(
        r#"kind: group
metadata: {{name: web}}
properties:
  Allocation: {{Min: 2, Max: 20}}
  Updating: {{MaxSurge: 2, HealthyDeadline: 30s, OnFailure: Rollback}}
  Instance: {{Plugin: web, Properties: {{image: {image}}}}}
  Flavor: {{Plugin: vanilla, Properties: {{Health: {{HTTP: "http://{{IP}}:{back}/"}}}}}}
---
kind: ingress
metadata: {{name: web}}
properties:
  - L4Plugin: haproxy
    Routes: [{{LoadBalancerPort: {front}, LoadBalancerProtocol: http, Port: {back}, Protocol: http, HealthMonitorPath: /}}]
    HealthChecks: [{{BackendPort: {back}, Interval: 2s, Timeout: 10s}}]
    Backends: {{Groups: [web]}}
---
kind: autoscaler
metadata: {{name: web}}
properties:
  Groups: [web]
  Max: 10
  ScaleDownDelay: 5s
  Prometheus: [{{URL: "http://127.0.0.1:{prometheus}", Query: load, TargetPerMember: 1, Interval: 1s}}]
"#
    )
}

/// Runs for 20 minutes, or for `INFRAKIT_BENCH_MINUTES`.
pub(crate) async fn site() -> Row {
    let minutes: u32 = std::env::var("INFRAKIT_BENCH_MINUTES").map_or(20, |it| it.parse().expect("a number"));
    let mut cluster = Cluster::without_history(3).await;
    let (proxy, free) = (Proxy::without_docker("haproxy", &cluster).await, free_ports(2));
    let (ports, provider, demand) =
        ([proxy.ports[0], free[0], free[1]], WebProvider::on(free[0]), Arc::new(AtomicU32::new(4)));
    let plugin = spi::Plugin::default().with_instances("", provider.clone());
    let _served = spi::serve(&cluster.plugins_dir(), "web", plugin).expect("a plugin");
    tokio::spawn(serve_demand(
        TcpListener::bind(("127.0.0.1", ports[2])).await.expect("a port"),
        demand.clone(),
    ));
    apply(&cluster, &stack("v0", ports), &["--wait"]);
    let stops = Arc::new(AtomicBool::new(false));
    let client = |stops: Arc<AtomicBool>| async move {
        let (mut sent, mut failures) = (0, Vec::new());
        while !stops.load(Ordering::Relaxed) {
            sent += 1;
            failures.extend(slow_page(ports[0]).await.err());
        }
        (sent, failures)
    };
    let clients = Vec::from_iter((0..CLIENTS).map(|_| tokio::spawn(client(stops.clone()))));
    for step in 0..minutes {
        let began = Instant::now();
        match step % 5 {
            0 => apply(&cluster, &stack(&format!("v{}", step + 1), ports), &[]),
            2 => apply(&cluster, &stack(&format!("broken{step}"), ports), &[]),
            _ => demand.store(rand::random_range(2..=8), Ordering::Relaxed),
        }
        provider.is_down.store(step % 5 == 4, Ordering::Relaxed);
        tokio::time::sleep(STEP.mul_f64(rand::random_range(0.0..0.4))).await;
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.start(leader);
        cluster.until_back(leader).await;
        tokio::time::sleep(STEP.saturating_sub(began.elapsed())).await;
    }
    provider.is_down.store(false, Ordering::Relaxed);
    let is_met = async || {
        cluster
            .describe("web")
            .await
            .filter(|it| it.converged && it.ready == u64::from(demand.load(Ordering::Relaxed)))
    };
    within(5 * STEP, "the demand is met", is_met).await;
    stops.store(true, Ordering::Relaxed);
    let (mut sent, mut failures) = (0, Vec::new());
    for client in clients {
        let result = client.await.expect("it ends");
        sent += result.0;
        failures.extend(result.1);
    }
    let first = failures.first().map(|it| format!(" (first: {:?})", it.lines().next())).unwrap_or_default();
    row(
        &format!("{minutes} minutes behind HAProxy, with a leader kill in each"),
        "no failed request",
        format!(
            "{} of {sent} requests failed{first}; {} machines created",
            failures.len(),
            provider.created()
        ),
    )
}

/// The reloads, and the processor seconds of the manager and the plugin, until so many ingresses, routes in each and backends
/// of each route serve.
async fn cost(ingresses: usize, routes: usize, backends: u32) -> (u32, f64) {
    let cluster = Cluster::without_history(1).await;
    let proxy = Proxy::without_docker("haproxy", &cluster).await;
    let ports = free_ports(ingresses * routes + 1);
    let addresses = Vec::from_iter((1..=backends).map(|it| std::net::Ipv4Addr::from_bits(0x7f01_0000 + it)));
    for address in &addresses {
        let listener = TcpListener::bind((*address, ports[0])).await.expect("the port is free");
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    }
    let route = |it: &u16| {
        format!("{{LoadBalancerPort: {it}, LoadBalancerProtocol: tcp, Port: {}, Protocol: tcp}}", ports[0])
    };
    let ingress = |(n, ports): (usize, &[u16])| {
        format!(
            "---\nkind: ingress\nmetadata: {{name: i{n}}}\nproperties: [{{L4Plugin: haproxy, Routes: [{}], Backends: {{Instances: {addresses:?}}}}}]\n",
            Vec::from_iter(ports.iter().map(route)).join(", ")
        )
    };
    let used = || cpu_seconds(cluster.manager(0).pid()) + cpu_seconds(proxy.plugins_pid());
    let before = used();
    apply(&cluster, &String::from_iter(ports[1..].chunks(routes).enumerate().map(ingress)), &["--wait"]);
    (proxy.reloads(), used() - before)
}

pub(crate) async fn routes() -> Vec<Row> {
    let mut rows = Vec::new();
    for (what, small, large) in [
        ("200 routes of one ingress", (1, 20, 1), (1, 200, 1)),
        ("200 ingresses with one route each", (20, 1, 1), (200, 1, 1)),
        ("1,000 backends of one route", (1, 1, 100), (1, 1, 1000)),
    ] {
        let ((_, little), (reloads, much)) =
            (cost(small.0, small.1, small.2).await, cost(large.0, large.1, large.2).await);
        let measured =
            format!("{reloads} reloads; {much:.2} s, which is {:.1} × that of a tenth", much / little);
        rows.push(row(&format!("{what} on HAProxy"), "≤ 3 reloads; ≤ 13 × the processor time", measured));
    }
    rows
}
