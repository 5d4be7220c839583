//! `Volumes/0.1.0`: the data that exists only on a member's own disk.
//!
//! The managers replicate the reports, because a node that is down cannot be asked. A volume stays in their record until a report
//! [releases](VolumeReport::released) it. Leaving a volume out of a report therefore never causes its loss.

use serde::{Deserialize, Serialize};
use types::Description;

/// A member in a call of `Flavor.Volumes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeQuery {
    /// The member's instance, as it was last listed.
    pub instance: Description,
    /// The names of the volumes that the managers have on record for the member.
    pub known: Vec<String>,
}

/// What one member holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct VolumeReport {
    /// The ID of the member's instance.
    pub instance: String,
    /// The volumes that the flavor sees now, without caches.
    pub volumes: Vec<Volume>,
    /// The known volumes that the flavor has seen to be deleted, or to be marked as caches.
    pub released: Vec<String>,
    /// A user has drained or cordoned the node with the orchestrator's own tools. A drain by the managers does not count.
    pub in_maintenance: bool,
}

/// Data that is lost when its member is destroyed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Volume {
    /// Unique and stable on its member, in the form `KIND/NAME`, such as `volume/db`. Users read and type it.
    pub name: String,
    /// The workloads that use the volume, such as `service/db`. Empty if none does at the moment.
    pub users: Vec<String>,
}
