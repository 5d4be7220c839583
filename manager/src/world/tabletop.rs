//! The world as a tabletop, for tests: every action comes true there, or fails as told; every call is kept.
//!
//! It is as unkind as providers are: it makes what it says it has not made, shows it late or without its tags,
//! and forgets to answer. Time is tokio's own, so a test that pauses it waits for nothing.

mod script;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::intent::{Reason, Task};
use model::plugin::{Guarantees, PluginClass};
use model::state::TemplateRecord;
use model::tags::{self, Tags};
use model::{
    Description, GroupId, GroupSpec, Health, InstanceId, InstanceState, Millis, Outcome, Part, PluginName,
    RunStatus, Slot,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{InstanceEvent, Listed, ListingError, Rejection, Upkeep, Work, World};
use crate::lease::Lease;
use script::Script;
pub(crate) use script::{CallKind, Fate};

/// What a test waits for at most: longer than the longest pause after failures, and a lost call on top of it.
const DEADLINE: Duration = Duration::from_secs(300);
/// What a plugin's answer is waited for by whoever calls it.
const ANSWERED_IN: Duration = Duration::from_secs(15);

/// A handle on the table; clones are one table.
#[derive(Clone)]
pub(crate) struct Tabletop(Arc<watch::Sender<Table>>);

/// What lies there, and what has happened.
pub(crate) struct Table {
    pub(crate) instances: Vec<Instance>,
    /// The tags with which the flavor was asked about an instance.
    pub(crate) asked_with: Vec<Tags>,
    /// Of whom the flavor says that it leads the others.
    leader: Option<InstanceId>,
    /// In the order in which they began.
    pub(crate) calls: Vec<Call>,
    /// How many there were, at every change of it.
    pub(crate) census: Vec<Census>,
    events: usize,
    /// The flavor refuses every drain, because the member is needed.
    needs_members: bool,
    newest_image: Option<&'static str>,
    listing_interval: Duration,
    listing_retry_after: Option<Duration>,
    script: Script,
}

/// One instance, as the provider knows it.
#[derive(Debug, Clone)]
pub(crate) struct Instance {
    pub(crate) id: InstanceId,
    pub(crate) plugin: PluginName,
    /// As they are listed.
    pub(crate) tags: Tags,
    /// The token it was made with.
    pub(crate) token: String,
    pub(crate) slot: Option<Slot>,
    /// From when it is listed, and from when anybody can say how it is.
    listed_from: Instant,
    booted: Instant,
    pub(crate) lives: bool,
    /// It has stopped, and is still there.
    pub(crate) stopped: bool,
    /// What it said, if it has stopped because it failed.
    failure: Option<String>,
}

/// One call, as it was made.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) at: Instant,
    pub(crate) kind: CallKind,
    pub(crate) group: Option<GroupId>,
    pub(crate) slot: Option<Slot>,
    pub(crate) instance: Option<InstanceId>,
    /// The name of the intent that it carries out; empty for a question.
    pub(crate) token: String,
}

/// How many instances there were at one moment, and how many of them would have been called healthy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Census {
    pub(crate) living: usize,
    pub(crate) well: usize,
}

impl Tabletop {
    /// A plugin of our own: it knows a token again, and lists at once what it makes.
    pub(crate) fn new() -> Self {
        let guarantees =
            Guarantees { class: PluginClass::A, lists_within: Some(Millis(0)), ..Default::default() };
        let table = Table {
            instances: Vec::new(),
            asked_with: Vec::new(),
            leader: None,
            calls: Vec::new(),
            census: Vec::new(),
            events: 0,
            needs_members: false,
            newest_image: Some("v1"),
            listing_interval: Duration::ZERO,
            listing_retry_after: None,
            script: Script::promising(guarantees),
        };
        Self(Arc::new(watch::Sender::new(table)))
    }

    /// What is there now.
    pub(crate) fn see<T>(&self, look: impl FnOnce(&Table) -> T) -> T {
        look(&self.0.borrow())
    }

    fn touch<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut result = None;
        self.0.send_modify(|table| {
            result = Some(change(table));
            table.count();
        });
        result.expect("`send_modify` calls it")
    }

    /// Waits until it is so; a test that waits too long says for what, and what was called meanwhile.
    pub(crate) async fn until(&self, what: &str, holds: impl FnMut(&Table) -> bool) {
        let mut table = self.0.subscribe();
        let came = tokio::time::timeout(DEADLINE, table.wait_for(holds)).await.map(|it| it.map(drop));
        match came {
            Ok(came) => came.expect("this handle holds the sender"),
            Err(_) => panic!("waited {DEADLINE:?} without success until {what}\n{}", self.see(Table::story)),
        }
    }

    /// The instance of a slot dies by itself, and nobody says so.
    pub(crate) fn kill(&self, slot: &Slot) {
        self.touch(|table| {
            let victim = table.instances.iter_mut().find(|it| it.lives && it.slot.as_ref() == Some(slot));
            victim.expect("somebody lives in the slot").lives = false;
        });
    }

    /// The instance of a slot stops, and can be started.
    pub(crate) fn stop(&self, slot: &Slot) {
        self.end(slot, None);
    }

    /// The same by a failure, with its last words.
    pub(crate) fn fail(&self, slot: &Slot, message: &str) {
        self.end(slot, Some(message.to_owned()));
    }

    fn end(&self, slot: &Slot, failure: Option<String>) {
        self.touch(|table| {
            let it = table.instances.iter_mut().find(|it| it.lives && it.slot.as_ref() == Some(slot));
            let it = it.expect("somebody lives in the slot");
            (it.stopped, it.failure) = (true, failure);
        });
    }

    /// The provider announces that it takes the instance of a slot away.
    pub(crate) fn interrupt(&self, slot: &Slot) {
        self.touch(|table| {
            let it = table.instances.iter_mut().find(|it| it.lives && it.slot.as_ref() == Some(slot));
            it.expect("the slot has an instance").tags.insert(model::tags::INTERRUPTED.into(), "soon".into());
        });
        self.says_an_event();
    }

    /// Sets the plugin's minimum listing interval, and the delay in its listing errors.
    pub(crate) fn limits_listings(&self, interval: Duration, retry_after: Option<Duration>) {
        self.touch(|table| (table.listing_interval, table.listing_retry_after) = (interval, retry_after));
    }

    /// With `None`, the lookup of the newest image fails.
    pub(crate) fn publishes(&self, image: Option<&'static str>) {
        self.touch(|table| table.newest_image = image);
    }

    pub(crate) fn needs_members(&self, needs: bool) {
        self.touch(|table| table.needs_members = needs);
    }

    /// The plugin says that something has happened.
    pub(crate) fn says_an_event(&self) {
        self.touch(|table| table.events += 1);
    }

    async fn take_event(&self) {
        let mut table = self.0.subscribe();
        loop {
            let taken = self.0.send_if_modified(|table| {
                let is_there = table.events > 0;
                table.events -= usize::from(is_there);
                is_there
            });
            if taken {
                return;
            }
            table.changed().await.expect("this handle holds the sender");
        }
    }

    fn record(&self, call: Call) -> (Fate, Duration) {
        self.touch(|table| {
            let fate = table.script.fate(call.kind, call.slot.as_ref());
            table.calls.push(call);
            (fate, table.script.takes)
        })
    }

    /// Carries one call out as it is fated. `Done` says that it was done, and was answered.
    async fn carry_out(
        &self,
        (fate, takes): (Fate, Duration),
        effect: impl FnOnce(&mut Table) -> InstanceId + Send + 'static,
    ) -> Outcome {
        let unsure = || Outcome::Unsure { message: "told so: no answer".into() };
        // A provider goes on with what it was told, whatever becomes of whoever told it.
        let done_after = |delay: Duration| {
            let table = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                table.touch(effect)
            })
        };
        match fate {
            Fate::Done => match done_after(takes).await {
                Ok(id) => Outcome::Done(id),
                Err(_) => unsure(),
            },
            Fate::Refused => {
                tokio::time::sleep(takes).await;
                Outcome::Refused { message: "told so: refused".into(), retryable: true }
            }
            Fate::Lost => {
                tokio::time::sleep(takes).await;
                unsure()
            }
            Fate::HalfMade => {
                drop(done_after(takes));
                tokio::time::sleep(takes * 2).await;
                unsure()
            }
            Fate::Late(delay) => {
                drop(done_after(delay));
                tokio::time::sleep(takes).await;
                unsure()
            }
            Fate::Hangs => {
                tokio::time::sleep(ANSWERED_IN).await;
                unsure()
            }
            Fate::Panics => panic!("told so: the caller has a defect"),
        }
    }

    async fn destroy(&self, work: &Work, instance: &InstanceId, reason: Reason) -> Outcome {
        let skip_drain = reason == Reason::RollingUpdate && work.spec.updating.skip_drain;
        // Of one that no listing has shown yet, a new one is asked for.
        let plugin = &work.known.template.instance.plugin;
        let is_there =
            || self.see(|table| table.living().any(|it| it.id == *instance && it.plugin == *plugin));
        if !skip_drain && (work.seen.is_some() || is_there()) {
            let fate = self.record(call_of(work, CallKind::Drain));
            if self.see(|table| table.needs_members) && work.stays_undrained(true) {
                work.notes.is_needed.store(work.keeps_needed_member(), std::sync::atomic::Ordering::Relaxed);
                return Outcome::Refused { message: "told so: it is needed".into(), retryable: true };
            }
            let nothing = instance.clone();
            let drained = self.carry_out(fate, |_| nothing).await;
            let has_failed = !matches!(drained, Outcome::Done(_));
            work.notes.has_failed_drain.store(has_failed, std::sync::atomic::Ordering::Relaxed);
            if has_failed && work.stays_undrained(false) {
                return Outcome::Refused { message: "told so: it is not drained".into(), retryable: true };
            }
        }
        let fate = self.record(call_of(work, CallKind::Destroy));
        let (plugin, instance) = (work.known.template.instance.plugin.clone(), instance.clone());
        self.carry_out(fate, move |table| {
            table.end(&plugin, &instance);
            instance
        })
        .await
    }
}

impl Table {
    pub(crate) fn calls(&self, kind: CallKind) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.kind == kind)
    }

    pub(crate) fn living(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|it| it.lives)
    }

    fn make(&mut self, work: &Work, slot: &Slot) -> InstanceId {
        let plugin = work.known.template.instance.plugin.clone();
        let twin = self.instances.iter().find(|it| it.plugin == plugin && it.token == work.token);
        if self.script.guarantees.class.dedupes()
            && let Some(twin) = twin
        {
            return twin.id.clone();
        }
        // Providers number their own.
        let before = self.instances.iter().filter(|it| self.has(&plugin, it)).count();
        let id = InstanceId::new(format!("i-{before}"));
        let born = Instant::now();
        self.instances.push(Instance {
            id: id.clone(),
            plugin,
            tags: if self.script.loses_tags { Tags::new() } else { work.tags.clone() },
            token: work.token.clone(),
            slot: Some(slot.clone()),
            listed_from: born + self.script.lists_after,
            booted: born + self.script.boots,
            lives: true,
            stopped: false,
            failure: None,
        });
        id
    }

    /// Whether this plugin has that instance.
    fn has(&self, plugin: &PluginName, instance: &Instance) -> bool {
        instance.plugin == *plugin || self.script.share
    }

    fn end(&mut self, plugin: &PluginName, id: &InstanceId) {
        let at = self.instances.iter().position(|it| it.id == *id && self.has(plugin, it));
        if let Some(at) = at {
            self.instances[at].lives = false;
        }
    }

    fn health_of(&self, instance: &Instance) -> Health {
        match self.script.health.get(&instance.id) {
            Some(told) => *told,
            None if Instant::now() < instance.booted => Health::Unknown,
            None => Health::Healthy,
        }
    }

    fn count(&mut self) {
        let well = self.living().filter(|it| self.health_of(it) == Health::Healthy).count();
        let census = Census { living: self.living().count(), well };
        self.census.push(census);
    }

    fn listed(&self, plugin: &PluginName) -> Vec<Arc<Description>> {
        let now = Instant::now();
        let shown = |it: &&Instance| {
            it.listed_from <= now && !self.script.hidden.contains(&it.id) && self.has(plugin, it)
        };
        let describe = |it: &Instance| {
            Arc::new(Description {
                id: it.id.clone(),
                logical_id: None,
                tags: it.tags.clone(),
                properties: None,
                state: it.stopped.then(|| InstanceState {
                    status: if it.failure.is_some() { RunStatus::Failed } else { RunStatus::Stopped },
                    ended: true,
                    exit_code: it.failure.is_none().then_some(0),
                    since: None,
                    message: it.failure.clone().unwrap_or_default(),
                }),
            })
        };
        let shown = self.living().filter(shown);
        shown.take(self.script.lists_at_most).map(describe).collect()
    }

    /// What was called, for whoever waited too long; questions only counted.
    fn story(&self) -> String {
        let mut counts: BTreeMap<CallKind, usize> = BTreeMap::new();
        self.calls.iter().for_each(|call| *counts.entry(call.kind).or_default() += 1);
        let first = self.calls.first().map_or_else(Instant::now, |call| call.at);
        let deeds = self.calls.iter().filter(|call| call.kind.changes_something());
        let line = |call: &Call| {
            let slot = call.slot.as_ref().map(Slot::to_string).unwrap_or_default();
            format!("{:?} {:?} slot {slot} {}", call.at - first, call.kind, call.token)
        };
        let lines: Vec<String> = deeds.map(line).collect();
        format!("{counts:?}\n{}", lines.join("\n"))
    }
}

fn call_of(work: &Work, kind: CallKind) -> Call {
    let instance = match &work.intent.task {
        Task::Destroy { instance, .. } => Some(instance.id.clone()),
        Task::Label { instance, .. } => Some(instance.clone()),
        Task::Provision { .. } => None,
    };
    Call {
        at: Instant::now(),
        kind,
        group: Some(work.group.clone()),
        slot: work.intent.task.slot().cloned(),
        instance,
        token: work.token.clone(),
    }
}

fn question(kind: CallKind, instance: Option<&InstanceId>) -> Call {
    let (group, slot) = (None, None);
    let (at, instance) = (Instant::now(), instance.cloned());
    Call { at, kind, group, slot, instance, token: String::new() }
}

impl World for Tabletop {
    async fn retag(&self, instance: &model::InstanceRef, tags: &Tags, _: &Lease) -> Result<(), spi::Error> {
        let id = instance.id.clone();
        let fate = self.record(Call {
            at: Instant::now(),
            kind: CallKind::Label,
            group: None,
            slot: None,
            instance: Some(id.clone()),
            token: String::new(),
        });
        let tags = tags.clone();
        let outcome = self.carry_out(fate, move |table| {
            table.instances.iter_mut().filter(|it| it.id == id).for_each(|it| it.tags.extend(tags.clone()));
            id
        });
        match outcome.await {
            Outcome::Done { .. } => Ok(()),
            _ => Err(spi::Error::unsure("the tags may not be set")),
        }
    }

    async fn resolved(&self, mut spec: GroupSpec) -> Result<GroupSpec, String> {
        let image = self.see(|it| it.newest_image).ok_or("the catalog is down")?;
        let properties = &mut spec.template.instance.properties;
        *properties = model::Opaque::from_json(properties.as_json().replace("newest", image));
        Ok(spec)
    }

    async fn list(&self, plugin: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
        let (fate, takes) = self.record(question(CallKind::List, None));
        // What a listing shows is what was there when it began; whatever happens meanwhile is missing.
        let (items, guarantees) = self.see(|table| (table.listed(plugin), table.script.guarantees));
        tokio::time::sleep(match fate {
            Fate::Late(after) => after,
            Fate::Hangs => ANSWERED_IN,
            _ => takes,
        })
        .await;
        match fate {
            Fate::Done | Fate::Late(_) => {
                let (items, min_interval) =
                    (Description::listed(items), self.see(|table| table.listing_interval));
                Ok(Listed {
                    holds_data: false,
                    items,
                    guarantees,
                    unreachable: Default::default(),
                    min_interval,
                })
            }
            Fate::Panics => panic!("told so: the caller has a defect"),
            Fate::Refused | Fate::Lost | Fate::HalfMade | Fate::Hangs => {
                let retry_after = self.see(|table| table.listing_retry_after);
                Err(ListingError { retry_after, .."told so: it cannot be looked at".into() })
            }
        }
    }

    async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
        self.take_event().await;
        Ok(InstanceEvent::Changed)
    }

    async fn perform(&self, work: &Work) -> Outcome {
        work.lease.held().await;
        match &work.intent.task {
            Task::Provision { slot, .. } => {
                // A flavor has tags of its own.
                let prepared = work.tags.clone().into_iter().chain([("flavored".into(), "yes".into())]);
                let _ = work.notes.prepared.set(prepared.collect());
                let fate = self.record(call_of(work, CallKind::Provision));
                let (work, slot) = (work.clone(), slot.clone());
                self.carry_out(fate, move |table| table.make(&work, &slot)).await
            }
            Task::Destroy { instance, reason, .. } => self.destroy(work, &instance.id, *reason).await,
            Task::Label { instance, .. } => {
                let fate = self.record(call_of(work, CallKind::Label));
                let (work, instance) = (work.clone(), instance.clone());
                self.carry_out(fate, move |table| {
                    let plugin = &work.known.template.instance.plugin;
                    let at = table.instances.iter().position(|it| it.id == instance && table.has(plugin, it));
                    if let Some(at) = at {
                        table.instances[at].tags.extend(work.tags);
                    }
                    instance
                })
                .await
            }
        }
    }

    fn may_serve(&self, _: &Part, extension: &str) -> bool {
        extension == spi::interface::MAINTENANCE && self.see(|table| table.script.has_maintenance)
    }

    async fn tend(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        what: Upkeep,
        lease: &Lease,
    ) -> Result<(), String> {
        lease.held().await;
        let (part, instance) = (&known.template.instance, &instance.id);
        let kind = match what {
            Upkeep::Start => CallKind::Start,
            Upkeep::Restart => CallKind::Restart,
            Upkeep::Drain => CallKind::Drain,
            Upkeep::Activate => CallKind::Activate,
            Upkeep::Update => CallKind::Update,
        };
        let (fate, takes) = self.record(question(kind, Some(instance)));
        tokio::time::sleep(takes).await;
        if fate != Fate::Done {
            return Err("told so: it cannot be done".into());
        }
        self.touch(|table| {
            let at = table.instances.iter().position(|it| it.id == *instance && table.has(&part.plugin, it));
            let Some(at) = at else { return };
            match what {
                Upkeep::Start => table.instances[at].stopped = false,
                Upkeep::Restart => {
                    table.instances[at].stopped = false;
                    table.instances[at].booted = Instant::now() + table.script.boots;
                    table.script.health.remove(&table.instances[at].id);
                }
                Upkeep::Drain | Upkeep::Activate => {}
                Upkeep::Update => {
                    let hash = (tags::CONFIG_HASH.to_owned(), known.hash.clone());
                    table.instances[at].tags.extend([hash]);
                }
            }
        });
        Ok(())
    }

    async fn can_update(
        &self,
        _: &model::GroupId,
        _: &Part,
        _: &Part,
    ) -> Result<model::remediation::Effect, String> {
        let (fate, takes) = self.record(question(CallKind::CanUpdate, None));
        tokio::time::sleep(takes).await;
        match fate {
            Fate::Done => Ok(self.see(|table| table.script.updates)),
            _ => Err("told so: it cannot be asked".into()),
        }
    }

    async fn health(&self, _: &Part, instance: &Description) -> spi::Verdict {
        let mut call = question(CallKind::Health, Some(&instance.id));
        call.group = instance.tags.get(tags::GROUP).map(GroupId::new);
        let (fate, takes) = self.record(call);
        let slow = self.see(|table| table.script.slow_checks.get(&instance.id).copied());
        tokio::time::sleep(slow.unwrap_or(takes)).await;
        if fate == Fate::Panics {
            panic!("told so: the caller has a defect");
        }
        self.0.send_modify(|table| table.asked_with.push(instance.tags.clone()));
        let (health, message) = self.touch(|table| match table.script.next_health(&instance.id) {
            Some(told) => (told, "told so".into()),
            None => match table.living().find(|it| it.id == instance.id) {
                Some(it) => (table.health_of(it), String::new()),
                None => (Health::Unknown, "it is not there".into()),
            },
        });
        spi::Verdict { health, message, leads: self.see(|table| table.leader.as_ref() == Some(&instance.id)) }
    }

    async fn validate(&self, spec: &GroupSpec) -> Vec<Rejection> {
        let mut call = question(CallKind::Validate, None);
        call.group = Some(spec.id.clone());
        let (fate, takes) = self.record(call);
        tokio::time::sleep(takes).await;
        assert!(fate != Fate::Panics, "simulated defect of the caller");
        self.see(|table| table.script.rejections.clone())
    }
}
