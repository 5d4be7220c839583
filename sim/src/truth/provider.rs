//! A provider that knows the ground truth: which versions work, which instances serve, and which disk holds which data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::ids::OF_CHOICE;
use model::spec::Template;
use model::tags::Tags;
use model::{InstanceId, Opaque, Part, Slot};
use tokio::time::Instant;

use super::limits::Limits;
use super::site::Site;

pub(super) const ZONES: usize = 3;

/// How long an instance takes to boot, in milliseconds.
const BOOT_TIME: (u64, u64) = (200, 4000);

/// How long an instance of a version that fails later serves, in milliseconds. `Monitor` and `Bake` are longer.
const LIFETIME: (u64, u64) = (3000, 15_000);

/// What the instances of a version do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    Works,
    /// They are listed as failed, while the flavor calls them healthy.
    NeverRuns,
    NeverHealthy,
    /// They serve briefly and become unhealthy.
    Crashes,
    /// They serve briefly and disappear.
    Vanishes,
    /// They serve briefly, and afterwards the flavor cannot tell their health.
    FallsSilent,
}

pub(super) struct Instance {
    pub(super) id: InstanceId,
    pub(super) slot: Slot,
    pub(super) zone: usize,
    pub(super) version: usize,
    pub(super) behaviour: Behaviour,
    pub(super) tags: Tags,
    pub(super) created_at: Instant,
    pub(super) booted_at: Instant,
    /// It is in a warm pool, or has been.
    pub(super) is_stopped: bool,
    pub(super) was_stopped: bool,
    /// When it stops serving, because of its version or of a fault.
    pub(super) fails_at: Option<Instant>,
    /// When it stops existing.
    pub(super) gone_at: Option<Instant>,
    /// The managers have begun to destroy it.
    pub(super) is_doomed: bool,
    /// Its zone has been down.
    pub(super) was_cut_off: bool,
    /// The managers have recorded it as a failure of the rollout.
    pub(super) failed_rollout: bool,
}

impl Instance {
    pub(super) fn exists(&self, at: Instant) -> bool {
        self.gone_at.is_none_or(|gone| at < gone)
    }

    /// From when to when it has served so far, zone outages aside.
    pub(super) fn service(&self, now: Instant) -> Option<(Instant, Instant)> {
        let end = [self.fails_at, self.gone_at].into_iter().flatten().fold(now, Instant::min);
        let starts = !matches!(self.behaviour, Behaviour::NeverRuns | Behaviour::NeverHealthy);
        (starts && self.booted_at <= end).then_some((self.booted_at, end))
    }
}

#[derive(Default)]
pub(crate) struct Provider {
    /// The behaviour of each version, by its number.
    pub(super) versions: Vec<Behaviour>,
    pub(super) instances: Vec<Instance>,
    by_token: BTreeMap<String, InstanceId>,
    /// Whether every slot has a data disk that only one instance can use at a time.
    pub(super) has_disks: bool,
    /// The zone of each slot's disk.
    disks: BTreeMap<Slot, usize>,
    /// The zone that is down, and since when.
    pub(super) outage: Option<(usize, Instant)>,
    pub(super) full_zone: Option<usize>,
    /// The longest time that a listing takes, in milliseconds.
    pub(super) listing_time: u64,
    /// The longest time by which a boot exceeds `BOOT_TIME`, in milliseconds.
    pub(super) extra_boot_time: u64,
    /// The guarantees of a single group are checked by `limits`, and those of a whole stack by `site`.
    pub(super) limits: Limits,
    pub(super) site: Option<Site>,
    pub(super) violations: BTreeSet<String>,
    /// What has happened since the log was last read.
    pub(super) log: Vec<(Instant, String)>,
}

pub(super) fn template(version: usize) -> Template {
    let part =
        |plugin: &str| Part { plugin: plugin.into(), properties: Opaque::from_json(version.to_string()) };
    Template { instance: part("zones"), flavor: part("flavor") }
}

pub(super) fn version_of(template: &Template) -> usize {
    template.instance.properties.as_json().parse().expect("the properties are a version")
}

pub(super) fn zone_name(zone: usize) -> String {
    format!("zone-{zone}")
}

impl Provider {
    pub(super) fn find(&self, id: &InstanceId) -> Option<&Instance> {
        self.instances.iter().find(|it| it.id == *id)
    }

    pub(super) fn existing(&self) -> impl Iterator<Item = &Instance> {
        let now = Instant::now();
        self.instances.iter().filter(move |it| it.exists(now))
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Instance> {
        self.existing().filter(|it| !it.is_stopped)
    }

    /// Whether calls about machines in this zone fail.
    pub(super) fn is_unreachable(&self, zone: usize) -> bool {
        self.is_down(zone) || self.site.as_ref().is_some_and(|it| it.is_api_down)
    }

    pub(super) fn is_down(&self, zone: usize) -> bool {
        self.outage.is_some_and(|(down, _)| down == zone)
    }

    /// Whether the instance serves now, or stopped no more than `grace` ago.
    pub(super) fn serves(&self, instance: &Instance, grace: Duration) -> bool {
        let now = Instant::now();
        let outage = self.outage.filter(|(zone, _)| *zone == instance.zone).map(|(_, since)| since);
        !instance.is_stopped
            && instance
                .service(now)
                .is_some_and(|(_, end)| now - outage.map_or(end, |it| it.min(end)) <= grace)
    }

    pub(super) fn created_for(&self, token: &str) -> Option<InstanceId> {
        self.by_token.get(token).cloned()
    }

    pub(super) fn create(
        &mut self,
        token: &str,
        slot: &Slot,
        zone: usize,
        version: usize,
        tags: Tags,
    ) -> InstanceId {
        let id = InstanceId::new(format!("{}{OF_CHOICE}i-{:04}", zone_name(zone), self.instances.len()));
        let behaviour = self.versions[version];
        self.note(format!("{id} is created in slot {slot} with version {version} ({behaviour:?})"));
        if self.has_disks {
            self.attach_disk(slot, zone, &id);
        }
        let after = |(least, most)| Duration::from_millis(raft::between(least, most));
        let booted_at = Instant::now() + after((BOOT_TIME.0, BOOT_TIME.1 + self.extra_boot_time));
        let fails = matches!(behaviour, Behaviour::Crashes | Behaviour::Vanishes | Behaviour::FallsSilent);
        let fails_at = fails.then(|| booted_at + after(LIFETIME));
        self.instances.push(Instance {
            id: id.clone(),
            slot: slot.clone(),
            zone,
            version,
            behaviour,
            tags,
            created_at: Instant::now(),
            booted_at,
            is_stopped: false,
            was_stopped: false,
            fails_at,
            gone_at: fails_at.filter(|_| behaviour == Behaviour::Vanishes),
            is_doomed: false,
            was_cut_off: false,
            failed_rollout: false,
        });
        self.by_token.insert(token.to_owned(), id.clone());
        if self.site.is_none() {
            self.check_unproven(version);
        }
        id
    }

    fn attach_disk(&mut self, slot: &Slot, zone: usize, id: &InstanceId) {
        let holder = self.existing().find(|it| it.slot == *slot).map(|it| it.id.clone());
        if let Some(holder) = holder {
            self.violate(format!("{id} got an empty disk, because {holder} holds the disk of slot {slot}"));
        }
        if self.disks.insert(slot.clone(), zone).is_some_and(|before| before != zone) {
            self.violate(format!("{id} got an empty disk, because that of slot {slot} is in another zone"));
        }
    }

    /// Destroys the instance, and its disk unless the instance `is_replaced`.
    pub(super) fn destroy(&mut self, id: &InstanceId, is_replaced: bool) {
        let now = Instant::now();
        let Some(instance) = self.instances.iter_mut().find(|it| it.id == *id && it.exists(now)) else {
            return;
        };
        instance.gone_at = Some(now);
        let slot = instance.slot.clone();
        self.note(format!("{id} of slot {slot} is {}", if is_replaced { "replaced" } else { "removed" }));
        if !is_replaced && self.disks.remove(&slot).is_some() {
            self.check_disk_removal(&slot);
        }
    }

    pub(super) fn note(&mut self, what: String) {
        self.log.push((Instant::now(), what));
    }

    pub(super) fn violate(&mut self, what: String) {
        self.note(format!("VIOLATION: {what}"));
        self.violations.insert(what);
    }
}
