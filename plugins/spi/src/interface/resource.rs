//! `Resource/0.1.1`: plugins of 2017 that make whole sets of things from one spec. The client and its
//! messages: nothing here serves it.

use serde::{Deserialize, Serialize};
use types::Opaque;

use crate::client::{Client, Remote};
use crate::error::Error;
use crate::json::{Any, any};

/// Its name and version.
pub const ID: &str = "Resource/0.1.1";

/// The resources of a plugin. What it answers is text for people.
pub struct Resources(Remote);

impl Client {
    /// The resources of the plugin.
    pub fn resources(&self) -> Resources {
        Resources(Remote { client: self.clone(), subtype: String::new() })
    }
}

impl Resources {
    /// Makes what these properties declare under an id; `pretend`: only says what that would do.
    pub async fn commit(&self, id: &str, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        self.ask("Resource.Commit", id, properties, Some(pretend)).await
    }

    /// Destroys it; `pretend`: only says what that would do.
    pub async fn destroy(&self, id: &str, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        self.ask("Resource.Destroy", id, properties, Some(pretend)).await
    }

    /// What there is of it.
    pub async fn describe(&self, id: &str, properties: &Opaque) -> Result<String, Error> {
        self.ask("Resource.DescribeResources", id, properties, None).await
    }

    async fn ask(
        &self,
        method: &str,
        id: &str,
        properties: &Opaque,
        pretend: Option<bool>,
    ) -> Result<String, Error> {
        let asked = Asked { spec: Spec { id, properties: any(properties) }, pretend };
        let reply: ResourceReply = self.0.ask(method, &asked).await?;
        Ok(reply.details)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Asked<'a> {
    spec: Spec<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pretend: Option<bool>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Spec<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    properties: Any,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ResourceReply {
    details: String,
}
