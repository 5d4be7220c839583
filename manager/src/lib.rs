//! The manager daemon as a library: it connects the model, the Raft replica, the plugins and the API.

mod about;
mod agents;
#[cfg(test)]
mod alone;
mod auth;
mod boot;
mod budget;
mod call_gate;
mod clock;
mod cluster_backup;
pub mod cluster_file;
mod controllers;
mod daemon;
mod disk;
mod error;
mod lease;
mod managers;
mod monitor;
mod observability;
mod original;
mod pki;
pub mod plugin_list;
mod plugins;
mod reachability;
mod replica_thread;
mod service;
mod spec_template;
mod task;
mod volumes;
mod world;

use std::sync::Arc;

use raft::Replica;

pub use auth::id_token::IssuerMetadata;
pub use boot::programs::find as find_program;
pub use clock::Clock;
pub use daemon::{Running, start, start_paused, start_with};
pub use error::Error;
pub use lease::Lease;
pub use managers::config::{Adopt, Config, Start};
pub use managers::{backup, recovery};
pub use monitor::Probe;
pub use observability::telemetry::Telemetry;
pub use pki::https::{CertificateFiles, Https};
pub use pki::keyfile;
pub use raft::Profile;
pub use spi::{
    Backend, BackendState, BalancerFeatures, BalancerState, Balancers, Error as PluginError, HealthCheck,
    Route,
};
pub use world::{
    AgentReply, AgentRequest, ChangeMethod, InstanceEvent, Listed, ListingError, Patches, Rejection, Upkeep,
    Verdict, Work, World,
};
pub use world::{Volume, VolumeQuery, VolumeReport};

use call_gate::CallGate;
use controllers::Assessments;
use controllers::status::Progress;
use managers::dial::Secure;
use managers::leadership::while_leading;
use managers::members::Members;

/// Reconciles whenever `replica` leads, and ends with the replica: a manager without its servers. For a
/// simulation with a world of its own.
pub async fn reconcile_while_leading<W: World>(replica: Replica, world: Arc<W>, clock: Clock) {
    Statuses::default().reconcile_while_leading(replica, world, clock).await;
}

/// What a manager without servers would report about the objects.
#[derive(Clone, Default)]
pub struct Statuses(Assessments);

impl Statuses {
    /// Like [`reconcile_while_leading`], and keeps these statuses current.
    pub async fn reconcile_while_leading<W: World>(self, replica: Replica, world: Arc<W>, clock: Clock) {
        let role = replica.watch_role();
        let work = move |term| {
            let (replica, world, clock) = (replica.clone(), world.clone(), clock.clone());
            controllers::run(term, replica, world, self.0.clone(), clock, CallGate::default())
        };
        while_leading(role, work).await;
    }

    /// The first object that is not reported as `Converged`, with the summary of its status.
    pub fn unconverged(&self, state: &model::State) -> Option<String> {
        state.objects.iter().find_map(|(key, object)| {
            match self.0.status(key).filter(|it| it.0 == object.revision) {
                Some((_, status)) if status.progress() == Progress::Converged => None,
                Some((_, status)) => Some(format!("{}: {}", key.path(), status.summary())),
                None => Some(format!("{} has no status", key.path())),
            }
        })
    }
}

/// Like [`reconcile_while_leading`], and also changes the Raft membership as managers join and retire.
pub async fn manage_while_leading<W: World>(replica: Replica, world: Arc<W>, clock: Clock) {
    let (gate, dial) = (CallGate::default(), Secure::new(api::tls::Tls::default()));
    let members = Members::new(replica.clone(), replica.watch_role(), clock.clone(), gate.clone(), dial);
    let members = &members;
    let work = |term| {
        let assessments = Assessments::default();
        let controllers = controllers::run(
            term,
            replica.clone(),
            world.clone(),
            assessments.clone(),
            clock.clone(),
            gate.clone(),
        );
        async move {
            tokio::join!(members.keep(term), members.retire(term, &assessments), controllers);
        }
    };
    while_leading(replica.watch_role(), work).await;
}
