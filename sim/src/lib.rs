//! Runs a whole cluster in one thread with simulated time. The reconciler, the state machine and Raft are the
//! production code. The network, disks, clocks and provider are simulated, and a seed chooses their faults.
//!
//! A seed reproduces its run exactly. This requires that every `select!` is biased, and that tokio's own
//! random choices are seeded, which needs `tokio_unstable` in `.cargo/config.toml`.
//!
//! Runs are checked against the provider's own record. The provider also knows which instances really serve
//! and which disk holds which data, so the checks do not depend on what the managers believe.

/// Simulations and model checks copy states constantly, and glibc's allocator is slower at that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod balancer;
mod chance;
mod cluster;
mod cluster_files;
mod damage;
mod faults;
mod healing;
mod judge;
mod managers;
mod moment;
mod net;
mod objects;
mod operator;
mod outside;
mod panics;
mod plugins;
mod provider;
mod register;
mod rollout;
mod story;
mod truth;
mod volumes;

pub use moment::Moment;
pub use story::{Kind, Plan, Run, run};
