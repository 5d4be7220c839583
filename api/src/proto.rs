//! The generated messages, clients and servers of `infrakit.v1`.

#![allow(clippy::all, unreachable_pub, missing_docs)]

tonic::include_proto!("infrakit.v1");
