//! Lists and destroys what a cluster has at its provider, without its managers.

pub(crate) mod account;
pub(crate) mod fencing;
pub(crate) mod teardown;
