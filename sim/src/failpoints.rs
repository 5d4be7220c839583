//! Proves that the simulation detects the loss of each protection.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;

use model::failpoints::{OF_CLUSTERS, OF_ROLLOUTS, OF_STACKS, PROTECTIONS, Protection};
use sim::Kind::{Clusters, Everything, GroundTruth, Healing, Managers, Objects, Stacks, Volumes};
use sim::{Kind, Plan, run};

const COUNT: usize = PROTECTIONS.len() + OF_ROLLOUTS.len() + OF_STACKS.len() + OF_CLUSTERS.len();

/// For each failpoint: the kind of run, its [`Plan::only_faults`], a seed to try first, and a part of the violation that the
/// failpoint must cause. A seed that no longer causes the violation only costs time, because the search continues with others.
const EXPECTED: [(&str, Kind, &[u64], u64, &str); COUNT] = [
    ("vote-sync", Everything, &[11], 501, "accepted.committed_vote"),
    ("barrier+admission", Everything, &[7, 12], 502, "were wanted by then"),
    ("admission", Everything, &[7, 12], 523, "were wanted by then"),
    ("token", Everything, &[], 504, "was made while"),
    ("lease", Everything, &[3, 6, 10, 12], 504, "after a leader of term"),
    ("listing-guard", Everything, &[], 502, "was made while"),
    ("listed-is-there", Everything, &[], 506, "was made while"),
    ("late-tags", Everything, &[8, 10, 21], 510, "instances were destroyed where"),
    ("late-evidence", Everything, &[], 563, "was half made, and became a member"),
    ("running-is-ready", Everything, &[], 501, "has stopped, and is called ready"),
    ("returned", Everything, &[17], 501, "which had come back"),
    ("settling", Everything, &[], 504, "was made while"),
    ("instance-ref", Everything, &[], 524, "was made while"),
    ("refused-drain", Everything, &[], 511, "without its drain"),
    ("own-tags-first", Everything, &[21], 502, "was made while"),
    ("went-back", Everything, &[], 505, "follower log reversion"),
    ("breaker", Healing, &[], 502, "while many were ill at once"),
    ("removal-committed", Managers, &[], 501, "while its manager still voted"),
    ("voters-remain", Managers, &[], 501, "only one voter was left"),
    ("voterless-first", Managers, &[], 523, "healthy voters after a rollout:"),
    ("drain-blocker-leaves", Managers, &[], 501, "healthy voters after two unhealthy machines that"),
    ("creation-blocker-leaves", Managers, &[], 501, "healthy voters after a failed boot"),
    ("rollout-blocker-replaced", Managers, &[], 501, "healthy voters after a rollout that"),
    ("workloads-are-no-deadlock", Managers, &[], 556, "only one voter was left after two unhealthy"),
    ("quorum-restored", Managers, &[], 501, "after a broken template"),
    ("data-guard", Objects, &[], 501, "was replaced by the empty"),
    ("prune-waits", Objects, &[], 501, "must serve"),
    ("volume-guard", Volumes, &[1], 501, "without consent"),
    ("presumed-volumes", Volumes, &[7], 501, "without consent"),
    ("volume-check", Volumes, &[1, 2], 504, "without consent"),
    ("volumes-unknown", Volumes, &[6], 502, "without consent"),
    ("volume-memory", Volumes, &[5], 501, "without consent"),
    ("named-consent", Volumes, &[1], 501, "without consent"),
    ("consent-ends", Volumes, &[4], 501, "without consent"),
    ("taken-back", Volumes, &[0], 501, "is not taken back"),
    ("listed-running", GroundTruth, &[], 504, "must serve"),
    ("fresh-health", GroundTruth, &[], 502, "became stable"),
    ("vanished-fails", GroundTruth, &[], 502, "with Vanishes"),
    ("stable-has-run", GroundTruth, &[], 501, "the unproven version"),
    ("stable-template", GroundTruth, &[], 501, "the unproven version"),
    ("return-is-rollback", GroundTruth, &[], 530, ": Baking"),
    ("replaced-reason", GroundTruth, &[], 504, "was deleted while the slot exists"),
    ("stop-first", GroundTruth, &[], 504, "got an empty disk"),
    ("rename-in-turn", GroundTruth, &[], 505, "must serve"),
    ("open-creation", GroundTruth, &[], 505, "before its creation had ended"),
    ("unlisted-is-unknown+distrusted-stay", Stacks, &[0], 502, "a leader change alone has changed"),
    ("distrusted-stay", Stacks, &[1], 502, "must serve"),
    ("reachable-capacity", Stacks, &[2], 501, "the demand is not met during a zone outage"),
    ("interrupted-serves", Stacks, &[3], 503, "must serve"),
    ("backend-ports", Stacks, &[4], 501, "routing to port"),
    ("stable-while-unvalidated", Stacks, &[5], 502, "the demand is not met during a pending resource"),
    ("warm-pool-restart", Stacks, &[6], 501, "was created before the restart"),
    ("inherited-route", Stacks, &[12], 502, "must serve"),
    ("enrolled-until-gone", Stacks, &[3], 501, "lost its entry while it served"),
    ("entry-follows", Stacks, &[14], 501, "the entries are"),
    ("confirmed-change", Stacks, &[14], 501, "lost its entry while it served"),
    ("renamed-references", Stacks, &[15], 501, "a rename alone has changed"),
    ("renamed-records", Stacks, &[15], 502, "must serve"),
    ("create-first", Stacks, &[17], 505, "were destroyed without consent"),
    ("restore-hold", Stacks, &[18], 502, "a restore alone has changed"),
    ("adopted-hold", Stacks, &[18], 548, "is stopped while it is Serving"),
    ("fixed-fields", Clusters, &[], 506, "a fixed field changed"),
    ("requirements", Clusters, &[], 503, "with the unmet requirement"),
    ("cluster-stays", Clusters, &[], 502, "the removal of the cluster was not refused"),
    ("atomic-apply", Clusters, &[], 506, "the state is not that of one file"),
    ("if-revision", Clusters, &[], 502, "is no edit of the revision before it"),
    ("resolved-stays", Clusters, &[], 501, "an unchanged file"),
    ("pool-prune-waits", Clusters, &[], 502, "was pruned while"),
];

/// Checks the failpoint of this name, or `each`, and prints a table.
pub(crate) fn check(name: &str, plan: &Plan, seeds: Range<u64>, jobs: usize) -> ExitCode {
    if cfg!(not(feature = "failpoints")) {
        println!("this build has no failpoints; build it with --features failpoints");
        return ExitCode::FAILURE;
    }
    let chosen: Vec<_> = PROTECTIONS
        .iter()
        .chain(&OF_ROLLOUTS)
        .chain(&OF_STACKS)
        .chain(&OF_CLUSTERS)
        .filter(|it| name == "each" || name == it.0)
        .collect();
    if chosen.is_empty() {
        println!("there is no failpoint `{name}`; choose from: each, {}", EXPECTED.map(|it| it.0).join(", "));
        return ExitCode::FAILURE;
    }
    println!("| failpoint | seed | violation |\n|---|---|---|");
    let queue = Mutex::new(chosen.into_iter());
    let work = || {
        let next = std::iter::from_fn(|| queue.lock().expect("the lock is not poisoned").next());
        next.filter(|(name, without)| !is_detected(name, without, plan, seeds.clone())).count()
    };
    let undetected: usize = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers.into_iter().map(|it| it.join().expect("the worker does not panic")).sum()
    });
    if undetected == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Whether a seed causes the expected violation without the protection, and its control run with the protection causes none.
fn is_detected(name: &str, without: &'static [Protection], plan: &Plan, seeds: Range<u64>) -> bool {
    let (_, story, only_faults, known, expected) =
        EXPECTED.into_iter().find(|it| it.0 == name).expect("every failpoint is listed");
    let (control, mut other) = (Plan { story, only_faults, ..*plan }, None);
    for seed in std::iter::once(known).chain(seeds) {
        let mut violations = run(seed, &Plan { without, ..control }).violations;
        let Some(violation) = violations.iter().find(|it| it.contains(expected)) else {
            other = violations.pop().or(other);
            continue;
        };
        if let Some(unrelated) = run(seed, &control).violations.first() {
            println!(
                "| {name} | {seed} | FAILED: the control run ({story:?}) has a violation too: {unrelated} |"
            );
            return false;
        }
        let hint = if seed == known { "" } else { " (new: update sim/src/failpoints.rs)" };
        println!("| {name} | {seed}{hint} | {violation:.240} |");
        return true;
    }
    println!("| {name} | none | FAILED: no run reported `{expected}`; last other violation: {other:?} |");
    false
}
