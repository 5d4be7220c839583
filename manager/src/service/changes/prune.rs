//! Selects what an apply prunes.

use std::collections::{BTreeMap, BTreeSet};

use api::proto as pb;
use model::command::Declaration;
use model::objects::ObjectSpec;
use model::objects::change::{GroupResize, ObjectDeclaration};
use model::{Allocation, GroupId, GroupSpec, ObjectKey, Revision, Spec, State};

use super::set::ChangeSet;

/// The members of the apply set that the change does not declare.
pub(super) fn select(state: &State, set: &ChangeSet) -> Vec<(ObjectKey, Revision)> {
    if !set.prunes {
        return Vec::new();
    }
    let declared = set.keys();
    state.apply_set(&set.origin.apply_set).filter(|(key, _)| !declared.contains(key)).collect()
}

pub(crate) fn describe(state: &State, keys: &[(ObjectKey, Revision)]) -> pb::PrunePlan {
    let item = |(key, revision): &(ObjectKey, Revision)| {
        let owned = state.objects.get(key).into_iter().flat_map(|it| &it.owned).cloned();
        let groups = owned.chain(key.as_group()).filter_map(|it| state.group(&it));
        pb::PrunedObject {
            name: key.path(),
            revision: revision.0,
            instances: groups.map(|it| it.running() as u64).sum(),
            data_loss: state.data_of(key),
            is_renamed: false,
        }
    };
    pb::PrunePlan { items: keys.iter().map(item).collect() }
}

/// A new group without `Size` would start at its `Min`, and the prune would then remove most of the capacity. So it starts at the
/// size of a pruned group that it succeeds, by the first [`Trait`] that they share.
pub(super) fn inherit_sizes(
    state: &State,
    pruned: &[(ObjectKey, Revision)],
    objects: &[ObjectDeclaration],
    groups: &mut [Declaration],
) {
    let old =
        Vec::from_iter(pruned.iter().filter_map(|(key, _)| Some(&*state.group(&key.as_group()?)?.spec)));
    if old.is_empty() {
        return;
    }
    let specs = groups.iter_mut().map(|Declaration { spec: Spec::Group(it), .. }| it);
    let mut new = BTreeMap::from_iter(
        specs
            .filter(|it| it.size_limits.keeps_size && state.group(&it.id).is_none())
            .map(|it| (it.id.clone(), it)),
    );
    let successors = by_trait(new.values().map(|it| &**it), objects.iter().map(|it| &it.spec));
    let mut sizes = BTreeMap::from_iter(old.iter().map(|it| (&it.id, it.allocation.count() as u32)));
    for (common, predecessors) in by_trait(old.iter().copied(), state.objects.values().map(|it| &*it.spec)) {
        let mut candidates = successors.get(&common).into_iter().flatten();
        for id in predecessors {
            let Some(size) = sizes.get(&id).copied() else { continue };
            let Some(successor) = candidates.find_map(|it| new.remove(it)) else { break };
            successor.allocation = Allocation::Size(successor.size_limits.nearest(size));
            sizes.remove(&id);
        }
    }
}

/// What a group can have in common with its successor, from the strongest evidence to the weakest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Trait {
    UserAndTemplate(ObjectKey, String),
    User(ObjectKey),
    Template(String),
    /// A claim of its user, such as the port of an ingress that is renamed too.
    Claim(String),
    Autoscaled,
}

fn by_trait<'a>(
    groups: impl Iterator<Item = &'a GroupSpec>,
    objects: impl Iterator<Item = &'a ObjectSpec>,
) -> BTreeMap<Trait, BTreeSet<GroupId>> {
    let templates = BTreeMap::from_iter(groups.map(|it| (&it.id, it.template.fingerprint())));
    let mut all = BTreeMap::<Trait, BTreeSet<GroupId>>::new();
    let mut add = |it: Trait, id: &GroupId| all.entry(it).or_default().insert(id.clone());
    for (id, hash) in &templates {
        add(Trait::Template(hash.clone()), id);
    }
    for ObjectSpec { key, relations, .. } in objects {
        for id in relations.uses.iter().filter_map(|it| it.key.as_group()) {
            let Some(hash) = templates.get(&id) else { continue };
            add(Trait::UserAndTemplate(key.clone(), hash.clone()), &id);
            add(Trait::User(key.clone()), &id);
            for claim in &relations.claims {
                add(Trait::Claim(claim.clone()), &id);
            }
            if relations.claims.contains(&GroupResize::claim(&id)) {
                add(Trait::Autoscaled, &id);
            }
        }
    }
    all
}
