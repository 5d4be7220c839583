//! Stories of members that get another template while they run, and of members without work.

use super::*;
use crate::command::{MemberOrder, Order};
use crate::group::spec::Amount;

fn probed(image: &str, probe: u64, size: u32) -> GroupSpec {
    let mut spec = spec(image, Allocation::Size(size));
    spec.template.flavor.properties = Opaque::from_json(format!("{{\"Health\":{probe}}}"));
    spec
}

impl Story {
    fn order(&mut self, instance: &InstanceRef, order: Order) -> Answer {
        self.apply(Change::Member(MemberOrder { group: web(), instance: instance.clone(), order }))
    }

    fn tells(&mut self, facts: Vec<Fact>) {
        let report = Report::new(ObjectKey::group(&web()), self.group().revision, TERM);
        self.apply(Change::Report(report.with_facts(facts)));
    }

    /// A second in which the flavor can bring every change to who runs, and `works` of the calls to it succeed.
    fn second(&mut self, chance: &mut impl FnMut(u64) -> u64, works: u64) {
        self.now = self.now + Millis(1000);
        self.look();
        self.observed.health.values_mut().for_each(|sample| sample.streak = 3);
        let (target, templates) = (self.group().target, self.group().templates.clone());
        self.observed.in_place =
            templates.keys().map(|from| ((*from, target), crate::remediation::Effect::Live)).collect();
        let plan = self.plan();
        let report = plan.report(&web(), (self.group().revision, target), TERM, []);
        let before = self.group().clone();
        if !report.is_empty() {
            let Answer::Admitted(admissions) = self.apply(Change::Report(report)) else { panic!("so") };
            for admission in admissions {
                assert!(
                    matches!(admission, Admission::Granted(_)),
                    "{admission:?}: {plan:?}\n{:?}\n{:?}",
                    before.roster,
                    before.care
                );
            }
        }
        for (_, instance) in &plan.updating {
            let now = self.group().occupied(instance).map(|it| it.template);
            assert_eq!(now, Some(target), "what is planned is admitted, or it is planned for ever: {plan:?}");
        }
        let open: Vec<IntentId> = self.group().intents.keys().copied().collect();
        open.into_iter()
            .filter(|_| chance(2) == 0)
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|it| self.perform(it));
        let updated = |it: &InstanceRef| Fact::Updated { instance: it.clone(), template: target };
        let mut facts: Vec<Fact> = plan.update.iter().map(updated).collect();
        facts.extend(plan.drain.iter().map(|it| Fact::Drained { instance: it.clone() }));
        facts.extend(plan.activate.iter().map(|it| Fact::Activated { instance: it.clone() }));
        facts.retain(|_| chance(10) < works);
        if !facts.is_empty() {
            self.tells(facts);
        }
    }

    /// Goes on until that is so, and no slot has two.
    fn until(&mut self, what: &str, chance: &mut impl FnMut(u64) -> u64, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..200 {
            if is_so(self) && self.group().roster.pairs() == 0 {
                return;
            }
            self.second(chance, 10);
        }
        panic!("never: {what}: {:?}", self.group());
    }

    fn away(&self) -> usize {
        self.group().care.marks.values().filter(|mark| mark.drained.is_some()).count()
    }
}

/// Whatever is committed meanwhile, whoever falls ill or is drained: what is planned is admitted, nobody more than allowed
/// is away, and it ends with everybody at the latest template.
#[test]
fn changes_in_place_end_whatever_comes_between() {
    for seed in 1..=400u64 {
        let mut chance = seeded(seed);
        let mut story = Story::new(probed("v1", 0, 4)).settles();
        for _ in 0..60 {
            match chance(12) {
                0 => {
                    let mut next = probed(if chance(4) == 0 { "v2" } else { "v1" }, chance(3), 4);
                    next.updating.max_surge = Some(Amount::Members(chance(3) as u32));
                    next.updating.max_unavailable = Some(Amount::Members(1 + chance(2) as u32));
                    story.commit(next);
                }
                1 => {
                    let at = chance(story.provider.len() as u64) as usize;
                    story.provider[at].2 = if chance(2) == 0 { Health::Healthy } else { Health::Unhealthy };
                }
                2 => {
                    let all: Vec<InstanceRef> = story.group().members().cloned().collect();
                    let who = all[chance(all.len() as u64) as usize].clone();
                    let order = if chance(2) == 0 { Order::Drain } else { Order::Activate };
                    story.order(&who, order);
                }
                _ => {}
            }
            story.second(&mut chance, 5);
        }
        for (_, _, health) in &mut story.provider {
            *health = Health::Healthy;
        }
        let drained: Vec<InstanceRef> = story.group().care.marks.keys().cloned().collect();
        for it in &drained {
            story.order(it, Order::Activate);
        }
        story.steers(crate::command::Steer::Resume);
        let is_over = |story: &Story| {
            let group = story.group();
            group.outdated().next().is_none()
                && group.intents.is_empty()
                && group.roster.ready() == 4
                && matches!(group.phase, Phase::Succeeded { .. } | Phase::RolledBack { .. })
        };
        for _ in 0..400 {
            if is_over(&story) {
                break;
            }
            for (_, _, health) in &mut story.provider {
                *health = Health::Healthy;
            }
            story.second(&mut chance, 9);
        }
        assert!(is_over(&story), "seed {seed}: {:?}\n{:?}", story.plan(), story.group());
        assert_eq!(story.away(), 0);
    }
}

/// A predecessor that still goes, and limits that were lowered, keep a change waiting and do not make it a loop.
#[test]
fn who_is_on_its_way_goes_on_in_its_own_place() {
    let mut chance = seeded(7);
    let mut all_at_once = probed("v1", 1, 5);
    all_at_once.updating.max_surge = Some(Amount::Members(5));
    let mut story = Story::new(probed("v1", 0, 5)).settles();
    story.commit(all_at_once);
    story.second(&mut chance, 0);
    assert_eq!(story.group().updating_now(), 5, "all have begun, and none gets on");
    story.now = story.now + LONGEST_CALL;
    let mut one_at_a_time = probed("v1", 2, 5);
    one_at_a_time.updating.max_surge = Some(Amount::Members(1));
    story.commit(one_at_a_time);
    for _ in 0..60 {
        story.second(&mut chance, 10);
    }
    assert_eq!((story.group().outdated().count(), story.group().updating_now()), (0, 0));
}

/// Nobody knows what they were made from, so that a change of the flavor alone is no way to the declared template.
#[test]
fn members_of_unknown_origin_are_replaced() {
    let mut chance = seeded(3);
    let mut story = Story::new(probed("v1", 0, 2));
    for n in 0..2 {
        let tags = tags_of("of another time", Some(&Slot::Ordinal(n)), None);
        story.provider.push((InstanceId::new(format!("old{n}")), tags, Health::Healthy));
    }
    for _ in 0..3 {
        story.second(&mut chance, 10);
    }
    story.commit(probed("v1", 1, 2));
    for _ in 0..60 {
        story.second(&mut chance, 10);
    }
    assert!(story.provider.iter().all(|(id, ..)| !id.as_str().starts_with("old")), "{:?}", story.provider);
    assert_eq!(story.group().outdated().count(), 0);
}

/// Two members may be away when two are asked for, one after the other, and a rollout counts those that are about to go.
#[test]
fn who_is_about_to_be_drained_is_away_for_everybody_else() {
    let mut story = Story::of(3).settles();
    let all: Vec<InstanceRef> = story.group().members().cloned().collect();
    assert_eq!(story.order(&all[0], Order::Drain), Answer::Done);
    assert!(matches!(story.order(&all[1], Order::Drain), Answer::Refused(_)), "one may be away");
    assert_eq!((story.group().roster.ready(), story.group().serving()), (3, 2));
    story.look();
    assert_eq!(story.plan().drain, [all[0].clone()]);
}

/// What an operator takes away for a while says nothing about a new template, watched or not.
#[test]
fn a_member_without_work_neither_fails_nor_stops_a_rollout() {
    for monitor in [0, 3600] {
        let mut chance = seeded(5);
        let mut story = Story::of(4).settles();
        let mut next = spec("v2", Allocation::Size(4));
        next.updating.monitor = Millis::seconds(monitor);
        story.commit(next);
        story.until("two are new", &mut chance, |story| story.of_image("v2") >= 2);
        let hash = story.group().template().hash.clone();
        let new = story.provider.iter().find(|(_, tags, _)| tags[tags::CONFIG_HASH] == hash);
        let new = InstanceRef::new(story.group().plugin_of(story.group().target), &new.expect("one").0);
        assert_eq!(story.order(&new, Order::Drain), Answer::Done);
        for _ in 0..200 {
            story.second(&mut chance, 10);
        }
        assert_eq!(story.of_image("v2"), 4, "{monitor}: {:?}", story.group().phase);
        assert_eq!(story.order(&new, Order::Activate), Answer::Done);
        for _ in 0..20 {
            story.second(&mut chance, 10);
        }
        assert_eq!((story.away(), story.group().rollout.failed.len()), (0, 0));
        assert!(matches!(story.group().phase, Phase::Running { .. } | Phase::Succeeded { .. }), "{monitor}");
    }
}

/// In the first rollout of a group, and in any other, another may take the slot of a member of the right template.
#[test]
fn a_successor_that_was_asked_for_is_no_spare() {
    let mut chance = seeded(9);
    let mut story = Story::of(3).settles();
    story.commit(spec("v2", Allocation::Size(3)));
    story.until("one is new", &mut chance, |story| story.of_image("v2") >= 1);
    story.steers(crate::command::Steer::Pause);
    let hash = story.group().template().hash.clone();
    let new =
        story.provider.iter().find(|(_, tags, _)| tags[tags::CONFIG_HASH] == hash).expect("one").0.clone();
    let made = story.made;
    let new = InstanceRef::new(story.group().plugin_of(story.group().target), &new);
    assert_eq!(story.order(&new, Order::Replace), Answer::Done);
    for _ in 0..40 {
        story.second(&mut chance, 10);
    }
    assert_eq!((story.made, story.group().roster.pairs()), (made + 1, 0), "one is made, once");
    assert!(story.group().occupied(&new).is_none());
}

#[test]
fn other_fallback_types_replace_no_member_but_another_first_type_does() {
    let with_types = |properties: &str| {
        let mut spec = probed("v1", 1, 3);
        spec.template.instance.properties = Opaque::from_json(properties);
        spec
    };
    for (properties, made) in
        [(r#"{"type":"a","FallbackTypes":["b"]}"#, 3), (r#"{"type":"b","FallbackTypes":["a"]}"#, 6)]
    {
        let mut story = Story::new(with_types(r#"{"type":"a"}"#)).settles();
        story.commit(with_types(properties));
        for _ in 0..60 {
            story.second(&mut |_| 0, 100);
        }
        assert_eq!((story.made, story.group().roster.with_template(story.group().target).count()), (made, 3));
    }
}

/// A group of one whose update has begun, and does not succeed.
fn with_unfinished_update() -> (Story, InstanceRef) {
    let mut story = Story::new(probed("v1", 0, 1)).settles();
    story.commit(probed("v1", 1, 1));
    for _ in 0..3 {
        story.second(&mut seeded(1), 0);
    }
    let member = story.group().members().next().unwrap().clone();
    assert!(story.group().is_updating(&member));
    (story, member)
}

#[test]
fn a_step_that_the_agent_cannot_apply_pauses_the_rollout_before_the_deadline() {
    let (mut story, member) = with_unfinished_update();
    story.observed.failed_updates.insert(member.clone(), story.now);
    story.second(&mut seeded(1), 0);
    assert!(matches!(story.group().phase, Phase::Paused { .. }), "{:?}", story.group().phase);
    assert_eq!(Vec::from_iter(story.group().members()), [&member]);
}

#[test]
fn an_update_that_has_to_wait_is_not_forecast_as_a_replacement() {
    use crate::planner::forecast::{Verb, forecast};

    let (mut story, _) = with_unfinished_update();
    story.commit(probed("v1", 2, 1));
    story.second(&mut seeded(1), 0);
    let steps = forecast(&story.state, &web(), &story.observed, LogIndex(story.index), story.now).steps;
    assert_eq!(Vec::from_iter(steps.iter().map(|step| step.verb)), [Verb::Update]);
}
