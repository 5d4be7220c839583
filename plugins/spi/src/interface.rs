//! The interfaces of the protocol, a file each: contract, messages, server and client. And their names and versions.

pub(crate) mod balancer;
pub mod blueprint;
pub(crate) mod controller;
pub(crate) mod event;
pub(crate) mod flavor;
pub(crate) mod group;
pub(crate) mod handshake;
pub(crate) mod instance;
pub(crate) mod l4;
pub(crate) mod metadata;
pub(crate) mod preflight;
pub(crate) mod reconfigure;
pub(crate) mod resource;
pub(crate) mod route_source;
pub(crate) mod schema;
pub(crate) mod stack;
pub(crate) mod updatable;

pub use balancer::ID as BALANCER;
pub use blueprint::ID as BLUEPRINT;
pub use controller::ID as CONTROLLER;
pub use event::ID as EVENT;
pub use flavor::ID as FLAVOR;
pub use group::ID as GROUP;
pub use instance::ID as INSTANCE;
pub use l4::ID as L4;
pub use metadata::ID as METADATA;
pub use preflight::ID as PREFLIGHT;
pub use reconfigure::ID as RECONFIGURE;
pub use resource::ID as RESOURCE;
pub use route_source::ID as ROUTE_SOURCE;
pub use schema::ID as SCHEMA;
pub use stack::ID as STACK;
pub use updatable::ID as UPDATABLE;

pub use crate::powers::{
    CHANGES, CREATION, DATA, DRY_RUN, ENCODED_SECRETS, FENCE, LISTING, LOGS, LOST, MAINTENANCE,
    OWN_LOGICAL_ID, RESTART, SCOPES, SOURCES, START, STEPS, STOP, UPDATE, VOLUMES, WORKLOADS, ZONES,
};
