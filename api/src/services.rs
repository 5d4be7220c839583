//! The services of one manager, one for each noun.

use tonic::transport::Channel;

use crate::proto::access_client::AccessClient;
use crate::proto::agents_client::AgentsClient;
use crate::proto::boots_client::BootsClient;
use crate::proto::cluster_client::ClusterClient;
use crate::proto::diagnostics_client::DiagnosticsClient;
use crate::proto::discovery_client::DiscoveryClient;
use crate::proto::flavors_client::FlavorsClient;
use crate::proto::groups_client::GroupsClient;
use crate::proto::members_client::MembersClient;
use crate::proto::nodes_client::NodesClient;
use crate::proto::objects_client::ObjectsClient;
use crate::proto::overviews_client::OverviewsClient;
use crate::proto::rollouts_client::RolloutsClient;
use crate::proto::secrets_client::SecretsClient;
use crate::proto::sessions_client::SessionsClient;
use crate::proto::spec_files_client::SpecFilesClient;
use crate::proto::terraform_states_client::TerraformStatesClient;
use crate::proto::variables_client::VariablesClient;

/// The largest request and the largest reply: a group of 100,000 with its slots.
pub const LARGEST_MESSAGE: usize = 64 << 20;

/// A request header with which `Cluster.Status` leaves out the groups. A manager before 0.5.0 ignores it.
pub const WITHOUT_GROUPS: &str = "infrakit-without-groups";

/// Asks `Cluster.Status` for the leader's list of managers, at a cost that does not grow with the groups.
pub fn managers_request() -> tonic::Request<crate::proto::StatusRequest> {
    let mut request = tonic::Request::new(crate::proto::StatusRequest::default());
    request.metadata_mut().insert(WITHOUT_GROUPS, tonic::metadata::MetadataValue::from_static("true"));
    request
}

/// Clients of the services of one manager, over one connection.
#[derive(Debug, Clone)]
pub struct Services(Channel);

macro_rules! clients {
    ($($(#[$doc:meta])* $name:ident: $client:ident),* $(,)?) => {
        impl Services {
            $(
                $(#[$doc])*
                pub fn $name(&self) -> $client<Channel> {
                    $client::new(self.0.clone())
                        .max_decoding_message_size(LARGEST_MESSAGE)
                        .max_encoding_message_size(LARGEST_MESSAGE)
                }
            )*
        }
    };
}

impl Services {
    /// The services that are reached by this channel.
    pub fn over(channel: Channel) -> Self {
        Self(channel)
    }
}

clients! {
    /// The groups of instances.
    groups: GroupsClient,
    /// The cluster as a whole: status, events, backups.
    cluster: ClusterClient,
    /// Single members of groups.
    members: MembersClient,
    /// The managers.
    nodes: NodesClient,
    /// Tokens, logins and the certificate authority.
    access: AccessClient,
    /// The values of `secret://NAME`.
    secrets: SecretsClient,
    /// The systems that flavors run on groups.
    flavors: FlavorsClient,
    /// Objects other than groups.
    objects: ObjectsClient,
    /// Rollouts.
    rollouts: RolloutsClient,
    /// Variables and cluster settings.
    variables: VariablesClient,
    /// Terraform's states.
    terraform_states: TerraformStatesClient,
    /// `why` and `doctor`.
    diagnostics: DiagnosticsClient,
    /// Inventories for Prometheus and Ansible.
    discovery: DiscoveryClient,
    /// Summaries of the cluster and of a group.
    overviews: OverviewsClient,
    /// Sessions of the dashboard.
    sessions: SessionsClient,
    /// The boot service, for new machines.
    boots: BootsClient,
    /// The agents on the members.
    agents: AgentsClient,
    /// Spec files as text.
    spec_files: SpecFilesClient,
}
