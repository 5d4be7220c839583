//! Whether a member serves. Ingresses, autoscalers and the handling of interruptions all go by this definition.

use super::{Observed, Seen, Trouble};
use crate::group::remediation::Asked;
use crate::ids::InstanceRef;
use crate::state::{GroupState, Occupied, Verdict};
use crate::tags;

/// How far a member is from serving, by the latest evidence. During an [outage](Observed::outage) that evidence may be stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// An operator has taken it out of service.
    Drained,
    /// It does not run, or is being restarted, drained or updated.
    Down,
    Unhealthy,
    /// It has not passed its flavor's check since it was created or updated.
    Booting,
    /// It passes its flavor's check, but a load balancer does not serve it.
    Unserved,
    Serving,
}

impl Observed {
    pub fn service(&self, group: &GroupState, member: &Occupied) -> Service {
        let (instance, mark) = (&member.instance, group.care.mark(&member.instance));
        let view = self.views.get(&instance.plugin);
        let is_stopped = view.is_some_and(|it| it.not_running.contains(&instance.id));
        let awaits_balancer = self.awaiting_balancer.contains(instance)
            && view.is_some_and(|it| it.shows_running(&instance.id));
        match member.health {
            _ if mark.drained.is_some() => Service::Drained,
            _ if mark.needs_activation && mark.asked == Some(Asked::Restart) => Service::Down,
            _ if is_stopped || self.in_maintenance.contains(instance) => Service::Down,
            Verdict::Unhealthy { .. } => Service::Unhealthy,
            Verdict::Ready if !mark.is_updating() && self.unserved.contains(instance) => Service::Unserved,
            Verdict::Ready if !mark.is_updating() => Service::Serving,
            Verdict::Ready | Verdict::Booting if awaits_balancer => Service::Unserved,
            Verdict::Ready | Verdict::Booting => Service::Booting,
        }
    }

    /// Whether the group has created the member itself. An adopted member may have served before, whatever its verdict is.
    pub fn is_created_by(&self, group: &GroupState, instance: &InstanceRef) -> bool {
        // An adoption gives the instance another generation than the one in its tag.
        let generation = group.occupied(instance).map(|it| it.generation.to_string());
        let is_original =
            |it: &&Seen| it.tag(tags::GENERATION).is_none_or(|tag| Some(tag) == generation.as_deref());
        let created_by = self.seen(instance).filter(is_original).and_then(Seen::intent);
        created_by.is_some_and(|intent| intent.index >= group.list_from)
    }

    /// Why the instance's provider or zone cannot be listed, if it cannot.
    pub fn outage(&self, instance: &InstanceRef) -> Option<&Trouble> {
        self.zone_trouble(instance).map(|(_, it)| it).or_else(|| self.troubles.get(&instance.plugin))
    }
}
