//! Boot images for instance plugins.
//!
//! A plugin that supports them has a top-level property `boot` of the type [`Boot`]. Before a spec is committed, [`Images::pin`]
//! copies the image into a content-addressed store and adds its digest to the properties. The digest is thus part of the revision,
//! and machines boot from the store, never from the files that the next build overwrites.

#![warn(missing_docs)]

mod backing;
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
pub use library::{IMAGE_DIR, IMAGE_RETENTION, IMAGE_SOURCES, Images};
pub use store::{Disk, Image};

/// Reads the headers of a file in every role, for the fuzzer.
#[doc(hidden)]
pub fn read_headers(file: &[u8]) -> std::io::Result<bool> {
    for role in [source::Role::Kernel, source::Role::Cmdline, source::Role::Iso] {
        let _ = format::check(role, file, file.len() as u64);
    }
    backing::depends_on_other_file(std::io::Cursor::new(file))
}

#[cfg(test)]
mod tests;
