//! Calls beside the log: they make and destroy nothing at a provider.

use model::failpoints::{Protection, is_left_out};
use model::limits::{HEALTH_AT_REST, HEALTH_EVERY, LARGEST_BATCH, LARGEST_ROUND};
use model::remediation::Asked;
use model::report::Fact;
use model::state::Lifecycle;
use model::{GroupState, Health, InstanceRef, Millis, Plan, Revision, Slot, Timestamp};
use spi::interface::MAINTENANCE;

use super::disruption::reboot_by_agent;
use super::{ASKED_AT_ONCE, Completion, Reconciler, holder};
use crate::controllers::caught::{DEFECT, caught};
use crate::task::SpawnBoxed;
use crate::world::{AgentRequest, Upkeep, Verdict, World};

/// How often plugins are asked whether they still accept what is stored: they may have been replaced.
const ACCEPTED_EVERY: Millis = Millis::seconds(300);
/// The log of a voter that is not ready after this long is searched for the reason.
const SLOW_BOOT: Millis = Millis::seconds(30);

impl<W: World> Reconciler<W> {
    /// Health checks, validations and starts: they make and destroy nothing at a provider.
    pub(super) fn start_side_work(&mut self, plan: &Plan, group: &GroupState, now: Timestamp) {
        // Finished tasks are forgotten as they end.
        while self.tasks.try_join_next().is_some() {}
        if let Some((began, sent)) = self.unanswered_round {
            // In a common outage, the checks of the other members are slow to fail.
            if !self.asking.iter().any(|it| self.asked_at.get(it).is_some_and(|at| *at <= sent)) {
                (self.observed.asked_all_since, self.unanswered_round) = (began, None);
            }
        }
        if let Some((slot, _)) = plan.patrol.last() {
            // Groups that were declared together are not asked together for ever.
            let jitter = Millis(raft::between(0, HEALTH_AT_REST.0 / 10));
            // A small group is asked as a whole; a large one in turns, whose round is over when it begins again.
            if plan.patrol.len() < LARGEST_ROUND {
                self.unanswered_round.get_or_insert((now, now));
            } else if self.observed.patrolled.as_ref().is_none_or(|last| slot <= last) {
                self.unanswered_round.get_or_insert((std::mem::replace(&mut self.round_began, now), now));
            }
            self.observed.patrolled = Some(slot.clone());
            self.observed.patrolled_at = if plan.patrol.len() < LARGEST_ROUND { now - jitter } else { now };
        }
        let (brought, update): (Vec<_>, Vec<_>) =
            plan.update.iter().cloned().partition(|it| self.is_brought(it, group));
        let slot_of = |it: InstanceRef| Some((group.roster.slot_of(&it)?.clone(), it));
        let updated: Vec<(Slot, InstanceRef)> = brought.into_iter().filter_map(slot_of).collect();
        // A patrol is not repeated, so it has room beside those that the next plan asks for again.
        let again = plan.ask.iter().chain(&updated).map(|it| (it, ASKED_AT_ONCE));
        let once = plan.patrol.iter().map(|it| (it, ASKED_AT_ONCE + LARGEST_ROUND));
        for ((slot, instance), at_once) in again.chain(once) {
            // Of a large group that grows, thousands wait for their turn.
            if self.asking.len() >= LARGEST_BATCH {
                break;
            }
            let due = self.asked_at.get(instance).is_none_or(|at| now.since(*at) >= HEALTH_EVERY);
            if !due || self.asking.contains(instance) {
                continue;
            }
            // A growing group waits for hundreds of new members; who else is asked is not to wait behind them for long.
            let occupied = group.occupied(instance);
            let is_new = occupied.is_none_or(|it| !it.health.is_settled());
            if self.asking.len() >= if is_new { LARGEST_BATCH } else { at_once } {
                continue;
            }
            self.asked_at.insert(instance.clone(), now);
            self.asking.insert(instance.clone());
            let set_aside = group.volumes.set_aside.get(instance).map(|it| it.template);
            let template = occupied.map(|it| it.template).or(set_aside).unwrap_or(group.target);
            let known = group.template_of(template).clone();
            let description = self.described(group, &known, slot, instance);
            // Without a listing, the flavor lacks the member's address and most of its tags.
            let is_blind =
                self.observed.seen(instance).is_none() && !is_left_out(Protection::UnlistedIsUnknown);
            let (world, completion, instance) =
                (self.shared.world.clone(), self.completion.clone(), instance.clone());
            let (asks, asked) = (self.asks.clone(), occupied.map(holder));
            // A failed voter is replaced without an operator, and its log is gone then.
            let needs_log = is_new
                && occupied.is_some_and(|it| now.since(it.since) >= SLOW_BOOT)
                && (description.tags.contains_key(model::tags::QUORUM) || known.template.makes_managers());
            let lacks_manager =
                needs_log && known.template.makes_managers() && !self.observed.bounds.hosts.has(&instance);
            let unfinished_boot = self.unfinished_boot(group, &instance, now);
            // A flavor may help a new voter to join during its check. The checks of hundreds of booting workers would only overload it.
            let needs_flavor =
                unfinished_boot.is_none() || description.tags.contains_key(model::tags::QUORUM);
            self.tasks.spawn_boxed(async move {
                let _turn = asks.acquire().await;
                let said = if needs_flavor {
                    caught(world.health(&known.template.flavor, &description)).await
                } else {
                    None
                };
                let mut verdict = said.unwrap_or_else(|| Verdict::new(Health::Unknown, DEFECT.into()));
                if let Some(verdict) = unfinished_boot {
                    let _ = completion.send(Completion::Health(instance, asked, verdict));
                    return;
                }
                if is_blind && verdict.health == Health::Unhealthy {
                    verdict.health = Health::Unknown;
                }
                if needs_log
                    && (verdict.health != Health::Healthy || lacks_manager)
                    && let Some(log) = caught(world.boot_log(&instance)).await.flatten()
                {
                    verdict.message =
                        if verdict.message.is_empty() { log } else { format!("{}; {log}", verdict.message) };
                }
                let _ = completion.send(Completion::Health(instance, asked, verdict));
            });
        }
        let upkeep = [
            (Upkeep::Start, &plan.start),
            (Upkeep::Restart, &plan.restart),
            (Upkeep::Drain, &plan.drain),
            (Upkeep::Activate, &plan.activate),
            (Upkeep::Update, &update),
        ];
        for (what, instances) in upkeep {
            for instance in instances {
                self.tend(group, instance, what);
            }
        }
        for (instance, message) in plan.failed.iter().filter(|(it, _)| self.failed.insert(it.clone())) {
            self.remarks.push(Fact::Failed { instance: instance.clone(), message: message.clone() });
        }
        for template in &plan.compare {
            self.compare(group, *template);
        }
        let every = match group.lifecycle {
            Lifecycle::PendingValidation => Some(Millis::seconds(1)),
            Lifecycle::Managed if group.awaits_validation() => Some(Millis::seconds(1)),
            Lifecycle::Managed if self.observed.unaccepted.is_empty() => Some(ACCEPTED_EVERY),
            Lifecycle::Managed => Some(HEALTH_AT_REST),
            Lifecycle::Destroying | Lifecycle::Releasing => None,
        };
        if group.paused.is_none() && every.is_some_and(|every| now.since(self.validated.1) >= every) {
            self.validated.1 = now;
            let (world, completion, spec, revision) =
                (self.shared.world.clone(), self.completion.clone(), group.spec.clone(), group.revision);
            self.tasks.spawn_boxed(async move {
                let rejections = world.validate(&spec).await;
                let _ = completion.send(Completion::Validated(revision, rejections));
            });
        }
    }

    /// Whether its flavor has brought it to its template, and is only asked how it is after that.
    pub(super) fn is_brought(&self, instance: &InstanceRef, group: &GroupState) -> bool {
        let template = group.occupied(instance).map(|it| it.template);
        template.is_some() && self.brought.get(instance) == template.as_ref()
    }

    /// Asks the flavor whether members of this template can be brought to the target's, unless that is under way.
    fn compare(&mut self, group: &GroupState, from: Revision) {
        let to = group.target;
        if !self.comparing.insert((from, to)) {
            return;
        }
        let (old, new) = (group.template_of(from).clone(), group.template().clone());
        let (world, completion) = (self.shared.world.clone(), self.completion.clone());
        let id = self.id.clone();
        self.tasks.spawn_boxed(async move {
            let told = caught(world.can_update(&id, &old.template.flavor, &new.template.flavor)).await;
            let _ =
                completion.send(Completion::Compared(from, to, told.unwrap_or_else(|| Err(DEFECT.into()))));
        });
    }

    /// Whether the flavor moves the member's work away before a restart. It does for a restart that an operator has ordered. Healing
    /// restarts only members that do not work.
    fn drains_before_restart(&self, group: &GroupState, member: &InstanceRef) -> bool {
        let (mark, template) = (group.care.mark(member), group.occupied(member).map(|it| it.template));
        let can_drain = |it| self.shared.world.may_serve(&group.template_of(it).template.flavor, MAINTENANCE);
        mark.asked == Some(Asked::Restart)
            && mark.drained.is_none()
            && !group.spec.updating.skip_drain
            && self.observed.bounds.level >= 4
            && template.is_some_and(can_drain)
    }

    /// Does something to a member that stays, unless something is being done to it.
    fn tend(&mut self, group: &GroupState, instance: &InstanceRef, what: Upkeep) {
        let Some(slot) = group.roster.slot_of(instance) else { return };
        // What was done is not in the state yet.
        let is_told = |fact: &Fact| match fact {
            Fact::Drained { instance: of }
            | Fact::DrainingForRestart { instance: of }
            | Fact::Activated { instance: of }
            | Fact::UpdateUndone { instance: of, .. }
            | Fact::Updated { instance: of, .. } => of == instance,
            _ => false,
        };
        let views = &self.observed.views;
        self.started.retain(|it, at| views.get(&it.plugin).is_none_or(|view| view.taken_at <= *at));
        let is_started = what == Upkeep::Start && self.started.contains_key(instance);
        if is_started
            || self.remarks.iter().any(is_told)
            || self.tending.len() >= ASKED_AT_ONCE
            || self.tending.contains(instance)
        {
            return;
        }
        let (mark, drains) = (
            group.care.mark(instance),
            what == Upkeep::Restart && self.drains_before_restart(group, instance),
        );
        if drains && !mark.needs_activation {
            // This is in the log before the drain begins, so that every later leader counts the member as away, and activates it.
            return self.remarks.push(Fact::DrainingForRestart { instance: instance.clone() });
        }
        self.tending.insert(instance.clone());
        let disrupts = matches!(what, Upkeep::Restart | Upkeep::Drain | Upkeep::Update);
        let is_downloading = what == Upkeep::Update
            && mark.disruptive_update().is_some()
            && self.prepared_update.as_ref() != Some(instance);
        if disrupts && !is_downloading {
            self.observed.in_maintenance.insert(instance.clone());
            self.observed.awaiting_balancer.remove(instance);
        }
        if what == Upkeep::Restart {
            self.observed.restarting = Some(instance.clone());
        }
        if what == Upkeep::Update {
            self.observed.update_called.insert(instance.clone(), self.shared.clock.now());
        }
        let template = group.occupied(instance).map_or(group.target, |it| it.template);
        let known = group.template_of(template).clone();
        let description = self.described(group, &known, slot, instance);
        if let Some(update) = mark.disruptive_update().filter(|_| what == Upkeep::Update) {
            return self.continue_disruption(instance, update, (template, known), description);
        }
        let ordered =
            mark.restart_ordered.filter(|_| what == Upkeep::Restart && mark.asked == Some(Asked::Restart));
        let reboot = ordered.map(|ordered| AgentRequest::Reboot {
            ordered,
            may_have_begun: ordered < self.observed.leading_since,
        });
        // A member that does not work may be unable to drain, and needs its restart most.
        let must_drain = group.occupied(instance).is_some_and(|it| it.is_ready());
        let instance = instance.clone();
        let (world, completion) = (self.shared.world.clone(), self.completion.clone());
        let (lease, gate) = (self.shared.lease.clone(), self.shared.gate.clone());
        let (replica, id) = (self.shared.replica.clone(), self.id.clone());
        self.tasks.spawn_boxed(async move {
            if disrupts {
                super::holds::until_released(&replica, &instance).await;
            }
            let passage = gate.enter().await;
            // It may have been paused while this waited.
            let paused = replica.published().state.group(&id).is_none_or(|group| group.paused.is_some());
            let ended = if paused {
                Some(Err("the group was paused".to_owned()))
            } else {
                let check_is_wanted = || {
                    let group =
                        replica.published().state.group(&id).cloned().filter(|it| it.paused.is_none());
                    let is_wanted =
                        group.is_some_and(|it| it.care.mark(&instance).asked == Some(Asked::Restart));
                    is_wanted.ok_or_else(|| "the restart was cancelled".to_owned())
                };
                let calls = async {
                    if drains {
                        let drained = world.drain_if_able(&known, &description, &lease).await;
                        drained.or_else(|why| {
                            if must_drain {
                                Err(format!("the member must be drained first: {why}"))
                            } else {
                                Ok(())
                            }
                        })?;
                        check_is_wanted()?;
                    }
                    let mut _passage = passage;
                    if let Some(request) = reboot {
                        // The machine may be the leader's own, whose manager waits for open calls before it stops.
                        drop(_passage);
                        if reboot_by_agent(&*world, &known, &instance, request, &lease, check_is_wanted)
                            .await?
                        {
                            return Ok(());
                        }
                        _passage = gate.enter().await;
                    }
                    world.tend(&known, &description, what, &lease).await
                };
                caught(calls).await
            };
            let ended = ended.unwrap_or_else(|| Err(DEFECT.into()));
            let _ = completion.send(Completion::Tended(instance, template, what, ended));
        });
    }
}
