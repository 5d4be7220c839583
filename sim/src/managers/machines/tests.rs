use super::*;

async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Starts a manager on a new machine.
async fn add_manager(machines: &Machines) -> (NodeId, Replica) {
    let number = machines.lock().len();
    machines.lock().push(Machine::default());
    let answer = machines.submit(Change::Join { manager: manager_on(number), token: None }).await;
    let Answer::Joined(node) = answer else { panic!("{answer:?}") };
    machines.lock()[number].node = Some(node);
    (node, machines.start(number).await)
}

fn has_voters(replica: &Replica, count: usize) -> bool {
    matches!(&replica.voter_sets()[..], [set] if set.len() == count)
}

/// Runs a scenario with many seeds, and counts those for which it returns true.
fn count_seeds(seeds: u64, scenario: impl AsyncFn() -> bool) -> usize {
    let run = |seed: &u64| {
        raft::seed(*seed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(scenario())
    };
    (0..seeds).filter(run).count()
}

/// Returns whether the leader lost the change that its follower had received.
async fn crash_while_two_voters_become_one() -> bool {
    let machines = Machines::with_seed_manager().await;
    let (node, follower) = add_manager(&machines).await;
    until("both vote", || follower.voter_sets() == [[SEED, node].into()]).await;

    let is_alone = |it: &Replica| it.voter_sets() == [[SEED].into()];
    machines.submit(Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed }).await;
    until("the follower has the change", || is_alone(&follower) || machines.lock()[1].running.is_none())
        .await;
    machines.cut_power(0);
    let has_lost_it = !is_alone(&machines.start(0).await);

    let seed_leads = || machines.leader().is_some_and(|(number, it)| number == 0 && is_alone(&it));
    until("the remaining manager leads alone", seed_leads).await;
    until("the removed manager exits", || machines.lock()[1].running.is_none()).await;
    has_lost_it
}

#[test]
fn a_removed_manager_stays_until_the_loss_of_its_vote_is_committed() {
    assert!(count_seeds(200, crash_while_two_voters_become_one) > 0, "the leader never lost the change");
}

/// Returns whether the removed manager was elected, and replaced the former leader's uncommitted entry that took its vote.
async fn isolate_the_leader_while_four_voters_become_three() -> bool {
    let machines = Machines::with_seed_manager().await;
    let (_, former_leader) = machines.leader().expect("the seed leads");
    // The follower with the lowest ID is the first to call an election.
    let (node, removed) = add_manager(&machines).await;
    for _ in 0..2 {
        add_manager(&machines).await;
    }
    until("all four vote", || has_voters(&removed, 4)).await;
    let isolate_from = |others: &[usize]| {
        machines.net.heal();
        for other in others {
            machines.net.cut(0, *other);
            machines.net.cut(*other, 0);
        }
    };
    let leads = |wanted| machines.leader().is_some_and(|(number, _)| number == wanted);

    // The delay leaves time to cut the links before the entry arrives.
    machines.net.slow(50);
    machines.submit(Change::SetMemberRole { nodes: vec![node], role: MemberRole::Removed }).await;
    until("the leader has the change", || has_voters(&former_leader, 3)).await;
    isolate_from(&[1, 2, 3]);
    until("another manager leads", || (1..4).any(leads)).await;

    isolate_from(&[2, 3]);
    until("the entry is replaced, or the removed manager does not lead", || {
        has_voters(&former_leader, 4) || !leads(1)
    })
    .await;
    let has_followed = has_voters(&former_leader, 4);

    machines.net.heal();
    until("the removed manager exits", || machines.lock()[1].running.is_none()).await;
    until("three voters have a leader", || machines.leader().is_some_and(|(_, it)| has_voters(&it, 3))).await;
    has_followed
}

#[test]
fn a_former_leader_follows_a_manager_whose_removal_was_not_committed() {
    let followed = count_seeds(10, isolate_the_leader_while_four_voters_become_three);
    assert!(followed > 0, "the former leader never followed the removed manager");
}
