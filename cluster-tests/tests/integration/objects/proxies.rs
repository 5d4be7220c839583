//! Real containers behind real HAProxy and Traefik. `INFRAKIT_TEST_ROUNDS=5` repeats each rollout five times.
#![allow(clippy::print_stderr, reason = "the counts are for whoever runs this by hand")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::{Proxy, free_ports, slow_page};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

async fn rolls_without_a_failed_request(kind: &'static str) {
    let mut cluster = Cluster::of(3).await;
    let proxy = Proxy::start(kind, &cluster).await;
    apply(&cluster, &proxy.stack(10, "v0", "/healthz"));
    for round in 1..=std::env::var("INFRAKIT_TEST_ROUNDS").map_or(1, |it| it.parse().expect("a number")) {
        let (stops, port, version) = (Arc::new(AtomicBool::new(false)), proxy.ports[0], format!("v{round}"));
        let client = |stops: Arc<AtomicBool>| async move {
            let mut results = Vec::new();
            while !stops.load(Ordering::Relaxed) {
                results.push(slow_page(port).await);
            }
            results
        };
        let clients: Vec<_> = (0..12).map(|_| tokio::spawn(client(stops.clone()))).collect();
        let stack = proxy.stack(10, &version, "/healthz");
        run(&cluster, 0, "apply -", &stack);
        until("the rollout is under way", async || {
            cluster.describe("web").await.filter(|it| (3..10).contains(&it.updated))
        })
        .await;
        let leader = cluster.leader().await;
        cluster.kill(leader);
        apply(&cluster, &stack);
        stops.store(true, Ordering::Relaxed);
        let mut results = Vec::new();
        for client in clients {
            results.extend(client.await.expect("it ends"));
        }
        let failed: Vec<_> = results.iter().filter(|it| it.is_err()).collect();
        eprintln!("{kind}, round {round}: {} of {} requests failed", failed.len(), results.len());
        assert!(failed.is_empty() && results.contains(&Ok(version)), "{:?}", failed.first());
        cluster.start(leader);
        cluster.until_back(leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and HAProxy: ./deploy/test haproxy"]
async fn haproxy_fails_no_request_in_a_rollout_whose_leader_is_killed() {
    rolls_without_a_failed_request("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and Traefik: ./deploy/test traefik"]
async fn traefik_fails_no_request_in_a_rollout_whose_leader_is_killed() {
    rolls_without_a_failed_request("traefik").await;
}

/// A web server whose every page is its own IP address.
async fn serve_own_address(ip: &'static str, port: u16) {
    let listener = TcpListener::bind((ip, port)).await.expect("the port is free");
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut lines = BufReader::new(stream).lines();
            while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
            lines.get_mut().write_all(format!("HTTP/1.0 200 OK\r\n\r\n{ip}\n").as_bytes()).await
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_sends_requests_to_the_current_members_only() {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker("haproxy", &cluster).await;
    let (front, back, ips) = (proxy.ports[0], free_ports(1)[0], ["127.0.0.2", "127.0.0.3", "127.0.0.4"]);
    for ip in ips {
        tokio::spawn(serve_own_address(ip, back));
    }
    let ingress = format!(
        r#"---
kind: ingress
metadata: {{name: web}}
options: {{DrainTimeout: 1s, SourceKeySelector: "{{{{.LogicalID}}}}"}}
properties:
  - L4Plugin: haproxy
    Routes: [{{LoadBalancerPort: {front}, LoadBalancerProtocol: http, Port: {back}, Protocol: http}}]
    Backends: {{Groups: [web]}}
"#
    );
    for members in ips.windows(2) {
        apply(
            &cluster,
            &(group("web", 2, "v1").replace("Size: 2", &format!("LogicalIDs: {members:?}")) + &ingress),
        );
        let mut pages = std::collections::BTreeSet::new();
        until("both members have answered", async || {
            for _ in 0..6 {
                pages.insert(slow_page(front).await.expect("no request fails"));
            }
            (pages.len() >= 2).then_some(())
        })
        .await;
        assert_eq!(Vec::from_iter(pages), members);
    }
    run(&cluster, 0, "delete ingress/web --yes --wait", "");
    until("the port no longer serves", async || slow_page(front).await.err()).await;
}

/// Terminates TLS, restarts without the plugin, and is left empty by a deletion.
async fn has_a_whole_life(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let mut proxy = Proxy::start(kind, &cluster).await;
    let ([plain, secure], pem) = (proxy.ports, proxy.certificates().join("site.pem"));
    let shell = |script: &str| {
        let output =
            std::process::Command::new("sh").args(["-ec", script]).arg(&pem).output().expect("a shell");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    shell(
        r#"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=web -addext subjectAltName=IP:127.0.0.1 -keyout "$0.key" -out "$0"; cat "$0.key" >>"$0""#,
    );
    let tls = format!(
        "---\nkind: ingress\nmetadata: {{name: tls}}\noptions: {{DrainTimeout: 1s}}\nproperties:\n  - L4Plugin: {kind}\n    Backends: {{Groups: [web]}}\n    \
         Routes: [{{LoadBalancerPort: {secure}, LoadBalancerProtocol: https, Port: 8080, Protocol: http, Certificate: site.pem}}]\n"
    );
    let stack = proxy.stack(2, "v1", "/healthz") + &tls;
    assert_refused(
        &cluster,
        65,
        "plan -",
        &stack.replace("site.pem", "../site.pem"),
        "Certificate must be the name of a file",
    );
    apply(&cluster, &stack);
    assert_eq!(
        shell(&format!(r#"curl -sS --noproxy '*' --cacert "$0" https://127.0.0.1:{secure}/cgi-bin/slow"#)),
        "v1\n"
    );
    run(&cluster, 0, "delete ingress/tls --yes --wait", "");
    until("the port no longer serves", async || {
        (shell(&format!(r#"curl -sk --noproxy '*' https://127.0.0.1:{secure}/cgi-bin/slow"#)) != "v1\n")
            .then_some(())
    })
    .await;
    proxy.kill_plugins();
    proxy.kill_server();
    proxy.start_server();
    assert_eq!(until("it serves again", async || slow_page(plain).await.ok()).await, "v1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and HAProxy: ./deploy/test haproxy"]
async fn haproxy_terminates_tls_and_keeps_its_backends_across_a_restart() {
    has_a_whole_life("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and Traefik: ./deploy/test traefik"]
async fn traefik_terminates_tls_and_keeps_its_backends_across_a_restart() {
    has_a_whole_life("traefik").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and HAProxy: ./deploy/test haproxy"]
async fn haproxy_holds_a_rollout_whose_members_it_does_not_serve() {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::start("haproxy", &cluster).await;
    apply(&cluster, &proxy.stack(2, "v1", "/serves"));
    let old = proxy.serving().await;
    run(&cluster, 0, "apply -", &proxy.stack(2, "unserved", "/serves"));
    until_shown(&cluster, "ingress/web", "fails the load balancer's health check").await;
    assert!(run(&cluster, 0, "why web", "").contains("its load balancer does not send it traffic yet"));
    assert_eq!(proxy.serving().await, old);
    run(&cluster, 0, "rollout abort web", "");
    apply(&cluster, &proxy.stack(2, "v1", "/serves"));
    assert_eq!(proxy.serving().await, old);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker and HAProxy: ./deploy/test haproxy"]
async fn haproxy_holds_the_last_member_of_a_rollout_that_destroys_first() {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::start("haproxy", &cluster).await;
    let stack =
        |version| proxy.stack(1, version, "/serves").replace("MaxSurge: 2", "MaxSurge: 0, MaxUnavailable: 1");
    apply(&cluster, &stack("v1"));
    run(&cluster, 0, "apply -", &stack("unserved"));
    until_shown(&cluster, "ingress/web", "fails the load balancer's health check").await;
    assert!(run(&cluster, 0, "why web", "").contains("its load balancer does not send it traffic yet"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker: ./deploy/test docker"]
async fn docker_networks_and_volumes_carry_a_group() {
    let cluster = Cluster::of(1).await;
    let (namespace, directory) =
        (format!("infrakit.test={}", rand::random::<u64>()), cluster.plugins_dir().display().to_string());
    let arguments = [
        "plugin",
        "start",
        "docker",
        "--plugins-dir",
        &directory,
        "--set",
        &format!("namespace={namespace}"),
    ];
    let _plugin = cluster_tests::Process::start(&arguments, &cluster.path().join("docker.log"));
    let stack = r#"kind: resource
metadata: {name: base}
properties:
  net: {plugin: docker/network, properties: {Internal: true}}
  data: {plugin: docker/volume}
---
kind: group
metadata: {name: app}
properties:
  Allocation: {Size: 1}
  Flavor: {Plugin: vanilla}
  Instance:
    Plugin: docker
    Properties:
      PullPolicy: Never
      Config: {Image: "infrakit-test:busybox"}
      HostConfig: {NetworkMode: "@depend('base/net/ID')@", Binds: ["@depend('base/data/ID')@:/data"]}
"#;
    let docker = |line: &str| {
        let output = std::process::Command::new("docker")
            .args(line.split(' '))
            .args(["-f", &format!("label={namespace}")])
            .output();
        String::from_utf8_lossy(&output.expect("docker runs").stdout).trim().to_owned()
    };
    run(&cluster, 0, "apply - --wait --allow-missing-plugins --timeout 120s", stack);
    let (network, volume) = (docker("network ls --format {{.Name}}"), docker("volume ls -q"));
    assert_eq!(docker("ps --no-trunc --format {{.Networks}},{{.Mounts}}"), format!("{network},{volume}"));
    run(&cluster, 0, "delete -f - --yes --wait", stack);
    assert_eq!(["ps -aq", "network ls -q", "volume ls -q"].map(docker), ["", "", ""]);
}
