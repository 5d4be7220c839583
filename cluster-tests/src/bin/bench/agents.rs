//! What 1,000 idle agents cost. Each simulated agent has its own connection, and polls as the real one does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api::{Addresses, Client, JoinToken, proto as pb, tls};
use cluster_tests::{Cluster, group, until};
use rand::seq::SliceRandom;
use tokio::task::LocalSet;

use crate::growth::resting;
use crate::table::{Row, row};
use crate::wait::{converged, until_looked_at_rest};

const AGENTS: usize = 1000;

#[derive(Default)]
struct Counts {
    assigned: AtomicUsize,
    failed_calls: AtomicUsize,
}

async fn poll(mut enrolled: pb::AgentAssignment, counts: Arc<Counts>) {
    let token = enrolled.tokens.remove(0);
    let authority = token.parse::<JoinToken>().expect("a token").authority;
    enrolled.managers.shuffle(&mut rand::rng());
    let managers = Addresses::parse(&enrolled.managers.join(",")).expect("addresses");
    let client = Client::with_tls(&managers, Some(tls::newcomer(authority).expect("TLS"))).expect("a client");
    let mut report = pb::AgentReport { subject: enrolled.subject, token, ..Default::default() };
    loop {
        match client.call(async |it| it.agents().sync(report.clone()).await).await {
            Ok(assignment) if assignment.version.is_empty() => {}
            Ok(assignment) => {
                counts.assigned.fetch_add(usize::from(report.version.is_empty()), Ordering::Relaxed);
                report.version = assignment.version;
            }
            Err(_) => {
                counts.failed_calls.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

pub(crate) async fn run() -> Vec<Row> {
    // A client's futures are not `Send`.
    LocalSet::new().run_until(measure()).await
}

async fn measure() -> Vec<Row> {
    let cluster = Cluster::without_history(3).await;
    cluster.commit(&group("web", AGENTS as u32, "v1")).await.expect("accepted");
    converged(&cluster, "web", AGENTS as u64).await;
    until_looked_at_rest(&cluster, "web").await;
    let (idle_load, idle_mib) = resting(&cluster).await;

    let client = cluster.client();
    let counts = Arc::<Counts>::default();
    for slot in cluster.describe("web").await.expect("the group").slots {
        let request = pb::EnrollAgentRequest { group: "web".into(), instance: slot.instance };
        let enrolled = client.call(async |it| it.agents().enroll(request.clone()).await).await;
        tokio::task::spawn_local(poll(enrolled.expect("a member"), counts.clone()));
    }
    until("every agent has its steps", async || {
        (counts.assigned.load(Ordering::Relaxed) == AGENTS).then_some(())
    })
    .await;

    let applied = async || cluster.status().await.expect("a leader").applied_index;
    let before = applied().await;
    let (load, mib) = resting(&cluster).await;
    let entries = applied().await - before;
    let failed_calls = counts.failed_calls.load(Ordering::Relaxed);
    vec![
        row("1,000 idle agents: log entries; failed calls", "0; 0", format!("{entries}; {failed_calls}")),
        row(
            "their leader; the same without agents",
            "< 5 % of a core",
            format!("{load:.1} %, {mib:.0} MiB; {idle_load:.1} %, {idle_mib:.0} MiB"),
        ),
    ]
}
