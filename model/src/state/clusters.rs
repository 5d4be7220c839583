//! The rules for a `cluster` object and its groups, which hold for every client.

use std::collections::BTreeSet;

use super::State;
use super::object_state::ObjectState;
use crate::access::secret::SecretName;
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{Change, Declaration, Verb};
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{GroupId, ObjectKey};
use crate::objects::ObjectSpec;
use crate::objects::change::ObjectDeclaration;
use crate::objects::cluster::{
    Access, Backups, Cluster, ConfirmedBy, Requirement, check_change, check_flavor_change, is_cluster,
    peak_machines,
};

fn invalid(key: &ObjectKey, why: impl std::fmt::Display) -> Refusal {
    ObjectRefusal::Invalid.because(format!("{}: {why}", key.path()))
}

impl State {
    pub(super) fn check_cluster_rules(&self, change: &Change) -> Result<(), Refusal> {
        check_is_whole(change)?;
        if self.level < 5 {
            return Ok(());
        }
        match change {
            Change::Declare { items } => {
                self.check_control_plane(items)?;
                self.check_key_stage(None, items)?;
                self.check_ranges(None, items)
            }
            Change::DeclareObjects { objects, groups, renames, .. } => {
                if let Some(key) = renames.objects.keys().find(|it| is_cluster(it)) {
                    return Err(invalid(key, "a cluster cannot be renamed"));
                }
                let mut clusters = objects.iter().filter(|it| is_cluster(&it.spec.key));
                clusters.try_for_each(|it| self.check_cluster_change(it))?;
                self.check_control_plane(groups)?;
                let cluster = objects.iter().map(|it| &it.spec).find(|it| is_cluster(&it.key));
                self.check_key_stage(cluster, groups)?;
                self.check_ranges(cluster, groups)
            }
            _ => Ok(()),
        }
    }

    /// Refuses to orphan or prune a cluster. Its `Resolved` would be lost, and without that its file no longer describes its machines.
    pub(super) fn check_cluster_stays(&self, object: &ObjectState) -> Result<(), Refusal> {
        let key = &object.spec.key;
        if self.level < 5 || !is_cluster(key) || object.deleting || is_left_out(Protection::ClusterStays) {
            return Ok(());
        }
        Err(ObjectRefusal::Invalid.because(format!(
            "{} cannot be orphaned or pruned, because its file could not be applied afterwards; to stop changes to its machines, \
             pause its groups; to delete it, run `infrakit cluster delete FILE`",
            key.path()
        )))
    }

    pub(super) fn stored_cluster(&self) -> Option<&ObjectState> {
        self.objects.iter().find(|(key, it)| is_cluster(key) && !it.deleting).map(|(_, it)| &**it)
    }

    /// The stored cluster that a new spec for `key` has to follow.
    ///
    /// Only a restore pauses a cluster. It then creates the control plane again from the file, possibly in another place.
    pub fn running_cluster(&self, key: &ObjectKey) -> Option<Cluster> {
        let object = self.objects.get(key).filter(|it| !it.deleting && it.paused.is_none())?;
        Some(object.spec.read(Cluster::read))
    }

    fn check_cluster_change(&self, declaration: &ObjectDeclaration) -> Result<(), Refusal> {
        let key = &declaration.spec.key;
        if let Some(other) = self.stored_cluster().filter(|_| !self.objects.contains_key(key)) {
            return Err(invalid(key, format!("these managers already run {}", other.spec.key.path())));
        }
        let Some(old) = self.running_cluster(key) else { return Ok(()) };
        let new = declaration.spec.read(Cluster::read);
        if new.groups.first() != old.groups.first() {
            return Err(invalid(key, "the control plane cannot move to another group"));
        }
        if old.access.has_permanent_key() && !new.access.has_permanent_key() {
            return Err(invalid(key, Access::NO_PERMANENT_KEY));
        }
        let required = match check_change(&old, &new) {
            Err(_) if is_left_out(Protection::FixedFields) => return Ok(()),
            Ok(_) if is_left_out(Protection::Requirements) => return Ok(()),
            checked => checked.map_err(|it| invalid(key, it))?,
        };
        let mut unmet = required.difference(&declaration.confirmed).filter(|it| !self.meets(**it));
        let Some(requirement) = unmet.next() else { return Ok(()) };
        let remedy = match requirement.confirmed_by() {
            ConfirmedBy::User => format!("confirm `{}` in the request", requirement.code()),
            ConfirmedBy::Client | ConfirmedBy::State => {
                "apply the cluster's file with `infrakit apply FILE`, of release 0.6.0 or later".to_owned()
            }
        };
        Err(invalid(key, format!("{}; {remedy}", requirement.reason())))
    }

    /// Whether the state itself shows that the requirement is met.
    pub fn meets(&self, requirement: Requirement) -> bool {
        match requirement {
            Requirement::BackupKeySaved => self.backup_key.as_ref().is_some_and(|it| it.exported),
            Requirement::AccessKeyStored => {
                Backups::ACCESS_KEY_SECRETS.iter().all(|it| self.secrets.contains_key(&SecretName::new(*it)))
            }
            _ => false,
        }
    }

    /// The stored cluster, if one of these groups is among its pools.
    pub fn cluster_with<'a>(&self, groups: impl IntoIterator<Item = &'a GroupId>) -> Option<&ObjectSpec> {
        let spec = &self.stored_cluster()?.spec;
        let is_pool = |it: &GroupId| spec.relations.uses.contains(&ObjectKey::group(it).into());
        groups.into_iter().any(is_pool).then_some(spec)
    }

    fn stored_peak(&self, group: &GroupId) -> u64 {
        self.group(group).map_or(0, |it| peak_machines(&it.spec, it.spec.allocation.count()))
    }

    /// Checks that the address ranges hold the pools after a declaration of the cluster, or of some of its groups.
    fn check_ranges(&self, cluster: Option<&ObjectSpec>, groups: &[Declaration]) -> Result<(), Refusal> {
        let declared = || groups.iter().filter_map(|it| it.spec.as_group());
        let Some(spec) = cluster.or_else(|| self.cluster_with(declared().map(|it| &it.id))) else {
            return Ok(());
        };
        self.check_growth(spec, |id| {
            let new = declared().find(|it| it.id == *id)?;
            let kept = self
                .group(id)
                .filter(|_| new.size_limits.keeps_size)
                .map_or(0, |it| it.spec.allocation.count());
            Some(peak_machines(new, new.allocation.count().max(kept)))
        })
    }

    /// The same for a new size of one group.
    pub(super) fn check_ranges_for_size(&self, id: &GroupId, size: u32) -> Result<(), Refusal> {
        let Some(group) = self.group(id).filter(|_| self.level >= 5) else { return Ok(()) };
        let peak = peak_machines(&group.spec, size as usize);
        match self.cluster_with([id]) {
            Some(spec) if peak > self.stored_peak(id) => {
                self.check_growth(spec, |it| (it == id).then_some(peak))
            }
            _ => Ok(()),
        }
    }

    /// Refuses only what makes a shortage worse, so that a cluster whose range is too small already stays operable.
    fn check_growth(
        &self,
        spec: &ObjectSpec,
        new_peak: impl Fn(&GroupId) -> Option<u64>,
    ) -> Result<(), Refusal> {
        let new = spec.read(Cluster::read);
        let old = self.running_cluster(&spec.key);
        let is_restore = old.is_none() && new.groups.first().is_some_and(|it| self.group(it).is_some());
        if is_restore {
            return Ok(());
        }
        // A removed pool keeps its machines until the other pools are ready.
        let pools = BTreeSet::from_iter(old.iter().chain([&new]).flat_map(|it| &it.groups));
        let before = pools.iter().map(|it| self.stored_peak(it)).sum();
        let after = pools.iter().map(|it| new_peak(it).unwrap_or_else(|| self.stored_peak(it))).sum();
        let earlier = old.as_ref().map(|it| it.range_shortages(before)).unwrap_or_default();
        let Some(shortage) = new.range_shortages(after).into_iter().find(|it| it.is_worse_than(&earlier))
        else {
            return Ok(());
        };
        let remedy = "the range cannot change once the cluster exists, so lower a pool's Size, Max or Updating.MaxSurge";
        Err(invalid(&spec.key, format!("{shortage}; {remedy}")))
    }

    fn check_control_plane(&self, groups: &[Declaration]) -> Result<(), Refusal> {
        let Some(object) = self.stored_cluster() else { return Ok(()) };
        for new in groups.iter().filter_map(|it| it.spec.as_group()) {
            let Some(old) = self.group(&new.id) else { continue };
            let was = &old.spec.template.flavor.properties;
            let is = &new.template.flavor.properties;
            let key = ObjectKey::group(&new.id);
            if was == is || !object.spec.relations.uses.contains(&key.clone().into()) {
                continue;
            }
            let cluster = object.spec.read(Cluster::read);
            if cluster.groups.first() == Some(&new.id) {
                check_flavor_change(&cluster, was, is).map_err(|it| invalid(&key, it))?;
            }
        }
        Ok(())
    }
}

/// The object only describes its groups, so a change to the object alone would not do what its author expects.
fn check_is_whole(change: &Change) -> Result<(), Refusal> {
    let (key, why) = match change {
        Change::DeclareObjects { objects, groups, .. } => (
            objects.iter().map(|it| &it.spec).find(|it| lacks_its_groups(it, groups)).map(|it| &it.key),
            "comes without its groups; apply its file with `infrakit apply` or `infrakit cluster create`",
        ),
        Change::DeleteObjects { keys, orphan: false } => (
            keys.iter().find(|it| is_cluster(it)),
            "cannot delete itself; run `infrakit cluster delete FILE`",
        ),
        Change::Object { key, verb: Verb::Pause } => {
            (Some(key).filter(|it| is_cluster(it)), "cannot be paused; pause its groups instead")
        }
        _ => return Ok(()),
    };
    key.map_or(Ok(()), |it| Err(ObjectRefusal::Invalid.because(format!("{} {why}", it.path()))))
}

fn lacks_its_groups(spec: &ObjectSpec, groups: &[Declaration]) -> bool {
    let is_declared = |key: &ObjectKey| {
        groups.iter().filter_map(|it| it.spec.as_group()).any(|it| ObjectKey::group(&it.id) == *key)
    };
    let mut used = spec.relations.uses.iter().filter(|it| it.key.as_group().is_some()).peekable();
    is_cluster(&spec.key) && (used.peek().is_none() || !used.all(|it| is_declared(&it.key)))
}
