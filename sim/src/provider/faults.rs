//! What goes wrong at the provider and in the flavor's drains.

use std::time::Duration;

use model::intent::Reason;
use model::plugin::PluginClass;
use model::{InstanceRef, PluginName, tags};
use tokio::time::Instant;

use super::instance::Instance;
use super::listing::class;
use super::state::Provider;

/// How long an operator's order waits at least for a drain that is refused.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a call that has waited that long may take to have its effect, if drains are granted again meanwhile.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// What happens to one call.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fate {
    Well,
    /// It is refused, and has no effect.
    Refused,
    /// It has its effect, and the reply is lost.
    Lost,
    /// The caller gets an error immediately, and the call has its effect later.
    Late,
    /// The same, later than any call may take. This happens only where a repeated call would create another instance.
    TooLate,
    /// It has no effect and no reply.
    Hung,
    /// The instance is created and listed. Then a later step fails, and the plugin removes the instance.
    HalfMade,
}

impl Provider {
    pub(crate) fn count(&mut self, fault: &'static str) {
        *self.faults.entry(fault).or_default() += 1;
    }

    /// Draws what happens to a call of this plugin.
    pub(crate) fn fate(&mut self, plugin: &PluginName) -> Fate {
        if raft::between(1, 100) > self.trouble {
            return Fate::Well;
        }
        let (fate, name) = [
            (Fate::Refused, "a call refused"),
            (Fate::Lost, "an answer lost"),
            (Fate::Late, "an effect that came late"),
            (Fate::Hung, "a call that hung"),
            (Fate::HalfMade, "an instance half made"),
            (Fate::TooLate, "an effect that came when it was given up"),
        ][raft::between(0, if class(plugin) == PluginClass::C { 5 } else { 4 }) as usize];
        self.count(name);
        fate
    }

    /// Whether the flavor lets the instance go. An instance stays drained, whatever is refused later.
    pub(crate) fn drain(&mut self, instance: &InstanceRef) -> bool {
        self.local_data.iter_mut().for_each(|it| it.cordon(instance));
        if self.drains_refused && !self.drained.contains(instance) {
            let since = self.undrained_since.entry(instance.clone()).or_insert((Instant::now(), None));
            if since.1.take().is_some() {
                // Drains were granted in between.
                since.0 = Instant::now();
            }
            self.count("a drain refused");
            return false;
        }
        self.drained.insert(instance.clone());
        self.local_data.iter_mut().for_each(|it| _ = it.removed.insert(instance.clone()));
        true
    }

    /// A member goes only when it is drained, or when an operator's order has waited long enough.
    pub(super) fn check_drained(&mut self, instance: &InstanceRef, reason: Reason) {
        let is_recent = |granted: &Option<Instant>| granted.is_none_or(|it| it.elapsed() < CALL_TIMEOUT);
        let refused = self.undrained_since.get(instance);
        let has_waited =
            refused.is_some_and(|(since, granted)| since.elapsed() >= DRAIN_TIMEOUT && is_recent(granted));
        if !self.drained.contains(instance) && (reason == Reason::RollingUpdate || !has_waited) {
            self.violate(format!("{instance} was destroyed ({}) without its drain", reason.as_str()));
        }
    }

    /// A random instance disappears.
    pub(crate) fn lose_one(&mut self) {
        // A leader cannot miss an instance that a plugin of class D has never listed.
        let now = Instant::now();
        let can_be_missed = |it: &&mut Instance| {
            it.exists(now)
                && (class(&it.at.plugin) != PluginClass::D || it.listed_from + Duration::from_secs(30) <= now)
        };
        let mut candidates = Vec::from_iter(self.instances.iter_mut().filter(can_be_missed));
        if !candidates.is_empty() {
            let at = raft::between(0, candidates.len() as u64 - 1) as usize;
            candidates[at].gone_at = Some(now);
            self.count("an instance that died");
        }
    }

    /// A random instance with a logical ID is not listed for a while, although it exists.
    pub(crate) fn hide_a_pet(&mut self, until: Instant) {
        let named =
            |it: &&Instance| it.tags.contains_key(tags::LOGICAL_ID) && !self.hidden.contains_key(&it.at);
        let pets: Vec<InstanceRef> = self.existing().filter(named).map(|it| it.at.clone()).collect();
        if !pets.is_empty() {
            let at = raft::between(0, pets.len() as u64 - 1) as usize;
            self.hidden.insert(pets[at].clone(), until);
        }
    }

    /// Ends the faults that last for a time.
    pub(crate) fn be_well(&mut self) {
        self.trouble = 0;
        self.tags_lost = false;
        self.one_name = None;
        self.drains_refused = false;
        // A destroy whose drain was refused for long enough may be about to continue without it.
        let now = Instant::now();
        self.undrained_since.retain(|_, (_, granted)| granted.is_none_or(|it| it + CALL_TIMEOUT > now));
        self.undrained_since.values_mut().for_each(|(_, granted)| *granted = granted.or(Some(now)));
        self.frozen.clear();
    }
}
