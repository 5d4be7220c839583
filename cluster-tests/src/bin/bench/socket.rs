//! How long a group controller takes to describe a group of 10,000 over its socket.
//!
//! One client asks ours and another one in turns, about the same members of the same simulator. The other one is
//! `foreign/describer.go`, which does the least that the controller of Docker's InfraKit does; or whatever has a group `web` of as many
//! members and listens at the socket in `INFRAKIT_BENCH_BESIDE`.

use std::path::{Path, PathBuf};
use std::time::Instant;

use cluster_tests::{Cluster, group, until_listening};
use serde_json::{Value, json};
use spi::{Directory, Groups};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use crate::table::{Row, median, row};
use crate::wait::{converged, until_looked_at_rest};

const MEMBERS: u32 = 10_000;
const TIMES: usize = 11;

/// Seconds until the whole reply has arrived.
async fn answered(socket: &Path) -> f64 {
    let params = json!({"Name": "group/web", "ID": "web"});
    let call =
        json!({"jsonrpc": "2.0", "method": "Group.DescribeGroup", "params": params, "id": 1}).to_string();
    let request = format!(
        "POST / HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{call}",
        call.len()
    );
    let (began, mut reply) = (Instant::now(), String::new());
    let mut stream = UnixStream::connect(socket).await.expect("it is served");
    stream.write_all(request.as_bytes()).await.expect("it is sent");
    stream.read_to_string(&mut reply).await.expect("it is answered");
    let took = began.elapsed().as_secs_f64();
    let reply: Value = serde_json::from_str(reply.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
    assert_eq!(reply["result"]["Description"]["Instances"].as_array().map(Vec::len), Some(MEMBERS as usize));
    took
}

/// Seconds until our client has decoded it, too.
async fn decoded(socket: &Path) -> f64 {
    let name = socket.file_name().expect("a socket has a name").to_string_lossy().into_owned();
    let directory = Directory::new(socket.parent().expect("it is in a directory"));
    let client = directory.find(&name.as_str().into()).expect("it is served").client();
    let began = Instant::now();
    let told = client.groups("").describe(&"web".into()).await.expect("the group is described");
    assert_eq!(told.instances.len(), MEMBERS as usize);
    began.elapsed().as_secs_f64()
}

/// Both medians, and their ratio.
async fn in_turns(ours: &Path, beside: &Path, ask: impl AsyncFn(&Path) -> f64) -> String {
    let (mut own, mut other) = (Vec::new(), Vec::new());
    for _ in 0..TIMES {
        own.push(ask(ours).await);
        other.push(ask(beside).await);
    }
    let (own, other) = (median(&mut own), median(&mut other));
    format!("{own:.3} s; {other:.3} s; {:.1} × as fast", other / own)
}

pub(crate) async fn run() -> Vec<Row> {
    let cluster = Cluster::without_history(1).await;
    cluster.commit(&group("web", MEMBERS, "v1")).await.expect("accepted");
    converged(&cluster, "web", MEMBERS.into()).await;
    until_looked_at_rest(&cluster, "web").await;
    let ours = cluster.plugins_dir().join("group");
    let given = std::env::var_os("INFRAKIT_BENCH_BESIDE").map(PathBuf::from);
    let socket = given.clone().unwrap_or_else(|| cluster.path().join("beside"));
    let _describer = given.is_none().then(|| describer(&cluster, &socket));
    until_listening(&socket).await;
    let what = "10,000 members described over the socket, beside a controller in Go";
    vec![
        row(what, "≥ 3 × as fast", in_turns(&ours, &socket, answered).await),
        row("the same, and decoded by the client", "–", in_turns(&ours, &socket, decoded).await),
    ]
}

fn describer(cluster: &Cluster, socket: &Path) -> Child {
    let (program, source) =
        (cluster.path().join("describer"), concat!(env!("CARGO_MANIFEST_DIR"), "/foreign/describer.go"));
    let built = std::process::Command::new("go").args(["build", "-o"]).arg(&program).arg(source).status();
    assert!(built.expect("Go is installed").success(), "{source} is not built");
    let mut command = Command::new(program);
    command
        .arg(socket)
        .arg(cluster.plugins_dir().join("simulator"))
        .kill_on_drop(true)
        .spawn()
        .expect("it starts")
}
