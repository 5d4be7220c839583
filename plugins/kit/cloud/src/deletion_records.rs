//! What a plugin remembers about its deletions.

use std::time::Duration;

use kit::memo::Memo;
use kit::operations::Operations;
use spi::Error;
use types::InstanceId;

/// The deletions of a plugin, by instance ID.
pub(crate) struct Deletions {
    pub(crate) steps: Operations<Step>,
    /// Whether each deletion has ended.
    pub(crate) begun: Memo<bool>,
}

/// The result of one step.
#[derive(Clone)]
pub(crate) enum Step {
    Done,
    Pending,
    /// The machine is busy or locked, or has just gone. The next step shows which.
    Blocked(Error),
    Failed(Error),
}

impl Deletions {
    pub(crate) fn new(memory: Duration) -> Self {
        Self { steps: Operations::default(), begun: Memo::new(memory) }
    }

    pub(crate) fn has_begun(&self, id: &InstanceId) -> bool {
        self.begun.get(id.as_str()).is_some()
    }

    pub(crate) fn has_ended(&self, id: &InstanceId) -> bool {
        self.begun.get(id.as_str()) == Some(true)
    }

    pub(crate) fn is_running(&self, id: &InstanceId) -> bool {
        self.begun.get(id.as_str()) == Some(false)
    }

    pub(crate) fn forget(&self, id: &InstanceId) {
        self.steps.discard_result(id.as_str());
        self.begun.remove(id.as_str());
    }
}
