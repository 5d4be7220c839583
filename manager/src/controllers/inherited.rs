//! Gives imported and renamed instances the tags of their groups.
//!
//! Every listing is corrected first, so that no controller depends on what the provider shows. A plugin that cannot change tags therefore
//! works too. The tags at the provider still matter to operators, and to a cluster that is rebuilt without a backup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::objects::owned;
use model::observed::Items;
use model::tags::{self, Tags};
use model::{GroupState, InstanceRef, PluginName, State};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::lease::Lease;
use crate::task::SpawnBoxed;
use crate::world::World;

/// Longer than a listing lags, so that a call that has succeeded is not repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(120);
/// How many calls follow one listing. Tags that have waited longer could be out of date.
const MAX_CALLS: usize = 100;

#[derive(Default)]
pub(super) struct Retagger {
    calls: JoinSet<()>,
    attempts: BTreeMap<InstanceRef, (Instant, Tags)>,
}

impl Retagger {
    /// Corrects the tags in a listing, and starts the calls that correct them at the provider.
    pub(super) fn correct<W: World>(
        &mut self,
        items: &mut Items,
        plugin: &PluginName,
        state: &State,
        world: &Arc<W>,
        lease: &Lease,
    ) {
        self.calls.try_join_next();
        self.attempts.retain(|_, (at, _)| at.elapsed() < RETRY_INTERVAL);
        let mut due = Vec::new();
        for group in state.groups.values().filter(|it| !it.inherited.is_empty()) {
            for instance in group.inherited.iter().filter(|it| it.plugin == *plugin && group.manages(it)) {
                let Some(item) = items.get(&instance.id).filter(|it| !it.is_unreadable()) else { continue };
                let mut tags = tags_of(group, instance);
                if item.tags.get(tags::ORIGIN).is_some() {
                    tags.extend(slot_tags(group, instance));
                }
                // A restored group must see a rename that its backup lacks.
                let is_unknown = |name: &str| {
                    state.group(&name.into()).is_none()
                        && state.tombstones.iter().all(|it| it.group.as_str() != name)
                };
                if group.is_restored && item.tags.get(tags::GROUP).is_some_and(is_unknown)
                    || tags.iter().all(|(key, it)| item.tags.get(key) == Some(it))
                {
                    continue;
                }
                let mut corrected = item.unpack();
                corrected.tags.extend(tags.clone());
                items.insert(instance.id.clone(), corrected.pack());
                let is_due = self.attempts.get(instance).is_none_or(|(_, tried)| *tried != tags);
                if is_due && group.paused.is_none() && self.calls.is_empty() && due.len() < MAX_CALLS {
                    self.attempts.insert(instance.clone(), (Instant::now(), tags.clone()));
                    due.push((instance.clone(), tags));
                }
            }
        }
        if !due.is_empty() {
            self.calls.spawn_boxed(retag(due, world.clone(), lease.clone()));
        }
    }
}

async fn retag<W: World>(instances: Vec<(InstanceRef, Tags)>, world: Arc<W>, lease: Lease) {
    for (instance, tags) in instances {
        if let Err(error) = world.retag(&instance, &tags, &lease).await
            && error.class != spi::Class::InvalidSpec
        {
            tracing::warn!(%instance, %error, "cannot update the tags of an imported or renamed instance; retrying later");
        }
    }
}

fn tags_of(group: &GroupState, instance: &InstanceRef) -> Tags {
    let mut tags = owned::name_tags(&group.spec.template);
    tags.insert(tags::GROUP.to_owned(), group.spec.id.to_string());
    let logical_id = group.roster.slot_of(instance).and_then(|it| it.logical_id());
    tags.extend(logical_id.map(|it| (tags::LOGICAL_ID.to_owned(), it.to_string())));
    // An update in place sets the fingerprint when it has succeeded.
    let member = group.occupied(instance).filter(|_| !group.care.mark(instance).is_updating());
    let known = member.and_then(|it| group.templates.get(&it.template)).filter(|it| !it.hash.is_empty());
    tags.extend(known.map(|it| (tags::CONFIG_HASH.to_owned(), it.hash.clone())));
    tags
}

/// With these, a flavor finds the node of an adopted machine after the machine is lost, as it does for one that the group has created.
fn slot_tags(group: &GroupState, instance: &InstanceRef) -> Tags {
    let Some((slot, member)) = group.roster.slot_of(instance).zip(group.occupied(instance)) else {
        return Tags::new();
    };
    Tags::from([
        (tags::SLOT.to_owned(), slot.to_string()),
        (tags::GENERATION.to_owned(), member.generation.0.to_string()),
    ])
}
