//! Metrics, traces and health endpoints.

pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod monitor;
pub(crate) mod telemetry;
