//! Routes on real HAProxy and Traefik, to web servers on loopback addresses.

use cluster_tests::{Proxy, free_ports};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// A web server that answers with its name and the request's headers. `/ready` fails unless the name is `ready`.
async fn serve(name: &'static str, ip: &'static str, port: u16) {
    let listener = TcpListener::bind((ip, port)).await.expect("the port is free");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut lines, mut head) = (BufReader::new(stream).lines(), String::new());
                while let Some(line) = lines.next_line().await?.filter(|it| !it.is_empty()) {
                    head += &line.to_lowercase();
                }
                let status = if head.starts_with("get /ready") && name != "ready" { 503 } else { 200 };
                lines
                    .get_mut()
                    .write_all(format!("HTTP/1.0 {status} X\r\n\r\n{name} {head}").as_bytes())
                    .await
            });
        }
    });
}

/// The body of the response.
async fn get(port: u16, host: &str) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).await.ok()?, String::new());
    stream.write_all(format!("GET / HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await.ok()?;
    stream.read_to_string(&mut response).await.ok()?;
    Some(response.split_once("\r\n\r\n")?.1.to_owned())
}

async fn until_answered_by(name: &str, port: u16, host: &str) -> String {
    let sentence = format!("{name} answers for {host}");
    until(&sentence, async || get(port, host).await.filter(|it| it.starts_with(&format!("{name} ")))).await
}

fn ingress(name: &str, entry: &str, [front, back]: [u16; 2], route: &str) -> String {
    format!(
        "---\nkind: ingress\nmetadata: {{name: {name}}}\noptions: {{DrainTimeout: 1s, SyncInterval: 1s}}\n\
         properties: [{{{entry}, HealthChecks: [{{BackendPort: {back}, Interval: 1s, Timeout: 20s}}],\n  \
         Routes: [{{LoadBalancerPort: {front}, LoadBalancerProtocol: http, Port: {back}, Protocol: http, {route}}}]}}]\n"
    )
}

fn write_certificate(proxy: &Proxy, has_its_key: bool) {
    let [one, other] = [(); 2]
        .map(|()| rcgen::generate_simple_self_signed(["a.example".to_owned()]).expect("a certificate"));
    let key = if has_its_key { &one } else { &other }.signing_key.serialize_pem();
    std::fs::write(proxy.certificates().join("site.pem"), one.cert.pem() + &key).expect("it is written");
}

async fn shares_a_port(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker(kind, &cluster).await;
    let ports @ [front, back] = [proxy.ports[0], free_ports(1)[0]];
    for (name, ip) in [("a", "127.0.0.2"), ("b", "127.0.0.3"), ("c", "127.0.0.4")] {
        serve(name, ip, back).await;
    }
    let site = |name: &str, host: &str, ip: &str| {
        ingress(
            name,
            &format!("L4Plugin: {kind}, Vhost: '{host}', Backends: {{Instances: [{ip}]}}"),
            ports,
            "",
        )
    };
    apply(&cluster, &site("a", "a.example", "127.0.0.2"));
    let page = until_answered_by("a", front, "other.example").await;
    assert!(page.contains("x-forwarded-proto: http"), "{page}");
    assert_refused(&cluster, 65, "plan -", &site("b", "A.example", "127.0.0.3"), "both claim port");
    // A new site takes its requests only when it can serve them.
    apply(&cluster, &site("b", "b.example", ""));
    until_answered_by("a", front, "b.example").await;
    apply(&cluster, &(site("b", "b.example", "127.0.0.3") + &site("c", "", "127.0.0.4")));
    for (name, host) in [("a", "a.example"), ("b", "B.example:80"), ("c", "other.example")] {
        until_answered_by(name, front, host).await;
    }
    // A route that has served every host name keeps doing so, as does one with a `Vhost` that 0.4.0 created.
    apply(&cluster, &site("c", "c.example", "127.0.0.4"));
    run(&cluster, 0, "delete ingress/a --yes --wait", "");
    for (name, host) in [("c", "a.example"), ("b", "b.example"), ("c", "c.example")] {
        until_answered_by(name, front, host).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_routes_by_host_name() {
    shares_a_port("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_keeps_the_route_for_all_hosts_and_changes_the_sites_of_a_port_together() {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker("haproxy", &cluster).await;
    let (front, back) = (proxy.ports[0], free_ports(1)[0]);
    for (name, ip) in [("a", "127.0.0.2"), ("b", "127.0.0.3"), ("c", "127.0.0.4")] {
        serve(name, ip, back).await;
    }
    let web = |protocol: &str, sites: &[(&str, &str)]| {
        let route = json!({"LoadBalancerPort": front, "LoadBalancerProtocol": protocol, "Port": back, "Protocol": "http",
            "Certificate": (protocol == "https").then_some("site.pem")});
        let entry = |(host, ip): &(&str, &str)| json!({"L4Plugin": "haproxy", "Vhost": host, "Routes": [route], "Backends": {"Instances": [ip]}});
        json!({"kind": "ingress", "metadata": {"name": "web"}, "options": {"DrainTimeout": "1s"},
            "properties": Vec::from_iter(sites.iter().map(entry))})
        .to_string()
    };
    apply(&cluster, &web("http", &[("", "127.0.0.2")]));
    for (name, ip) in [("a", "127.0.0.2"), ("c", "127.0.0.4")] {
        apply(&cluster, &web("http", &[("b.example", "127.0.0.3"), ("a.example", ip)]));
        until_answered_by(name, front, "other.example").await;
        until_answered_by("b", front, "b.example").await;
    }
    write_certificate(&proxy, true);
    apply(&cluster, &web("https", &[("b.example", "127.0.0.3"), ("a.example", "127.0.0.4")]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Traefik: ./deploy/test traefik"]
async fn traefik_routes_by_host_name() {
    shares_a_port("traefik").await;
}

async fn waits_for_a_passed_check(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker(kind, &cluster).await;
    let (front, back) = (proxy.ports[0], free_ports(1)[0]);
    serve("ready", "127.0.0.2", back).await;
    serve("starting", "127.0.0.3", back).await;
    let web = |ips: &str| {
        let entry = format!("L4Plugin: {kind}, Backends: {{Instances: [{ips}]}}");
        ingress("web", &entry, [front, back], "HealthMonitorPath: /ready")
    };
    apply(&cluster, &web("127.0.0.2"));
    // The second ingress causes a reload, after which the proxy has forgotten the failed checks.
    let other = ingress("other", &format!("L4Plugin: {kind}"), [proxy.ports[1], back], "");
    for (text, name, shown) in [
        (web("127.0.0.2, 127.0.0.3"), "ingress/web", "fails the load"),
        (other, "ingress/other", "Converged"),
    ] {
        run(&cluster, 0, "apply -", &text);
        until("the change has taken effect", async || {
            for _ in 0..10 {
                assert!(!get(front, "web").await.unwrap_or_default().starts_with("starting"));
            }
            describe(&cluster, name)["items"].to_string().contains(shown).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_refuses_what_it_cannot_load_and_applies_the_other_routes() {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker("haproxy", &cluster).await;
    let (entry, back) = ("L4Plugin: haproxy, Backends: {Instances: [127.0.0.1]}", free_ports(1)[0]);
    serve("a", "127.0.0.1", back).await;
    std::fs::write(proxy.certificates().join("bad.pem"), "no certificate").expect("it is written");
    let tls = ingress("tls", entry, [proxy.ports[1], back], "Certificate: bad.pem");
    let tls = tls.replace("LoadBalancerProtocol: http", "LoadBalancerProtocol: https");
    assert_refused(&cluster, 65, "plan -", &tls, "HAProxy cannot load the route");
    let both =
        ingress("taken", entry, [back, back], "") + &ingress("good", entry, [proxy.ports[0], back], "");
    run(&cluster, 0, "apply -", &both);
    until_shown(&cluster, "ingress/taken", &format!("port {back} is in use")).await;
    until_answered_by("a", proxy.ports[0], "good").await;
}

async fn moves_a_site_without_a_failed_request(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker(kind, &cluster).await;
    let ports @ [front, back] = [proxy.ports[0], free_ports(1)[0]];
    serve("a", "127.0.0.2", back).await;
    serve("b", "127.0.0.3", back).await;
    let site = |name: &str, host: &str, ip: &str| {
        ingress(
            name,
            &format!("L4Plugin: {kind}, Vhost: '{host}', Backends: {{Instances: [{ip}]}}"),
            ports,
            "",
        )
    };
    let unrelated = |name: &str| ingress(name, &format!("L4Plugin: {kind}"), [proxy.ports[1], back], "");
    apply(&cluster, &(site("one", "a.example", "127.0.0.2") + &unrelated("two")));
    let client = tokio::spawn(async move {
        loop {
            let page = get(front, "a.example").await.unwrap_or_default();
            assert!(page.starts_with("a ") || page.starts_with("b "), "{page}");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    for text in [
        unrelated("one") + &site("two", "a.example", "127.0.0.2"),
        unrelated("two") + &site("one", "a.example", "127.0.0.3"),
        site("one", "", "127.0.0.2"),
        // The route for all hosts becomes a site of the other object, and returns.
        unrelated("one") + &site("two", "a.example", "127.0.0.3"),
        unrelated("two") + &site("one", "", "127.0.0.2"),
    ] {
        apply(&cluster, &text);
    }
    until_answered_by("a", front, "a.example").await;
    client.abort();
    assert!(client.await.is_err_and(|it| it.is_cancelled()), "a request has failed");
}

async fn keeps_a_route_until_its_change_works(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker(kind, &cluster).await;
    let (front, backs) = (proxy.ports[0], free_ports(2));
    let entry = format!("L4Plugin: {kind}, Backends: {{Instances: [127.0.0.2]}}");
    let web = |back, path: &str| ingress("web", &entry, [front, back], &format!("HealthMonitorPath: {path}"));
    serve("old", "127.0.0.2", backs[0]).await;
    apply(&cluster, &web(backs[0], "/"));
    let tls = web(backs[0], "/").replace(" Protocol: http", " Protocol: https");
    for mistake in [web(backs[0], "/ready"), tls, web(backs[1], "/")] {
        apply(&cluster, &web(backs[0], "/"));
        run(&cluster, 0, "apply -", &mistake);
        until_shown(&cluster, "ingress/web", "the route keeps its settings").await;
        assert!(get(front, "a").await.is_some_and(|it| it.starts_with("old ")), "{mistake}");
    }
    serve("new", "127.0.0.2", backs[1]).await;
    until_answered_by("new", front, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_keeps_a_route_until_its_change_works() {
    keeps_a_route_until_its_change_works("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Traefik: ./deploy/test traefik"]
async fn traefik_keeps_a_route_until_its_change_works() {
    keeps_a_route_until_its_change_works("traefik").await;
}

async fn survives_a_bad_renewal(kind: &'static str) {
    let cluster = Cluster::of(1).await;
    let proxy = Proxy::without_docker(kind, &cluster).await;
    let (entry, back) = (format!("L4Plugin: {kind}, Backends: {{Instances: [127.0.0.1]}}"), free_ports(1)[0]);
    serve("a", "127.0.0.1", back).await;
    write_certificate(&proxy, true);
    let tls = ingress("tls", &entry, [proxy.ports[1], back], "Certificate: site.pem");
    apply(&cluster, &tls.replace("LoadBalancerProtocol: http", "LoadBalancerProtocol: https"));
    write_certificate(&proxy, false);
    until_shown(&cluster, "ingress/tls", "private key").await;
    // This makes the proxy load its whole configuration again.
    apply(&cluster, &ingress("plain", &entry, [proxy.ports[0], back], ""));
    let url = format!("https://127.0.0.1:{}/", proxy.ports[1]);
    let page =
        std::process::Command::new("curl").args(["-sk", "--noproxy", "*", &url]).output().expect("curl runs");
    assert!(page.stdout.starts_with(b"a "), "{page:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_waits_for_a_passed_check() {
    waits_for_a_passed_check("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Traefik: ./deploy/test traefik"]
async fn traefik_waits_for_a_passed_check() {
    waits_for_a_passed_check("traefik").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_moves_a_site_without_a_failed_request() {
    moves_a_site_without_a_failed_request("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Traefik: ./deploy/test traefik"]
async fn traefik_moves_a_site_without_a_failed_request() {
    moves_a_site_without_a_failed_request("traefik").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs HAProxy: ./deploy/test smoke"]
async fn haproxy_survives_a_bad_renewal() {
    survives_a_bad_renewal("haproxy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Traefik: ./deploy/test traefik"]
async fn traefik_survives_a_bad_renewal() {
    survives_a_bad_renewal("traefik").await;
}
