//! Finds the volumes that a change set would destroy.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::command::Declaration;
use model::remediation::Effect;
use model::state::Danger;
use model::{GroupSpec, GroupState, Revision, Spec, State};

use super::set::{ChangeSet, Endangered};
use crate::service::Service;
use crate::service::volumes::Losses;

impl Service {
    /// Brings the record of every group up to date that the change declares or may prune.
    pub(super) async fn refresh_volumes_for(&self, set: &ChangeSet) {
        let state = self.replica.published().state;
        let mut keys = set.keys();
        if set.prunes {
            keys.extend(state.apply_set(&set.origin.apply_set).map(|(key, _)| key));
        }
        self.refresh_volumes(keys.iter().filter_map(|it| it.as_group())).await;
    }

    /// Unless it `asks_plugins`, it assumes that no member is updated in place.
    pub(super) async fn endangered(
        &self,
        state: &State,
        groups: &[Declaration],
        asks_plugins: bool,
    ) -> Endangered {
        let mut new = Losses::default();
        let mut awaited = Losses::default();
        for Declaration { spec: Spec::Group(spec), .. } in groups {
            let Some(stored) = state.group(&spec.id).filter(|_| !spec.discards_data) else { continue };
            // A restore must not fail because its file differs from the backup. Without a consent, admission keeps the members.
            if stored.is_paused_for_rebuild() {
                continue;
            }
            // The new spec decides whether the volumes count.
            let mut group = GroupState {
                spec: Arc::new(GroupSpec { discards_data: false, ..(*stored.spec).clone() }),
                ..(**stored).clone()
            };
            let before = if stored.target_for(spec) == Some(stored.target) {
                self.destroyed(stored, &stored.spec, asks_plugins).await
            } else {
                // The consents for a rollout end with it.
                let consents = group.volumes.expendable.clone().into_iter();
                group.volumes.expendable = consents.filter(|(_, it)| it.rollout_to.is_none()).collect();
                let removed = stored.endangered().into_iter().filter(|(_, it)| *it == Danger::Removed);
                removed.map(|(instance, _)| instance).collect()
            };
            let after = self.destroyed(&group, spec, asks_plugins).await;
            new.extend(Losses::of(&group, after.difference(&before).copied()));
            awaited.extend(Losses::of(&group, after));
        }
        let are_new = !new.is_empty();
        Endangered { volumes: if are_new { new } else { awaited }, are_new }
    }

    /// The instances with volumes that the spec destroys, as opposed to updating them in place.
    async fn destroyed<'a>(
        &self,
        group: &'a GroupState,
        spec: &GroupSpec,
        asks_plugins: bool,
    ) -> BTreeSet<&'a model::InstanceRef> {
        let mut in_place: BTreeMap<Revision, bool> = BTreeMap::new();
        let mut destroyed = BTreeSet::new();
        for (instance, danger) in group.endangered_by(spec) {
            if let Danger::Outdated(template) = danger
                && asks_plugins
            {
                if let Entry::Vacant(entry) = in_place.entry(template) {
                    entry.insert(self.effect(group, template, spec).await != Effect::Replace);
                }
                if in_place[&template] {
                    continue;
                }
            }
            destroyed.insert(instance);
        }
        destroyed
    }
}

/// The state in which a plan shows what the change does with the consent.
pub(super) fn with_consent(state: &Arc<State>, losses: &Losses) -> Arc<State> {
    let mut state = state.clone();
    for (group, volume) in losses.by_group() {
        if let Some(group) = Arc::make_mut(&mut state).groups.get_mut(group).map(Arc::make_mut) {
            group.volumes.accept_loss(volume);
        }
    }
    state
}
