//! The plugins with zones: a selector over three zones, and a plugin for each zone. Their machines have versions and disks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use manager::Work;
use model::spec::Template;
use model::{Opaque, Outcome, Part, PluginName, Slot, tags};

use super::instance::Instance;
use super::state::{Provider, refused};

pub(crate) const ZONES: usize = 3;
pub(crate) const SELECTOR: &str = "zones";

/// How long an open creation takes, in milliseconds.
const CREATION_TIME: (u64, u64) = (2000, 15_000);

pub(crate) fn zone_name(zone: usize) -> String {
    format!("zone-{zone}")
}

/// The zones of a plugin. Most have none.
pub(super) fn zones_of(plugin: &PluginName) -> std::ops::Range<usize> {
    match plugin.as_str().strip_prefix("zone-").and_then(|it| it.parse().ok()) {
        Some(zone) => zone..zone + 1,
        None if plugin.as_str() == SELECTOR => 0..ZONES,
        None => 0..0,
    }
}

/// The instance properties are a list that begins with the version. The flavor's properties name the instance plugin.
pub(crate) fn template(plugin: &str, version: usize, reference: &str) -> Template {
    let part = |plugin: &str, json| Part { plugin: plugin.into(), properties: Opaque::from_json(json) };
    Template {
        instance: part(plugin, format!("[{version},{reference:?}]")),
        flavor: part("flavor", format!("{plugin:?}")),
    }
}

pub(crate) fn version_of(template: &Template) -> usize {
    let first = template.instance.properties.as_json().split(['[', ',']).nth(1);
    first.and_then(|it| it.parse().ok()).expect("the properties begin with a version")
}

impl Provider {
    /// The instances that exist in a zone.
    pub(crate) fn machines(&self) -> impl Iterator<Item = &Instance> {
        self.existing().filter(|it| it.zone.is_some())
    }

    pub(crate) fn running_machines(&self) -> impl Iterator<Item = &Instance> {
        self.machines().filter(|it| !it.is_stopped)
    }

    /// Whether calls about machines in this zone fail.
    pub(crate) fn is_unreachable(&self, zone: Option<usize>) -> bool {
        self.is_down(zone) || zone.is_some() && self.is_api_down
    }

    pub(super) fn is_down(&self, zone: Option<usize>) -> bool {
        self.outage.is_some_and(|(down, _)| Some(down) == zone)
    }

    /// Follows the managers' placement, as the selector does.
    pub(super) fn zone_for(&self, work: &Work, slot: &Slot) -> Option<usize> {
        let mut zones = zones_of(&work.known.template.instance.plugin);
        if zones.len() < ZONES {
            return zones.next();
        }
        if let Some(previous) = work.previous.as_ref().and_then(|id| self.find(id.as_str())) {
            return previous.zone;
        }
        let placement = work.intent.placement;
        let number = match slot {
            Slot::Ordinal(number) if self.has_disks => *number,
            Slot::Ordinal(number) => *number + placement.detour,
            Slot::Logical(_) => placement.position.unwrap_or_default(),
        };
        Some(number as usize % ZONES)
    }

    /// Refuses a new machine that the zone cannot take.
    pub(super) fn admit(&self, work: &Work, zone: usize) -> Result<(), Outcome> {
        if self.is_down(Some(zone)) || self.full_zone == Some(zone) && !self.is_api_down {
            work.notes.capacity_refusals.store(1, Ordering::Relaxed);
            return Err(refused("the zone has no capacity"));
        }
        if self.is_api_down { Err(refused("the API is down")) } else { Ok(()) }
    }

    /// Gives a new machine its version and its disk.
    pub(super) fn equip(&mut self, machine: &mut Instance, work: &Work) {
        machine.version = version_of(&work.known.template);
        machine.behaviour = self.versions[machine.version];
        if self.has_open_creations {
            let takes = Duration::from_millis(raft::between(CREATION_TIME.0, CREATION_TIME.1));
            machine.open_until = Some(machine.created_at + takes);
        } else {
            machine.draw_lifetime();
        }
        if !self.has_disks {
            return;
        }
        let (id, slot) = (&machine.at.id, &machine.slot);
        if slot.logical_id().is_none() {
            machine.tags.insert(tags::EXCLUSIVE.to_owned(), "true".to_owned());
        }
        let holder = self.machines().find(|it| it.slot == *slot).map(|it| it.at.id.clone());
        if let Some(holder) = holder {
            self.violate(format!("{id} got an empty disk, because {holder} holds the disk of slot {slot}"));
        }
        if self.disks.insert(slot.clone(), machine.zone).is_some_and(|before| before != machine.zone) {
            self.violate(format!("{id} got an empty disk, because that of slot {slot} is in another zone"));
        }
    }
}
