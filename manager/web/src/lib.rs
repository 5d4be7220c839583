//! The JSON API and the dashboard.
//!
//! The JSON API translates each request into a call of the gRPC services, in the same process and through their authentication and
//! forwarding. It therefore has no roles and no logic of its own. Its routes and its OpenAPI document come from the `.proto` files.
//! The dashboard, in `dashboard/`, is a client of that API.

mod backend;
mod browser;
mod connection;
mod dashboard;
mod gateway;
mod json;
mod limits;
mod openapi;
mod program;
mod reply;
mod routes;
mod stream;

pub use backend::Backend;
pub use connection::Beside;
pub use gateway::{Site, Web};
pub use limits::{Permit, Quota};
pub use openapi::{openapi, route_table};
