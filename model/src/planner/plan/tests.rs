//! Stories of the planner, told in the domain's words.

mod adoption;
mod awake;
mod backoff;
mod bounds;
mod crash;
mod creation;
mod evidence;
mod forecast;
mod health;
mod in_place;
mod kept;
mod laws;
mod lifecycle;
mod managers;
mod presence;
mod replacement;
mod resize;
mod restore;
mod rollout;
mod tombstones;
mod volumes;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::*;
use crate::answer::{Admission, Answer, Denial};
use crate::chance::seeded;
use crate::command::{Change, Command, Declaration, Verb};
use crate::group::intent::{Intent, Task};
use crate::group::report::{Claim, Fact, Report};
use crate::group::rollout::Phase;
use crate::group::spec::{GroupSpec, HealthGate, Template, Updating};
use crate::ids::{ClusterId, Generation, InstanceRef, LogId, LogIndex, RequestId};
use crate::limits::LONGEST_CALL;
use crate::part::{Opaque, Part};
use crate::planner::awake::checked;
use crate::planner::observed::{Description, HealthSample, InstanceState, Seen, Trouble, View};
use crate::plugin::{Guarantees, PluginClass};
use crate::state::{Member, Occupied, State, Verdict};
use crate::test_ids::instance_ref;
use crate::{
    Actor, GroupId, Health, InstanceId, IntentId, LogicalId, Millis, ObjectKey, Outcome, PluginName,
    Revision, Slot, Term, Timestamp, tags,
};

/// A group, the provider it lives on, and the clock, told in the domain's words.
#[derive(Clone)]
struct Story {
    state: State,
    index: u64,
    now: Timestamp,
    /// When the provider failed last.
    unbroken_since: Timestamp,
    /// How many fewer the provider lists, of all groups.
    shrunk_by: usize,
    observed: Observed,
    /// What is at the provider: instance id, tags, health.
    provider: Vec<(InstanceId, tags::Tags, Health)>,
    made: u32,
    /// What its plugin promises.
    guarantees: Guarantees,
    /// What its plugin says about whether they run.
    states: BTreeMap<InstanceId, InstanceState>,
    /// Of whom its plugin said that they are gone.
    said_gone: BTreeSet<InstanceId>,
    /// The logical id by which its plugin lists all of them.
    listed_as: Option<LogicalId>,
    /// The zones that its plugin cannot list.
    unreachable: BTreeMap<PluginName, Trouble>,
}

const TERM: Term = Term(1);
const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

fn web() -> GroupId {
    GroupId::new("web")
}

fn spec(version: &str, allocation: Allocation) -> GroupSpec {
    let part = |plugin: &str, properties: String| Part {
        plugin: plugin.into(),
        properties: Opaque::from_json(properties),
    };
    GroupSpec {
        id: web(),
        allocation,
        template: Template {
            instance: part("simulator/compute", format!("{{\"image\":\"{version}\"}}")),
            flavor: part("vanilla", "null".into()),
        },
        updating: Updating::default(),
        size_limits: Default::default(),
        majors: Default::default(),
        discards_data: false,
        healing: Default::default(),
    }
}

impl Story {
    fn new(spec: GroupSpec) -> Self {
        let mut story = Story {
            state: State {
                cluster: Some(ClusterId::new("0123456789abcdef0123456789abcdef")),
                lineages: 1.into(),
                level: crate::command::LEVEL,
                ..State::default()
            },
            index: 0,
            now: Timestamp(1_000_000),
            unbroken_since: Timestamp(0),
            shrunk_by: 0,
            observed: Observed::default(),
            provider: Vec::new(),
            made: 0,
            guarantees: Guarantees {
                class: PluginClass::A,
                lists_within: Some(Millis(0)),
                ..Default::default()
            },
            states: BTreeMap::new(),
            said_gone: BTreeSet::new(),
            listed_as: None,
            unreachable: BTreeMap::new(),
        };
        story.commit(spec);
        story
    }

    fn of(size: u32) -> Self {
        Self::new(spec("v1", Allocation::Size(size)))
    }

    fn apply(&mut self, change: Change) -> Answer {
        self.index += 1;
        let command =
            Command { id: RequestId(u128::from(self.index)), by: Actor("test".into()), at: self.now, change };
        let answer = self.state.apply(LogId { term: TERM, index: LogIndex(self.index) }, &command).answer;
        self.state.check().unwrap_or_else(|broken| panic!("{broken}: {:?}", self.state));
        answer
    }

    fn commit(&mut self, spec: GroupSpec) {
        let answer = self.apply(Change::Declare { items: vec![Declaration::of(spec)] });
        assert!(matches!(answer, Answer::Committed(_)), "{answer:?}");
    }

    fn resize(&mut self, size: u32) -> Answer {
        self.apply(Change::Resize { group: web(), size, if_revision: None })
    }

    /// Takes this many steps of a second each, whether or not there is anything to do.
    fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.step();
        }
    }

    fn wants(mut self, version: &str, allocation: Allocation) -> Self {
        self.commit(spec(version, allocation));
        self
    }

    fn generation(&self, slot: &Slot) -> Generation {
        self.group().roster.get(slot).expect("the slot was held").generation
    }

    /// Who holds a slot.
    fn held_by(&self, slot: &Slot) -> Option<&Occupied> {
        self.group().roster.get(slot).and_then(Member::occupied)
    }

    fn group(&self) -> &GroupState {
        self.state.group(&web()).expect("the group is there")
    }

    /// A fresh look at the provider.
    fn look(&mut self) {
        let seen = self.provider.iter().map(|(id, tags, _)| {
            let state = self.states.get(id).cloned().map(Arc::new);
            let description = Arc::new(Description {
                id: id.clone(),
                logical_id: self.listed_as.clone(),
                tags: tags.into(),
                properties: None,
                state,
            });
            let ours = tags.get(tags::OWNER).is_some_and(|owner| owner == CLUSTER);
            let bootstrap = tags.get(tags::CONFIG_HASH).is_some_and(|hash| hash == tags::BOOTSTRAP);
            let lost = tags.get(tags::INTENT).is_some_and(|token| token == LOST);
            (id.clone(), Seen { description, ours, intent: intent_of(tags).map(Into::into), bootstrap, lost })
        });
        let by_intent = self.provider.iter().filter_map(|(id, tags, _)| Some((intent_of(tags)?, id.clone())));
        let view = View {
            taken_at: self.now,
            unbroken_since: self.unbroken_since,
            shrunk_by: self.shrunk_by,
            after: LogIndex(self.index),
            guarantees: self.guarantees,
            total: self.provider.len(),
            seen: seen.collect(),
            by_intent: by_intent.collect(),
            untagged: self
                .provider
                .iter()
                .filter(|(_, tags, _)| !tags.contains_key(tags::GROUP))
                .map(|(id, ..)| id.clone())
                .collect(),
            said_gone: self.said_gone.clone(),
            not_running: self.states.keys().cloned().collect(),
            unreachable: self.unreachable.clone(),
            exclusive: self.provider.iter().filter(|(_, tags, _)| tags.contains_key(tags::EXCLUSIVE)).count(),
            ..View::default()
        };
        self.observed.bounds = self.state.bounds(LogIndex(self.index), &web());
        let plugin = self.group().template().template.instance.plugin.clone();
        let group = self.state.group(&web()).expect("the group is there").clone();
        see(&mut self.observed, &plugin, Arc::new(view), &group);
        let now = self.now;
        self.observed.health = self
            .provider
            .iter()
            .map(|(id, _, health)| {
                (instance_ref(id.as_str()), HealthSample::after(None, *health, String::new(), now))
            })
            .collect();
    }

    /// What the next plan writes.
    fn report(&self) -> Report {
        self.plan().report(&web(), (self.group().revision, self.group().target), TERM, [])
    }

    fn plan(&self) -> Plan {
        checked(|| plan(self.group(), &self.observed, self.now))
    }

    /// Does what the plan says, everything coming true; false when there was nothing to do.
    fn step(&mut self) -> bool {
        self.now = self.now + Millis(1000);
        self.look();
        self.act()
    }

    /// A step without a new look.
    fn act(&mut self) -> bool {
        let plan = self.plan();
        let report = plan.report(&web(), (self.group().revision, self.group().target), TERM, []);
        if report.is_empty() {
            let listings_seen =
                |it: &Wait| matches!(it, Wait::Listing { .. } | Wait::Known { .. } | Wait::Missing { .. });
            return plan.waits.iter().any(listings_seen);
        }
        let claims = report.claims.len();
        let repeats = report.repeats.clone();
        let Answer::Admitted(admissions) = self.apply(Change::Report(report)) else {
            panic!("a round is answered so")
        };
        assert_eq!(admissions.len(), claims);
        for admission in admissions {
            let Admission::Granted(intent) = admission else {
                panic!("a plan is always admissible: {admission:?}")
            };
            self.perform(intent);
        }
        for intent in repeats {
            self.perform(intent);
        }
        true
    }

    fn perform(&mut self, id: IntentId) {
        let group = self.group();
        let intent = group.intents.get(&id).expect("it was granted").clone();
        let hash = group.template_of(intent.task.template()).hash.clone();
        let outcome = match &intent.task {
            Task::Provision { slot, .. } => {
                let known =
                    self.provider.iter().find(|(_, tags, _)| tags.get(tags::INTENT) == Some(&id.to_string()));
                let instance = match known {
                    Some((instance, ..)) => instance.clone(),
                    None => {
                        self.made += 1;
                        let instance = InstanceId::new(format!("i{:03}", self.made));
                        let tags = tags_of(&hash, Some(slot), Some(id));
                        self.provider.push((instance.clone(), tags, Health::Healthy));
                        instance
                    }
                };
                Outcome::Done(instance)
            }
            Task::Destroy { instance, reason, .. } => {
                self.provider.retain(|(id, ..)| *id != instance.id || reason.preserves());
                Outcome::Done(instance.id.clone())
            }
            Task::Label { instance, .. } => {
                for (_, tags, _) in self.provider.iter_mut().filter(|(id, ..)| id == instance) {
                    tags.insert(tags::CONFIG_HASH.into(), hash.clone());
                }
                Outcome::Done(instance.clone())
            }
        };
        let mut report = Report::new(ObjectKey::group(&web()), self.group().revision, TERM);
        report.facts.push(Fact::Outcome(id, outcome));
        self.apply(Change::Report(report));
    }

    fn settles(mut self) -> Self {
        for _ in 0..60 {
            if !self.step() {
                return self;
            }
        }
        panic!("it did not come to rest: {:?}\n{:?}", self.plan(), self.group());
    }

    /// Everything is as declared, at the provider as in the roster.
    fn is_as_declared(&self) {
        let group = self.group();
        let hash = &group.template().hash;
        let current: Vec<_> =
            self.provider.iter().filter(|(_, tags, _)| tags.get(tags::CONFIG_HASH) == Some(hash)).collect();
        assert_eq!(group.running(), group.desired(), "{group:?}");
        assert!(current.len() >= group.desired(), "{:?}", self.provider);
        assert!(group.phase.is_complete() && group.phase.target() == group.target, "{group:?}");
        let mut held: Vec<_> = group.members().collect();
        let count = held.len();
        held.sort();
        held.dedup();
        assert_eq!(held.len(), count, "no instance holds two slots");
        assert!(held.iter().all(|id| self.provider.iter().any(|(there, ..)| *there == id.id)), "no ghosts");
    }

    fn told(&self) -> Vec<String> {
        self.plan()
            .actions
            .iter()
            .map(|action| match action {
                Action::Provision { slot, .. } => format!("create slot {slot}"),
                Action::Replace { slot, .. } => format!("replace slot {slot}"),
                Action::Destroy { instance, reason, .. } => {
                    format!("destroy {instance}: {}", reason.as_str())
                }
                Action::Repeat { intent } => format!("repeat {intent}"),
                Action::Label { instance } => format!("label {instance}"),
            })
            .collect()
    }
}

/// The token of what an earlier lineage made and this one does not know.
const LOST: &str = "lost";

fn intent_of(tags: &tags::Tags) -> Option<IntentId> {
    let (index, offset) = tags.get(tags::INTENT)?.split_once('-')?;
    Some(IntentId { index: LogIndex(index.parse().ok()?), offset: offset.parse().ok()? })
}

fn tags_of(hash: &str, slot: Option<&Slot>, intent: Option<IntentId>) -> tags::Tags {
    let mut tags = tags::Tags::from([
        (tags::GROUP.to_owned(), "web".to_owned()),
        (tags::CONFIG_HASH.to_owned(), hash.to_owned()),
        (tags::OWNER.to_owned(), CLUSTER.to_owned()),
    ]);
    if let Some(slot) = slot {
        tags.insert(tags::SLOT.into(), slot.to_string());
        if let Slot::Logical(id) = slot {
            tags.insert(tags::LOGICAL_ID.into(), id.to_string());
        }
    }
    if let Some(intent) = intent {
        tags.insert(tags::INTENT.into(), intent.to_string());
    }
    tags
}

fn seed_of(slot: Option<&Slot>) -> tags::Tags {
    let mut seed = tags_of(tags::BOOTSTRAP, slot, None);
    seed.remove(tags::OWNER);
    seed
}

fn ids(names: &[&str]) -> Allocation {
    Allocation::LogicalIds(names.iter().map(|name| (*name).into()).collect())
}
