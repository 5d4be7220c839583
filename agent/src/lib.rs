//! What runs as root on a machine: its boot, and the backups of a `cluster`.

pub mod backup;
pub mod boot;
mod console;
mod error;

pub use error::Error;
