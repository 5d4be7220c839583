//! The commands and command lines of Docker's InfraKit.

pub(crate) mod aliases;
pub(crate) mod group;
pub(crate) mod local;
pub(crate) mod util;
pub(crate) mod x;
