//! The parts of the boot service that need neither plugins nor the API.

pub(crate) mod host_key;
pub(crate) mod programs;
pub(crate) mod progress;
pub(crate) mod redaction;
pub(crate) mod stub;
