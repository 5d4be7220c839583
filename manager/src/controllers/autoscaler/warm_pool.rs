//! The warm pool: stopped instances that their group preserves outside its slots.
//!
//! An instance leaves or enters its slot in the same log entry that changes its record. The calls that stop or start it follow, and
//! any leader repeats them until they succeed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::objects::autoscaler::Autoscaler;
use model::objects::change::GroupResize;
use model::state::Lifecycle;
use model::{GroupId, InstanceRef, Millis, PluginName, State};
use tokio::time::Instant;

use super::records::{Records, WarmInstance, WarmPhase};
use crate::controllers::absence::Absences;
use crate::controllers::background::Background;
use crate::controllers::context::{Context, GroupView};
use crate::controllers::status::{Item, Progress, counted};
use crate::world::World;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// After so many failed starts the instance is destroyed, and its group creates another. So many failed stops are reported.
const MAX_FAILURES: u32 = 3;

#[derive(Default)]
pub(super) struct WarmPool {
    calls: BTreeMap<InstanceRef, Calls>,
    absences: BTreeMap<PluginName, Absences>,
}

/// The attempts to stop or start one instance.
#[derive(Default)]
struct Calls {
    stops: bool,
    running: Option<Background<Result<Result<(), String>, String>>>,
    failures: u32,
    /// How many of the failures were the instance plugin's. A stop reaches that plugin only after the drain.
    plugin_failures: u32,
    last_failure: Option<(Instant, String)>,
}

/// Records the instances that a resize moves into or out of the pool.
pub(super) fn record(resize: &GroupResize, state: &State, records: &mut Records) {
    let Some(group) = state.group(&resize.group) else { return };
    for it in records.warm.iter_mut().filter(|it| resize.unpark.contains(&it.instance())) {
        it.phase = WarmPhase::Starting;
    }
    records.warm.retain(|it| !resize.park.contains(&it.instance()));
    records.warm.extend(resize.park.iter().map(|it| WarmInstance {
        group: resize.group.to_string(),
        plugin: it.plugin.to_string(),
        id: it.id.to_string(),
        fingerprint: group.template().hash.clone(),
        template: Some(group.target.0),
        phase: WarmPhase::Stopping,
    }));
}

impl WarmPool {
    /// Advances the records. Returns the instances to destroy, and the items for the status.
    pub(super) fn maintain<W: World>(
        &mut self,
        spec: &Autoscaler,
        records: &mut Records,
        context: &mut Context<W>,
    ) -> (Vec<GroupResize>, Vec<Item>) {
        let (mut discards, mut items, mut stopped) = (Vec::new(), Vec::new(), 0);
        let size = if context.object.deleting { 0 } else { spec.warm_pool };
        let lost = self.lost(&records.warm, context);
        records.warm.retain_mut(|it| {
            let (instance, id, stops) =
                (it.instance(), GroupId::new(&it.group), it.phase == WarmPhase::Stopping);
            // An instance that the autoscaler or the group cannot destroy any more stays preserved, for an operator.
            let Some(view) = spec.groups.contains(&id).then(|| context.group(&id)).flatten() else {
                return false;
            };
            let group = &view.state;
            let is_there = match it.phase {
                WarmPhase::Starting => group.occupied(&instance).is_some_and(|it| it.terminating.is_none()),
                WarmPhase::Stopping | WarmPhase::Stopped => group.care.preserved.contains_key(&instance),
            };
            if !is_there || group.templates.values().all(|it| it.template.instance.plugin != instance.plugin)
            {
                return false;
            }
            let calls = self.calls.entry(instance.clone()).or_default();
            if calls.stops != stops {
                *calls = Calls { stops, ..Calls::default() };
            }
            if it.is_current(group) {
                it.template = Some(group.target.0);
            }
            let is_outdated = !it.is_current(group)
                && (group.phase.is_complete() || *group.plugin_of(group.target) != instance.plugin);
            let is_surplus = stopped >= size || spec.groups.first() != Some(&id) || is_outdated;
            let is_useless = match it.phase {
                WarmPhase::Starting => {
                    calls.plugin_failures >= MAX_FAILURES && group.care.mark(&instance).asked.is_none()
                }
                WarmPhase::Stopping => lost.contains(&instance) || is_surplus && calls.plugin_failures > 0,
                WarmPhase::Stopped => lost.contains(&instance) || is_surplus,
            };
            let is_managed = group.paused.is_none() && group.lifecycle == Lifecycle::Managed;
            if is_useless && is_managed && !context.state.keeps(&id, &instance) {
                let size = group.desired() as u32;
                discards.push(GroupResize { discard: vec![instance], ..GroupResize::new(id, size, size) });
                return false;
            }
            if it.phase != WarmPhase::Stopped {
                if !calls.advance(&view, &instance, context) {
                    items.push(calls.item(&instance));
                    return true;
                }
                if !stops {
                    return false;
                }
                it.phase = WarmPhase::Stopped;
            }
            stopped += 1;
            true
        });
        self.calls.retain(|instance, _| records.warm.iter().any(|it| it.instance() == *instance));
        items.extend(
            (size > 0)
                .then(|| Progress::Converged.of("warm pool", counted(stopped as usize, "stopped instance"))),
        );
        (discards, items)
    }

    /// The instances that listings prove to be gone.
    fn lost<W: World>(&mut self, warm: &[WarmInstance], context: &mut Context<W>) -> BTreeSet<InstanceRef> {
        let (all, mut lost) = (Vec::from_iter(warm.iter().map(WarmInstance::instance)), BTreeSet::new());
        for plugin in BTreeSet::from_iter(all.iter().map(|it| &it.plugin)) {
            let Ok(listing) = context.listing(plugin) else { continue };
            let missing =
                || all.iter().filter(|it| it.plugin == *plugin && !listing.items.contains_key(&it.id));
            let absences = self.absences.entry(plugin.clone()).or_default();
            absences.observe(&listing, missing().map(|it| it.id.clone()));
            lost.extend(missing().filter(|it| absences.is_gone(&it.id, Millis::seconds(5))).cloned());
        }
        lost
    }
}

impl Calls {
    /// Returns true when the instance has stopped or started.
    fn advance<W: World>(
        &mut self,
        view: &GroupView,
        instance: &InstanceRef,
        context: &mut Context<W>,
    ) -> bool {
        if let Some(call) = &mut self.running {
            let Some(result) = call.take() else { return false };
            context.request_listing(&instance.plugin);
            self.plugin_failures += u32::from(matches!(result, Ok(Err(_))));
            let Err(why) = result.and_then(|it| it) else { return true };
            (self.running, self.failures, self.last_failure) =
                (None, self.failures + 1, Some((Instant::now(), why)));
        }
        let (pause, stops) = ((RETRY_INTERVAL * self.failures).min(MAX_RETRY_INTERVAL), self.stops);
        let is_due = self.last_failure.as_ref().is_none_or(|(at, _)| at.elapsed() >= pause);
        // A load balancer must have drained it first.
        let is_held = stops && context.state.holders(instance).next().is_some();
        let known =
            view.state.templates.values().rfind(|it| it.template.instance.plugin == instance.plugin).cloned();
        match known.zip(view.listed(instance)).filter(|_| is_due && !is_held && view.state.paused.is_none()) {
            Some((known, listed)) => {
                let listed = listed.unpack();
                self.running = Some(context.spawn(|world, lease| async move {
                    world.set_suspended(&known.template, &listed, stops, &lease).await
                }));
            }
            None => context.wake_in(RETRY_INTERVAL),
        }
        false
    }

    fn item(&self, instance: &InstanceRef) -> Item {
        let cause = self.last_failure.as_ref().map(|(_, why)| format!(": {why}")).unwrap_or_default();
        let verb = if self.stops { "draining and stopping" } else { "starting" };
        let progress = if self.failures >= MAX_FAILURES { Progress::Stalled } else { Progress::Converging };
        progress.of("warm pool", format!("{verb} {}{cause}", instance.id))
    }
}
