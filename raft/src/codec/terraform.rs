//! Terraform's states, to protobuf and back.

use std::sync::Arc;

use model::access::Secret;
use model::terraform::{Lock, StateName, Step, StoredState, Version};
use model::{Change, LogIndex, Timestamp};

use super::Corrupt;
use crate::proto as pb;

pub(super) fn change(name: &StateName, step: &Step) -> pb::TerraformChange {
    use pb::terraform_change::Step as Wire;
    let step = match step {
        Step::Lock { id, about } => {
            Wire::Lock(pb::TerraformLock { id: id.clone(), about: about.clone(), at: 0 })
        }
        Step::Unlock { id } => Wire::Unlock(id.clone()),
        Step::Write { lock, content } => {
            Wire::Write(pb::TerraformWrite { lock: lock.clone(), content: content.expose().to_vec().into() })
        }
        Step::Remove { lock } => Wire::Remove(pb::TerraformRemove { lock: lock.clone() }),
    };
    pb::TerraformChange { name: name.as_str().to_owned(), step: Some(step) }
}

pub(super) fn from_change(it: pb::TerraformChange) -> Result<Change, Corrupt> {
    use pb::terraform_change::Step as Wire;
    let step = match it.step.ok_or_else(|| Corrupt::missing("step"))? {
        Wire::Lock(it) => Step::Lock { id: it.id, about: it.about },
        Wire::Unlock(id) => Step::Unlock { id },
        Wire::Write(it) => Step::Write { lock: it.lock, content: Secret::new(&it.content[..]) },
        Wire::Remove(it) => Step::Remove { lock: it.lock },
    };
    Ok(Change::Terraform { name: StateName::new(it.name), step })
}

pub(super) fn state((name, kept): (&StateName, &Arc<StoredState>)) -> pb::TerraformState {
    let version = |it: &Version| pb::TerraformVersion {
        index: it.index.0,
        at: it.at.0,
        content: it.content.expose().to_vec().into(),
    };
    let lock = |it: &Lock| pb::TerraformLock { id: it.id.clone(), about: it.about.clone(), at: it.at.0 };
    pb::TerraformState {
        name: name.as_str().to_owned(),
        versions: kept.versions.iter().map(version).collect(),
        lock: kept.lock.as_ref().map(lock),
    }
}

pub(super) fn from_state(it: pb::TerraformState) -> (StateName, Arc<StoredState>) {
    let version = |it: pb::TerraformVersion| Version {
        index: LogIndex(it.index),
        at: Timestamp(it.at),
        content: Secret::new(&it.content[..]),
    };
    let lock = |it: pb::TerraformLock| Lock { id: it.id, at: Timestamp(it.at), about: it.about };
    let versions = it.versions.into_iter().map(version).collect();
    (StateName::new(it.name), Arc::new(StoredState { versions, lock: it.lock.map(lock) }))
}
