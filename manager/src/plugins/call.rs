//! The calls that change something at a provider: an instance is prepared and created, destroyed, or labelled.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use model::intent::Reason;
use model::joining::Joining;
use model::text::{Form, Origin};
use model::{Allocation, Description, GroupSpec, InstanceId, Outcome, Part, Slot, tags};
use opentelemetry::Context;
use spi::boot::DEFER_TAG;
use spi::{Call, Class, Flavors, Index, InstanceSpec, Instances, Shortage, interface};

use super::{MAX_PREPARED_BYTES, PluginSession, Plugins, no_flavor};
use crate::lease::Lease;
use crate::observability::telemetry;
use crate::world::Work;

/// The delay after a throttled call, if the provider names none.
const THROTTLE_DELAY: Duration = Duration::from_secs(1);
/// Beyond these limits, throttling is reported as a failure, so that the operator sees it.
const MAX_THROTTLE_RETRIES: u32 = 3;
const MAX_THROTTLE_DELAY: Duration = Duration::from_secs(10);

/// Smaller specs do not count towards `MAX_PREPARED_BYTES`.
const SMALL_SPEC: u32 = 32 << 10;

/// It is retried, unless the class of the error rules that out.
pub(super) fn refused(part: &Part, error: &spi::Error) -> Outcome {
    Outcome::Refused { message: error.message_from(&part.plugin), retryable: error.class.is_retryable() }
}

/// It may have taken effect.
pub(super) fn unsure(part: &Part, error: &spi::Error) -> Outcome {
    Outcome::Unsure { message: error.message_from(&part.plugin) }
}

impl Plugins {
    pub(super) async fn provision(&self, work: &Work, slot: &Slot, attempt: &Context) -> Outcome {
        let (part, mut permit, mut queued) = (&work.known.template.instance, None, None);
        loop {
            let spec = match self.prepare(work, slot, attempt).await {
                Ok(spec) => spec,
                // Until the instance plugin is called, any error means that nothing was created.
                Err(refused) => return refused,
            };
            let instances = match self.plugin(&part.plugin, interface::INSTANCE).await {
                Ok(known) => known,
                Err(error) => return refused(part, &error),
            };
            let queued = *queued.get_or_insert_with(Instant::now);
            let tags: usize = spec.tags.iter().map(|(key, value)| key.len() + value.len()).sum();
            let size =
                (spec.init.len() + spec.properties.as_json().len() + tags).min(MAX_PREPARED_BYTES) as u32;
            if size > SMALL_SPEC && permit.is_none() {
                permit = instances.prepared_bytes.clone().try_acquire_many_owned(size).ok();
            }
            if size <= SMALL_SPEC || permit.is_some() {
                return self.create(work, &instances, spec, queued, attempt).await;
            }
            drop(spec);
            permit = instances.prepared_bytes.acquire_many_owned(size).await.ok();
        }
    }

    /// The spec of an instance as the flavor prepares it, with its secrets and its join token.
    async fn prepare(&self, work: &Work, slot: &Slot, attempt: &Context) -> Result<InstanceSpec, Outcome> {
        let template = &work.known.template;
        let by_flavor = |error: spi::Error| refused(&template.flavor, &error);
        self.have_majors(work).await?;
        let base = InstanceSpec {
            // Secrets of the instance plugin are filled in after the flavor has prepared the spec.
            properties: template.instance.properties.clone(),
            tags: work.tags.clone(),
            init: String::new(),
            logical_id: slot.logical_id().cloned(),
            attachments: Vec::new(),
        };
        let stand_ins = self.stand_ins(template).map_err(by_flavor)?;
        let prepared = match no_flavor::is_none(&template.flavor) {
            true => self.prepare_owned(template, slot, base, Some(&stand_ins)),
            false => self.prepare_by_flavor(work, slot, base, &stand_ins, attempt).await,
        };
        let mut spec = prepared.map_err(by_flavor)?;
        self.complete(work, &mut spec, &stand_ins).await.map_err(|it| refused(&template.instance, &it))?;
        self.move_to_boot_service(work, &mut spec).await.map_err(by_flavor)?;
        // A flavor that drops our tags must not make us lose the instance.
        spec.tags.extend(work.tags.clone());
        // Attachments are exclusive unless the flavor says otherwise. Members with logical IDs are replaced stop-first anyway.
        if !spec.attachments.is_empty() && spec.logical_id.is_none() {
            spec.tags.entry(tags::EXCLUSIVE.to_owned()).or_insert_with(|| "true".to_owned());
        }
        let _ = work.notes.prepared.set(spec.tags.clone());
        Ok(spec)
    }

    async fn prepare_by_flavor(
        &self,
        work: &Work,
        slot: &Slot,
        mut base: InstanceSpec,
        stand_ins: &Joining,
        attempt: &Context,
    ) -> Result<InstanceSpec, spi::Error> {
        let template = &work.known.template;
        if self.state().is_founding() && model::boot::settings_in(&template.flavor.properties).pop().is_some()
        {
            base.tags.insert(DEFER_TAG.to_owned(), "true".to_owned());
        }
        let span = telemetry::calls(attempt, &template.flavor.plugin, "Flavor.Prepare");
        let prepared = self.call_prepare(&work.spec, &template.flavor, slot, &base, stand_ins, &work.lease);
        let mut prepared = span.ended(prepared.await);
        let is_unprepared = prepared.as_ref().is_err_and(|it| it.class != Class::InvalidSpec);
        work.notes.is_unprepared.store(is_unprepared, Ordering::Relaxed);
        if let Ok(spec) = &mut prepared {
            spec.tags.remove(DEFER_TAG);
        }
        prepared
    }

    pub(super) async fn call_prepare(
        &self,
        group: &GroupSpec,
        part: &Part,
        slot: &Slot,
        base: &InstanceSpec,
        stand_ins: &Joining,
        lease: &Lease,
    ) -> Result<InstanceSpec, spi::Error> {
        let flavor = self.plugin(&part.plugin, interface::FLAVOR).await?;
        let index = Index { group: group.id.clone(), sequence: group.allocation.count() as u32 };
        let needs_own_id_only = flavor.hello.serves(interface::OWN_LOGICAL_ID, part.plugin.subtype());
        let own_id = slot
            .logical_id()
            .filter(|_| needs_own_id_only)
            .map(|id| Allocation::LogicalIds(vec![id.clone()]));
        let allocation = own_id.as_ref().unwrap_or(&group.allocation);
        let _turn = flavor.pace.turn().await;
        let for_flavor = self.resolve(&part.properties, Origin::Author, Form::Encoded, Some(stand_ins))?;
        let (client, for_flavor, index) = (&flavor.client, &for_flavor, &index);
        let call = |context| async move {
            let flavor = client.clone().with_context(context).flavors(part.plugin.subtype());
            flavor.prepare(for_flavor, base.clone(), allocation, index).await
        };
        self.storing(part, &group.id, lease, call).await
    }

    /// Refuses the work while a plugin has another major version than the spec requires.
    async fn have_majors(&self, work: &Work) -> Result<(), Outcome> {
        let (made_by, spec) = (&work.known.template, &work.spec);
        let parts = [
            (&made_by.instance, &spec.template.instance, spec.majors.instance),
            (&made_by.flavor, &spec.template.flavor, spec.majors.flavor),
        ];
        // That of an earlier template may be another plugin.
        for (part, _, major) in parts.into_iter().filter(|(part, of, _)| part.plugin == of.plugin) {
            // The right version may come back.
            let refused = |error: spi::Error| Outcome::Refused {
                message: error.message_from(&part.plugin),
                retryable: true,
            };
            self.has_major(&part.plugin, major).await.map_err(refused)?;
        }
        Ok(())
    }

    /// Makes a call that changes something, at the pace of the instance plugin. A throttled call has done nothing and is no
    /// failure of its instance, so it is repeated after the provider's delay.
    pub(super) async fn change<T, F: Future<Output = Result<T, spi::Error>>>(
        &self,
        work: &Work,
        instances: &PluginSession,
        attempt: &Context,
        method: &'static str,
        send: impl Fn(Call) -> F,
    ) -> Result<T, spi::Error> {
        let name = &work.known.template.instance.plugin;
        let mut retries = 0;
        loop {
            let turn = instances.pace.turn().await;
            let mut call = self.call(work, instances).await;
            let span = telemetry::calls(attempt, name, method);
            call.traceparent = span.traceparent().filter(|_| instances.hello.has_fence());
            let error = match span.ended(send(call).await) {
                Ok(done) => {
                    instances.pace.faster();
                    return Ok(done);
                }
                Err(error) => error,
            };
            // A plugin that names no cause may be throttled too.
            if error.class == Class::Exhausted && error.shortage().is_none_or(|it| it == Shortage::Throttled)
            {
                self.metrics.was_throttled(name);
                instances.pace.slower();
            }
            let delay = error.retry_after().unwrap_or(THROTTLE_DELAY);
            if error.shortage() != Some(Shortage::Throttled)
                || retries == MAX_THROTTLE_RETRIES
                || delay > MAX_THROTTLE_DELAY
            {
                error.retry_after().into_iter().for_each(|it| _ = work.notes.retry_after.set(it));
                return Err(error);
            }
            retries += 1;
            // The turn is held, so that the queued calls wait too.
            tokio::time::sleep(delay).await;
            drop(turn);
        }
    }

    pub(super) async fn destroy(
        &self,
        work: &Work,
        instance: &InstanceId,
        reason: Reason,
        attempt: &Context,
    ) -> Outcome {
        let template = &work.known.template;
        let retried = |part: &Part, error: &spi::Error| Outcome::Refused {
            message: error.message_from(&part.plugin),
            retryable: true,
        };
        let skip_drain =
            reason == Reason::SetAside || reason == Reason::RollingUpdate && work.spec.updating.skip_drain;
        if !skip_drain {
            let (mut seen, is_listed) = self.for_drain(work, instance).await;
            if work.has_volumes {
                Arc::make_mut(&mut seen).tags.insert(tags::HAS_VOLUMES.to_owned(), "true".to_owned());
            }
            if work.is_replaced && work.is_empty {
                Arc::make_mut(&mut seen).tags.insert(tags::PASSES_LABELS.to_owned(), "true".to_owned());
            }
            let span = telemetry::calls(attempt, &template.flavor.plugin, "Flavor.Drain");
            if let Err(error) = span.ended(self.drain(&template.flavor, &seen, &work.lease).await) {
                work.notes.has_failed_drain.store(true, Ordering::Relaxed);
                // Such a drain has a deadline of its own, such as the grace period of a workload.
                let is_in_progress = error.class == Class::Unsure && error.is_still_running();
                if is_listed && (is_in_progress || work.stays_undrained(error.class == Class::Conflict)) {
                    work.notes.is_needed.store(
                        error.class == Class::Conflict && work.keeps_needed_member(),
                        Ordering::Relaxed,
                    );
                    work.notes.is_held_by_workloads.store(error.is_held_by_workloads(), Ordering::Relaxed);
                    // A member that is partly drained no longer serves, so its destruction is not cancelled by a later plan.
                    return match error.class {
                        Class::Unsure => unsure(&template.flavor, &error),
                        _ => retried(&template.flavor, &error),
                    };
                }
                let error = self.redact_error(error);
                tracing::warn!(
                    group = %work.group, %instance, %error,
                    "destroying the instance without draining it, because the drain kept failing"
                );
                let why = error.message_from(&template.flavor.plugin);
                let _ = work.notes.not_drained.set(why);
            }
        }
        if reason.preserves() {
            return Outcome::Done(instance.clone());
        }
        let instances = match self.plugin(&template.instance.plugin, interface::INSTANCE).await {
            Ok(known) => known,
            Err(error) => return retried(&template.instance, &error),
        };
        let plugin = &instances.client.instances(template.instance.plugin.subtype());
        let reason = if work.is_replaced { Reason::RollingUpdate } else { Reason::Terminate };
        let destroy = |call: Call| async move { plugin.destroy(instance, reason.as_str(), &call).await };
        match self.change(work, &instances, attempt, "Instance.Destroy", destroy).await {
            Ok(()) => {
                self.clean_up_after(work).await;
                Outcome::Done(instance.clone())
            }
            Err(error) if error.class.is_refusal() => retried(&template.instance, &error),
            Err(error) => unsure(&template.instance, &error),
        }
    }

    /// This is part of the destroy call, because the reconciler of a destroyed group ends with its last outcome.
    async fn clean_up_after(&self, work: &Work) {
        let Some(seen) = &work.seen else { return };
        let flavor = &work.known.template.flavor;
        if let Err(error) = self.report_lost(flavor, work.group.as_str(), seen, &work.lease).await {
            tracing::warn!(group = %work.group, instance = %seen.id, %error, "the flavor cannot clean up after a destroyed instance");
        }
    }

    pub(super) async fn label(&self, work: &Work, instance: &InstanceId, attempt: &Context) -> Outcome {
        let part = &work.known.template.instance;
        let name = &part.plugin;
        let instances = match self.plugin(name, interface::INSTANCE).await {
            Ok(known) => known,
            Err(error) => return refused(part, &error),
        };
        let plugin = &instances.client.instances(name.subtype());
        let label = |call: Call| async move { plugin.label(instance, &work.tags, &call).await };
        match self.change(work, &instances, attempt, "Instance.Label", label).await {
            Ok(()) => Outcome::Done(instance.clone()),
            // Labelling is idempotent, so an unknown outcome is simply retried.
            Err(error) => refused(part, &error),
        }
    }

    /// Waits for the lease, and returns the fence headers, for plugins with a fence. The deadline counts from
    /// the moment at which the lease held, so that the plugin rejects a call that was delayed after that.
    pub(super) async fn call(&self, work: &Work, plugin: &PluginSession) -> Call {
        let held = work.lease.held().await;
        if !plugin.hello.has_fence() {
            return Call::default();
        }
        Call {
            token: Some(work.token.clone()),
            epoch: Some(work.lease.epoch()),
            not_after: plugin.found.is_local().then(|| held + self.directory.deadline()),
            traceparent: None,
        }
    }

    /// The instance as its flavor is to drain it: as it was seen last, or as a new listing shows it, or at least with
    /// its id and our own tags. And whether it may be there: a new listing may prove that it is not.
    async fn for_drain(&self, work: &Work, instance: &InstanceId) -> (Arc<Description>, bool) {
        if let Some(seen) = &work.seen {
            return (seen.clone(), true);
        }
        let listed = self.list_now(&work.known.template.instance.plugin, &work.lease).await;
        match listed {
            Ok(listed) => match listed.items.get(instance) {
                Some(found) => (Arc::new(found.unpack()), true),
                None => (work.described(instance), !listed.unreachable.is_empty()),
            },
            Err(_) => (work.described(instance), true),
        }
    }
}
