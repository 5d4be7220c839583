//! Real managers and plugins as processes, and what a story needs to tell: start, kill, wait for a
//! state, and look at what the provider was asked.

mod cloud;
mod cluster;
mod disk;
mod golden;
mod history;
mod linear;
mod machines;
mod network;
mod ports;
mod process;
mod prometheus;
mod proxy;
mod relay;
mod remote;
pub mod week;

pub use cloud::{Cloud, CloudInstance, EC2, Vpc, cloud_group};
pub use cluster::{Cluster, Options, group};
pub use disk::{Disk, Mood};
pub use golden::check_json_keys;
pub use history::{Call, History};
pub use linear::{Kind, Operation, is_linearizable, unexplained};
pub use machines::Machines;
pub use network::Network;
pub use ports::free_ports;
pub use process::{Process, Surroundings, program, until, until_listening, within};
pub use prometheus::Prometheus;
pub use proxy::{Proxy, slow_page};
pub use remote::over_the_network;
