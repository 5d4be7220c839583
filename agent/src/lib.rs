//! What runs as root on a machine: its boot, the resident agent, the upgrade of its manager, and the backups of a `cluster`.

pub mod backup;
pub mod backup_request;
pub mod boot;
mod console;
mod error;
pub mod resident;
pub mod upgrade;

pub use error::Error;
