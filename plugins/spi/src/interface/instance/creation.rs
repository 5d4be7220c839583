//! The extension `Creation/0.1.0`: a creation that stays open until the provider reports its end.

use serde::{Deserialize, Serialize};
use types::InstanceId;

use crate::error::{Class, Error};
use crate::json::Any;
use crate::{bounds, reply, rpc};

/// The state of a creation that the provider has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Creation {
    /// The provider is still creating this instance, or is deleting it after a failure.
    Pending(InstanceId),
    /// The provider has created this instance.
    Done(InstanceId),
    /// The creation has failed, and nothing is left of it. A repeated call with the same token gets the same answer.
    Failed(Error),
}

/// Parameters of `Instance.PollCreation`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct PollCreation {
    pub(super) r#type: String,
    pub(super) instance: String,
    pub(super) token: String,
}

/// The result of `Instance.BeginCreation` and `Instance.PollCreation`.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct CreationReply {
    status: String,
    #[serde(rename = "ID", skip_serializing_if = "String::is_empty")]
    id: String,
    /// A JSON-RPC error object.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Any,
}

impl From<Creation> for CreationReply {
    fn from(creation: Creation) -> Self {
        let (status, id, error) = match creation {
            Creation::Pending(id) => ("Pending", id.to_string(), None),
            Creation::Done(id) => ("Done", id.to_string(), None),
            Creation::Failed(error) => ("Failed", String::new(), rpc::done(&rpc::Fault::from(error)).ok()),
        };
        Self { status: status.to_owned(), id, error }
    }
}

impl TryFrom<CreationReply> for Creation {
    type Error = Error;

    fn try_from(reply: CreationReply) -> Result<Self, Error> {
        let id = bounds::id(reply.id).map_err(|why| {
            Error::unsure(format!("the plugin reported an invalid state of a creation: {why}"))
        });
        match (reply.status.as_str(), reply.error) {
            ("Pending", _) => id.map(Self::Pending),
            ("Done", _) => id.map(Self::Done),
            ("Failed", Some(error)) => match reply::said(&error).into_error(Class::Internal) {
                error if error.class.is_refusal() => Ok(Self::Failed(error)),
                error => Err(error),
            },
            _ => {
                Err(Error::unsure("the Status of a creation must be Pending, Done, or Failed with an Error"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Shortage;

    fn read(text: &str) -> Result<Creation, Error> {
        serde_json::from_str::<CreationReply>(text).expect("JSON").try_into()
    }

    #[test]
    fn every_state_survives_the_wire() {
        let full = Error::exhausted(Shortage::Capacity, None, "the zone is full");
        for state in [Creation::Pending("a".into()), Creation::Done("a".into()), Creation::Failed(full)] {
            let text = serde_json::to_string(&CreationReply::from(state.clone())).expect("JSON");
            assert_eq!(read(&text), Ok(state));
        }
    }

    #[test]
    fn an_incomplete_reply_is_neither_a_success_nor_a_failure() {
        let unsure = r#"{"Status":"Failed","Error":{"message":"x","data":{"class":"Unsure"}}}"#;
        for text in ["{}", r#"{"ID":"a"}"#, r#"{"Status":"Done"}"#, r#"{"Status":"Failed"}"#, unsure] {
            assert_eq!(read(text).map_err(|it| it.class), Err(Class::Unsure), "{text}");
        }
    }
}
