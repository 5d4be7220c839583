//! Runs seeds of the simulation and prints what went wrong in them, what was checked, and which failed.

#![allow(clippy::print_stdout)]

mod failpoints;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use sim::{Kind, Moment, Plan, Run, run};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// A whole cluster in simulated time, attacked as a seed says
#[derive(Parser)]
struct Args {
    /// Repeat this one seed, and tell what happens
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to run
    #[arg(long, default_value_t = 100)]
    runs: u64,
    /// Start no further run after this time
    #[arg(long, value_name = "SECONDS", conflicts_with = "without")]
    within: Option<u64>,
    /// The first of them; without it, one that nobody has run before
    #[arg(long)]
    first: Option<u64>,
    /// How many run beside each other
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Leave out one protection (in a build with the feature `failpoints`), or `each` in turn. A seed must
    /// cause the expected violation without the protection, and none with it
    #[arg(long)]
    without: Option<String>,
    /// A group of five changes its template again and again while leaders die, and is never short of a member
    #[arg(long, conflicts_with_all = ["sweep", "without"])]
    rollouts: bool,
    /// Members fall ill while leaders die: a few are replaced, many at once are not
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts"])]
    healing: bool,
    /// Random operator actions, broken versions and zone outages, checked against what really serves
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing"])]
    ground_truth: bool,
    /// Resources, a group, an enrollment and an ingress are applied, changed and deleted while leaders die
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing", "ground_truth"])]
    objects: bool,
    /// The managers run on a group that goes from 3 to 5, 3, 1 and 3 members and gets a broken template, and keep their quorum
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing", "ground_truth", "objects"])]
    managers: bool,
    /// Random stacks of groups, an ingress and an autoscaler go through faults and changes, and keep serving
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing", "ground_truth", "objects", "managers"])]
    stacks: bool,
    /// Machines with volumes go through outages, rollouts and scaling, and lose no data without consent
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing", "ground_truth", "objects", "managers", "stacks"])]
    volumes: bool,
    /// Two operators edit and apply a cluster file under the default faults, and the machines follow the accepted files
    #[arg(long, conflicts_with_all = ["sweep", "without", "rollouts", "healing", "ground_truth", "objects", "managers", "stacks", "volumes"])]
    clusters: bool,
    /// With --stacks or --volumes: draw only these episodes, by their numbers in sim/src/truth/stack/episodes.rs or sim/src/volumes.rs
    #[arg(long, value_name = "N,...", value_delimiter = ',')]
    episodes: Vec<u64>,
    /// Faults in one run
    #[arg(long, default_value_t = 10)]
    faults: u32,
    /// With --seed: a manager dies at this moment, beside everything else
    #[arg(long, requires = "seed", value_name = "MOMENT")]
    at: Option<Moment>,
    /// Repeat one seed once for each moment at which a manager may die: before each write and sync of
    /// each disk, before and after each call to the provider
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seed", "first", "without"])]
    sweep: Option<u64>,
    /// Of these moments, take one in so many
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
    /// Of these moments, take so many, evenly spaced
    #[arg(long, value_name = "N", requires = "sweep", conflicts_with = "every")]
    moments: Option<NonZeroU64>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let size = if args.rollouts { 5 } else { Plan::default().size };
    let story = match (args.rollouts, args.healing, args.ground_truth) {
        (true, _, _) => Kind::Rollouts,
        (_, true, _) => Kind::Healing,
        (_, _, true) => Kind::GroundTruth,
        _ if args.objects => Kind::Objects,
        _ if args.managers => Kind::Managers,
        _ if args.stacks => Kind::Stacks,
        _ if args.volumes => Kind::Volumes,
        _ if args.clusters => Kind::Clusters,
        _ => Kind::Everything,
    };
    let plan = Plan {
        faults: args.faults,
        story,
        size,
        only_faults: args.episodes.clone().leak(),
        ..Plan::default()
    };
    if let Some(seed) = args.seed {
        let named = std::env::var("RUST_LOG").unwrap_or_else(|_| "error".to_owned());
        let filter: Targets = named.parse().expect("RUST_LOG names levels, or targets and levels");
        let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).without_time();
        tracing_subscriber::registry().with(lines.with_filter(filter)).init();
        let run = run(seed, &Plan { loud: true, dies_at: args.at, ..plan });
        println!("{run:#?}");
        return if run.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let first = args.first.unwrap_or_else(|| rand::random::<u64>() >> 1);
    if let Some(name) = &args.without {
        return failpoints::check(name, &plan, first..first + args.runs, args.jobs);
    }
    let began = Instant::now();
    let until = args.within.map(|seconds| began + Duration::from_secs(seconds));
    let runs = match args.sweep {
        None => run_all(args.runs, args.jobs, until, |at| (first + at, plan)),
        Some(seed) => {
            let Run { moments, violations, .. } = run(seed, &plan);
            if !violations.is_empty() {
                tell_violations(seed, &plan, &violations);
                return ExitCode::FAILURE;
            }
            let every = args.moments.map_or(args.every, |wanted| (moments.len() as u64 / wanted).max(1));
            let most = args.moments.map_or(usize::MAX, |wanted| wanted.get() as usize);
            // The seed chooses the offset, so that sweeps of many seeds together cover all moments.
            let chosen = moments.iter().skip((seed % every) as usize).step_by(every as usize);
            let chosen: Vec<Moment> = chosen.take(most).copied().collect();
            println!("seed {seed}: a death at {} of {} moments", chosen.len(), moments.len());
            run_all(chosen.len() as u64, args.jobs, until, |at| {
                (seed, Plan { dies_at: Some(chosen[at as usize]), ..plan })
            })
        }
    };
    report(&runs, began.elapsed())
}

/// Runs so many, some beside each other, and tells at once which broke a promise.
fn run_all(
    runs: u64,
    jobs: usize,
    until: Option<Instant>,
    what: impl Fn(u64) -> (u64, Plan) + Sync,
) -> Vec<Run> {
    let next = AtomicU64::new(0);
    let done: Mutex<Vec<Run>> = Mutex::default();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    if at >= runs || at > 0 && until.is_some_and(|until| Instant::now() >= until) {
                        return;
                    }
                    let (seed, plan) = what(at);
                    let run = run(seed, &plan);
                    tell_violations(seed, &plan, &run.violations);
                    // Only what the report needs: there may be thousands.
                    let run = Run { moments: Vec::new(), ..run };
                    done.lock().expect("no worker panics while holding the runs").push(run);
                }
            });
        }
    });
    done.into_inner().expect("no worker panics while holding the runs")
}

/// Prints each, with the command that repeats its run.
fn tell_violations(seed: u64, plan: &Plan, violations: &[String]) {
    let moment = plan.dies_at.map(|it| format!(" --at {it}")).unwrap_or_default();
    let faults = if plan.faults == Plan::default().faults {
        String::new()
    } else {
        format!(" --faults {}", plan.faults)
    };
    let story = match plan.story {
        Kind::Everything => "",
        Kind::Rollouts => " --rollouts",
        Kind::Objects => " --objects",
        Kind::Managers => " --managers",
        Kind::Stacks => " --stacks",
        Kind::Volumes => " --volumes",
        Kind::Clusters => " --clusters",
        Kind::Healing => " --healing",
        Kind::GroundTruth => " --ground-truth",
    };
    let episodes = String::from_iter(plan.only_faults.iter().map(|it| format!(" --episodes {it}")));
    for violation in violations {
        println!(
            "seed {seed}{moment}: {violation}\n   repeat it with: sim --seed {seed}{moment}{faults}{story}{episodes}"
        );
    }
}

fn report(runs: &[Run], took: Duration) -> ExitCode {
    let mut faults: BTreeMap<&str, usize> = BTreeMap::new();
    for run in runs {
        for (fault, count) in &run.faults {
            *faults.entry(fault).or_default() += count;
        }
    }
    println!("\n| what went wrong | how often |\n|---|---|");
    for (fault, count) in &faults {
        println!("| {fault} | {count} |");
    }
    let total = |what: fn(&Run) -> usize| runs.iter().map(what).sum::<usize>();
    let red = runs.iter().filter(|run| !run.violations.is_empty()).count();
    let mut settled: Vec<Duration> = runs.iter().map(|run| run.settled_in).collect();
    settled.sort();
    let at = |share: f64| {
        settled.get(((settled.len() as f64 * share) as usize).min(settled.len().saturating_sub(1)))
    };
    println!("\n| what was checked | |\n|---|---|");
    println!("| runs, and how many broke a promise | {}, {red} |", runs.len());
    println!("| instances made and destroyed | {}, {} |", total(|run| run.made), total(|run| run.destroyed));
    println!("| client writes and reads in order | {} |", total(|run| run.operations));
    if let (Some(middle), Some(worst)) = (at(0.5), at(1.0)) {
        println!(
            "| from the last fault to as declared, simulated | median {:.1} s, worst {:.1} s |",
            middle.as_secs_f64(),
            worst.as_secs_f64()
        );
    }
    println!("| took | {:.0} s |", took.as_secs_f64());
    if red == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
