//! The autoscaler's bars that need no orchestrator. `deploy/bench autoscale` also runs the trials with Swarm and Kubernetes.

use std::time::Instant;

use autoscale::{Cluster as Nodes, Group, Inputs, Member, MemberState, Memory, Policy, Reading};
use cluster_tests::{Cluster, until, week};
use model::Timestamp;
use rand::{RngExt, SeedableRng};
use spi::workloads::{Amounts, CPU, MEMORY, Node, PODS, Requirement, Workload};

use crate::table::{Row, median, quantile, row};

pub(crate) async fn run(parts: &[String]) -> Vec<Row> {
    let wants = |name: &str| parts.iter().any(|it| it == name || it == "autoscale");
    let mut rows = Vec::from_iter(wants("autoscale-week").then(simulated_weeks));
    rows.extend(wants("autoscale-fit").then(fit));
    if wants("autoscale-fallback") {
        rows.push(fallback().await);
    }
    rows
}

fn simulated_weeks() -> Row {
    const WEEKS: u64 = 10;
    let weeks: Vec<_> = (0..WEEKS).map(week::compare).collect();
    let [ours, plain] = [0, 1].map(|policy| {
        let mean = |of: fn(&week::Outcome) -> f64| {
            weeks.iter().map(|it| of(&it[policy])).sum::<f64>() / WEEKS as f64
        };
        let (resizes, reversals) = (mean(|it| it.resizes.into()), mean(|it| it.reversals.into()));
        format!(
            "{:.2} h unmet, {:.0} h idle, {resizes:.0} resizes, {reversals:.1} reversals",
            mean(|it| it.unmet),
            mean(|it| it.idle)
        )
    });
    let wins =
        weeks.iter().filter(|[ours, plain]| ours.unmet <= plain.unmet && ours.idle <= plain.idle).count();
    let measured = format!("mean of {WEEKS}: {ours}; thresholds: {plain}; no worse on both in {wins}");
    row("a simulated week with 20 leader kills", "no reversal; no worse than thresholds", measured)
}

/// A whole decision. Every pod has its own size and a selector, so no two are placed alike.
fn fit() -> Row {
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    let amounts = |cpu: u64, mib: u64, pods: u64| -> Amounts {
        [(CPU.into(), cpu), (MEMORY.into(), mib << 20), (PODS.into(), pods)].into()
    };
    let mut pod = |n: usize| Workload {
        name: format!("pod-{n}"),
        requests: amounts(random.random_range(100..1500), random.random_range(128..4096), 1),
        selectors: vec![vec![Requirement {
            key: "zone".into(),
            operator: "NotIn".into(),
            values: vec![(n % 3).to_string()],
        }]],
        ..Workload::default()
    };
    let template = Node { capacity: amounts(16_000, 65_536, 110), ..Node::default() };
    let mut node = |n: usize| Node {
        name: format!("i{n}"),
        schedulable: true,
        labels: [("zone".into(), (n % 3).to_string())].into(),
        workloads: (0..12).map(&mut pod).collect(),
        ..template.clone()
    };
    let nodes: Vec<Node> = (0..1000).map(&mut node).collect();
    let pending: Vec<Workload> = (0..10_000).map(pod).collect();
    let member = |it: &Node| Member {
        instance: model::InstanceRef { plugin: "p".into(), id: it.name.as_str().into() },
        state: MemberState::Ready,
        since: Timestamp(0),
        slot: 0,
        stays: false,
        is_current: true,
        node: Some(it.name.clone()),
        is_new: false,
    };
    let groups = [Group {
        size: 1000,
        members: nodes.iter().map(member).collect(),
        template,
        ..Group::new("workers".into())
    }];
    let (policy, mut times, mut desired) =
        (Policy { max: 5000, follows_workloads: true, ..Policy::default() }, Vec::new(), 0);
    for _ in 0..5 {
        let cluster = Nodes {
            nodes: nodes.iter().collect(),
            pending: pending.iter().collect(),
            departing: Default::default(),
        };
        let inputs = Inputs {
            now: Timestamp(1),
            groups: &groups,
            signals: &[],
            cluster: Some(Reading::Value(cluster)),
        };
        let began = Instant::now();
        desired = autoscale::decide(&policy, &inputs, &Memory::default()).desired;
        times.push(began.elapsed().as_secs_f64());
    }
    let measured = format!("median of 5: {:.2} s; {} nodes are added", median(&mut times), desired - 1000);
    row("fitting 10,000 pending pods onto 1,000 nodes with 12,000 pods", "≤ 1 s", measured)
}

/// From the apply, and therefore from before the refusal, until the second group's instance exists.
async fn fallback() -> Row {
    let (cluster, mut times) = (Cluster::of(3).await, Vec::new());
    let apply = |text: String| assert!(cluster.run(&["apply", "-"], text.as_bytes()).status.success());
    for n in 0..10 {
        let group = |name: &str, properties: &str| {
            format!(
                "kind: group\nmetadata: {{name: {name}{n}}}\nproperties: {{Allocation: {{Min: 0, Max: 1}}, Flavor: {{Plugin: vanilla}}, \
                 Instance: {{Plugin: simulator/compute, Properties: {properties}}}}}\n"
            )
        };
        apply([group("first", "{simulator_cap: 0}"), group("second", "{}")].join("---\n"));
        cluster.settles(&format!("second{n}"), 0).await;
        let began = crate::table::now_ms();
        apply(format!(
            "kind: autoscaler\nmetadata: {{name: a{n}}}\nproperties: {{Groups: [first{n}, second{n}], Min: 1, Max: 1}}\n"
        ));
        let created = async || {
            cluster.history().0.iter().find(|it| it.outcome == "made" && it.at >= began).map(|it| it.at)
        };
        times.push((until("the second group has an instance", created).await - began) as f64 / 1000.0);
    }
    let measured =
        format!("worst of 10: {:.2} s, including the apply and the refused call", quantile(&mut times, 1.0));
    row("first choice out of capacity, to a create call on the second", "≤ 2 s", measured)
}
