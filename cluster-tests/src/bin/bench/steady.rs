//! Whether a leader stays one while disks are slow and processes stall.

use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Mood, Options};
use rustix::process::Signal;
use tokio::time::sleep;

use crate::table::{Row, row};

const STALL: Duration = Duration::from_millis(200);
/// The most by which a sync is slower, in milliseconds.
const SLOWEST: u32 = 200;

/// For a minute, or for `INFRAKIT_BENCH_MINUTES`.
pub(crate) async fn run() -> Row {
    let minutes: u64 = std::env::var("INFRAKIT_BENCH_MINUTES").map_or(1, |it| it.parse().expect("a number"));
    let cluster = Cluster::with(3, Options { disks: true, ..Options::default() }).await;
    let term = async || cluster.status().await.expect("somebody leads").term;
    let (first, until) = (term().await, Instant::now() + Duration::from_secs(60 * minutes));
    let pause = |most| sleep(Duration::from_millis(rand::random_range(0..most)));
    let (mut stalls, mut writes) = (0, 0);
    let faults = async {
        while Instant::now() < until {
            cluster.disk(rand::random_range(0..3)).be(Mood::Slow(rand::random_range(0..=SLOWEST)));
            let stalled = cluster.manager(rand::random_range(0..3));
            stalled.signal(Signal::STOP);
            sleep(STALL).await;
            stalled.signal(Signal::CONT);
            stalls += 1;
            pause(2000).await;
        }
    };
    let load = async {
        while Instant::now() < until {
            writes += u32::from(cluster.set("k", "v").await.is_ok());
            pause(1000).await;
        }
    };
    tokio::join!(faults, load);
    row(
        &format!("elections in {minutes} min of syncs up to {SLOWEST} ms slower and stalls of {STALL:?}"),
        "0",
        format!("{}, with {stalls} stalls and {writes} writes", term().await - first),
    )
}
