//! The mux of every manager leads to the plugins of the leader, and admits those who may use them.

use std::sync::Arc;
use std::time::Duration;

use api::tls;
use cluster_tests::{Cluster, free_ports, until};
use model::Role;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const HELLO: &str = r#"{"jsonrpc":"2.0","method":"Handshake.Hello","params":{},"id":7}"#;

fn request(method: &str, path: &str) -> String {
    request_with(method, path, HELLO)
}

fn request_with(method: &str, path: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

/// The status and the body of the answer.
async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Option<(u16, String)> {
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = Vec::new();
    // One that closes without a word of TLS has answered all the same.
    while stream.read_buf(&mut answer).await.is_ok_and(|read| read > 0) {}
    let answer = String::from_utf8(answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

async fn ask(port: u16, method: &str, path: &str) -> Option<(u16, String)> {
    exchange(TcpStream::connect(("127.0.0.1", port)).await.ok()?, &request(method, path)).await
}

/// The same with TLS.
async fn ask_as(caller: &ClientConfig, port: u16, method: &str, path: &str) -> Option<(u16, String)> {
    let mut config = caller.clone();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let name = ServerName::try_from(tls::SERVER_NAME).expect("a name");
    exchange(TlsConnector::from(Arc::new(config)).connect(name, stream).await.ok()?, &request(method, path))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_mux_leads_to_the_leader_and_a_remote_one_takes_admins_only() {
    let mut cluster = Cluster::of(3).await;
    let ports = free_ports(3);
    for (i, port) in ports.iter().enumerate() {
        // The last one listens for other machines, too.
        let host = if i == 2 { "0.0.0.0" } else { "127.0.0.1" };
        cluster.set_manager_arguments(&["--mux", &format!("{host}:{port}")]);
        cluster.kill(i);
        cluster.start(i);
        cluster.until_back(i).await;
    }
    let said = async |port: u16, method: &str, path: &str, text: &str| {
        until(&format!("{method} {path} at {port}"), async || {
            ask(port, method, path).await.filter(|(status, body)| *status == 200 && body.contains(text))
        })
        .await
    };
    for port in &ports[..2] {
        let known: Value = serde_json::from_str(&said(*port, "OPTIONS", "/", "true").await.1).expect("JSON");
        assert!(known["Plugins"].as_array().expect("a list").contains(&"simulator".into()), "{known}");
        said(*port, "POST", "/simulator/", "Instance/0.6.1").await;
        said(*port, "POST", "/group/", "Stack/0.1.1").await;
        let answered = async || ask(*port, "POST", "/nosuch/").await.filter(|(status, _)| *status != 503);
        assert_eq!(until("somebody leads", answered).await, (502, String::new()));
    }
    let hosts = cluster.path().join("hosts");
    std::fs::write(&hosts, format!("prod: {{Endpoints: '127.0.0.1:{}'}}\n", ports[0])).expect("a file");
    let (hosts, none) = (hosts.display().to_string(), cluster.path().join("none").display().to_string());
    let listed = cluster.run_in(
        &[("INFRAKIT_HOSTS_FILE", &hosts)],
        &["local", "--host", "prod", "--plugins-dir", &none],
        b"",
    );
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    assert!(listed.contains("simulator/compute") && listed.contains("group/vars"), "{listed}");

    assert_eq!(ask(ports[2], "POST", "/simulator/").await, None, "it speaks TLS");
    let token = cluster.token(Role::Viewer, false, None).await.expect("an admin asks");
    let nobody = tls::newcomer(token.authority).expect("a fingerprint");
    let of = async |role, name| tls::client(&cluster.log_in(role, name).await).expect("credentials");
    for (caller, status, text) in [
        (nobody, 403, "infrakit login"),
        (of(Role::Operator, "ada").await, 403, "requires the role admin"),
        (of(Role::Admin, "bob").await, 200, "Instance/0.6.1"),
    ] {
        let (found, body) = until("the manager has heard of the login", async || {
            ask_as(&caller, ports[2], "POST", "/simulator/").await.filter(|(status, _)| *status != 503)
        })
        .await;
        assert!(found == status && body.contains(text), "{found} {body}");
    }

    // Events come from the leader as they happen.
    let mut events = TcpStream::connect(("127.0.0.1", ports[0])).await.expect("it listens");
    let head = "GET /group/events?topic=groups%2Fweb HTTP/1.1\r\nHost: h\r\n\r\n";
    events.write_all(head.as_bytes()).await.expect("it is sent");
    let mut read = String::new();
    let mut piece = [0; 4096];
    let mut until_read = async |text: &str| {
        let found = async {
            while !read.contains(text) {
                let count = events.read(&mut piece).await.expect("the stream goes on");
                assert!(count > 0, "it ended before `{text}`: {read}");
                read.push_str(&String::from_utf8_lossy(&piece[..count]));
            }
        };
        tokio::time::timeout(Duration::from_secs(60), found).await.expect(text);
    };
    until_read("text/event-stream").await;
    cluster.commit(&cluster_tests::group("web", 1, "v1")).await.expect("it is valid");
    until_read("GroupCommitted").await;

    // With the next leader it goes on, and without one it says so.
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let other = if leader == 0 { 1 } else { 0 };
    said(ports[other], "POST", "/simulator/", "Instance/0.6.1").await;
    let last = (0..2).find(|i| *i != leader && *i != other).unwrap_or(2);
    cluster.kill(last);
    until("the plugins of the leader are out of reach", async || {
        ask(ports[other], "POST", "/simulator/").await.filter(|(status, _)| *status == 503)
    })
    .await;
    // Whoever looks for the leader is told to look elsewhere.
    said(ports[other], "OPTIONS", "/", r#""Leader": false"#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_terraform_backend_refuses_a_large_lock_and_a_state_that_is_not_json() {
    let port = free_ports(1)[0];
    let manager = vec!["--mux".to_owned(), format!("127.0.0.1:{port}")];
    let _cluster = Cluster::with(1, cluster_tests::Options { manager, ..Default::default() }).await;
    let send = async |method: &str, body: &str| {
        exchange(
            TcpStream::connect(("127.0.0.1", port)).await.ok()?,
            &request_with(method, "/state/web", body),
        )
        .await
    };
    until("it is stored", async || send("POST", "{\"serial\": 1}").await.filter(|it| it.0 == 200)).await;
    let lock = format!("{{\"ID\": \"a\", \"Info\": \"{}\"}}", "x".repeat(5000));
    for (method, body, status) in
        [("LOCK", &*lock, 413), ("POST", "{\"serial\":", 400), ("POST", "text", 400)]
    {
        assert_eq!(send(method, body).await.map(|it| it.0), Some(status), "{method}");
    }
    assert_eq!(send("GET", "").await, Some((200, "{\"serial\": 1}".to_owned())));
}
