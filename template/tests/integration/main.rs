//! The integration tests of templates, in one binary so that it is linked once.

mod go;
mod infrakit;
mod limits;
mod stories;
