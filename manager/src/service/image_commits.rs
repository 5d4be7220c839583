//! Connects the image watch to the pipeline of changes.

use api::Error;
use model::command::Origin;
use model::{Actor, Change, GroupSpec, GroupState, RequestId};

use super::Service;
use super::changes::ChangeSet;
use crate::controllers::image_watch::{Commits, ImageWatch};

impl Service {
    pub(crate) fn image_watch(self) -> ImageWatch<Self> {
        ImageWatch {
            replica: self.replica.clone(),
            world: self.world.clone(),
            assessments: self.assessments.clone(),
            warnings: self.image_warnings.clone(),
            commits: self,
        }
    }
}

impl Commits for Service {
    async fn store(&self, by: Actor, change: Change) -> Result<(), Error> {
        self.propose(RequestId(raft::unique()), &by, change).await.map(drop)
    }

    async fn commit_spec(
        &self,
        by: Actor,
        base: &GroupState,
        spec: &GroupSpec,
        note: String,
    ) -> Result<(), Error> {
        let set = ChangeSet {
            origin: Origin { note, apply_set: String::new() },
            if_version: Some((spec.id.clone(), base.version())),
            ..ChangeSet::of_group(spec.clone(), base.revision)
        };
        self.apply_changes(set, &by).await.map(drop)
    }
}
