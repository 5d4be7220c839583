//! The backups of a `cluster`: their format and their storage.

pub mod archive;
mod error;
pub mod history;
pub mod local;
pub mod managers;
pub mod names;
pub mod store;
#[cfg(test)]
mod tests;

pub use error::{Defect, Error};
