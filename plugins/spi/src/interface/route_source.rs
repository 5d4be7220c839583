//! `RouteSource/0.1.0`: supplies routes to an `ingress` object, such as one for each published port of a Swarm.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::Opaque;

use super::l4::Route;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::json::{Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request};

/// Its name and version.
pub const ID: &str = "RouteSource/0.1.0";

pub(crate) static INTERFACE: Interface =
    Interface { id: ID, older: &[], methods: &[Method::plain("Routes")] };

/// A source of routes.
#[async_trait]
pub trait RouteSource: Send + Sync + 'static {
    /// All routes, or an error: a route that is missing here is removed. `properties` is the plugin's entry in `RouteSources`.
    async fn routes(&self, properties: &Opaque) -> Result<Vec<Route>, Error>;
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Params {
    properties: Any,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Routes {
    routes: Vec<Route>,
}

pub(crate) struct Served(pub(crate) Arc<dyn RouteSource>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, _: &'static str, request: &Request, _: &Call) -> rpc::Result {
        rpc::done(&Routes { routes: self.0.routes(&opaque(request.params::<Params>()?.properties)).await? })
    }
}

impl Client {
    /// The routes that the plugin supplies for these properties.
    pub async fn source_routes(&self, properties: &Opaque) -> Result<Vec<Route>, Error> {
        let reply: Result<Routes, _> =
            self.call("RouteSource.Routes", &Params { properties: any(properties) }, &Call::default()).await;
        reply.map(|it| it.routes).map_err(|fault| fault.into_error(Class::Internal))
    }
}
