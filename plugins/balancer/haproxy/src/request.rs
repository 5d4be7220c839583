//! The changes that callers ask for.

use kit::route_table::{Check, Site};
use spi::{Backend, Error, Route};
use tokio::sync::oneshot;

pub(crate) type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A change of the route of one site, and where its result goes.
pub(crate) struct Request<T> {
    pub(crate) site: Site,
    pub(crate) change: T,
    pub(crate) reply: Reply<()>,
}

/// `None` removes the route.
pub(crate) type RouteChange = Option<(Route, Option<Check>)>;

pub(crate) enum BackendChange {
    Register(Vec<Backend>),
    Deregister(Vec<String>),
}
