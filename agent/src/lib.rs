//! What runs as root on a machine: its boot, the resident agent, and the backups of a `cluster`.

pub mod backup;
pub mod boot;
mod console;
mod error;
pub mod resident;

pub use error::Error;
