//! Laws of every rollout, over small groups with all that they may ask for, whoever leads.

use super::*;
use crate::group::spec::{Window, Windows};

/// The slots that still have the member of before, alone: nobody has begun to replace it.
fn untouched(group: &GroupState) -> BTreeSet<Slot> {
    let is_so = |member: &Member| {
        let old = |it: &Occupied| it.terminating.is_none() && it.template != group.target;
        member.incoming.is_none() && member.occupied().is_some_and(old)
    };
    group.roster.iter().filter(|(_, member)| is_so(member)).map(|(slot, _)| slot.clone()).collect()
}

/// Some minutes of the next ten, and then the rest of the day.
fn some_windows(now: Timestamp, chance: &mut impl FnMut(u64) -> u64) -> Windows {
    let minute = (now.0 / 60_000) as u16;
    let mut at = minute;
    let mut all = Vec::new();
    for _ in 0..chance(3) {
        let from = at + chance(3) as u16 + 1;
        at = from + chance(2) as u16 + 1;
        all.push(Window::new(0x7f, from, at).expect("a window"));
    }
    all.push(Window::new(0x7f, minute + 10, 24 * 60).expect("a window"));
    Windows::new(&all).expect("a few")
}

#[test]
fn limits_batches_and_windows_hold_at_every_step_whoever_leads() {
    let (mut shut_for, mut leaders) = (0, 0);
    for seed in 1..=800u64 {
        let mut chance = seeded(seed);
        let size = 1 + chance(7) as u32;
        let (surge, unavailable) = (chance(4) as u32, chance(3) as u32);
        let batch = (chance(2) == 0).then(|| 1 + chance(size.into()) as u32);
        let mut updating = Updating {
            max_surge: members(surge),
            max_unavailable: members(if surge == 0 { unavailable.max(1) } else { unavailable }),
            batch: batch.map(Amount::Members),
            ..Updating::default()
        };
        let mut story = Story::new(updated("v1", size, updating)).settles();
        if chance(3) == 0 {
            updating.windows = some_windows(story.now, &mut chance);
        }
        let may = updating.disruption(&Allocation::Size(size));
        story.commit(updated("v2", size, updating));
        let told = format!("seed {seed}: {size} members, {updating:?}");
        for turn in 0.. {
            if chance(20) == 0 {
                leaders += 1;
                story.observed = Observed { leading_since: story.now, ..Observed::default() };
            }
            let before = untouched(story.group());
            let calls = chance(5) as usize;
            story.turn("v2", Health::Healthy, calls, &mut chance);
            let (after, group) = (untouched(story.group()), story.group());
            let new = |it: &Occupied| it.template == group.target && it.is_ready();
            let proven = group.roster.values().filter(|it| it.instances().any(new)).count();
            assert!(story.provider.len() <= size as usize + may.surge, "{told}: too many");
            assert!(group.roster.ready() + may.unavailable >= size as usize, "{told}: too few are ready");
            if let Some(until) = updating.windows.open_next(story.now) {
                shut_for += 1;
                assert_eq!(after, before, "{told}: another is replaced before {until:?}");
                let told = story.plan().waits.contains(&Wait::Window { until });
                assert!(told || after.is_empty(), "{:?}", story.plan());
            }
            if let Some(batch) = batch.filter(|_| after != before) {
                let most = (proven / batch as usize + 1) * batch as usize;
                assert!(
                    size as usize - after.len() <= most,
                    "{told}: {proven} are proven, {after:?} are left"
                );
            }
            if group.phase == (Phase::Succeeded { at: group.target }) && group.intents.is_empty() {
                break;
            }
            assert!(turn < 1500, "{told}: it does not end: {:?}", story.plan());
        }
        assert_eq!((story.of_image("v2"), story.of_image("v1")), (size as usize, 0), "{told}");
    }
    assert!(shut_for > 1000 && leaders > 100, "{shut_for} turns between windows, {leaders} new leaders");
}

/// Nobody is replaced in a night that never comes, however long that is; all else goes on.
#[test]
fn between_its_windows_a_group_is_filled_and_scaled_and_its_rollout_does_not_fail() {
    let monday = Window::new(1, 60, 120).expect("a window");
    let windows = Windows::new(&[monday]).expect("one");
    let updating = Updating { windows, max_surge: members(2), ..Updating::default() };
    let mut chance = seeded(29);
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    story.commit(updated("v2", 3, updating));
    let day = Millis::seconds(24 * 3600);
    for _ in 0..3 {
        story.now = story.now + day;
        story.turn("v2", Health::Healthy, 9, &mut chance);
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (3, 0));
    assert_eq!(story.group().phase, Phase::Running { to: Revision(2) }, "its deadline does not run");
    let shown = story.plan().waits.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    assert!(shown.contains("next update window, which opens on Mon 01:00 UTC"), "{shown}");
    // An added member and a lost one get the stable template: the target has never run.
    story.commit(updated("v2", 4, updating));
    story.provider.remove(0);
    for _ in 0..60 {
        story.turn("v2", Health::Healthy, 9, &mut chance);
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (4, 0));
    // What is taken back waits for no window.
    assert_eq!(story.steers(Steer::Abort), Answer::Done);
    for _ in 0..60 {
        story.turn("v1", Health::Healthy, 9, &mut chance);
    }
    assert_eq!(story.group().phase, Phase::RolledBack { at: story.group().target }, "{:?}", story.plan());
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (4, 0));
}

#[test]
fn a_hold_by_the_flavor_stops_replacements_and_the_deadline_but_not_healing() {
    let mut chance = seeded(31);
    let mut story = Story::new(updated("v1", 3, Updating::default())).settles();
    story.commit(updated("v2", 3, Updating::default()));
    story.observed.hold = Some((story.group().target, "the control plane is upgrading".into()));
    story.provider.remove(0);
    for _ in 0..60 {
        story.now = story.now + Millis::seconds(60);
        story.observed.held_at = story.now;
        story.turn("v2", Health::Healthy, 9, &mut chance);
    }
    assert_eq!((story.of_image("v1"), story.of_image("v2")), (3, 0));
    assert_eq!(story.group().phase, Phase::Running { to: Revision(2) });
    assert!(story.plan().waits.iter().any(|it| it.to_string().contains("the control plane is upgrading")));
    story.observed.hold = None;
    for _ in 0..60 {
        story.turn("v2", Health::Healthy, 9, &mut chance);
    }
    assert_eq!(story.group().phase, Phase::Succeeded { at: Revision(2) }, "{:?}", story.plan());
}

/// While a window is open, its minutes count; those between two do not.
#[test]
fn a_deadline_of_progress_runs_only_while_a_window_is_open() {
    let daily = Window::new(0x7f, 60, 65).expect("a window");
    let updating = Updating {
        windows: Windows::new(&[daily]).expect("one"),
        progress_deadline: Some(Millis::seconds(420)),
        ..Updating::default()
    };
    let mut chance = seeded(31);
    let mut story = Story::new(updated("v1", 2, updating)).settles();
    story.commit(updated("v2", 2, updating));
    let mut minutes = 0;
    while !matches!(story.group().phase, Phase::Paused { .. }) {
        // No call ever ends.
        story.turn("v2", Health::Healthy, 0, &mut chance);
        story.now = story.now + Millis::seconds(59);
        minutes += 1;
        assert!(minutes < 3 * 24 * 60, "{:?}", story.plan());
    }
    assert_eq!(story.group().rollout.cause, Some(Cause::NoProgress));
    // Five minutes on the first day, and two on the next.
    assert!((24 * 60..27 * 60).contains(&minutes), "after {minutes} minutes");
}
