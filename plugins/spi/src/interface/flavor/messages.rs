//! The parameters and results of the flavor's methods.

use serde::{Deserialize, Serialize};
use types::Health;

use super::Source;
use crate::allocation::AllocationMethod;
use crate::context::{CredentialsRequest, Grants, Review, Scope, SecretValues};
use crate::interface::instance::{Described, Spec};
use crate::json::Any;
use crate::steps::Step;
use crate::volumes::VolumeReport;

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct GroupIndex {
    pub(super) group: String,
    pub(super) sequence: u32,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ValidateFlavor {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) allocation: AllocationMethod,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Prepare {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) spec: Spec,
    pub(super) allocation: AllocationMethod,
    pub(super) index: GroupIndex,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Prepared {
    pub(super) r#type: String,
    pub(super) spec: Spec,
    #[serde(skip_serializing_if = "SecretValues::is_empty")]
    pub(super) store: SecretValues,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Sources {
    pub(super) r#type: String,
    pub(super) sources: Vec<Source>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct CanUpdate {
    pub(super) r#type: String,
    pub(super) from: Any,
    pub(super) to: Any,
}

/// Parameters of `Flavor.Healthy` and of all methods that do something to an instance.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AboutInstance {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) instance: Described,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AboutMembers {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) instances: Vec<Described>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AboutVolumes {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) members: Vec<QueriedMember>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct QueriedMember {
    pub(super) instance: Described,
    pub(super) known: Vec<String>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Volumes {
    pub(super) r#type: String,
    pub(super) reports: Option<Vec<VolumeReport>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Healthy {
    pub(super) r#type: String,
    pub(super) health: i64,
    /// An extension: the reason. Clients of Docker's InfraKit ignore it.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[serde(rename = "Because")]
    pub(super) message: String,
    /// An extension, too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) leads: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Steps {
    pub(super) r#type: String,
    pub(super) steps: Vec<Step>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Texts {
    pub(super) r#type: String,
    pub(super) texts: Vec<String>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Scopes {
    pub(super) r#type: String,
    pub(super) scopes: Vec<Scope>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Reviewed {
    pub(super) r#type: String,
    pub(super) review: Review,
    #[serde(skip_serializing_if = "SecretValues::is_empty")]
    pub(super) store: SecretValues,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct IssueCredentials {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) request: CredentialsRequest,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Authorize {
    pub(super) r#type: String,
    pub(super) properties: Any,
    pub(super) grants: Grants,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Credentials {
    pub(super) r#type: String,
    pub(super) text: Option<String>,
}

pub(super) fn number_of(health: Health) -> i64 {
    match health {
        Health::Unknown => 0,
        Health::Healthy => 1,
        Health::Unhealthy => 2,
    }
}

pub(super) fn health_of(number: i64) -> Health {
    match number {
        1 => Health::Healthy,
        2 => Health::Unhealthy,
        _ => Health::Unknown,
    }
}
