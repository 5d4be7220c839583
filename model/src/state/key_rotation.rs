//! The rules for rotating Kubernetes' keys. A machine that is two stages away from another cannot talk to it, so the cluster advances by
//! one stage at a time, when every machine has the current one, and no pool goes back.

use super::State;
use super::group::GroupState;
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::Declaration;
use crate::objects::ObjectSpec;
use crate::objects::cluster::{Cluster, KeyStage, key_stage_of};

impl GroupState {
    /// Whether all members have the stage, and every new member would get it.
    fn has_reached(&self, stage: KeyStage) -> bool {
        key_stage_of(&self.template().template.flavor.properties) == stage
            && self.phase.is_complete()
            && !self.has_outdated()
            && !self.has_disruption()
    }
}

impl State {
    /// Checks a declaration of the cluster, or of some groups. A restore is free to return to the stage of its backup.
    pub(super) fn check_key_stage(
        &self,
        declared: Option<&ObjectSpec>,
        groups: &[Declaration],
    ) -> Result<(), Refusal> {
        let groups = || groups.iter().filter_map(|it| it.spec.as_group());
        let Some(spec) = declared.or_else(|| self.cluster_with(groups().map(|it| &it.id))) else {
            return Ok(());
        };
        let Some(old) = self.running_cluster(&spec.key) else { return Ok(()) };
        let new = spec.read(Cluster::read);
        let refuse =
            |why: String| Err(ObjectRefusal::Conflict.because(format!("{}: {why}", spec.key.path())));
        if new.key_stage() != old.key_stage() {
            if new.key_stage() != old.key_stage().next() || !new.is_kubernetes() {
                return refuse("only `infrakit cluster rotate` changes the stage of its keys".to_owned());
            }
            let mut pools = old.groups.iter().filter_map(|id| self.group(id));
            if let Some(pool) = pools.find(|it| !it.has_reached(old.key_stage())) {
                return refuse(format!(
                    "its keys cannot change until group `{}` has completed its rollout",
                    pool.spec.id
                ));
            }
        }
        for pool in groups().filter(|it| new.groups.contains(&it.id)) {
            let stage = key_stage_of(&pool.template.flavor.properties);
            let stored = self.group(&pool.id).map(|it| key_stage_of(&it.spec.template.flavor.properties));
            let stays_behind = stored == Some(stage) && new.key_stage() == old.key_stage();
            if stage != new.key_stage() && !stays_behind {
                return refuse(format!(
                    "group `{}` would get other keys than the cluster has since `infrakit cluster rotate`; apply the cluster's file",
                    pool.id
                ));
            }
        }
        Ok(())
    }
}
