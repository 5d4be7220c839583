//! What a manager does beside serving: the work of the leader, and the work of every manager.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::command::Manager;
use model::{Actor, Change, Command, RequestId, Term};
use raft::Replica;
use rustls::pki_types::ServerName;
use spi::Directory;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::parts::Parts;
use crate::clock::Clock;
use crate::controllers;
use crate::controllers::Assessments;
use crate::managers::config::Config;
use crate::managers::{backup, bootstrap, leadership, outage, restart_managers};
use crate::monitor::Probe;
use crate::monitor::http;
use crate::observability::metrics;
use crate::original::tools;
use crate::pki::keys;
use crate::plugins::Plugins;
use crate::service::Service;
use crate::task::SpawnBoxed;

/// How long a new leader tries to announce its instance before it continues.
const ANNOUNCED_IN: Duration = Duration::from_secs(5);

/// Spawns the tasks; they end when the set is aborted or dropped. `bootstrap` is proposed by the manager that
/// bootstraps the cluster; `monitor` serves what its probe reports. `names` are added to the manager's certificate.
pub(super) fn spawn(
    config: &Config,
    parts: &Parts,
    service: &Service,
    names: Vec<ServerName<'static>>,
    bootstrap: Option<Command>,
    monitor: Option<(TcpListener, Probe)>,
) -> JoinSet<()> {
    let Parts { replica, tls, dial, clock, metrics, world, members, me, outages, .. } = parts;
    let mut tasks = JoinSet::new();
    tasks.spawn_boxed(outage::keep(replica.clone(), dial.clone(), config.peers.clone(), outages.clone()));
    if config.restart_managers {
        tasks.spawn_boxed(restart_managers::keep(replica.clone(), world.clone(), outages.subscribe()));
    }
    tasks.spawn_boxed(leadership::while_leading(replica.watch_role(), {
        let (parts, service) = (parts.clone(), service.clone());
        move |term| lead(term, parts.clone(), service.clone(), bootstrap.clone())
    }));
    tasks.spawn_boxed(keys::keep(tls.clone(), replica.clone(), me.address.clone(), names, metrics.clone()));
    tasks.spawn_boxed(metrics::count(replica.clone(), metrics.clone()));
    if let Some((listener, probe)) = monitor {
        tasks.spawn_boxed(http::serve(listener, probe));
    }
    if let Some(schedule) = config.backups.clone() {
        tasks.spawn_boxed(backup::keep(schedule, replica.clone(), clock.clone(), metrics.clone()));
    }
    if config.serves_tools {
        let plugins = Directory::new(&config.plugins_dir).with_deadline(config.plugin_deadline);
        tasks.spawn_boxed(tools::keep(replica.clone(), config.local_socket(), plugins));
    }
    let (members, me, outages) = (members.clone(), me.clone(), outages.subscribe());
    tasks.spawn_boxed(async move {
        tokio::join!(members.announce(&me), members.announce_while_missed(&me, outages));
    });
    tasks
}

/// How often it is looked whether two processes run as one manager.
const DUPLICATES_EVERY: Duration = Duration::from_secs(1);

/// Pause after it could not be recorded who leads.
const TOLD_AGAIN: Duration = Duration::from_millis(100);

/// Records that this manager leads, if all managers know such an entry.
async fn tell(term: Term, replica: &Replica, clock: &Clock, me: &Manager) {
    let change = Change::Lead { node: replica.identity().node };
    if replica.published().state.level < change.level() {
        return;
    }
    let by = Actor(format!("manager:{}", me.name));
    let command = Command { id: RequestId(raft::unique()), by, at: clock.now(), change };
    while let Err(error) = replica.propose(&command, Some(term)).await {
        tracing::debug!(%term, %error, "cannot record this manager's election yet; retrying");
        tokio::time::sleep(TOLD_AGAIN).await;
    }
}

/// Records of each manager once that two processes run as it, if all managers know such an entry.
async fn tell_duplicates(term: Term, replica: &Replica, clock: &Clock, me: &Manager) {
    let mut told = BTreeSet::new();
    loop {
        tokio::time::sleep(DUPLICATES_EVERY).await;
        let now: BTreeSet<_> =
            replica.members().into_iter().filter(|it| it.duplicated).map(|it| it.node).collect();
        told.retain(|node| now.contains(node));
        for node in now.difference(&told.clone()).copied() {
            let change = Change::Duplicate { node };
            if replica.published().state.level < change.level() {
                continue;
            }
            let by = Actor(format!("manager:{}", me.name));
            let command = Command { id: RequestId(raft::unique()), by, at: clock.now(), change };
            if replica.propose(&command, Some(term)).await.is_ok() {
                told.insert(node);
            }
        }
    }
}

/// What a leader has seen goes with its leadership: that is most of its memory.
struct Observations(Arc<Plugins>, Assessments);

impl Drop for Observations {
    fn drop(&mut self) {
        self.0.forget_listings();
        self.1.clear();
    }
}

/// The work of the leader, for as long as it leads in `term`.
async fn lead(term: Term, parts: Parts, service: Service, bootstrap: Option<Command>) {
    let Parts { replica, clock, world, assessments, gate, members, me, .. } = parts;
    let _observations = Observations(world.clone(), assessments.clone());
    world.agents.begin_term(replica.identity().node);
    if let Some(command) = bootstrap {
        bootstrap::propose_until_done(&replica, &command).await;
    }
    // Before anything is destroyed: it could be the machine that this manager runs on.
    if tokio::time::timeout(ANNOUNCED_IN, members.announce(&me)).await.is_err() {
        tracing::warn!("this manager is the leader, but timed out recording which instance it runs on");
    }
    let reconcile = async {
        if assessments.is_paused {
            return tracing::warn!("{}", Assessments::PAUSED);
        }
        tokio::join!(
            service.clone().publish_problems(),
            service.clone().follow_patch_releases(),
            service.clone().keep_grants(),
            service.image_watch().run(),
            controllers::run(term, replica.clone(), world, assessments.clone(), clock.clone(), gate),
        );
    };
    tokio::join!(
        tell(term, &replica, &clock, &me),
        backup::create_key(&replica, &clock, term, Actor(format!("manager:{}", me.name))),
        members.keep(term),
        members.retire(term, &assessments),
        tell_duplicates(term, &replica, &clock, &me),
        keys::rotate(replica.clone(), clock.clone(), term),
        reconcile,
    );
}
