//! The driver that the plugins for clouds and bare metal share.
//!
//! A plugin implements [`Provider`], which translates single steps into requests of one API, and passes it to [`plugin`]. The driver
//! adds everything else: repeated and interrupted calls, deadlines, rate limits, the shared listing, namespaces and instance IDs.
//!
//! Like `kit`, this crate is internal, and its interface may change with any release.

#![warn(missing_docs)]

mod api;
pub mod auth;
mod creation;
mod deadline;
mod deletion;
mod deletion_records;
mod driver;
mod errors;
mod fleet;
pub mod google;
pub mod json;
pub mod listing;
mod machine;
mod order;
pub mod paging;
mod properties;
mod provider;
mod request;
pub mod settings;
pub mod tags;

pub use api::{Api, download};
pub use async_trait::async_trait;
pub use deadline::{at_most, current as current_deadline, with_timeout, within};
pub use driver::{further_type, plugin, plugin_and_preflight};
pub use errors::{Dialect, retryable, unless_missing};
pub use machine::{Machine, Phase};
pub use order::Order;
pub use properties::{Properties, refused, require, schema};
pub use provider::{Created, Power, Profile, Progress, Provider};
pub use request::{Reply, Request, segment};
pub use settings::Settings;
