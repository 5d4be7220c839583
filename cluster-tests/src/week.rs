//! A simulated week of load, served by the autoscaler's decision function or by a plain threshold policy.
//!
//! The load is counted in members. It follows a daily wave between 4 and 40, is halved at the weekend, and has noise with a standard
//! deviation of 8%. A machine takes two minutes to boot. The leader fails 20 times: a step passes without a decision, the next has no
//! reading, and only the stored memory survives.

use std::f64::consts::TAU;

use autoscale::{Group, Inputs, Measure, Member, MemberState, Memory, Policy, Reading, Signal};
use model::{Millis, Timestamp};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const STEP: Millis = Millis::seconds(15);
const STEPS_PER_DAY: usize = 24 * 3600 / 15;
const BOOT: Millis = Millis::seconds(120);
const KILLS: usize = 20;
const SCALE_UP_DELAY: Millis = Millis::seconds(30);
const SCALE_DOWN_DELAY: Millis = Millis::seconds(600);
/// The utilization that the autoscaler aims at.
const TARGET: f64 = 0.7;
/// The threshold policy adds or removes one member outside this utilization, and then pauses.
const THRESHOLDS: (f64, f64) = (0.4, 0.8);
const COOLDOWN: Millis = Millis::seconds(300);

#[derive(Debug, Default)]
pub struct Outcome {
    /// In member-hours.
    pub unmet: f64,
    pub idle: f64,
    pub resizes: u32,
    /// Resizes that followed one in the other direction within their delay.
    pub reversals: u32,
}

/// The outcomes of the autoscaler and of the threshold policy, under the same load.
pub fn compare(seed: u64) -> [Outcome; 2] {
    let (mut random, mut noise) = (StdRng::seed_from_u64(seed), 0.0);
    let load = |step: usize| {
        // Uniform innovations of this width give a standard deviation of 0.08.
        noise = 0.95 * noise + random.random_range(-0.0433..0.0433);
        let wave = 22.0 - 18.0 * (TAU * step as f64 / STEPS_PER_DAY as f64).cos();
        wave * (1.0 + noise) * if step / STEPS_PER_DAY >= 5 { 0.5 } else { 1.0 }
    };
    let loads: Vec<f64> = (0..7 * STEPS_PER_DAY).map(load).collect();
    let kills: Vec<usize> = (0..KILLS).map(|_| random.random_range(0..loads.len())).collect();
    [serve(&loads, autoscaler(kills)), serve(&loads, thresholds())]
}

/// A policy gets the step, the time, the load and the group, and returns the new size.
fn serve(loads: &[f64], mut policy: impl FnMut(usize, Timestamp, f64, &Group) -> u32) -> Outcome {
    let (mut group, mut outcome, hours) =
        (Group::new("web".into()), Outcome::default(), STEP.0 as f64 / 3.6e6);
    let (mut grown_at, mut shrunk_at) = (Timestamp(0), Timestamp(0));
    resize(&mut group, 6, Timestamp(0));
    for (step, load) in loads.iter().enumerate() {
        let now = Timestamp(1_000_000_000) + STEP * step as u64;
        group
            .members
            .iter_mut()
            .filter(|it| it.since + BOOT <= now)
            .for_each(|it| it.state = MemberState::Ready);
        outcome.unmet += (load - ready(&group)).max(0.0) * hours;
        outcome.idle += (f64::from(group.size) - load.min(ready(&group))) * hours;
        let size = policy(step, now, *load, &group);
        if size != group.size {
            let is_reversal = if size > group.size {
                now.since(shrunk_at) < SCALE_UP_DELAY
            } else {
                now.since(grown_at) < SCALE_DOWN_DELAY
            };
            *if size > group.size { &mut grown_at } else { &mut shrunk_at } = now;
            (outcome.resizes, outcome.reversals) =
                (outcome.resizes + 1, outcome.reversals + u32::from(is_reversal));
            resize(&mut group, size, now);
        }
    }
    outcome
}

fn ready(group: &Group) -> f64 {
    group.members.iter().filter(|it| it.state == MemberState::Ready).count() as f64
}

/// The newest members go first.
fn resize(group: &mut Group, size: u32, since: Timestamp) {
    let mut number = group.members.len();
    group.size = size;
    group.members.resize_with(size as usize, || {
        number += 1;
        let instance = model::InstanceRef { plugin: "p".into(), id: format!("i{number}").into() };
        Member {
            instance,
            state: MemberState::Booting,
            since,
            slot: number as u32,
            stays: false,
            is_current: true,
            node: None,
            is_new: true,
        }
    });
}

fn autoscaler(kills: Vec<usize>) -> impl FnMut(usize, Timestamp, f64, &Group) -> u32 {
    let policy = Policy {
        min: 1,
        max: 100,
        scale_up_delay: SCALE_UP_DELAY,
        scale_down_delay: SCALE_DOWN_DELAY,
        ..Policy::default()
    };
    let mut memory = Memory::default();
    move |step, now, value, group| {
        if kills.contains(&step) {
            memory = serde_json::from_value(serde_json::to_value(&memory).expect("JSON")).expect("a memory");
            return group.size;
        }
        let is_new_leader = kills.iter().any(|it| it + 1 == step);
        let reading = if is_new_leader {
            Reading::Awaited
        } else {
            Reading::Value(Measure::Total { value, target: TARGET })
        };
        let signals = &[Signal { name: "load".into(), reading }];
        let decision = autoscale::decide(
            &policy,
            &Inputs { now, groups: std::slice::from_ref(group), signals, cluster: None },
            &memory,
        );
        memory = decision.memory;
        decision.resizes.first().map_or(group.size, |it| it.to)
    }
}

fn thresholds() -> impl FnMut(usize, Timestamp, f64, &Group) -> u32 {
    let mut changed_at = Timestamp(0);
    move |_, now, load, group| {
        let size = match load / ready(group) {
            _ if now < changed_at + COOLDOWN => group.size,
            used if used > THRESHOLDS.1 => group.size + 1,
            used if used < THRESHOLDS.0 => (group.size - 1).max(1),
            _ => group.size,
        };
        if size != group.size {
            changed_at = now;
        }
        size
    }
}
