//! The guarantees about cluster files. They are checked against what the operators have sent, and against the provider's record.

use std::time::Duration;

use model::draft::Draft;
use model::objects::cluster::Requirement;
use model::{GroupId, Revision, State, tags};

use super::file::{APPLY_SET, File, GROUPS, cluster_key, group_of, keys_of};
use crate::provider::{GRACE, Instance, Provider};

/// A file that an operator has sent.
pub(super) struct Apply {
    /// The revision of the cluster that the operator has edited.
    pub(super) base: Revision,
    pub(super) file: File,
    pub(super) draft: Draft,
    /// What the change requires, and does not have.
    pub(super) unmet: Vec<Requirement>,
    /// Whether this apply or an earlier revision has brought the secrets of the bucket.
    pub(super) has_access_key: bool,
    /// It expects a wrong revision of a group, which the managers notice after they have stored its objects.
    pub(super) fails_halfway: bool,
}

impl Apply {
    /// Why the managers must refuse it. `first` has created the cluster.
    pub(super) fn offence(&self, first: &Self) -> Option<String> {
        if self.file.fixed != first.file.fixed {
            return Some(format!(
                "a fixed field changed from {:?} to {:?}",
                first.file.fixed, self.file.fixed
            ));
        }
        self.unmet.first().map(|unmet| format!("a change was stored with the unmet requirement {unmet:?}"))
    }

    /// Each way in which the state is not that of this file, although it has this file's cluster.
    pub(super) fn differences(&self, state: &State) -> Vec<String> {
        let groups = self.draft.specs.iter().filter(|spec| {
            state.group(&spec.id).is_none_or(|group| *group.spec != spec.committed_over(Some(&group.spec)))
        });
        let objects = self.draft.objects.iter();
        let objects = objects.filter(|spec| state.objects.get(&spec.key).is_none_or(|it| *it.spec != **spec));
        let wanted = keys_of(&self.draft);
        let missing = wanted.iter().filter(|key| state.declared(key).is_none());
        let surplus = state.apply_set(APPLY_SET).map(|(key, _)| key).filter(|key| {
            !wanted.contains(key) && !state.prunes.values().any(|prune| prune.keys.contains(key))
        });
        let mut found = Vec::from_iter(groups.map(|spec| format!("group/{} has another spec", spec.id)));
        found.extend(objects.map(|spec| format!("{} has another spec", spec.key.path())));
        found.extend(missing.map(|key| format!("{} is not declared", key.path())));
        found.extend(surplus.map(|key| format!("{} is not being pruned", key.path())));
        if state.secrets.is_empty() == self.has_access_key {
            found.push("the secrets are those of another apply".to_owned());
        }
        found
    }

    /// A pool that lacks machines with the file's settings that serve, or did no more than `grace` ago.
    fn short_pool(&self, provider: &Provider, grace: Duration) -> Option<String> {
        self.file.pools.iter().find_map(|(group, pool)| {
            let serves =
                |machine: &&Instance| provider.serves(machine, grace) && self.describes(machine, group);
            let serving = provider.instances.iter().filter(serves).count();
            (serving < pool.min as usize)
                .then(|| format!("{serving} of {} machines of {group} serve", pool.min))
        })
    }

    fn describes(&self, machine: &Instance, group: &str) -> bool {
        let pool = self.file.pools[group];
        let template = &group_of(&self.draft, group).template;
        let flavor = template.flavor.properties.as_json();
        machine.group() == group
            && machine.properties.contains(&format!("{:?}", pool.machine_type))
            && machine.tags.get(tags::CONFIG_HASH) == Some(&template.fingerprint())
            && [pool.label, self.file.ssh_key].iter().all(|text| flavor.contains(&format!("{text:?}")))
    }

    /// Why the pool must not be pruned while this file is stored.
    pub(super) fn forbids_prune(&self, group: &str, provider: &Provider) -> Option<String> {
        match self.file.pools.contains_key(group) {
            true => Some("the file has it".to_owned()),
            false => self.short_pool(provider, GRACE),
        }
    }

    /// What keeps the machines from matching this file.
    pub(super) fn mismatch(&self, state: &State, provider: &Provider) -> Option<String> {
        let demand = provider.orchestrator.as_ref().map_or(0, |it| it.demand);
        for group in GROUPS {
            let machines = Vec::from_iter(provider.existing().filter(|machine| machine.group() == group));
            let stored = state.group(&GroupId::new(group));
            let Some(pool) = self.file.pools.get(group) else {
                if stored.is_some() || !machines.is_empty() {
                    return Some(format!("the removed pool {group} has {} machines", machines.len()));
                }
                continue;
            };
            let sizes = demand.clamp(pool.min, pool.max)..=pool.max;
            let is_idle = stored.is_some_and(|stored| {
                stored.phase.is_complete()
                    && stored.intents.is_empty()
                    && [stored.desired(), stored.roster.ready()] == [machines.len(); 2]
            });
            if !is_idle || !sizes.contains(&(machines.len() as u32)) {
                let phase = stored.map(|stored| stored.phase);
                return Some(format!("{group} has {} machines of {sizes:?}, in {phase:?}", machines.len()));
            }
            if let Some(machine) = machines.iter().find(|machine| !self.describes(machine, group)) {
                return Some(format!("{} of {group} has other settings", machine.at));
            }
        }
        if !state.prunes.is_empty() || provider.to_come > 0 {
            return Some("a prune or a call has not ended".to_owned());
        }
        self.short_pool(provider, Duration::ZERO)
    }
}

/// The apply that has produced the state's cluster. Of equal files, one that the managers may accept comes first.
pub(super) fn stored_apply<'a>(applies: &'a [Apply], state: &State) -> Result<&'a Apply, String> {
    let stored = state.objects.get(&cluster_key()).filter(|stored| !stored.deleting);
    let stored = stored.ok_or("the cluster is no longer stored")?;
    let is_origin =
        |apply: &&Apply| apply.base.0 + 1 == stored.revision.0 && apply.draft.objects[0] == *stored.spec;
    let origin = applies.iter().filter(is_origin).min_by_key(|apply| apply.offence(&applies[0]).is_some());
    origin.ok_or_else(|| format!("revision {} is no edit of the revision before it", stored.revision))
}
