//! A Swarm rotates its CA by itself, and continues after a leader change.

use std::time::{Duration, Instant};

use api::Client;

use crate::failure::Failure;
use crate::managers::members;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const IS_ROTATING: &str =
    "[ \"$(docker info --format {{.Swarm.Cluster.RootRotationInProgress}})\" != false ]";
const LAGGING_NODES: &str =
    "docker node ls --format '{{.Hostname}} ({{.Status}}) {{.TLSStatus}}' | sed -n 's/ Needs Rotation$//p'";

async fn run_on_a_manager(file: &ClusterFile, client: &Client, script: &str) -> Result<String, Failure> {
    let machines = members::of_group(client, &file.control_plane()).await?;
    let logins = file.logins();
    logins.remote(logins.first_reachable(&machines).await?, None)?.run(script).await
}

pub(super) async fn rotate(file: &ClusterFile, client: &Client, deadline: Instant) -> Result<(), Failure> {
    let mut steps = console::steps();
    let begin = format!("{IS_ROTATING} || (\n{})", include_str!("swarm_ca.sh"));
    run_on_a_manager(file, client, &begin).await?;
    let finish = format!(
        "if {IS_ROTATING}; then {LAGGING_NODES}; else docker swarm join-token --rotate -q worker >/dev/null && \
         docker swarm join-token --rotate -q manager >/dev/null && echo finished; fi"
    );
    loop {
        let why = match run_on_a_manager(file, client, &finish).await {
            Ok(output) if output.lines().last() == Some("finished") => break,
            Ok(output) => format!(
                "these nodes have no new certificate yet: {}",
                Vec::from_iter(output.lines()).join(", ")
            ),
            Err(failure) => format!("{}: {}", failure.what, failure.cause),
        };
        if Instant::now() > deadline {
            return Err(Failure::new("the Swarm has not finished replacing its CA")
                .cause(why)
                .remedy("start or remove the nodes that are down, and run the command again")
                .exit(exit::DEADLINE));
        }
        steps.explains("replacing the Swarm's CA", &why);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    steps.done("replaced the Swarm's CA and join tokens");
    Ok(())
}
