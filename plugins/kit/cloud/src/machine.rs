//! A machine as a provider reports it.

use serde_json::{Value, json};
use spi::Location;
use types::tags::{self, Tags};
use types::{Description, InstanceId, InstanceState, Opaque, RunStatus};

/// Where a machine is in its life cycle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// It is being created or started.
    Starting,
    /// It runs.
    Running,
    /// It is shutting down, and cannot be started yet.
    Stopping,
    /// It is off, and can be started.
    Stopped,
    /// It is suspended, with its memory.
    Paused,
    /// It has failed for this reason, and will not recover.
    Failed(String),
    /// The provider is deleting it, and needs no further request. Hardware in this phase is no longer listed.
    Deleting,
    /// The provider reports this status, which says nothing about whether the machine runs.
    Unknown(String),
}

/// A machine.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The ID by which [`Provider::get`](crate::Provider::get) finds it.
    pub id: String,
    /// Its decoded tags.
    pub tags: Tags,
    /// Its phase.
    pub phase: Phase,
    /// Its IP addresses, private ones first.
    pub addresses: Vec<String>,
    /// Its failure domain, or an empty text.
    pub zone: String,
    /// A JSON object with what users see as its properties. It must not contain boot data or passwords.
    pub details: Value,
    /// The provider's own document, for the adapter's later steps.
    pub raw: Value,
}

impl Machine {
    /// A machine that the provider has accepted, before it has been read.
    pub(crate) fn starting(id: &str, tags: &Tags) -> Self {
        Self {
            id: id.to_owned(),
            tags: tags.clone(),
            phase: Phase::Starting,
            addresses: Vec::new(),
            zone: String::new(),
            details: Value::Null,
            raw: Value::Null,
        }
    }

    /// Its tags after `added` have been set.
    pub fn tags_with(&self, added: &Tags) -> Tags {
        self.tags.clone().into_iter().chain(added.clone()).collect()
    }

    /// Whether it was created for this token.
    pub fn has_token(&self, token: &str) -> bool {
        self.tags.get(tags::INTENT).is_some_and(|it| it == token)
    }

    /// The machine as a listing shows it.
    pub fn described(&self, id: InstanceId) -> Description {
        let state = kit::listing::state;
        let state = match &self.phase {
            Phase::Starting => state(RunStatus::Starting, String::new()),
            Phase::Running => state(RunStatus::Running, String::new()),
            Phase::Stopping => state(RunStatus::Stopped, "it is shutting down".into()),
            Phase::Deleting => state(RunStatus::Stopped, "it is being deleted".into()),
            Phase::Stopped => state(RunStatus::Stopped, String::new()),
            Phase::Paused => state(RunStatus::Paused, String::new()),
            Phase::Failed(why) => InstanceState { ended: true, ..state(RunStatus::Failed, why.clone()) },
            Phase::Unknown(status) => {
                state(RunStatus::Unknown, format!("the provider reports the status `{status}`"))
            }
        };
        let mut properties = if self.details.is_object() { self.details.clone() } else { json!({}) };
        Location::new(&self.addresses, &self.zone).add_to(&mut properties);
        Description {
            id,
            logical_id: self.tags.get(tags::LOGICAL_ID).map(|it| it.as_str().into()),
            tags: self.tags.clone(),
            properties: Some(Opaque::from_json(properties.to_string())),
            state: Some(state),
        }
    }
}
