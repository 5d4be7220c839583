//! Detects members with exclusive attachments, whose successors must not be created while they exist.
//!
//! The managers do not interpret plugin properties, so they learn of these attachments from tags in listings.
//! The result is replicated as `GroupState::stop_first`, which sets the surge to 0 for both the planner and
//! admission.

use super::planner::Planner;
use crate::failpoints::{Protection, is_left_out};
use crate::planner::observed::View;

impl Planner<'_> {
    /// Reports a change of the group's `stop_first`. The plan that reports it replaces no member, because the limits change.
    pub(super) fn check_attachments(&mut self) {
        let has_size = self.group.spec.allocation.logical_ids().is_none();
        if !has_size || is_left_out(Protection::StopFirst) {
            return;
        }
        let views = || self.observed.views.values().map(|view| &**view);
        let is_exclusive = views().any(|view| view.exclusive > 0);
        // Between a member and its successor no attachment is listed, so only a full view of a complete group clears the flag.
        let shows_all =
            |view: &View| view.is_complete() && view.untagged.is_empty() && view.after >= self.group.changed;
        let is_proven_shared = self.group.phase.is_complete()
            && self.group.roster.ready() >= self.group.desired().max(1)
            && self.is_membership_settled()
            && self.view_of(self.group.target).is_some()
            && views().all(shows_all);
        if is_exclusive != self.group.stop_first && (is_exclusive || is_proven_shared) {
            self.plan.stop_first = Some(is_exclusive);
        }
    }
}
