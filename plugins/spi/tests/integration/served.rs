//! What this library serves: a cluster and its clients, a mux, and how both bear hostile requests.

mod blueprint;
mod clients;
mod hostile;
mod lab;
mod mux;
