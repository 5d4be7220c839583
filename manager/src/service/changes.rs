//! Plans and applies changes to the declared specs.

pub(super) mod forecast;
pub(super) mod groups;
mod objects;
mod resolved;
mod saved;
mod scripts;
