//! Who calls, and what they may do.

pub(crate) mod authenticate;
mod authorize;
pub(crate) mod credential;
mod grpc;
pub(crate) mod id_token;

pub(crate) use authorize::{Principal, audit_name, role_name};
pub(crate) use grpc::{AuthLayer, AuthService};
