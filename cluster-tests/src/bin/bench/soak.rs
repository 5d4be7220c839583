//! Whether the managers' memory levels off while groups are declared, rolled out and destroyed under names that are never reused.

use std::cell::Cell;
use std::time::Duration;

use api::Client;
use cluster_tests::{Cluster, group};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};

use crate::load::resident_mib;
use crate::retry::{destroy, retry, until_ready};
use crate::table::{Row, row};

const MANAGERS: usize = 3;
const GROUP_SIZE: u32 = 2;

/// Each worker starts at most one group per `GROUP_INTERVAL`, which makes two groups per second in total. At that rate the
/// bounded collections, such as tombstones and stored answers, are full well before the middle of an hour.
const WORKERS: u32 = 4;
const GROUP_INTERVAL: Duration = Duration::from_secs(2);

/// How often memory is sampled during the run. The number is even, so that one sample is taken at half time.
const SAMPLES: u32 = 12;

/// Runs for an hour, or for `INFRAKIT_BENCH_MINUTES`.
pub(crate) async fn run() -> Row {
    let minutes: u64 = std::env::var("INFRAKIT_BENCH_MINUTES").map_or(60, |it| it.parse().expect("a number"));
    let duration = Duration::from_secs(60 * minutes);
    let cluster = Cluster::without_history(MANAGERS).await;
    let (client, began, groups) = (cluster.client(), Instant::now(), Cell::new(0));
    let workers = join_all((0..WORKERS).map(|worker| churn(&client, worker, began + duration, &groups)));
    let sampling = async {
        let mut samples = Vec::new();
        for n in 0..=SAMPLES {
            sleep_until(began + duration * n / SAMPLES).await;
            let memory = resident_memory(&cluster);
            // Standard error is not buffered, so the line appears immediately, also in a file.
            eprintln!(
                "soak: {:.1} min, {} groups, resident memory {} MiB",
                began.elapsed().as_secs_f64() / 60.0,
                groups.get(),
                list(&memory, 1)
            );
            samples.push(memory);
        }
        samples
    };
    let (_, samples) = tokio::join!(workers, sampling);
    let (half, end) = (samples[SAMPLES as usize / 2], samples[SAMPLES as usize]);
    let ratios: Vec<f64> = end.iter().zip(half).map(|(end, half)| end / half).collect();
    row(
        &format!("memory of each manager after {minutes} min of short-lived groups; at half time"),
        "≤ 1.1 ×",
        format!(
            "{} MiB; {} MiB; {} ×, with {} groups",
            list(&end, 1),
            list(&half, 1),
            list(&ratios, 2),
            groups.get()
        ),
    )
}

/// Declares, rolls out and destroys one group after another until `end`, and counts the destroyed groups in `groups`.
async fn churn(client: &Client, worker: u32, end: Instant, groups: &Cell<u64>) {
    // The workers are staggered, so that the load is even.
    let mut next = Instant::now() + GROUP_INTERVAL * worker / WORKERS;
    let mut serial: u64 = 0;
    while next.max(Instant::now()) < end {
        sleep_until(next).await;
        next = Instant::now() + GROUP_INTERVAL;
        serial += 1;
        let name = format!("soak-{worker}-{serial}");
        for image in ["v1", "v2"] {
            let text = group(&name, GROUP_SIZE, image);
            retry(&format!("commit {name}"), async || Cluster::commit_by(client, &text, false).await).await;
            until_ready(client, &name, GROUP_SIZE).await;
        }
        destroy(client, &name).await;
        groups.set(groups.get() + 1);
    }
}

/// The resident memory of each manager, in MiB.
fn resident_memory(cluster: &Cluster) -> [f64; MANAGERS] {
    std::array::from_fn(|i| {
        let mib = resident_mib(cluster.manager(i).pid());
        // A process that has exited has no memory, which would look like a good result.
        assert!(mib > 0.0, "manager m{} has exited:\n{}", i + 1, cluster.manager(i).log());
        mib
    })
}

fn list(values: &[f64], decimals: usize) -> String {
    values.iter().map(|value| format!("{value:.decimals$}")).collect::<Vec<_>>().join(", ")
}
