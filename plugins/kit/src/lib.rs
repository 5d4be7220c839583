//! What plugins share, so that each contains only what is particular to its provider.
//!
//! Unlike `spi`, this crate is internal: its interface may change with any release.

#![warn(missing_docs)]

pub mod backend_probe;
pub mod boot;
pub mod certificate_copies;
pub mod escape;
pub mod fetch;
pub mod instance_log;
pub mod listing;
pub mod logging;
pub mod memo;
pub mod operations;
pub mod packed_manifest;
pub mod pem;
pub mod process;
pub mod rate_limit;
pub mod route_table;
pub mod state;
pub mod tags;

use std::process::ExitCode;

pub use http_client as http;

/// The whole `main` of a plugin that is a program of its own.
pub fn main(kind: &spi::Kind) -> ExitCode {
    logging::start();
    spi::run(kind)
}
