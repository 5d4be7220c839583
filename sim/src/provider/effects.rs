//! Creates and destroys instances.

use std::time::Duration;

use manager::Work;
use model::ids::OF_CHOICE;
use model::{InstanceId, InstanceRef, Outcome, Slot, Task};
use tokio::time::Instant;

use super::instance::Instance;
use super::listing::{self, class};
use super::state::{Provider, refused};
use super::volumes::{BROKEN_TYPE, VOLUMES};
use super::zones::{version_of, zone_name};

impl Provider {
    /// Does what the intent asks for.
    pub(crate) fn take_effect(&mut self, work: &Work) -> Outcome {
        let done = match &work.intent.task {
            Task::Provision { slot, .. } => self.provision(work, slot).map(|it| it.id),
            Task::Destroy { instance, reason, .. } => {
                if self.get_mut(instance).is_some() {
                    self.check_drained(instance, *reason);
                }
                self.destroy(work, instance).map(|()| instance.id.clone())
            }
            Task::Label { instance, .. } => Ok(instance.clone()),
        };
        done.map_or_else(|failure| failure, Outcome::Done)
    }

    pub(crate) fn provision(&mut self, work: &Work, slot: &Slot) -> Result<InstanceRef, Outcome> {
        let (plugin, zone) = (work.known.template.instance.plugin.clone(), self.zone_for(work, slot));
        if self.is_unreachable(zone) && work.intent.attempt > 1 {
            return Err(Outcome::Unsure { message: "simulated: the zone is down".into() });
        }
        if plugin.as_str() == VOLUMES && version_of(&work.known.template) == BROKEN_TYPE {
            return Err(refused("this type is not available"));
        }
        let key = (plugin.clone(), work.token.clone());
        if let Some(known) = self.by_token.get(&key).filter(|_| class(&plugin).dedupes()).cloned() {
            if !self.half_made.contains(&known) {
                return Ok(known);
            }
            // A repeated call waits until the failed instance is removed.
            self.unmake(&known);
        }
        let id = match zone {
            Some(zone) => {
                self.admit(work, zone)?;
                format!("{}{OF_CHOICE}i-{:04}", zone_name(zone), self.instances.len())
            }
            None => format!("i-{:05}", self.instances.iter().filter(|it| it.at.plugin == plugin).count()),
        };
        let at = InstanceRef { id: InstanceId::new(id), plugin };
        let mut instance = Instance::new(at.clone(), slot.clone(), work.tags.clone(), work.intent.id);
        (instance.zone, instance.is_interim) = (zone, work.known.template != work.spec.template);
        if self.local_data.as_ref().is_some_and(|it| it.is_quorum) {
            instance.tags.insert(model::tags::QUORUM.to_owned(), "true".to_owned());
        }
        instance.properties = work.known.template.instance.properties.as_json().to_owned();
        listing::delay_listing(&mut instance);
        if self.boots.1 > 0 {
            instance.booted_at += Duration::from_millis(raft::between(self.boots.0, self.boots.1));
        }
        if zone.is_some() {
            self.equip(&mut instance, work);
        }
        let Instance { version, behaviour, .. } = instance;
        self.note(format!("{at} is created in {}/{slot} with version {version} ({behaviour:?})", work.group));
        self.by_token.insert(key, at.clone());
        self.instances.push(instance);
        if zone.is_some() {
            self.check_unproven(version);
        }
        Ok(at)
    }

    /// Removes a half-made instance. Its token can then be used again.
    pub(crate) fn unmake(&mut self, made: &InstanceRef) {
        self.by_token.retain(|_, it| it != made);
        if let Some(instance) = self.get_mut(made) {
            instance.gone_at = Some(Instant::now());
        }
    }

    /// Destroys the instance, and its disk unless the instance is replaced.
    fn destroy(&mut self, work: &Work, at: &InstanceRef) -> Result<(), Outcome> {
        if self.is_unreachable(self.find(at.id.as_str()).and_then(|it| it.zone)) {
            return Err(refused("the zone is down"));
        }
        if self.contents.contains(at) {
            self.violate(format!("the contents of {at} were destroyed without consent"));
        }
        self.check_local_data(at);
        let Some(instance) = self.touch(at) else { return Ok(()) };
        (instance.gone_at, instance.ended_by) = (Some(Instant::now()), Some(work.token.clone()));
        let slot = instance.slot.clone();
        self.note(format!(
            "{at} of slot {slot} is {}",
            if work.is_replaced { "replaced" } else { "removed" }
        ));
        if !work.is_replaced && self.disks.remove(&slot).is_some() {
            self.check_disk_removal(&slot);
        }
        Ok(())
    }

    /// The invariant: the managers destroy a volume only with the operator's consent.
    fn check_local_data(&mut self, machine: &InstanceRef) {
        let Some(data) = &mut self.local_data else { return };
        let lost = Vec::from_iter(data.on(machine).filter(|it| !it.is_expendable).map(|it| it.name.clone()));
        if !lost.is_empty() && self.existing().any(|it| it.at == *machine) {
            self.violate(format!("{machine} was destroyed with {}, without consent", lost.join(" and ")));
        }
    }
}
