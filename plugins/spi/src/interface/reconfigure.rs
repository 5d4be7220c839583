//! `Reconfigure/0.1.0`, an extension for instance plugins: changes a resource in place, and finds where it differs from its spec.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::InstanceId;

use super::instance::{InstanceSpec, Spec};
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request};

/// Its name and version.
pub const ID: &str = "Reconfigure/0.1.0";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[Method::plain("Plan"), Method::fenced("Apply"), Method::plain("Drift")],
};

/// How an instance gets from one spec to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ChangeMethod {
    /// By [`Reconfigure::reconfigure`].
    InPlace,
    /// It is replaced, and both instances can exist at the same time.
    CreateFirst,
    /// It is replaced, and its successor may need its name or its addresses.
    #[default]
    DestroyFirst,
}

/// Changes of resources, for all types of an instance plugin.
#[async_trait]
pub trait Reconfigure: Send + Sync + 'static {
    /// Compares the properties and tags of two specs. [`Class::InvalidSpec`] means that a replacement could not be created either,
    /// and keeps the instance.
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error>;

    /// Makes the instance match `to`, whatever it has now. The call is repeated until it succeeds.
    async fn reconfigure(
        &self,
        _subtype: &str,
        instance: &InstanceId,
        _from: &InstanceSpec,
        _to: &InstanceSpec,
        _call: &Call,
    ) -> Result<(), Error> {
        Err(Error::invalid(format!(
            "`{instance}` cannot change in place, because its plugin does not support \
             in-place updates"
        )))
    }

    /// What [`Reconfigure::reconfigure`] would have to correct, with one phrase for each difference.
    async fn drift(
        &self,
        _subtype: &str,
        _instance: &InstanceId,
        _spec: &InstanceSpec,
    ) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
}

pub(crate) struct Served(pub(crate) Arc<dyn Reconfigure>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, method: &'static str, request: &Request, call: &Call) -> rpc::Result {
        let Params { r#type, instance, from, to } = request.params()?;
        let (instance, from, to) = (&instance.into(), &from.into(), &to.into());
        let mut reply = Reply::default();
        match method {
            "Plan" => reply.method = Some(self.0.plan_change(&r#type, from, to).await?),
            "Apply" => self.0.reconfigure(&r#type, instance, from, to, call).await?,
            "Drift" => reply.differences = self.0.drift(&r#type, instance, to).await?,
            _ => return Err(request.no_method()),
        }
        rpc::done(&reply)
    }
}

#[async_trait]
impl Reconfigure for Client {
    async fn plan_change(
        &self,
        subtype: &str,
        from: &InstanceSpec,
        to: &InstanceSpec,
    ) -> Result<ChangeMethod, Error> {
        let params =
            Params { r#type: subtype.to_owned(), from: from.into(), to: to.into(), ..Params::default() };
        let reply: Result<Reply, _> = self.call("Reconfigure.Plan", &params, &Call::default()).await;
        Ok(reply.map_err(|fault| fault.into_error(Class::Internal))?.method.unwrap_or_default())
    }

    async fn reconfigure(
        &self,
        subtype: &str,
        instance: &InstanceId,
        from: &InstanceSpec,
        to: &InstanceSpec,
        call: &Call,
    ) -> Result<(), Error> {
        let params = Params {
            r#type: subtype.to_owned(),
            instance: instance.to_string(),
            from: from.into(),
            to: to.into(),
        };
        let reply: Result<Reply, _> = self.call("Reconfigure.Apply", &params, call).await;
        reply.map(drop).map_err(|fault| fault.into_error(Class::Unsure))
    }

    async fn drift(
        &self,
        subtype: &str,
        instance: &InstanceId,
        spec: &InstanceSpec,
    ) -> Result<Vec<String>, Error> {
        let params = Params {
            r#type: subtype.to_owned(),
            instance: instance.to_string(),
            to: spec.into(),
            ..Params::default()
        };
        let reply: Result<Reply, _> = self.call("Reconfigure.Drift", &params, &Call::default()).await;
        Ok(reply.map_err(|fault| fault.into_error(Class::Internal))?.differences)
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Params {
    r#type: String,
    instance: String,
    from: Spec,
    to: Spec,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Reply {
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<ChangeMethod>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    differences: Vec<String>,
}
