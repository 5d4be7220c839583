//! Asks the flavor about the whole group from time to time (`Flavor.Review`), and acts on the answer.

use model::command::{MemberOrder, Order};
use model::remediation::Effect;
use model::state::Lifecycle;
use model::tags::Tags;
use model::{Actor, Change, Command, GroupState, InstanceRef, Millis, Revision, State, Timestamp};
use spi::{Review, interface};

use super::{Completion, Reconciler};
use crate::cluster_backup::holds_rollout;
use crate::controllers::caught::{DEFECT, caught};
use crate::task::SpawnBoxed;
use crate::world::World;

const BUSY_INTERVAL: Millis = Millis::seconds(1);
const IDLE_INTERVAL: Millis = Millis::seconds(10);
/// A group without a scope gets one only by a new template or an upgrade of its plugin.
const NO_SCOPE_INTERVAL: Millis = Millis::seconds(300);
const AWAITS_BACKUP: &str =
    "a backup has to succeed first, unless the cluster has `Backups.BeforeRollout: false`";

fn is_converged(group: &GroupState) -> bool {
    group.phase.is_complete() && group.intents.is_empty() && group.roster.ready() == group.desired()
}

impl<W: World> Reconciler<W> {
    /// Starts a review if one is due. Returns when the next one is.
    pub(super) fn review(&mut self, group: &GroupState, now: Timestamp) -> Option<Timestamp> {
        if std::mem::take(&mut self.reviews.is_held_for_service) {
            self.observed.hold = None;
        }
        let is_managed = group.lifecycle == Lifecycle::Managed && group.paused.is_none();
        if !is_managed || !self.shared.world.may_serve(&group.spec.template.flavor, interface::SCOPES) {
            (self.observed.hold, self.reviews.last) = (None, None);
            return None;
        }
        let interval = match self.reviews.has_no_scope {
            true => NO_SCOPE_INTERVAL,
            false if is_converged(group) && !self.reviews.awaits_add_ons => IDLE_INTERVAL,
            false => BUSY_INTERVAL,
        };
        match self.reviews.last.filter(|(target, _)| *target == group.target) {
            Some((_, at)) if now < at + interval => return Some(at + interval),
            Some(_) => {}
            None => self.observed.hold = Some((group.target, String::new())),
        }
        if !std::mem::replace(&mut self.reviews.is_running, true) {
            let (shared, completion) = (self.shared.clone(), self.completion.clone());
            let (spec, target) = (group.spec.clone(), group.target);
            self.tasks.spawn_boxed(async move {
                let review = caught(shared.world.review(&spec, &shared.lease)).await;
                let _ = completion
                    .send(Completion::Reviewed(target, review.unwrap_or_else(|| Err(DEFECT.into()))));
            });
        }
        None
    }

    /// A cluster's rollout touches no further member while a service has not recovered. A rollback may be the cure, and an update that
    /// drains checks each member's services itself.
    pub(super) fn hold_for_stranded_service(&mut self, state: &State, group: &GroupState) {
        let effect = |from| self.observed.in_place.get(&(from, group.target));
        let only_drains =
            group.roster.templates().all(|it| it == group.target || effect(it) == Some(&Effect::Drain));
        if self.observed.hold.is_none()
            && group.phase.is_rolling_forward()
            && !group.rollout.back
            && !only_drains
            && state.cluster_with([&self.id]).is_some()
            && let Some(service) = self.shared.assessments.stranded()
        {
            let remedy = "repair it, scale it down, or apply a changed file";
            self.observed.hold = Some((group.target, format!("{service}; {remedy}")));
            self.reviews.is_held_for_service = true;
        }
    }

    pub(super) fn on_review(
        &mut self,
        target: Revision,
        result: Result<Option<Review>, String>,
        group: &GroupState,
        now: Timestamp,
    ) {
        (self.reviews.is_running, self.reviews.last) = (false, Some((target, now)));
        self.reviews.is_held_for_service = false;
        self.reviews.has_no_scope = matches!(result, Ok(None));
        let mut review = match result {
            Ok(review) => review.unwrap_or_default(),
            // A flavor that does not answer holds the rollout, but the `ProgressDeadline` keeps running.
            Err(message) => return self.observed.hold = Some((target, message)),
        };
        self.reviews.awaits_add_ons = review.add_ons.iter().any(|it| !it.ready && it.remedy.is_empty());
        self.shared.assessments.put_add_ons(&self.id, target, review.add_ons);
        if review.hold.is_empty() && holds_rollout(&self.shared.replica.published().state, group) {
            (review.hold, self.reviews.has_no_scope) = (AWAITS_BACKUP.to_owned(), false);
        }
        self.observed.hold = (!review.hold.is_empty()).then_some((target, review.hold));
        if self.observed.hold.is_some() {
            self.observed.held_at = now;
        }
        let has_changed = std::mem::replace(&mut self.reviews.stage, review.stage) != self.reviews.stage;
        if std::mem::replace(&mut self.reviews.stage_is_new, has_changed) || has_changed {
            self.observed.backoff.values_mut().for_each(|it| it.until = it.until.min(now));
        }
        if !review.replace.is_empty() {
            self.replace_member_with(&review.replace, group, now);
        }
    }

    /// Orders the replacement as an operator would, but only while nothing else is going on in the group.
    fn replace_member_with(&mut self, tags: &Tags, group: &GroupState, now: Timestamp) {
        if !is_converged(group) || group.care.marks.values().any(|it| it.asked.is_some()) {
            return;
        }
        let has_tags = |it: &&InstanceRef| {
            let seen = self.observed.seen(it).filter(|_| !group.care.mark(it).protected);
            seen.is_some_and(|seen| tags.iter().all(|(key, value)| seen.tag(key) == Some(value)))
        };
        let Some(instance) = group.members().find(has_tags).cloned() else { return };
        let order = MemberOrder { group: self.id.clone(), instance, order: Order::Replace };
        let by = Actor(format!("flavor:{}", group.spec.template.flavor.plugin));
        let (command, shared) =
            (Command { by, ..self.command(Change::Member(order), now) }, self.shared.clone());
        // If this fails, the next review asks again.
        self.tasks.spawn_boxed(async move { drop(shared.lease.propose(&command).await) });
    }
}
