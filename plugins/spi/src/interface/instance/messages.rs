//! The parameters and results of the methods of an instance plugin.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use types::InstanceId;

use super::described::Shown;
use crate::error::Error;
use crate::journal::Changes;
use crate::json::Any;

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ValidateInstance {
    pub(super) r#type: String,
    pub(super) properties: Any,
}

#[derive(Serialize, Deserialize, Default, Debug, Clone)]
#[serde(default)]
pub(crate) struct Spec {
    #[serde(rename = "Properties")]
    pub(crate) properties: Any,
    #[serde(rename = "Tags")]
    pub(crate) tags: Option<BTreeMap<String, String>>,
    #[serde(rename = "Init", deserialize_with = "null_as_default")]
    pub(crate) init: String,
    #[serde(rename = "LogicalID")]
    pub(crate) logical_id: Option<String>,
    #[serde(rename = "Attachments")]
    pub(crate) attachments: Option<Vec<Attached>>,
}

#[derive(Serialize, Deserialize, Default, Debug, Clone)]
#[serde(default)]
pub(crate) struct Attached {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "Type")]
    pub(crate) kind: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Provision {
    pub(super) r#type: String,
    pub(super) spec: Spec,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Provisioned {
    pub(super) r#type: String,
    #[serde(rename = "ID")]
    pub(super) id: Option<String>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Label {
    pub(super) r#type: String,
    pub(super) instance: String,
    pub(super) labels: Option<BTreeMap<String, String>>,
}

/// Parameters of the extensions `Instance.Start`, `Instance.Restart` and `Instance.Stop`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Start {
    pub(super) r#type: String,
    pub(super) instance: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Destroy {
    pub(super) r#type: String,
    pub(super) instance: String,
    pub(super) context: Context,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Context {
    pub(super) reason: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DescribeInstances {
    pub(super) r#type: String,
    pub(super) tags: Option<BTreeMap<String, String>>,
    pub(super) properties: bool,
    /// Of the extension `Zones/0.1.0`: the caller accepts a listing without the unreachable zones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) partial: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Descriptions<D> {
    pub(super) r#type: String,
    pub(super) descriptions: Option<Vec<D>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) unreachable: BTreeMap<String, String>,
}

/// A listing as it is read: null is an empty one, and none at all is not a listing.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ReadDescriptions {
    #[serde(default, deserialize_with = "if_present")]
    pub(super) descriptions: Option<Vec<Box<RawValue>>>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(super) unreachable: BTreeMap<String, String>,
}

impl ReadDescriptions {
    /// An empty listing proves something, and a reply to another question does not.
    pub(super) fn items(self) -> Result<Vec<Box<RawValue>>, Error> {
        self.descriptions
            .ok_or_else(|| Error::unsure("invalid instance list: the reply has no Descriptions field"))
    }
}

/// Parameters of the extension `Instance.DescribeChanges`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DescribeChanges {
    pub(super) r#type: String,
    pub(super) since: String,
}

/// Its reply: see [`Changes`].
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Changed<D> {
    pub(super) reset: bool,
    pub(super) descriptions: Vec<D>,
    pub(super) gone: Vec<String>,
    pub(super) cursor: String,
    pub(super) more: bool,
    pub(super) total: Option<usize>,
}

impl<'a> Changed<Shown<'a>> {
    pub(super) fn of(changes: &'a Changes) -> Self {
        Self {
            reset: changes.reset,
            descriptions: changes.changed.iter().map(Shown::of).collect(),
            gone: changes.gone.iter().map(InstanceId::to_string).collect(),
            cursor: changes.cursor.clone(),
            more: changes.more,
            total: Some(changes.total),
        }
    }
}

/// The zero value is one that was sent.
pub(super) fn if_present<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de>,
{
    T::deserialize(deserializer).map(Some)
}

/// In Go, an explicit null leaves a plain value unchanged.
pub(super) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}
