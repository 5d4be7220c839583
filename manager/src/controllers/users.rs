//! An index of what uses each resource, so that no pass has to search all objects and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use model::objects::{Target, reference};
use model::{ObjectKey, State};

#[derive(Default)]
pub(super) struct Users {
    state: Arc<State>,
    by_target: BTreeMap<Target, BTreeSet<ObjectKey>>,
}

impl Users {
    /// Brings the index to this state, in a time that depends on what has changed. Returns the objects that have lost a user.
    pub(super) fn follow(&mut self, state: &Arc<State>) -> BTreeSet<ObjectKey> {
        let (before, mut relieved) = (std::mem::replace(&mut self.state, state.clone()), BTreeSet::new());
        let has_other_templates = |id: &&_| {
            before
                .group(id)
                .zip(state.group(id))
                .is_none_or(|(old, new)| !old.templates.ptr_eq(&new.templates))
        };
        let groups =
            state.groups.changed_since(&before.groups).filter(has_other_templates).map(ObjectKey::group);
        for user in groups.chain(changed_objects(&before, state)) {
            let (old, new) = (used_by(&before, &user), used_by(state, &user));
            for target in old.difference(&new) {
                if self.by_target.get_mut(target).is_some_and(|it| it.remove(&user) && it.is_empty()) {
                    self.by_target.remove(target);
                }
                relieved.insert(target.key.clone());
            }
            for target in new.difference(&old) {
                self.by_target.entry(target.clone()).or_default().insert(user.clone());
            }
        }
        relieved
    }

    /// What may still depend on the target or on one of its parts. That includes the old members of a rollout.
    pub(super) fn of<'a>(&'a self, target: &'a Target) -> impl Iterator<Item = &'a ObjectKey> {
        self.by_target.range(target..).take_while(|(it, _)| target.contains(it)).flat_map(|(_, users)| users)
    }
}

pub(super) fn changed_objects<'a>(before: &'a State, after: &'a State) -> impl Iterator<Item = ObjectKey> {
    before.objects.diff(&after.objects).map(|change| match change {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => {
            key.clone()
        }
    })
}

fn used_by(state: &State, user: &ObjectKey) -> BTreeSet<Target> {
    let templates =
        user.as_group().and_then(|it| state.group(&it)).into_iter().flat_map(|it| it.templates.values());
    let of_object =
        state.objects.get(user).into_iter().flat_map(|it| it.spec.relations.uses.union(&it.formerly_used));
    templates
        .flat_map(|it| reference::targets_of(&it.template))
        .chain(of_object.filter(|it| it.part.is_some()).cloned())
        .collect()
}
