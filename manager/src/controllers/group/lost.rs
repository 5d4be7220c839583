//! Tells the flavor about members that have disappeared (`Flavor.Lost`).

use std::time::Duration;

use model::observed::View;
use model::{GroupState, InstanceRef, PluginName};
use spi::interface;

use super::Reconciler;
use crate::controllers::caught::caught;
use crate::task::SpawnBoxed;
use crate::world::World;

/// Together they outlast an election in the system that has lost the member.
const MAX_ATTEMPTS: u32 = 12;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl<W: World> Reconciler<W> {
    /// Keeps the descriptions of the members that the plugin's new listing lacks. `before` is the previous listing.
    pub(super) fn remember_missing(&mut self, plugin: &PluginName, before: &View, group: &GroupState) {
        for instance in self.observed.missing.keys().filter(|it| it.plugin == *plugin) {
            let member = group.occupied(instance).filter(|it| it.terminating.is_none());
            let (Some(member), Some(seen)) = (member, before.seen.get(&instance.id)) else { continue };
            let flavor = &group.template_of(member.template).template.flavor;
            if self.shared.world.may_serve(flavor, interface::LOST) {
                let mut description = seen.description.unpack();
                if group.volumes.on(instance).next().is_none() {
                    description.tags.insert(model::tags::PASSES_LABELS.to_owned(), "true".to_owned());
                }
                self.last_seen.insert(instance.clone(), (flavor.clone(), description));
            }
        }
    }

    /// Calls the flavor for each missing member that the state no longer has. A member that is listed again is forgotten.
    pub(super) fn report_lost(&mut self, group: &GroupState) {
        let is_over =
            |it: &InstanceRef| group.occupied(it).is_none() || !self.observed.missing.contains_key(it);
        let over: Vec<InstanceRef> = self.last_seen.keys().filter(|it| is_over(it)).cloned().collect();
        for instance in over {
            let is_gone = group.occupied(&instance).is_none() && self.observed.seen(&instance).is_none();
            let Some((flavor, description)) = self.last_seen.remove(&instance).filter(|_| is_gone) else {
                continue;
            };
            let (shared, group) = (self.shared.clone(), self.id.clone());
            self.tasks.spawn_boxed(async move {
                for attempt in 1..=MAX_ATTEMPTS {
                    match caught(shared.world.lost(&flavor, &description, &shared.lease)).await {
                        Some(Err(_)) if attempt < MAX_ATTEMPTS => tokio::time::sleep(RETRY_INTERVAL).await,
                        Some(Err(error)) => {
                            tracing::warn!(%group, %instance, %error, "the flavor cannot clean up after a lost instance");
                        }
                        Some(Ok(())) | None => break,
                    }
                }
            });
        }
    }
}
