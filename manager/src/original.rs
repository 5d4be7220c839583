//! The socket and the mux port for the tools of Docker's InfraKit.

pub(crate) mod mux;
pub(crate) mod tools;
