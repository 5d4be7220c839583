//! What each operation on many objects costs the leader.

use cluster_tests::{Cluster, group};

use crate::load::cpu_seconds;
use crate::table::{Row, row};

/// The text of one object or resource, from its number, the prefix of all names, and more metadata.
type Shape = fn(usize, &str, &str) -> String;

/// Each has the larger of its two counts.
const SHAPES: [(&str, usize, Shape); 4] = [
    ("resources", 1000, |n, prefix, more| resource(n, prefix, more, "{}")),
    ("chained resources", 1000, |n, prefix, more| {
        let before = n.checked_sub(1).map(|it| format!(r#"after: "@depend('{prefix}{it}/a/ID')@""#));
        resource(n, prefix, more, &format!("{{{}}}", before.unwrap_or_default()))
    }),
    ("chained resources of one object", 500, |n, prefix, more| match n.checked_sub(1) {
        None => format!(
            "kind: resource\nmetadata: {{name: {prefix}0{more}}}\nproperties:\n  r0: {{plugin: simulator/net}}\n"
        ),
        Some(before) => format!(
            "  r{n}: {{plugin: simulator/net, properties: {{after: \"@depend('r{before}/ID')@\"}}}}\n"
        ),
    }),
    ("groups", 1000, |n, prefix, more| format!("---\n{}", group(&format!("{prefix}{n}{more}"), 1, "v1"))),
];

/// Each has a name, a command, whether it reads the first, the renamed or an unrelated file, and how often it runs. The clock of
/// processor time is too coarse for one run of a quick command.
const OPERATIONS: [(&str, &str, usize, u32); 7] = [
    ("first plan", "plan -", 0, 10),
    ("create", "apply - --applyset all --wait", 0, 1),
    ("plan", "plan -", 0, 10),
    ("apply again", "apply - --applyset all", 0, 10),
    ("list", "get", 0, 50),
    ("rename", "apply - --applyset all --wait", 1, 1),
    ("prune", "apply - --applyset all --prune --yes --wait", 2, 1),
];

fn resource(n: usize, prefix: &str, more: &str, properties: &str) -> String {
    format!(
        "---\nkind: resource\nmetadata: {{name: {prefix}{n}{more}}}\nproperties: {{a: {{plugin: simulator/net, properties: {properties}}}}}\n"
    )
}

/// The processor seconds of each operation, and the number of elections.
async fn cost(shape: Shape, count: usize) -> (Vec<f64>, u64) {
    let cluster = Cluster::without_history(3).await;
    let file = |document: &dyn Fn(usize) -> String| String::from_iter((0..count).map(document));
    let files = [
        file(&|n| shape(n, "a", "")),
        file(&|n| shape(n, "b", &format!(", renamedFrom: a{n}"))),
        group("other", 0, "v1"),
    ];
    let term = async || cluster.client().status().await.expect("a status").term;
    let (leader, first_term) = (cluster.manager(cluster.leader().await).pid(), term().await);
    let seconds = OPERATIONS.map(|(_, line, file, runs)| {
        let (before, input) = (cpu_seconds(leader), if line == "get" { "" } else { &files[file] });
        for _ in 0..runs {
            let output = cluster.run(&Vec::from_iter(line.split(' ')), input.as_bytes());
            assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        }
        (cpu_seconds(leader) - before) / f64::from(runs)
    });
    (seconds.into(), term().await - first_term)
}

pub(crate) async fn run() -> Vec<Row> {
    let mut rows = Vec::new();
    for (what, count, shape) in SHAPES {
        let ((small, _), (large, elections)) = (cost(shape, count / 10).await, cost(shape, count).await);
        let ratios = OPERATIONS
            .iter()
            .zip(small.iter().zip(large))
            .map(|(it, (small, large))| format!("{} {:.1} × ({large:.2} s)", it.0, large / small));
        let measured = format!("{}; {elections} elections", Vec::from_iter(ratios).join(", "));
        rows.push(row(
            &format!("{count} {what} against {}", count / 10),
            "≤ 13 × the processor time; no election",
            measured,
        ));
    }
    rows
}
