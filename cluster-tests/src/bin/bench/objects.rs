//! What objects other than groups cost, and how soon an ingress reacts.

use std::time::Duration;

use api::proto as pb;
use cluster_tests::{Cluster, Proxy, group, until};
use tokio_stream::StreamExt;

use crate::load::cpu_seconds;
use crate::table::{Row, now_ms, quantile, row};

fn apply(cluster: &Cluster, text: &str) {
    let output = cluster.run(&["apply", "-", "--wait"], text.as_bytes());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// From the event in which the managers call a container unhealthy until HAProxy no longer serves it.
pub(crate) async fn deregistration() -> Row {
    let cluster = Cluster::of(3).await;
    let proxy = Proxy::start("haproxy", &cluster).await;
    // HAProxy checks another path, so it does not notice the failure by itself.
    apply(&cluster, &proxy.stack(10, "v1", "/serves"));
    let mut delays = Vec::new();
    for id in proxy.serving().await.expect("HAProxy answers") {
        let exec = |tool| {
            std::process::Command::new("docker").args(["exec", &id, "busybox", tool, "/tmp/healthz"]).status()
        };
        exec("rm").expect("docker runs");
        until("it is deregistered", async || proxy.serving().await.filter(|it| !it.contains(&id))).await;
        let (seen_at, request) =
            (now_ms(), pb::EventsRequest { group: "web".into(), follow: false, after: 0 });
        let events =
            cluster.client().call(async |c| c.cluster().events(request.clone()).await).await.expect("events");
        let events: Vec<pb::Event> = events.filter_map(Result::ok).collect().await;
        let verdict = events
            .iter()
            .rfind(|it| it.kind.ends_with("Unhealthy") && it.message.contains(&id))
            .expect("a verdict");
        delays.push(seen_at.saturating_sub(verdict.at_ms) as f64 / 1000.0);
        exec("touch").expect("docker runs");
        until("it serves again", async || proxy.serving().await.filter(|it| it.contains(&id))).await;
    }
    let measured = format!("worst of {}: {:.2} s", delays.len(), quantile(&mut delays, 1.0));
    row("a member is found unhealthy, to its deregistration from HAProxy", "≤ 1 s", measured)
}

/// Five kinds in equal parts. The ingresses share one HAProxy.
pub(crate) async fn idle() -> Row {
    const EACH: usize = 200;
    const WATCHED: Duration = Duration::from_secs(60);
    let cluster = Cluster::without_history(1).await;
    let proxy = Proxy::start("haproxy", &cluster).await;
    let ports = cluster_tests::free_ports(EACH);
    let mut specs = vec![group("web", 1, "v1")];
    for (n, port) in ports.iter().enumerate() {
        let route =
            format!("{{LoadBalancerPort: {port}, LoadBalancerProtocol: tcp, Port: 80, Protocol: tcp}}");
        let bodies = [
            ("ingress", format!("[{{L4Plugin: haproxy, Routes: [{route}]}}]")),
            ("resource", "{net: {plugin: simulator/net}}".to_owned()),
            ("pool", "{plugin: simulator/compute, count: 1}".to_owned()),
            ("enrollment", "{List: group/web, Instance: {Plugin: simulator/disk}}".to_owned()),
            (
                "inventory",
                format!("{{nets: [{{plugin: simulator/net, select: {{infrakit_collection: o{n}}}}}]}}"),
            ),
        ];
        specs.extend(
            bodies
                .map(|(kind, body)| format!("kind: {kind}\nmetadata: {{name: o{n}}}\nproperties: {body}\n")),
        );
    }
    apply(&cluster, &specs.join("---\n"));
    // Listings take this long to reach their idle interval.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let sample = async || {
        (cpu_seconds(cluster.manager(0).pid()), cluster.status().await.expect("a status").applied_index)
    };
    let before = sample().await;
    tokio::time::sleep(WATCHED).await;
    let after = sample().await;
    drop(proxy);
    let share = 100.0 * (after.0 - before.0) / WATCHED.as_secs_f64();
    row(
        "1,000 idle objects",
        "≤ 2 % of a core; no log writes",
        format!("{share:.1} % of a core; {} log writes", after.1 - before.1),
    )
}
