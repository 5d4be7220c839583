//! The public API of one manager. Calls that need the leader are forwarded to it.

mod access;
mod agent;
mod answers;
mod boot;
mod changes;
mod cluster;
mod conditions;
mod diagnostics;
mod events;
mod external_grpc;
mod flavor;
mod forward;
mod grants;
mod group;
mod image_commits;
mod instances;
mod leftovers;
mod logs;
mod member;
mod mux;
mod node;
mod object;
mod oidc_login;
mod overview;
mod package_sources;
mod pages;
mod queue;
mod rollout;
mod scale;
mod secret;
mod session;
mod session_rate;
mod spec_file;
mod strays;
mod terraform;
mod variable;
mod volumes;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use answers::{refused, unavailable};
use api::external_grpc::proto::cloud_provider_server::CloudProviderServer;
use api::proto::access_server::AccessServer;
use api::proto::agents_server::AgentsServer;
use api::proto::boots_server::BootsServer;
use api::proto::cluster_server::ClusterServer;
use api::proto::diagnostics_server::DiagnosticsServer;
use api::proto::discovery_server::DiscoveryServer;
use api::proto::flavors_server::FlavorsServer;
use api::proto::groups_server::GroupsServer;
use api::proto::members_server::MembersServer;
use api::proto::nodes_server::NodesServer;
use api::proto::objects_server::ObjectsServer;
use api::proto::overviews_server::OverviewsServer;
use api::proto::rollouts_server::RolloutsServer;
use api::proto::secrets_server::SecretsServer;
use api::proto::sessions_server::SessionsServer;
use api::proto::spec_files_server::SpecFilesServer;
use api::proto::terraform_states_server::TerraformStatesServer;
use api::proto::variables_server::VariablesServer;
use api::{Code, Error};
use forward::Forward;
use model::access::TokenId;
use model::command::GroupVersion;
use model::{Actor, Answer, Change, Command, GroupId, RequestId, State};
use raft::{Published, Replica, Role};
use tokio::sync::{Semaphore, watch};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::about::About;
use crate::auth::Principal;
use crate::auth::id_token::IssuerKeys;
use crate::clock::Clock;
use crate::controllers::Assessments;
use crate::managers::dial::Secure;
use crate::managers::members::Members;
use crate::managers::outage::Outage;
use crate::plugins::Plugins;
use crate::replica_thread::Away;

pub(crate) use mux::{Mux, in_the_api};

/// Limit of pending proposals; further ones get `Busy`. A working majority commits that many in a fraction of
/// a second.
const WAITING: usize = 2048;
/// How long a proposal waits for a majority before the call fails.
const PATIENCE: Duration = Duration::from_secs(10);
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Each `why`, `doctor` or inventory occupies a thread. Further calls wait.
const MAX_CONCURRENT_DIAGNOSES: usize = 16;

/// The service of one manager.
#[derive(Clone)]
pub(crate) struct Service(
    // A trait object, because rustc otherwise proves again in every gRPC method that each nested type is `Send` and `Sync`.
    // That took a third of this crate's compile time.
    Arc<dyn std::borrow::Borrow<ServiceParts> + Send + Sync>,
);

impl std::ops::Deref for Service {
    type Target = ServiceParts;

    fn deref(&self) -> &ServiceParts {
        (*self.0).borrow()
    }
}

/// What all clones of a [`Service`] share.
pub(crate) struct ServiceParts {
    replica: Replica,
    role: watch::Receiver<Role>,
    world: Arc<Plugins>,
    assessments: Assessments,
    clock: Clock,
    members: Arc<Members>,
    forward: Forward,
    queue: queue::Queue,
    reading_workloads: tokio::sync::Mutex<()>,
    outages: watch::Receiver<Option<Outage>>,
    about: About,
    waiting: Arc<Semaphore>,
    /// Why the image watch of each group starts no rollout.
    image_warnings: watch::Sender<BTreeMap<GroupId, String>>,
    overviews: Arc<overview::Shared>,
    session_rate: Arc<session_rate::SessionRate>,
    granted: watch::Sender<Granted>,
    issuer_keys: IssuerKeys,
    /// Permits for `why` and `doctor`. Inventories have their own, because they wait while a plugin is down.
    diagnosing: Arc<Semaphore>,
    discovering: Arc<Semaphore>,
}

/// What this leader's latest call of `Flavor.Authorize` has achieved.
#[derive(Default)]
struct Granted {
    logins: BTreeSet<String>,
    failure: Option<String>,
}

type Answered<T> = Result<Response<T>, Status>;

impl Service {
    pub(crate) fn new(
        about: About,
        world: Arc<Plugins>,
        assessments: Assessments,
        clock: Clock,
        members: Arc<Members>,
        dial: Secure,
        outages: watch::Receiver<Option<Outage>>,
    ) -> Self {
        let replica = about.replica().clone();
        let role = replica.watch_role();
        let forward = Forward::new(replica.clone(), role.clone(), dial);
        Self(Arc::new(ServiceParts {
            replica,
            role,
            world,
            assessments,
            clock,
            members,
            forward,
            queue: queue::Queue::new(),
            outages,
            about,
            waiting: Arc::new(Semaphore::new(WAITING)),
            image_warnings: watch::Sender::default(),
            overviews: Arc::default(),
            reading_workloads: Default::default(),
            session_rate: Arc::default(),
            granted: watch::Sender::default(),
            issuer_keys: IssuerKeys::default(),
            discovering: Arc::new(Semaphore::new(MAX_CONCURRENT_DIAGNOSES)),
            diagnosing: Arc::new(Semaphore::new(MAX_CONCURRENT_DIAGNOSES)),
        }))
    }

    /// The services of the public API: one for each noun, and one for cluster-autoscaler.
    /// Calls that need the leader are forwarded to it. All but the smallest calls run on the current runtime.
    pub(crate) fn routes(&self) -> Routes {
        macro_rules! served {
            ($server:ident) => {
                Away::from_here(
                    self.forward.before(
                        self.queue.before(
                            $server::new(self.clone())
                                .max_decoding_message_size(queue::MAX_REQUEST)
                                .max_encoding_message_size(api::LARGEST_MESSAGE),
                        ),
                    ),
                )
            };
        }
        Routes::new(served!(GroupsServer))
            .add_service(served!(ClusterServer))
            .add_service(served!(MembersServer))
            .add_service(served!(NodesServer))
            .add_service(served!(AccessServer))
            .add_service(served!(BootsServer))
            .add_service(served!(AgentsServer))
            .add_service(served!(SecretsServer))
            .add_service(served!(FlavorsServer))
            .add_service(served!(ObjectsServer))
            .add_service(served!(RolloutsServer))
            .add_service(served!(VariablesServer))
            .add_service(served!(TerraformStatesServer))
            .add_service(served!(DiagnosticsServer))
            .add_service(served!(DiscoveryServer))
            .add_service(served!(OverviewsServer))
            .add_service(served!(SessionsServer))
            .add_service(served!(SpecFilesServer))
            .add_service(served!(CloudProviderServer))
    }

    async fn propose(&self, id: RequestId, by: &Actor, change: Change) -> Result<Answer, Error> {
        let level = self.replica.published().state.level;
        if change.level() > level {
            // A leader that has just started may not have applied the entry that sets the level. The client retries.
            let state = self.read().await?.state;
            if state.cluster.is_none() || change.level() <= state.level {
                return Err(Error::new(Code::Unavailable, "the cluster is still starting"));
            }
            return Err(unavailable(&raft::Error::LevelTooLow { level, needed: change.level() }));
        }
        let Ok(_place) = self.waiting.try_acquire() else {
            return Err(Error::new(Code::Busy, format!("{WAITING} changes are already pending"))
                .remedy("try again in a moment; nothing was changed"));
        };
        let at = self.clock.now();
        let command = Command { id, by: by.clone(), at, change };
        let proposed =
            tokio::time::timeout(PATIENCE, self.while_leading(|| self.replica.propose(&command, None))).await;
        match proposed {
            Ok(Ok(Answer::Refused(refusal))) => Err(refused(&refusal)),
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(unavailable(&error)),
            Err(_) => Err(Error::new(Code::Unavailable, "could not reach a majority of the managers")
                .cause(format!("waited {PATIENCE:?}"))
                .remedy("repeat the command; it is applied at most once")),
        }
    }

    /// Makes changes that were computed from this version of a group. Below feature level 4, they are separate log entries, and the
    /// version is checked just before them.
    async fn propose_if_version(
        &self,
        by: &Actor,
        group: GroupId,
        version: GroupVersion,
        mut changes: Vec<Change>,
    ) -> Result<Answer, Error> {
        if self.replica.published().state.level >= 4 {
            changes = vec![Change::IfVersion { group, version, changes }];
        } else {
            self.read().await?.state.check_version(&group, version).map_err(|it| refused(&it))?;
        }
        let mut answer = Answer::Done;
        for change in changes {
            answer = self.propose(RequestId(raft::unique()), by, change).await?;
        }
        Ok(answer)
    }

    /// Repeats a read or a write that failed in a short lapse of the lease, which followers cause while they store a large entry. A
    /// leader that no majority has answered for two seconds returns the error, so that the client tries another manager.
    async fn while_leading<T, F: Future<Output = Result<T, raft::Error>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, raft::Error> {
        loop {
            let error = match attempt().await {
                Err(it @ (raft::Error::NotLeader { leader: None } | raft::Error::Unavailable(_))) => it,
                result => return result,
            };
            loop {
                let metrics = self.replica.metrics();
                if metrics.reached * 2 <= metrics.voters && !self.forward.surely_leads() {
                    return Err(error);
                }
                tokio::time::sleep(LEASE_POLL_INTERVAL).await;
                if self.forward.surely_leads() {
                    break;
                }
            }
        }
    }

    /// The state after everything that was committed before the call.
    async fn read(&self) -> Result<Published, Error> {
        match tokio::time::timeout(PATIENCE, self.while_leading(|| self.replica.read())).await {
            Ok(Ok(published)) => Ok(published),
            Ok(Err(error)) => Err(unavailable(&error)),
            Err(_) => Err(Error::new(Code::Unavailable, "could not reach a majority of the managers")),
        }
    }

    /// The local state by which to check the token of an anonymous caller.
    async fn state_for_token(&self, token: &TokenId) -> Result<Arc<State>, Error> {
        self.replica.state_for_token(token).await.map_err(|error| unavailable(&error))
    }
}

/// The authenticated caller.
fn principal<T>(request: &Request<T>) -> Actor {
    Actor(request.extensions().get::<Principal>().map_or("anonymous", |principal| &principal.name).to_owned())
}

/// The ID of the caller's token. A user of the local socket has none.
fn token_of<T>(request: &Request<T>) -> Option<TokenId> {
    Some(request.extensions().get::<Principal>()?.login.as_ref()?.token.clone())
}

/// The role of the caller.
fn role<T>(request: &Request<T>) -> model::Role {
    request.extensions().get::<Principal>().map_or(model::Role::Viewer, |principal| principal.role)
}
