//! The counters and traces that the other parts record.

pub(crate) mod metrics;
pub(crate) mod telemetry;
