//! Boot images.

pub mod iso;
