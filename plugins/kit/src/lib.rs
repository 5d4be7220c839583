//! What plugins share, so that each contains only what is particular to its provider.
//!
//! Unlike `spi`, this crate is internal: its interface may change with any release.

#![warn(missing_docs)]

pub mod backend_probe;
pub mod boot;
pub mod certificate_copies;
pub mod escape;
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

pub use http_client::{self as http, fetch};

/// The whole `main` of a plugin that is a program of its own.
pub fn main(kind: &spi::Kind) -> ExitCode {
    logging::start();
    spi::run(kind)
}

/// The value of a plugin's option that is on or off. An option that is not set is off.
pub fn switch(key: &str, value: Option<&str>) -> Result<bool, String> {
    match value {
        None | Some("0") => Ok(false),
        Some("1") => Ok(true),
        Some(word) => {
            types::document::truth(word).ok_or_else(|| format!("{key}: `{word}` is not true or false"))
        }
    }
}
