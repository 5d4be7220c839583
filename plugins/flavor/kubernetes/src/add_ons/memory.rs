//! What the plugin remembers about add-ons between calls. All of it can be lost at any time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit::memo::Memo;

use super::manifest::ObjectId;
use super::progress::Progress;
use super::readiness::Workloads;
use super::sources::Sources;
use crate::watch::Mirrors;

/// After this long without a review, another leader may have changed the objects.
const MEMORY_LIFETIME: Duration = Duration::from_secs(40);

pub(crate) struct AddOnMemory {
    pub(crate) sources: Sources,
    pub(crate) workloads: Mirrors<Workloads>,
    pub(crate) clusters: Memo<Arc<tokio::sync::Mutex<ClusterProgress>>>,
}

impl Default for AddOnMemory {
    fn default() -> Self {
        Self {
            sources: Sources::default(),
            workloads: Mirrors::default(),
            clusters: Memo::new(MEMORY_LIFETIME),
        }
    }
}

#[derive(Default)]
pub(crate) struct ClusterProgress {
    pub(super) add_ons: BTreeMap<String, Progress>,
    pub(super) pruning: Progress,
    /// What has left the spec and still exists, and the part of it that needs an operator's decision.
    pub(super) obsolete: Vec<ObjectId>,
    pub(super) kept: Vec<ObjectId>,
}
