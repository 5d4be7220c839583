//! A cluster that manages itself: each member of one group runs a manager, and destroying the member stops that manager instantly.

mod machines;
mod updates;

use std::time::Duration;

use model::command::Declaration;
use model::joining::JOIN_TOKEN;
use model::limits::MANAGERS_REST;
use model::spec::{Amount, Healing, Template, Updating};
use model::{Allocation, Answer, Change, GroupSpec, Millis, Opaque, Part};
use tokio::time::{Instant, sleep};

use crate::story::{Plan, Run, Story};
use machines::{BROKEN_IMAGES, Machines};

/// Covers several leader changes, each of which restarts the deadlines. It is no longer than `ProgressDeadline`.
const STEP_TIMEOUT: Duration = Duration::from_secs(600);
const GROUP: &str = "managers";
const ROLLOUT: &str = "a rollout";
const TWO_UNHEALTHY: &str = "two unhealthy machines";
/// If the wrong manager leaves first, the other has to follow, which leaves one voter.
const TWO_IN_ORDER: &str = "two unhealthy machines that must go in order";
/// The broken machine has to go first, although the group has no `Healing.Replace`.
const BLOCKED_ROLLOUT: &str = "a rollout that a broken machine blocks";

fn spec(names: &[u64], image: &str) -> GroupSpec {
    let part = |plugin: &str, text| Part {
        plugin: plugin.into(),
        properties: Opaque::from_json(format!("{text:?}")),
    };
    GroupSpec {
        id: GROUP.into(),
        allocation: Allocation::LogicalIds(names.iter().map(|it| format!("n{it}").as_str().into()).collect()),
        template: Template { instance: part("machines", image), flavor: part("manager", JOIN_TOKEN) },
        updating: Updating { healthy_deadline: Some(Millis::seconds(40)), ..Updating::default() },
        size_limits: Default::default(),
        majors: Default::default(),
        discards_data: false,
        healing: Default::default(),
    }
}

impl Story {
    pub(crate) async fn run_managers(self, seed: u64) -> Run {
        let mut run = Run { seed, ..Run::default() };
        let machines = Machines::with_seed_manager().await;
        let timeout = change_repeatedly(&machines, &self.plan, &mut run).await.err();
        machines.add_results_to(&mut run);
        run.violations.extend(timeout);
        run
    }
}

async fn change_repeatedly(machines: &Machines, plan: &Plan, run: &mut Run) -> Result<(), String> {
    let mut names = vec![0, 1, 2];
    let mut step = async |what: &str, change, voters: usize, members| {
        let began = Instant::now();
        let faults = raft::between(0, u64::from(plan.faults) / 4);
        let had_three = voters >= 3 && machines.voters() >= Some(3);
        let deadlocks = [TWO_IN_ORDER, BLOCKED_ROLLOUT].contains(&what);
        let keeps_two =
            || had_three && (!deadlocks || began.elapsed() < Duration::from_millis(MANAGERS_REST.0));
        // That step first has to end a deadlock, and then contains a whole rollout.
        let timeout = if what == BLOCKED_ROLLOUT { 2 * STEP_TIMEOUT } else { STEP_TIMEOUT };
        let mut injected = Vec::new();
        let work = async {
            let answer = machines.submit(change).await;
            assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
            if [TWO_UNHEALTHY, TWO_IN_ORDER].contains(&what) {
                machines.break_two(what == TWO_IN_ORDER);
            }
            for _ in 0..faults {
                sleep(Duration::from_millis(raft::between(0, 4000))).await;
                injected.push(machines.inject_fault());
            }
            while !machines.is_whole(GROUP, voters, members) {
                sleep(Duration::from_millis(200)).await;
            }
        };
        let mut killed = None;
        let watch = async {
            if plan.faults > 0 && raft::between(0, 1) == 0 {
                // Only the rollout replaces the leader's machine if it stays unhealthy.
                killed = Some(machines.kill_leader_after_a_removal(what != ROLLOUT).await);
            }
            while !keeps_two() || machines.voters() != Some(1) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        let result = tokio::select! {
            biased;
            () = watch => Err(format!("only one voter was left after {what}")),
            () = work => Ok(()),
            () = sleep(timeout) => Err(format!("there are no {voters} healthy voters after {what}")),
        };
        for fault in injected.into_iter().chain(killed) {
            *run.faults.entry(fault).or_default() += 1;
        }
        run.settled_in = run.settled_in.max(began.elapsed());
        result.map_err(|violation| format!("{violation}: {}", machines.describe()))
    };
    let declare = |spec| Change::Declare { items: vec![Declaration::of(spec)] };
    step("the first commit", declare(spec(&names, "v1")), 4, 3).await?;
    step("the seed's removal", Machines::remove_seed(), 3, 3).await?;
    let mut unused = 3..;
    for size in [5, 3, 1, 3] {
        while names.len() > size {
            names.remove(raft::between(0, names.len() as u64 - 1) as usize);
        }
        let missing = size - names.len();
        names.extend(unused.by_ref().take(missing));
        step("a resize", declare(spec(&names, "v1")), size, size).await?;
    }
    let broken = BROKEN_IMAGES[raft::between(0, BROKEN_IMAGES.len() as u64 - 1) as usize];
    step("a broken template", declare(spec(&names, broken)), 3, 3).await?;
    step(ROLLOUT, declare(spec(&names, "v2")), 3, 3).await?;
    let mut names = Vec::from_iter(unused.by_ref().take(3));
    step("a renaming", declare(spec(&names, "v2")), 3, 3).await?;
    let healing =
        Healing { replace: Some(true), unhealthy_for: Some(Millis::seconds(30)), ..Healing::default() };
    for what in [TWO_UNHEALTHY, TWO_IN_ORDER] {
        step(what, declare(GroupSpec { healing, ..spec(&names, "v2") }), 3, 3).await?;
    }
    // The breaker counts empty slots too.
    let max_unhealthy = Some(Amount::Members(3));
    let healing = Healing { boot_deadline: Some(Millis::seconds(40)), max_unhealthy, ..healing };
    step("a resize", declare(GroupSpec { healing, ..spec(&names[..1], "v2") }), 1, 1).await?;
    // The broken machine is the second of three or the third of five, whose departure lowers the fault tolerance.
    names.extend(unused.take(2 * raft::between(0, 1) as usize));
    let (size, grown) = (names.len(), GroupSpec { healing, ..spec(&names, "v2") });
    machines.break_boot_after(size / 2 - 1);
    step("a failed boot during growth", declare(grown), size, size).await?;
    let healing = Healing { replace: None, ..healing };
    machines.block_next_drain();
    step(BLOCKED_ROLLOUT, declare(GroupSpec { healing, ..spec(&names, "v3") }), size, size).await?;
    names.truncate(3);
    let last = GroupSpec { healing, ..spec(&names, "v3") };
    step("a resize", declare(last.clone()), 3, 3).await?;
    updates::update_in_place(machines, &last, plan, run).await
}
