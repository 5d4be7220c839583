//! Boot images for instance plugins.
//!
//! A plugin that supports them has a top-level property `boot` of the type [`Boot`]. Before a spec is committed, [`Images::pin`]
//! copies the image into a content-addressed store and adds its digest to the properties. The digest is thus part of the revision,
//! and machines boot from the store, never from the files that the next build overwrites.

#![warn(missing_docs)]

mod boot;
mod digest;
mod download;
mod format;
mod import;
pub mod iso;
mod library;
mod local;
pub mod netboot;
mod pin;
mod source;
mod store;

pub use boot::Boot;
pub use digest::Digest;
pub use library::{IMAGE_DIR, IMAGE_RETENTION, Images};
pub use store::{Disk, Image};

#[cfg(test)]
mod tests;
