//! Keeps the tag `infrakit.protection` on a `cluster`'s machines in step with the state. A provider's tags cannot be removed, so a
//! protection that ends is overwritten.

use std::collections::BTreeMap;
use std::time::Duration;

use model::state::ProtectionTag;
use model::tags::{self, Tags};
use model::{InstanceRef, Listing, PluginName, State};
use tokio::time::Instant;

use crate::lease::Lease;
use crate::world::World;

/// Longer than a listing lags, so that a call that has succeeded is not repeated.
const LISTING_LAG: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// For a plugin that cannot change tags. It may be upgraded.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// After this many calls, the tags are compared with the state again, so that a large pool does not delay the control plane.
const MAX_CALLS: usize = 20;

#[derive(Default)]
pub(super) struct ProtectionTagger {
    /// The latest value that was sent, and until when it is believed rather than the listing.
    sent: BTreeMap<InstanceRef, (ProtectionTag, Instant)>,
}

impl ProtectionTagger {
    /// Corrects some of the wrong tags. Returns whether there were any.
    pub(super) async fn correct<W: World>(
        &mut self,
        plugin: &PluginName,
        state: &State,
        listing: &Listing,
        world: &W,
        lease: &Lease,
    ) -> bool {
        self.sent.retain(|_, (_, until)| *until > Instant::now());
        let due = self.due(plugin, state, listing);
        for (instance, tag) in due.iter().take(MAX_CALLS) {
            let tags = Tags::from([(tags::PROTECTION.to_owned(), tag.as_str().to_owned())]);
            let pause = match world.retag(instance, &tags, lease).await {
                Ok(()) => LISTING_LAG,
                Err(error) => {
                    tracing::warn!(%instance, %error, "cannot store the deletion protection at the provider; retrying later");
                    if error.class == spi::Class::InvalidSpec { UNSUPPORTED_INTERVAL } else { RETRY_INTERVAL }
                }
            };
            self.sent.insert(instance.clone(), (*tag, Instant::now() + pause));
        }
        !due.is_empty()
    }

    /// The control plane comes first, because its tags speak for the whole cluster.
    fn due(
        &self,
        plugin: &PluginName,
        state: &State,
        listing: &Listing,
    ) -> Vec<(InstanceRef, ProtectionTag)> {
        let mut due = Vec::new();
        for group in state.groups.values() {
            let Some(protection) = state.protection_of(group) else { continue };
            for member in group.members().filter(|it| it.plugin == *plugin) {
                let Some(item) = listing.items.get(&member.id).filter(|it| !it.is_unreadable()) else {
                    continue;
                };
                let listed = item.tags.get(tags::PROTECTION).map(ProtectionTag::parse);
                let implied = (!protection.is_control_plane).then_some(ProtectionTag::None);
                let current = self.sent.get(member).map(|(tag, _)| *tag).or(listed).or(implied);
                let wanted = protection.tag_of(member);
                if current != Some(wanted) {
                    let position = if protection.is_control_plane { 0 } else { due.len() };
                    due.insert(position, (member.clone(), wanted));
                }
            }
        }
        due
    }
}
