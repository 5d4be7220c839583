//! Expands a `cluster` into a resource object, groups and autoscalers.
//!
//! The expansion is a pure function. The caller does everything that needs a file, a provider or a clock:
//!
//! 1. Complete the cluster's `Resolved`, with [`resolved`], [`release`] and the provider's `ClusterProvider::resolve`.
//! 2. Get the provider's layout from `ClusterProvider::layout`.
//! 3. Call [`Input::expand`], and read the documents like those of any spec file.
//!
//! The groups' templates are a stored format: another output for the same input replaces the machines of running clusters. To change
//! the templates of new clusters, add a layout version in [`resolved`], and keep the output of the earlier versions.

#![warn(missing_docs)]

mod documents;
mod error;
mod flavor;
mod input;
pub mod manifests;
pub mod node;
mod patch;
mod plain_text;
pub mod plugin;
pub mod release;
pub mod resolved;
#[cfg(test)]
mod tests;
pub mod user_keys;
mod warnings;

pub use documents::Expansion;
pub use error::Error;
pub use input::{ExistingGroup, Input};
