use super::*;

async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns whether the leader lost the change that its follower had received.
async fn crash_while_two_voters_become_one() -> bool {
    let machines = Machines::with_seed_manager().await;
    machines.lock().push(Machine::default());
    let answer = machines.submit(Change::Join { manager: manager_on(1), token: None }).await;
    let Answer::Joined(node) = answer else { panic!("{answer:?}") };
    machines.lock()[1].node = Some(node);
    let follower = machines.start(1).await;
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
    let run = |seed: &u64| {
        raft::seed(*seed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(crash_while_two_voters_become_one())
    };
    assert!((0..200).filter(run).count() > 0, "the leader never lost the change");
}
