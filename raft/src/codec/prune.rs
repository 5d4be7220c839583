//! Prunes, to protobuf and back.

use model::objects::change::PruneRequest;
use model::state::Prune;
use model::{LogIndex, ObjectKey, Revision};

use super::Corrupt;
use super::spec::{from_key, key};
use crate::proto as pb;

fn at_revision((of, revision): (&ObjectKey, &Revision)) -> pb::KeyAtRevision {
    pb::KeyAtRevision { key: Some(key(of)), revision: revision.0 }
}

fn from_at_revision(it: pb::KeyAtRevision) -> Result<(ObjectKey, Revision), Corrupt> {
    Ok((from_key(it.key)?, Revision(it.revision)))
}

pub(super) fn request(it: &PruneRequest) -> pb::PruneRequest {
    pb::PruneRequest {
        keys: it.keys.iter().map(|(key, revision)| at_revision((key, revision))).collect(),
        allow_data_loss: it.allow_data_loss,
    }
}

pub(super) fn from_request(it: pb::PruneRequest) -> Result<PruneRequest, Corrupt> {
    Ok(PruneRequest {
        keys: it.keys.into_iter().map(from_at_revision).collect::<Result<_, _>>()?,
        allow_data_loss: it.allow_data_loss,
    })
}

pub(super) fn state((id, it): (&LogIndex, &Prune)) -> pb::Prune {
    pb::Prune {
        id: id.0,
        apply_set: it.apply_set.clone(),
        keys: it.keys.iter().map(key).collect(),
        successors: it.successors.iter().map(at_revision).collect(),
        allows_data_loss: it.allows_data_loss,
        volumes: it.volumes.iter().cloned().collect(),
    }
}

pub(super) fn from_state(it: pb::Prune) -> Result<(LogIndex, Prune), Corrupt> {
    let prune = Prune {
        apply_set: it.apply_set,
        keys: it.keys.into_iter().map(|it| from_key(Some(it))).collect::<Result<_, _>>()?,
        successors: it.successors.into_iter().map(from_at_revision).collect::<Result<_, _>>()?,
        allows_data_loss: it.allows_data_loss,
        volumes: it.volumes.into_iter().collect(),
    };
    Ok((LogIndex(it.id), prune))
}
