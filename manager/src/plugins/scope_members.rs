//! The members of a group, for a flavor that finds its machines by their assigned addresses.

use model::state::Incarnation;
use model::{GroupState, InstanceRef, Slot, State, tags};
use spi::PeerMember;

use super::Plugins;

/// Every call of every group in the scope carries the list.
const MAX_MEMBERS: usize = 64;

impl Plugins {
    /// The roster decides which members exist. The latest listing only adds their tags and addresses.
    pub(super) fn peer_members(&self, state: &State, group: &GroupState) -> Option<Vec<PeerMember>> {
        if group.roster.incarnations() > MAX_MEMBERS {
            return None;
        }
        let listed = |it: &InstanceRef| {
            self.listers().get(&it.plugin).and_then(|lister| lister.redacted.original(&it.id))
        };
        let describe = |slot: &Slot, incarnation: &Incarnation| {
            let mut member = PeerMember::default();
            member.slot = slot.to_string();
            match incarnation {
                Incarnation::Pending(intent) => {
                    let token = state.cluster.as_ref().map(|it| tags::token(it, &state.lineages, *intent));
                    member.tags.extend(token.map(|it| (tags::INTENT.to_owned(), it)));
                    member.tags.insert(tags::SLOT.to_owned(), slot.to_string());
                }
                Incarnation::Occupied(occupied) => {
                    member.instance = Some(occupied.instance.id.to_string());
                    member.ready = occupied.is_ready();
                    if let Some(description) = listed(&occupied.instance).map(|it| it.unpack()) {
                        member.addresses = self.location_of(&description).addresses;
                        member.tags = description.tags;
                    }
                }
            }
            member
        };
        let mut members = Vec::new();
        for (slot, member) in group.roster.taken(None) {
            members.extend(member.incarnations().map(|it| describe(slot, it)));
        }
        Some(members)
    }
}
