//! Keeps Kubernetes' idea of who has access in line with the tokens. Only the leader does that, in one task.

use std::collections::BTreeSet;
use std::time::Duration;

use model::objects::cluster::{Rights, UserRole};
use model::{State, Timestamp};
use spi::{Grant, Grants, Permission};

use super::{Granted, Service};
use crate::auth::credential;

/// This repairs a binding that someone has changed, and a namespace that was created again.
const REPAIR_INTERVAL: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Clients wait five seconds for credentials.
const GRANT_TIMEOUT: Duration = Duration::from_secs(3);

fn grant_of(rights: Rights) -> Grant {
    let in_namespace = |role| if role == UserRole::Viewer { Permission::View } else { Permission::Edit };
    Grant {
        // Whoever can edit every namespace can make themselves an admin.
        cluster: rights
            .role
            .map(|it| if it == UserRole::Admin { Permission::Admin } else { Permission::View }),
        namespaces: rights.namespaces.into_iter().map(|(name, role)| (name, in_namespace(role))).collect(),
    }
}

fn grants_in(state: &State, now: Timestamp) -> Grants {
    let live = state.tokens.iter().filter(|(_, it)| !it.has_owner_expired(now));
    let logins = live.filter_map(|(id, it)| Some((id.short().to_owned(), grant_of(it.kubernetes_rights()?))));
    let namespaces = BTreeSet::from_iter(state.people().namespaces().cloned());
    Grants { logins: logins.collect(), namespaces: Vec::from_iter(namespaces) }
}

/// How long until the next owner's access expires.
fn until_next_expiry(state: &State, now: Timestamp) -> Duration {
    let next = state.tokens.values().filter_map(|it| it.owner_until()).filter(|end| *end > now).min();
    next.map_or(Duration::MAX, |end| Duration::from_millis(end.since(now).0))
}

impl Service {
    /// Runs for as long as this manager leads.
    pub(crate) async fn keep_grants(self) {
        self.granted.send_replace(Granted::default());
        let mut states = self.replica.watch_state();
        loop {
            let state = states.borrow_and_update().state.clone();
            let now = credential::now();
            let pause = if self.grant(now).await { REPAIR_INTERVAL } else { RETRY_INTERVAL };
            let wake = tokio::time::sleep(pause.min(until_next_expiry(&state, now)));
            let revision =
                |state: &State| state.cluster_key().and_then(|key| state.revisions.get(key).copied());
            let changed = states.wait_for(|it| {
                !it.state.tokens.ptr_eq(&state.tokens) || revision(&it.state) != revision(&state)
            });
            tokio::select! {
                () = wake => {}
                is_open = async { changed.await.is_ok() } => if !is_open { return },
            }
        }
    }

    /// Returns whether nothing is left to do.
    async fn grant(&self, now: Timestamp) -> bool {
        let state = self.replica.published().state;
        let cluster =
            api::last_backup::cluster_in(&state).filter(|(_, it)| it.is_kubernetes() && state.level >= 5);
        let Some(control_plane) = cluster.and_then(|(_, it)| it.groups.into_iter().next()) else {
            return true;
        };
        // A deposed leader must not bring back a login that its successor has removed.
        let Ok(raft::Published { state, .. }) = self.read().await else { return false };
        let Some(group) = state.group(&control_plane) else { return true };
        let grants = grants_in(&state, now);
        let failure = self.world.authorize(&group.spec, &grants).await.err().map(|it| it.message);
        let is_done = failure.is_none();
        self.granted.send_modify(|it| {
            if is_done {
                it.logins = grants.logins.into_keys().collect();
            }
            it.failure = failure;
        });
        is_done
    }

    /// Waits briefly until Kubernetes knows the login, so that its first request is not refused.
    pub(super) async fn await_grant(&self, login: &str) {
        let mut granted = self.granted.subscribe();
        drop(tokio::time::timeout(GRANT_TIMEOUT, granted.wait_for(|it| it.logins.contains(login))).await);
    }
}
