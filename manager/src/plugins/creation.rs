//! Creates a prepared instance, and waits until the provider has finished.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use model::limits::CAPACITY_REFUSALS;
use model::{InstanceId, Outcome};
use opentelemetry::Context;
use spi::{Call, Class, Creation, Error, InstanceSpec, Instances, Placement, Shortage, interface};

use super::call::{refused, unsure};
use super::{PluginSession, Plugins};
use crate::world::Work;

/// After waiting this long for its turn, a creation is checked against the group's current size.
const LONG_QUEUE: Duration = Duration::from_secs(5);
/// After a late shortage the slot stays empty for this long, so that an autoscaler can move it to another group.
const SHORTAGE_DELAY: Duration = Duration::from_secs(20);
/// A poll is answered from the plugin's memory, and does not count towards the provider's rate limit.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Plugins {
    pub(super) async fn create(
        &self,
        work: &Work,
        instances: &PluginSession,
        mut spec: InstanceSpec,
        queued: Instant,
        attempt: &Context,
    ) -> Outcome {
        let part = &work.known.template.instance;
        let serves = |extension| instances.hello.serves(extension, part.plugin.subtype());
        let (has_zones, reports_end) = (serves(interface::ZONES), serves(interface::CREATION));
        if has_zones {
            let (intent, previous) = (&work.intent, work.previous.as_ref().map(InstanceId::to_string));
            let (detour, position) = (intent.placement.detour, intent.placement.position);
            Placement { repeat: intent.attempt > 1, detour, position, previous }.add_to(&mut spec.tags);
        }
        let (plugin, spec) = (&instances.client.instances(part.plugin.subtype()), &spec);
        let begin = |call: Call| async move {
            self.check_hosts(&part.plugin, &instances.hello)?;
            if queued.elapsed() > LONG_QUEUE && self.is_unwanted(work) {
                return Err(Error::internal("the instance is no longer needed; nothing was created"));
            }
            match reports_end {
                true => plugin.begin_creation(spec, &call).await,
                false => plugin.provision(spec, &call).await.map(Creation::Done),
            }
        };
        let until = Instant::now().checked_add(Duration::from_millis(work.spec.healing.boots_within().0));
        let (error, refusals) = loop {
            let mut creation = self.change(work, instances, attempt, "Instance.Provision", begin).await;
            if let Ok(Creation::Pending(id)) = &creation {
                creation = self.follow(work, instances, id, until).await;
                // A selector may have another tier. If it has none, it repeats the failure.
                if has_zones && matches!(creation, Ok(Creation::Failed(_))) && self.may_wait(work, until) {
                    continue;
                }
            }
            match creation {
                Ok(Creation::Done(id)) => return Outcome::Done(id),
                Ok(Creation::Pending(id)) => {
                    let message = format!("the creation of `{id}` {}", spi::STILL_RUNNING);
                    return unsure(part, &Error::unsure(message));
                }
                Ok(Creation::Failed(error)) => {
                    work.notes.has_failed_late.store(true, Ordering::Relaxed);
                    if error.class == Class::Exhausted && !has_zones {
                        let _ = work.notes.retry_after.set(SHORTAGE_DELAY);
                    }
                    // This cannot be throttling, and a second attempt in the same zone would take minutes again.
                    break (error, CAPACITY_REFUSALS);
                }
                Err(error) if error.class.is_refusal() => break (error, 1),
                Err(error) => return unsure(part, &error),
            }
        };
        if error.class == Class::Exhausted && error.shortage() != Some(Shortage::Throttled) {
            work.notes.capacity_refusals.store(refusals, Ordering::Relaxed);
        }
        refused(part, &error)
    }

    /// Polls a pending creation until it ends, or until the planner has to decide about it.
    async fn follow(
        &self,
        work: &Work,
        instances: &PluginSession,
        id: &InstanceId,
        until: Option<Instant>,
    ) -> Result<Creation, Error> {
        let plugin = instances.client.instances(work.known.template.instance.plugin.subtype());
        let mut backoff = spi::Backoff::new(FIRST_POLL_INTERVAL, MAX_POLL_INTERVAL);
        loop {
            tokio::time::sleep(backoff.next_pause()).await;
            let _turn = instances.polls.acquire().await;
            let call = self.call(work, instances).await;
            // The provider has accepted the instance, so no error means that nothing was created.
            match plugin.poll_creation(id, &work.token, &call).await.map_err(Error::unsure)? {
                Creation::Pending(_) if self.may_wait(work, until) => {}
                other => return Ok(other),
            }
        }
    }

    /// A leadership transfer waits for open calls, so it ends the waiting too. The next leader resumes the creation.
    fn may_wait(&self, work: &Work, until: Option<Instant>) -> bool {
        let published = self.secrets.borrow();
        !work.gate.is_shut()
            && until.is_none_or(|it| Instant::now() < it)
            && published.state.group(&work.group).is_some_and(|it| it.awaits_creation(&work.intent))
    }

    /// Whether the group was paused, destroyed or made smaller since it claimed this creation. At a cloud's rate limit, a thousand
    /// creations queue for minutes. A repeated attempt must reach the plugin, because an earlier one may have created the instance.
    fn is_unwanted(&self, work: &Work) -> bool {
        let published = self.secrets.borrow();
        let (Some(group), Some(slot)) = (published.state.group(&work.group), work.intent.task.slot()) else {
            return false;
        };
        work.intent.attempt == 1 && (group.paused.is_some() || !group.keeps_slot(slot))
    }
}
