//! The description of an instance on the wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use types::tags::Tags;
use types::{Description, LogicalId, Opaque};

use super::state;
use crate::json::{Any, any};

/// A [`Described`] as it is written: a listing has thousands, and copies none of them.
#[derive(Serialize)]
pub(crate) struct Shown<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    #[serde(rename = "LogicalID")]
    logical_id: Option<&'a str>,
    #[serde(rename = "Tags")]
    tags: &'a Tags,
    #[serde(rename = "Properties", skip_serializing_if = "Option::is_none")]
    properties: Option<&'a RawValue>,
    #[serde(rename = "State", skip_serializing_if = "Option::is_none")]
    state: Any,
}

impl<'a> Shown<'a> {
    pub(crate) fn of(description: &'a Description) -> Self {
        let properties = description.properties.as_ref().filter(|it| !it.is_null());
        Self {
            id: description.id.as_str(),
            logical_id: description.logical_id.as_ref().map(LogicalId::as_str),
            tags: &description.tags,
            properties: properties.and_then(|it| serde_json::from_str(it.as_json()).ok()),
            state: state::write(description),
        }
    }
}

#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default)]
pub(crate) struct Described {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "LogicalID")]
    pub(crate) logical_id: Option<String>,
    #[serde(rename = "Tags")]
    pub(crate) tags: Option<BTreeMap<String, String>>,
    #[serde(rename = "Properties", skip_serializing_if = "Option::is_none")]
    pub(crate) properties: Any,
    /// An extension: a [`State`]. Clients of Docker's InfraKit ignore it.
    #[serde(rename = "State", skip_serializing_if = "Option::is_none")]
    pub(crate) state: Any,
}

impl From<&Description> for Described {
    fn from(description: &Description) -> Self {
        Described {
            id: description.id.to_string(),
            logical_id: description.logical_id.as_ref().map(LogicalId::to_string),
            tags: Some(description.tags.clone()),
            properties: description.properties.as_ref().and_then(any),
            state: state::write(description),
        }
    }
}

impl From<Described> for Description {
    fn from(described: Described) -> Self {
        let state = state::reported(described.state.as_deref(), described.properties.as_deref());
        Description {
            id: described.id.into(),
            logical_id: described.logical_id.filter(|id| !id.is_empty()).map(LogicalId::from),
            tags: described.tags.unwrap_or_default(),
            properties: described.properties.map(|raw| Opaque::from_json(raw.get())),
            state,
        }
    }
}
