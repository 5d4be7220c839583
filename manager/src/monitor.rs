//! Serves the health and the metrics of a manager.

mod export;
pub(crate) mod http;
mod probe;

pub use probe::Probe;
