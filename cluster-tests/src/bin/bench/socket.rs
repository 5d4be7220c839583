//! How long a group controller takes to describe a group of 10,000 over its socket.
//!
//! One client asks ours and another one in turns, about the same members of the same simulator. The other one is
//! `foreign/describer.go`, which does the least that the controller of Docker's InfraKit does; or whatever has a group `web` of as many
//! members and listens at the socket in `INFRAKIT_BENCH_BESIDE`.

use std::path::{Path, PathBuf};
use std::time::Instant;

use cluster_tests::{Cluster, group, until};
use spi::{Client, Directory, Groups};
use tokio::process::{Child, Command};

use crate::table::{Row, median, row};
use crate::wait::{converged, until_looked_at_rest};

const MEMBERS: u32 = 10_000;
const TIMES: usize = 11;

/// The plugin at a socket.
fn at(socket: PathBuf) -> Client {
    let name = socket.file_name().expect("a socket has a name").to_string_lossy().into_owned();
    let dir = socket.parent().expect("it is in a directory").to_owned();
    Directory::new(dir).find(&name.as_str().into()).expect("it is served").client()
}

async fn described(client: &Client) -> f64 {
    let began = Instant::now();
    let told = client.groups("").describe(&"web".into()).await.expect("the group is described");
    assert_eq!(told.instances.len(), MEMBERS as usize);
    began.elapsed().as_secs_f64()
}

pub(crate) async fn run() -> Row {
    let cluster = Cluster::without_history(1).await;
    cluster.commit(&group("web", MEMBERS, "v1")).await.expect("accepted");
    converged(&cluster, "web", MEMBERS.into()).await;
    until_looked_at_rest(&cluster, "web").await;
    let ours = at(cluster.plugins_dir().join("group"));
    let given = std::env::var_os("INFRAKIT_BENCH_BESIDE").map(PathBuf::from);
    let socket = given.clone().unwrap_or_else(|| cluster.path().join("beside"));
    let _describer = given.is_none().then(|| describer(&cluster, &socket));
    until("the other one listens", async || socket.exists().then_some(())).await;
    let beside = at(socket);
    let (mut own, mut other) = (Vec::new(), Vec::new());
    for _ in 0..TIMES {
        own.push(described(&ours).await);
        other.push(described(&beside).await);
    }
    let (own, other) = (median(&mut own), median(&mut other));
    let measured = format!("{own:.3} s; {other:.3} s; {:.1} × as fast", other / own);
    row("10,000 members described over the socket, beside a controller in Go", "≥ 3 × as fast", measured)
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
