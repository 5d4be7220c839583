//! A running manager: connects the replica, the plugins, the tasks and the servers, and stops them in order.

mod listeners;
mod parts;
mod replica;
mod servers;
mod tasks;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft::Replica;
use tokio::task::JoinSet;

use crate::disk;
use crate::error::Error;
use crate::managers::bootstrap;
use crate::managers::config::Config;
use crate::managers::members::Members;
use crate::monitor::Probe;
use crate::original::mux;
use crate::pki::https::{Certificates, Https};
use crate::replica_thread::ReplicaThread;
use crate::task::SpawnBoxed;
use listeners::{Listeners, LocalSocket};
use parts::Parts;
use replica::Started;
use servers::{Endpoints, Servers};

/// How long closing the disk may take: its tasks end immediately, or hang.
const CLOSED_IN: Duration = Duration::from_secs(5);

/// Remedies for a replica that has stopped.
const FAILED: &str = "repair the disk, then start the manager again with the same command; the cluster stays \
                      available while a majority of its managers is running";
const DIVERGED: &str = "check this machine's memory and disk, then join again with another --name and an \
                        empty --data-dir; the cluster stays available while a majority of its managers is \
                        running";
const EXPELLED: &str =
    "the other managers still have all data; to run a manager here again, join with an empty --data-dir";

const REPLACED: &str = "put the original data directory back, or remove this manager with `infrakit manager rm` \
                        and join again with an empty --data-dir; the cluster stays available while a \
                        majority of its managers is running";
const WENT_BACK: &str = "the data directory was replaced by an older copy, but the other managers still have \
                         all data; remove this manager with `infrakit manager rm`, then join again with an \
                         empty --data-dir";

/// A running manager.
pub struct Running {
    replica: Replica,
    thread: ReplicaThread,
    address: String,
    name: String,
    probe: Probe,
    finished: BoxFuture<'static, Result<(), Error>>,
}

impl Running {
    /// One line for the log: name, node id, cluster and address.
    pub fn describe(&self) -> String {
        let identity = self.replica.identity();
        format!(
            "manager `{}` is node {} of cluster {}, on {}",
            self.name,
            identity.node,
            identity.cluster.short(),
            self.address
        )
    }

    /// Its current state, for health checks.
    pub fn probe(&self) -> Probe {
        self.probe.clone()
    }

    /// Waits until the manager has stopped.
    pub async fn finished(self) -> Result<(), Error> {
        let result = self.finished.await;
        drop(self.thread);
        if !self.replica.disk_is_closed(CLOSED_IN).await {
            tracing::debug!("the database is still in use");
        }
        result
    }
}

/// Starts a manager, which serves until `stop` completes.
pub async fn start(
    config: Config,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<Running, Error> {
    start_with(config, Https::default(), stop).await
}

/// Like [`start`], with an operator's certificate or further names.
pub async fn start_with(
    config: Config,
    https: Https,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<Running, Error> {
    launch(config, https, false, stop).await
}

/// Like [`start_with`], but no group or other object is reconciled while this manager leads.
pub async fn start_paused(
    config: Config,
    https: Https,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<Running, Error> {
    launch(config, https, true, stop).await
}

async fn launch(
    config: Config,
    https: Https,
    is_paused: bool,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<Running, Error> {
    let (mut names, certificates) = (https.server_names()?, Certificates::load(&https)?);
    let thread = ReplicaThread::start().await?;
    let Listeners { network, monitor, mux } = Listeners::bind(&config).await?;
    let Started { replica, tls, dial, me, new_authority, network, local } =
        replica::start(&config, network, &thread).await?;
    let address = network.address.clone();
    names.extend(network.loopback_names());
    let mut parts = Parts::new(&config, replica.clone(), tls, dial, me);
    parts.assessments.is_paused = is_paused;
    let (probe, service) = (parts.probe(), parts.service());
    let bootstrap = new_authority
        .map(|authority| bootstrap::command(replica.identity(), &parts.me, authority, parts.clock.now()));
    let mut tasks = tasks::spawn(
        &config,
        &parts,
        &service,
        names,
        bootstrap,
        monitor.map(|listener| (listener, probe.clone())),
    );
    let mux = mux.map(|listener| {
        let mux = parts.mux(&config);
        tasks.spawn_boxed(mux::serve(listener, replica.clone(), parts.tls.clone(), mux.clone()));
        mux
    });
    let (local, listener) = match local {
        Some(published) => published,
        None => LocalSocket::publish(&config, &network)?,
    };
    tasks.spawn_boxed(service.record_group_history());
    let endpoints = Endpoints { network, local: listener, certificates };
    let servers = Servers::start(&thread, &parts, &service, endpoints, mux).await?;
    let daemon = Daemon {
        replica: replica.clone(),
        data_dir: config.data_dir.clone(),
        members: parts.members,
        tasks,
        servers,
        local,
    };
    let finished = Box::pin(daemon.run(stop));
    Ok(Running { replica, thread, address, name: config.name, probe, finished })
}

/// What is to be stopped, in order.
struct Daemon {
    replica: Replica,
    data_dir: PathBuf,
    members: Arc<Members>,
    tasks: JoinSet<()>,
    servers: Servers,
    local: LocalSocket,
}

impl Daemon {
    /// Runs until `stop` completes or the replica stops, and then stops everything.
    async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let failed = tokio::select! {
            biased;
            () = stop => None,
            why = self.replica.failed() => Some((why, FAILED)),
            why = disk::replaced(self.data_dir) => Some((why, REPLACED)),
            why = self.replica.diverged() => Some((why, DIVERGED)),
            why = self.replica.went_back() => Some((why, WENT_BACK)),
            why = self.replica.expelled() => Some((why, EXPELLED)),
        };
        if failed.is_none() {
            // Saves the others an election.
            if let Err(error) = self.members.transfer_leadership(None).await {
                tracing::debug!(%error, "leadership was not transferred");
            }
        }
        self.tasks.abort_all();
        let served = self.servers.close().await;
        self.replica.shutdown().await;
        drop(self.local);
        match failed {
            Some((why, remedy)) => Err(Error::new("this manager's Raft replica has stopped", why, remedy)),
            None => served,
        }
    }
}
