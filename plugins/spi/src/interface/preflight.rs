//! `Preflight/0.1.0`, an extension for instance plugins: finds problems before a group depends on the provider. None of its
//! methods changes anything.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::Opaque;

use super::instance::{InstanceSpec, Spec};
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::finding::Finding;
use crate::json::{Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request, Typed};

/// Its name and version.
pub const ID: &str = "Preflight/0.1.0";

/// A tag of a spec that is prepared only for [`Preflight::check`]. No instance is created from such a spec.
pub const DRY_RUN_TAG: &str = "infrakit.dry-run";

/// An empty tag of a dry run for [`Preflight::probe`]. A flavor may set it to a script, and skip the rest of its preparation.
pub const PROBE_TAG: &str = "infrakit.probe";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[Method::plain("Resolve"), Method::plain("Check"), Method::plain("Diagnose")],
};

/// The checks of an instance plugin, for all its types.
#[async_trait]
pub trait Preflight: Send + Sync + 'static {
    /// Replaces references that can change, such as "the latest image", with their current values. The managers store the
    /// result, so that all members of a revision are alike. Everything else must stay unchanged, byte for byte.
    async fn resolve(&self, _subtype: &str, properties: &Opaque) -> Result<Opaque, Error> {
        Ok(properties.clone())
    }

    /// Checks what the flavor adds to an instance, such as tags and boot data, against the provider's limits. Only
    /// [`Class::InvalidSpec`] rejects the spec.
    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error>;

    /// Before a change replaces members, checks that the existing machines on which the successors would run can be reached and set
    /// up. `script` is a shell script that changes nothing, and fails if the flavor's boot would fail; it may be empty. [`Class::InvalidSpec`]
    /// refuses the change, and [`Class::Unsure`] asks for another call. A plugin that creates new machines has nothing to probe.
    async fn probe(&self, _subtype: &str, _spec: &InstanceSpec, _script: &str) -> Result<(), Error> {
        Ok(())
    }

    /// Checks the plugin's credentials and permissions for `infrakit doctor`, which waits four seconds.
    async fn diagnose(&self) -> Result<Vec<Finding>, Error>;
}

pub(crate) struct Served(pub(crate) Arc<dyn Preflight>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        match method {
            "Resolve" => {
                let it: Resolve = request.params()?;
                let properties = any(&self.0.resolve(&it.r#type, &opaque(it.properties)).await?);
                rpc::done(&Resolve { r#type: it.r#type, properties })
            }
            "Check" => {
                let it: Check = request.params()?;
                match &it.probe {
                    Some(script) => self.0.probe(&it.r#type, &it.spec.into(), script).await?,
                    None => self.0.check(&it.r#type, &it.spec.into()).await?,
                }
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Diagnose" => rpc::done(&Diagnosis { findings: self.0.diagnose().await? }),
            _ => Err(request.no_method()),
        }
    }
}

#[async_trait]
impl Preflight for Client {
    async fn resolve(&self, subtype: &str, properties: &Opaque) -> Result<Opaque, Error> {
        let params = Resolve { r#type: subtype.to_owned(), properties: any(properties) };
        let reply: Result<Resolve, _> = self.call("Preflight.Resolve", &params, &Call::default()).await;
        let resolved = reply.map_err(|fault| fault.into_error(Class::Internal))?.properties;
        Ok(if resolved.is_some() { opaque(resolved) } else { properties.clone() })
    }

    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error> {
        let params = Check { r#type: subtype.to_owned(), spec: spec.into(), probe: None };
        params.send(self).await
    }

    async fn probe(&self, subtype: &str, spec: &InstanceSpec, script: &str) -> Result<(), Error> {
        let params = Check { r#type: subtype.to_owned(), spec: spec.into(), probe: Some(script.to_owned()) };
        params.send(self).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        let reply: Result<Diagnosis, _> =
            self.call("Preflight.Diagnose", &Diagnosis::default(), &Call::default()).await;
        Ok(Finding::bounded(reply.map_err(|fault| fault.into_error(Class::Internal))?.findings))
    }
}

/// The parameters and the result of `Preflight.Resolve`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Resolve {
    r#type: String,
    properties: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Check {
    r#type: String,
    spec: Spec,
    #[serde(skip_serializing_if = "Option::is_none")]
    probe: Option<String>,
}

impl Check {
    async fn send(&self, client: &Client) -> Result<(), Error> {
        let reply: Result<Typed, _> = client.call("Preflight.Check", self, &Call::default()).await;
        reply.map(drop).map_err(|fault| fault.into_error(Class::Internal))
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Diagnosis {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<Finding>,
}
