//! What was last seen at the providers. Never replicated: the provider alone knows, and is asked again.

mod backoff;
mod compared;
mod health;
mod listing;
mod service;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::remediation::Effect;
use crate::ids::{InstanceRef, IntentId, LogIndex, PluginName, Revision, Slot};
use crate::state::bounds::Bounds;
use crate::time::Timestamp;

pub use backoff::{Absence, Backoff, Refusals, Trouble, Unsure};
pub use health::{Flaps, HealthSample};
pub use listing::{Listing, ListingHistory};
pub use service::Service;
pub use types::Health;
pub use types::description::{Compressed, Description, InstanceState, Item, Items, RunStatus};
pub use view::{Scope, Seen, View};

/// A listing that may show all that a group had before it was declared again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstLook {
    pub at: Timestamp,
    /// How many instances its plugin has shown since: in all, and of this group. Fewer say that a listing lacks some.
    pub total: usize,
    pub seen: usize,
}

/// Everything the leader knows about the world, as far as one group is concerned.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// The latest view for each plugin of the group that could be asked.
    pub views: BTreeMap<PluginName, Arc<View>>,
    /// Plugins that cannot be asked: since when and why.
    pub troubles: BTreeMap<PluginName, Trouble>,
    /// A plugin with members whose first listing by this leader has not ended yet.
    pub awaited_listing: Option<PluginName>,
    /// Set for a restored group of which nothing is listed: an instance of a group that is newer than the backup, and may have taken
    /// this group's place.
    pub newer_group: Option<crate::ids::InstanceId>,
    /// When a zone was last listed again after an outage.
    pub outage_ended_at: Timestamp,
    /// Members that count only after a health check: their zone is back from an outage, or this leader has taken them over
    /// from an abandoned rollout.
    pub unchecked: BTreeSet<InstanceRef>,
    /// Answers of the flavor.
    pub health: BTreeMap<InstanceRef, HealthSample>,
    /// Who at rest was asked last how it is, and when.
    pub patrolled: Option<Slot>,
    pub patrolled_at: Timestamp,
    /// When the latest round began in which everybody at rest was asked.
    pub asked_all_since: Timestamp,
    /// Intents whose call is under way here, or whose outcome is on its way to the log.
    pub in_flight: BTreeSet<IntentId>,
    pub unsure: BTreeMap<IntentId, Unsure>,
    /// For each open creation: when an attempt first ended without a definite outcome, and the latest such message.
    pub unsettled: BTreeMap<IntentId, Trouble>,
    /// When creations of the current rollout failed after the provider had accepted them, other than by a shortage.
    pub failed_creations: Vec<Timestamp>,
    pub backoff: BTreeMap<Slot, Backoff>,
    /// The last change of the roster when each view was taken: who was recorded until then was listed as a member.
    pub seen_with: BTreeMap<PluginName, LogIndex>,
    /// Members that this leader has seen listed before a listing lacked them, of plugins whose listings may lag behind.
    pub listed_once: BTreeSet<InstanceRef>,
    /// Members that the latest look at their plugin did not show.
    pub missing: BTreeMap<InstanceRef, Absence>,
    /// Members that this leader has seen lost: one of them may come back.
    pub lost: BTreeSet<InstanceRef>,
    /// The first listing that may show all that the group had before it was declared again.
    pub first_look: Option<FirstLook>,
    /// Since when instances with a token of a closed intent, or without some of our tags, have been listed without a
    /// break: what was being made when its intent was refused may be shown for a while, and tags come late.
    pub appeared: BTreeMap<InstanceRef, Timestamp>,
    /// Instances without a slot that could not be destroyed, or do not show their label, and when that is
    /// tried again.
    pub held_off: BTreeMap<InstanceRef, Backoff>,
    /// Members whose flavor refused their latest drains with a `Conflict` that other members may have caused.
    pub conflicts: BTreeMap<InstanceRef, Refusals>,
    /// The slots in `backoff` whose flavor refused to prepare the latest instance.
    pub unprepared: BTreeSet<Slot>,
    /// New members that are replaced because a download site blocks their address, each with its slot and the time.
    pub blocked: BTreeMap<InstanceRef, (Slot, Timestamp)>,
    /// Healthy members whose flavor has reported a fault that a replacement would not cure, with its message.
    pub impaired: BTreeMap<InstanceRef, String>,
    /// How members of the first template get the second one, as their flavor has said.
    pub in_place: BTreeMap<(Revision, Revision), Effect>,
    /// When the latest update of a member failed, if its agent could not apply a step and has rolled it back.
    pub failed_updates: BTreeMap<InstanceRef, Timestamp>,
    /// Where the flavor could not be asked that: when it is asked again.
    pub not_compared: BTreeMap<(Revision, Revision), Backoff>,
    /// When the flavor was last called to bring a member to its template.
    pub update_called: BTreeMap<InstanceRef, Timestamp>,
    /// The member that is being restarted, until the state has that.
    pub restarting: Option<InstanceRef>,
    /// The instance that this leader runs on: of the machines of managers it goes last.
    pub leader_on: Option<InstanceRef>,
    /// The member of which its flavor has said last that it leads the others: a rollout replaces them before it.
    pub leading_member: Option<InstanceRef>,
    /// The flavor does not let the rollout to this template replace members, with its reason. The reason is empty until the flavor
    /// has answered.
    pub hold: Option<(Revision, String)>,
    /// When the flavor last asked for a hold. The `ProgressDeadline` counts from then.
    pub held_at: Timestamp,
    /// When the cluster was last seen [founding](crate::boot::FOUNDING). No machine can finish its boot until that has ended.
    pub founding_at: Timestamp,
    /// New members that their flavor calls healthy, and that become ready once their load balancers serve them.
    pub awaiting_balancer: BTreeSet<InstanceRef>,
    /// Ready members that a load balancer reports as not serving.
    pub unserved: BTreeSet<InstanceRef>,
    /// Interrupted instances whose successors do not serve yet, each with the time at which its drain must begin anyway.
    pub departing: BTreeMap<InstanceRef, Timestamp>,
    /// Members that are being restarted, drained or updated in place, and must get no requests meanwhile.
    pub in_maintenance: BTreeSet<InstanceRef>,
    /// Members whose destruction waits for an object, such as an ingress that is draining them.
    pub held: BTreeMap<InstanceRef, crate::ObjectKey>,
    /// Why the plugins do not accept the spec; empty when they do, or were not asked.
    pub unaccepted: String,
    /// Whether a plugin has rejected the spec. A plugin that is unavailable has not.
    pub is_rejected: bool,
    /// Why the flavor's latest report of volumes has failed. Empty if it has succeeded.
    pub volume_trouble: String,
    /// The object whose resource the spec needs before its plugins can validate it.
    pub awaited_resource: Option<crate::ObjectKey>,
    /// Since when this manager leads: calls of earlier leaders began before.
    pub leading_since: Timestamp,
    pub bounds: Bounds,
}

impl Observed {
    /// No deadline of a boot or a rollout counts the time before this.
    pub fn deadlines_since(&self) -> Timestamp {
        self.leading_since.max(self.founding_at)
    }

    /// An instance as its plugin lists it, if it does.
    pub fn seen(&self, instance: &InstanceRef) -> Option<&Seen> {
        self.views.get(&instance.plugin)?.seen.get(&instance.id)
    }

    /// Why the zone of an instance cannot be listed, if it cannot.
    pub fn zone_trouble(&self, instance: &InstanceRef) -> Option<(&PluginName, &Trouble)> {
        self.views.get(&instance.plugin)?.zone_trouble(&instance.id)
    }
}

#[cfg(test)]
mod tests;
