//! What is done is what was planned: the forecast of many random commits, held against a world in which calls take their
//! time, end in any order, and new members are not healthy at once.

use super::*;
use crate::command::Steer;
use crate::group::spec::{Amount, Canary};
use crate::planner::forecast::{Forecast, Step, Verb as Deed, Why, forecast};

/// A group on its way from one spec to another.
struct Trial {
    story: Story,
    /// When the calls that are under way end.
    ends: BTreeMap<IntentId, Timestamp>,
    /// From when on those that were made here are healthy.
    well_from: BTreeMap<InstanceId, Timestamp>,
    /// What was really done, in the order in which it ended.
    done: Vec<(Deed, Option<Slot>, Option<InstanceId>)>,
}

impl Trial {
    /// One turn of a leader: it lists, plans, claims and calls; then some time passes.
    fn turn(&mut self, chance: &mut impl FnMut(u64) -> u64) {
        let story = &mut self.story;
        for (instance, _, health) in &mut story.provider {
            if self.well_from.get(instance).is_some_and(|from| *from <= story.now) {
                *health = Health::Healthy;
            }
        }
        let before = std::mem::take(&mut story.observed.health);
        story.look();
        for (instance, sample) in &mut story.observed.health {
            // As whoever asks every member counts.
            match before.get(instance).filter(|before| before.health == sample.health) {
                Some(before) => (sample.since, sample.streak) = (before.since, before.streak + 1),
                None => sample.since = story.now,
            }
        }
        story.observed.in_flight = self.ends.keys().copied().collect();
        let plan = story.plan();
        for it in &plan.adopt {
            self.done.push((Deed::Adopt, Some(it.slot.clone()), Some(it.instance.clone())));
        }
        if plan.waits.iter().any(|it| matches!(it, Wait::Canary { until: None, .. })) {
            let verb = Verb::Rollout(Steer::Promote);
            assert_eq!(story.apply(Change::Object { key: ObjectKey::group(&web()), verb }), Answer::Done);
        }
        let report = plan.report(&web(), (story.group().revision, story.group().target), TERM, []);
        if !report.is_empty() {
            let Answer::Admitted(admissions) = story.apply(Change::Report(report)) else { panic!("so") };
            for admission in admissions {
                // What is denied is claimed again.
                let Admission::Granted(intent) = admission else { continue };
                self.ends.insert(intent, story.now + Millis(chance(9000)));
            }
        }
        story.now = story.now + Millis(200 + chance(2500));
        self.end_calls(chance);
    }

    /// The calls whose time has come end, in any order.
    fn end_calls(&mut self, chance: &mut impl FnMut(u64) -> u64) {
        let mut due: Vec<IntentId> =
            self.ends.iter().filter(|(_, at)| **at <= self.story.now).map(|(id, _)| *id).collect();
        while !due.is_empty() {
            let intent = due.swap_remove(chance(due.len() as u64) as usize);
            self.ends.remove(&intent);
            let task = self.story.group().intents.get(&intent).expect("it is open").task.clone();
            self.story.perform(intent);
            match task {
                Task::Provision { slot, .. } => {
                    self.done.push((Deed::Create, Some(slot), None));
                    let (made, _, health) = self.story.provider.last_mut().expect("it was made");
                    *health = Health::Unknown;
                    self.well_from.insert(made.clone(), self.story.now + Millis(chance(20_000)));
                }
                Task::Destroy { instance, slot, .. } => {
                    self.done.push((Deed::Destroy, slot, Some(instance.id)));
                }
                Task::Label { instance, .. } => self.done.push((Deed::Label, None, Some(instance))),
            }
        }
    }

    /// Nothing is done any more: it has succeeded, or whoever is ill keeps it from that.
    fn rests(&self) -> bool {
        let group = self.story.group();
        let is_there = |it: &InstanceRef| self.story.provider.iter().any(|(id, ..)| *id == it.id);
        let is_over = match group.phase {
            Phase::Running { .. } | Phase::Baking { .. } | Phase::RollingBack { .. } => false,
            Phase::Succeeded { .. } | Phase::RolledBack { .. } => group.outdated().next().is_none(),
            // A replacement that has begun is finished.
            Phase::Paused { .. } | Phase::Failed { .. } => group.roster.pairs() == 0,
        };
        // Members whose logical IDs were removed stay while too many others are unhealthy.
        let stays_unhealthy = |it: &InstanceRef| {
            self.story.provider.iter().any(|(id, _, health)| *id == it.id && *health == Health::Unhealthy)
        };
        let plan = || self.story.plan();
        let is_blocked = || {
            let is_settled = |it: &Occupied| it.is_ready() || stays_unhealthy(&it.instance);
            group.roster.vacant().is_empty()
                && group.roster.values().flat_map(Member::instances).all(is_settled)
                && plan().actions.is_empty()
                && plan().waits.iter().any(|it| matches!(it, Wait::Removal { .. }))
        };
        is_over
            && self.ends.is_empty()
            && group.intents.is_empty()
            && (group.present() == group.desired() || is_blocked())
            && group.members().all(is_there)
    }
}

fn any_updating(chance: &mut impl FnMut(u64) -> u64) -> Updating {
    let amount = |n: u64| Some(Amount::Members(n as u32));
    let surge = chance(4);
    Updating {
        gate: match chance(4) {
            0 => HealthGate::Count(1 + chance(4) as u32),
            1 => HealthGate::Duration(Millis(chance(15_000))),
            _ => HealthGate::Once,
        },
        max_surge: amount(surge),
        max_unavailable: amount(if surge == 0 { 1 + chance(3) } else { chance(3) }),
        monitor: Millis(chance(2) * chance(9000)),
        canary: (chance(4) == 0).then(|| Canary {
            count: 1,
            bake: Millis(1000 + chance(30_000)),
            manual: chance(2) == 0,
        }),
        ..Updating::default()
    }
}

fn any_allocation(named: bool, chance: &mut impl FnMut(u64) -> u64) -> Allocation {
    if !named {
        return Allocation::Size(chance(8) as u32);
    }
    let names: Vec<LogicalId> =
        ('a'..='h').filter(|_| chance(2) == 0).map(|it| it.to_string().into()).collect();
    Allocation::LogicalIds(if names.is_empty() { vec!["a".into()] } else { names })
}

/// Which of the earlier members are destroyed, and how many new ones remain. A member that is created from the stable template and
/// replaced later does not count: how many there are depends on when the target is proven.
type Deeds = (BTreeSet<InstanceId>, usize);

fn net_deeds(destroyed: Vec<Option<InstanceId>>, created: usize, before: &BTreeSet<InstanceId>) -> Deeds {
    let earlier: BTreeSet<InstanceId> =
        destroyed.iter().flatten().filter(|it| before.contains(*it)).cloned().collect();
    let temporary = destroyed.len() - earlier.len();
    (earlier, created - temporary)
}

fn foretold(forecast: &Forecast, before: &BTreeSet<InstanceId>) -> Deeds {
    let makes = |it: &&Step| matches!(it.verb, Deed::Create | Deed::Replace);
    let ends = |it: &&Step| matches!(it.verb, Deed::Destroy | Deed::Replace);
    // A step without a batch needs an operator.
    let steps = || forecast.steps.iter().filter(|it| it.batch.is_some());
    let ended = steps().filter(ends).map(|it| Some(it.instance.as_ref()?.id.clone()));
    net_deeds(ended.collect(), steps().filter(makes).count(), before)
}

fn really_done(trial: &Trial, before: &BTreeSet<InstanceId>) -> Deeds {
    let of = |deed| trial.done.iter().filter(move |it| it.0 == deed);
    net_deeds(of(Deed::Destroy).map(|it| it.2.clone()).collect(), of(Deed::Create).count(), before)
}

fn any_spec(version: &str, named: bool, chance: &mut impl FnMut(u64) -> u64) -> GroupSpec {
    GroupSpec { updating: any_updating(chance), ..spec(version, any_allocation(named, chance)) }
}

/// A group that has settled, or is on its way to something else, some of whose members are ill or gone.
fn any_group(named: bool, chance: &mut impl FnMut(u64) -> u64) -> Trial {
    let story = Story::new(any_spec("v1", named, chance)).settles();
    let mut trial = Trial { story, ends: BTreeMap::new(), well_from: BTreeMap::new(), done: Vec::new() };
    let is_on_its_way = chance(3) == 0;
    if is_on_its_way {
        trial.story.commit(any_spec("v2", named, chance));
        for _ in 0..chance(20) {
            trial.turn(chance);
        }
        // What is under way, and whether it becomes well, may be decided before or after what is planned begins: that
        // decides who goes.
        trial.story.now = trial.story.now + LONGEST_CALL;
        trial.end_calls(chance);
        trial.story.provider.iter_mut().for_each(|(_, _, health)| *health = Health::Healthy);
    }
    let provider = &mut trial.story.provider;
    for at in (0..provider.len()).rev() {
        match chance(8) {
            0 => drop(provider.remove(at)),
            1 if !is_on_its_way => provider[at].2 = Health::Unhealthy,
            _ => {}
        }
    }
    trial
}

#[test]
fn what_is_done_is_what_was_planned() {
    for seed in 1..=4000u64 {
        let mut chance = seeded(seed);
        let named = chance(3) == 0;
        let mut trial = any_group(named, &mut chance);
        let version = ["v1", "v2", "v3"][chance(3) as usize];
        let next = any_spec(version, named, &mut chance);
        let story = &mut trial.story;
        let told = format!("seed {seed}: {:?}\nto {next:?}\nwith {:?}", story.group(), story.provider);
        story.commit(next);
        story.look();
        story.observed.in_flight.clear();
        let planned = forecast(&story.state, &web(), &story.observed, LogIndex(story.index), story.now);
        let before: BTreeSet<InstanceId> = story.provider.iter().map(|(id, ..)| id.clone()).collect();
        trial.done.clear();
        for turn in 0.. {
            trial.turn(&mut chance);
            if trial.rests() {
                break;
            }
            assert!(turn < 3000, "{told}\nit does not end: {:?}", trial.story.plan());
        }
        let (planned_deeds, done) = (foretold(&planned, &before), really_done(&trial, &before));
        assert_eq!(planned_deeds, done, "{told}\nplanned {:?}\ndone {:?}", planned.steps, trial.done);
        for step in &planned.steps {
            let is_made = trial.done.iter().any(|it| (it.0, &it.1) == (Deed::Create, &step.slot));
            assert!(step.verb != Deed::Create || is_made, "{told}\n{step:?}");
            // Whoever is to be replaced has another template, and whoever goes without a successor is too many.
            let fits = match step.verb {
                Deed::Replace => step.why == Why::Outdated,
                // Of the older templates, when a slot has two.
                Deed::Destroy => matches!(step.why, Why::TooMany | Why::Unnamed | Why::Outdated),
                Deed::Create => matches!(step.why, Why::Missing | Why::Gone),
                _ => false,
            };
            let has_succeeded = trial.story.group().phase.is_over();
            assert!(fits && (step.batch.is_some() || !has_succeeded), "{told}\n{step:?}");
        }
    }
}
