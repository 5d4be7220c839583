//! Acts on the failure detector: asks for elections, holds them back, and makes way for them.

use std::time::Duration;

use model::{NodeId, Term};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Replica, Role};
use crate::profile::Profile;

impl Replica {
    /// Runs as long as the replica. Where no leader is known, openraft's own random timer calls the elections.
    pub(super) async fn time_elections(self, profile: Profile) {
        let voters = self.raft.with_raft_state(|it| it.membership_state.effective().voter_ids().count());
        if voters.await.is_ok_and(|it| it > 1) {
            sleep_until(self.votes_from).await;
        }
        let mut roles = self.watch_role();
        loop {
            let role = *roles.borrow_and_update();
            self.raft.runtime_config().elect(true);
            let work = async {
                match role {
                    Role::Leader { term } => self.step_aside(term, profile).await,
                    Role::Other { leader: Some(leader), .. } => self.watch_leader(leader, profile).await,
                    Role::Other { leader: None, .. } => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = roles.changed() => if changed.is_err() { return },
                () = work => {}
            }
        }
    }

    /// Asks for an election whenever the leader was silent for too long, and for none before.
    async fn watch_leader(&self, leader: NodeId, profile: Profile) {
        let (detector, heartbeat) = (&self.peers.detector, profile.heartbeat());
        let (mut suspected, mut not_before) = (None, Instant::now());
        loop {
            let (now, turn) = (Instant::now(), self.turn_after(leader, heartbeat));
            let heard = detector.heard_at();
            let due =
                heard.map(|at| (at + detector.patience()).max(not_before) + turn).filter(|due| now < *due);
            self.raft.runtime_config().elect(due.is_none());
            if due.is_none() && std::mem::replace(&mut suspected, heard) != heard {
                tracing::debug!(
                    %leader, patience = ?detector.patience(),
                    "no heartbeat from the leader; starting an election"
                );
                // It fails when the replica has stopped.
                let _ = self.raft.trigger().elect(true).await;
            }
            // Patience gets shorter when a connection ends.
            let next = due.unwrap_or(now + heartbeat).min(now + heartbeat);
            sleep_until(next).await;
            if next.elapsed() > heartbeat {
                // This process stood still: what the leader said meanwhile is still to be read.
                not_before = Instant::now() + heartbeat;
            }
        }
    }

    /// Voters ask one after the other, so that they do not split the vote. The first, too, leaves the others a moment: they
    /// may have heard the leader a little later.
    fn turn_after(&self, leader: NodeId, heartbeat: Duration) -> Duration {
        let voters = self.voter_sets().pop().unwrap_or_default();
        let before = voters.range(..self.identity.node).filter(|it| **it != leader).count();
        heartbeat / 20 + heartbeat / 2 * before as u32
    }

    /// A leader that no majority answers may still be heard by some, who then vote for nobody else. So it sends no heartbeats
    /// for long enough that they do, and then tries again.
    async fn step_aside(&self, term: Term, profile: Profile) {
        let (detector, beat) = (&self.peers.detector, profile.heartbeat());
        let (tries, is_quiet) = (profile.loyalty() * 2, profile.longest_silence() + beat * 2);
        // In beats, and not by the clock: while this process stands still, nobody can answer it.
        let mut unanswered = Duration::ZERO;
        loop {
            sleep(beat).await;
            let begins_again = self.holds_lease(term) || unanswered >= tries + is_quiet;
            unanswered = if begins_again { Duration::ZERO } else { unanswered + beat };
            detector.keep_quiet((unanswered >= tries).then_some(term.0));
        }
    }
}
