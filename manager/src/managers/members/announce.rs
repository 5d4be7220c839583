//! Announces this manager's address and details to the leader.
//!
//! A manager that no leader is contacting keeps announcing itself, because its peers may have an outdated
//! address for it.

use std::time::Duration;

use model::command::Manager;
use raft::{Application, Dial, JoinError, Joined, Role};
use tokio::sync::watch;

use super::{EVERY, Members};
use crate::managers::join::join_error;
use crate::managers::outage::Outage;

/// The longest pause between two announcements.
const ANNOUNCED_AGAIN: Duration = Duration::from_secs(60);
/// The pause between two while no leader calls this manager.
const MISSED_AGAIN: Duration = Duration::from_secs(1);

impl Members {
    /// Records the instance, the address and the version of this manager in the state, if they have changed
    /// since its last start.
    pub(crate) async fn announce(&self, me: &Manager) {
        let mut states = self.replica.watch_declared();
        let mut backoff = spi::Backoff::new(EVERY, ANNOUNCED_AGAIN);
        loop {
            let state = states.borrow_and_update().state.clone();
            if state.removed.contains_key(&self.me()) {
                return;
            }
            let known = state.managers.get(&self.me()).cloned();
            match known {
                Some(known) => {
                    let current = as_recorded(me, &known);
                    if current == known {
                        return;
                    }
                    match self.announce_to_any(vouched_for(current)).await {
                        // A leader of an older version does not record what it does not know.
                        Ok(_) => {}
                        // What a member refuses at the moment, such as one that lags, the leader may accept.
                        Err(JoinError::BadToken(error) | JoinError::Refused(error)) => tracing::warn!(
                            error,
                            "cannot announce this manager to the cluster; other managers may keep using \
                             its previous address until this succeeds"
                        ),
                        Err(JoinError::Temporary(error)) => tracing::debug!(
                            error,
                            "this manager is not announced to the cluster yet; retrying"
                        ),
                    }
                    tokio::time::sleep(backoff.next_pause()).await;
                }
                // It is not caught up yet.
                None => {
                    if states.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Says where this manager is as long as no leader calls it: the others may have another address of it than its own
    /// state, such as that of a copy of its disk.
    pub(crate) async fn announce_while_missed(
        &self,
        me: &Manager,
        mut outages: watch::Receiver<Option<Outage>>,
    ) {
        while outages.wait_for(Option::is_some).await.is_ok() {
            let state = self.replica.published().state;
            // A manager that stopped right after it joined knows its peers, but may not have applied its own entry.
            let has_joined = self.replica.members().len() > 1 && !state.removed.contains_key(&self.me());
            if let Some(known) = state.managers.get(&self.me()).or(has_joined.then_some(me)) {
                let current = as_recorded(me, known);
                if let Err(error) = self.announce_to_any(vouched_for(current)).await {
                    tracing::debug!(
                        %error,
                        "no leader is contacting this manager, and announcing its address failed"
                    );
                }
            }
            tokio::time::sleep(MISSED_AGAIN).await;
        }
    }

    /// To the leader; without a known leader, to any member: the leader may still use the previous address of
    /// this manager.
    async fn announce_to_any(&self, application: Application) -> Result<Joined, JoinError> {
        let mut last = self.admit(application.clone()).await;
        if !matches!(*self.role.borrow(), Role::Other { leader: None, .. }) {
            return last;
        }
        for member in self.replica.members().iter().filter(|member| member.node != self.me()) {
            let Ok(line) = self.dial.dial(&member.address) else { continue };
            match raft::join(line, &application, Duration::from_secs(2)).await {
                Ok(joined) => return Ok(joined),
                Err(status) => last = Err(join_error(&status)),
            }
        }
        last
    }
}

/// What the cluster records of this manager; its name and its disk stay what they were.
fn as_recorded(me: &Manager, known: &Manager) -> Manager {
    let mut current = Manager { storage: known.storage.clone(), name: known.name.clone(), ..me.clone() };
    // Which member of a group it runs on, the cluster knows, and it need not.
    if let Some(member) = known.instance.as_ref().filter(|it| it.by_group) {
        let said = current.instance.get_or_insert_with(|| member.clone());
        said.by_group = said.by_group || said.may_equal(member);
    }
    current
}

/// Its certificate authenticates it.
fn vouched_for(manager: Manager) -> Application {
    Application { manager, token: None, csr: Default::default(), vouched: true, clock_ahead_ms: None }
}
