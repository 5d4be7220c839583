//! A client for the calls of etcd's gRPC API that membership changes and backups need.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use rustls::ClientConfig;
use tonic::transport::{Channel, Endpoint};

use crate::connect::{self, TIMEOUT, root_cause};
use crate::membership::{Member, Membership};

const CLIENT_PORT: u16 = 2379;
/// While a control plane grows from one machine, the other addresses do not answer at all.
const UNEXPECTED_MEMBER_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, PartialEq, Message)]
struct Empty {}

#[derive(Clone, PartialEq, Message)]
struct MemberListRequest {
    #[prost(bool, tag = "1")]
    linearizable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct MemberListResponse {
    #[prost(message, repeated, tag = "2")]
    members: Vec<ListedMember>,
}

#[derive(Clone, PartialEq, Message)]
struct ListedMember {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    peer_urls: Vec<String>,
    #[prost(bool, tag = "5")]
    is_learner: bool,
}

/// The request of both `MemberRemove` and `MoveLeader`.
#[derive(Clone, PartialEq, Message)]
struct MemberRequest {
    #[prost(uint64, tag = "1")]
    id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "3")]
    database_size: u64,
    #[prost(uint64, tag = "4")]
    leader: u64,
    /// Alarms, such as a full database, and the lack of a leader.
    #[prost(string, repeated, tag = "8")]
    errors: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotResponse {
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) blob: Vec<u8>,
}

#[derive(Clone)]
pub(crate) struct Etcd(Arc<ClientConfig>);

impl Etcd {
    pub(crate) fn new(mut tls: ClientConfig) -> Self {
        tls.alpn_protocols = vec![b"h2".to_vec()];
        Self(Arc::new(tls))
    }

    /// Each call has its own connection, so that none waits on the connection to a machine that has been replaced.
    async fn connect(&self, at: IpAddr) -> Result<tonic::client::Grpc<Channel>, String> {
        let (tls, to) = (self.0.clone(), SocketAddr::new(at, CLIENT_PORT));
        let connector = tower::service_fn(move |_| {
            let connecting = connect::tls(tls.clone(), to);
            async move { connecting.await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_shared(format!("http://{to}")).map_err(|it| root_cause(&it))?;
        let mut client = tonic::client::Grpc::new(
            endpoint.connect_with_connector(connector).await.map_err(|it| root_cause(&it))?,
        );
        client.ready().await.map_err(|it| root_cause(&it))?;
        Ok(client)
    }

    /// Fails without a quorum, because the member's data may then be of any age.
    pub(crate) async fn snapshot(&self, at: IpAddr) -> Result<tonic::Streaming<SnapshotResponse>, String> {
        self.list(at).await.map_err(|why| format!("etcd has no quorum, or cannot be reached ({why})"))?;
        let (request, codec) = (tonic::Request::new(Empty {}), tonic_prost::ProstCodec::default());
        let method = PathAndQuery::from_static("/etcdserverpb.Maintenance/Snapshot");
        let response = self.connect(at).await?.server_streaming(request, method, codec).await;
        response.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
    }

    async fn call<R: Message + Default + 'static>(
        &self,
        at: IpAddr,
        method: &'static str,
        request: impl Message + 'static,
    ) -> Result<R, String> {
        let call = async {
            let mut client = self.connect(at).await?;
            let codec = tonic_prost::ProstCodec::default();
            let response =
                client.unary(tonic::Request::new(request), PathAndQuery::from_static(method), codec).await;
            response.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
        };
        tokio::time::timeout(TIMEOUT, call)
            .await
            .unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")))
    }

    /// A linearizable list, which a member can only give with the agreement of a quorum.
    async fn list(&self, at: IpAddr) -> Result<MemberListResponse, String> {
        self.call(at, "/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true }).await
    }

    /// The members and their health. An error means that none of the addresses has a member with a quorum.
    pub(crate) async fn membership(
        &self,
        addresses: &[IpAddr],
        last_voters: &[IpAddr],
    ) -> Result<Membership, String> {
        if addresses.is_empty() {
            return Err("the control plane has no addresses".into());
        }
        let list =
            |at: IpAddr| Box::pin(async move { self.list(at).await.map_err(|why| format!("{at}: {why}")) });
        let (mut listed, _) = select_ok(addresses.iter().copied().map(list).collect::<Vec<_>>()).await?;
        // A member that has lost its data, or was given --force-new-cluster, answers for a cluster of its own with the same IDs.
        if listed.members.len() == 1 && addresses.len() > 1 {
            let timeout = if last_voters.len() > 1 { TIMEOUT } else { UNEXPECTED_MEMBER_TIMEOUT };
            let asked: Vec<_> = addresses.iter().map(|at| tokio::time::timeout(timeout, list(*at))).collect();
            let answers = join_all(asked).await.into_iter().flatten().flatten();
            listed = answers.max_by_key(|it| it.members.len()).unwrap_or(listed);
        }
        let size = listed.members.len();
        Ok(Membership(join_all(listed.members.into_iter().map(|it| self.check(it, size))).await))
    }

    async fn status(&self, at: IpAddr) -> Result<StatusResponse, String> {
        self.call(at, "/etcdserverpb.Maintenance/Status", Empty {}).await
    }

    /// The size in bytes of the largest database among the members that answer.
    pub(crate) async fn database_size(&self, addresses: &[IpAddr]) -> Option<u64> {
        let all = join_all(addresses.iter().map(|at| self.status(*at)).collect::<Vec<_>>()).await;
        all.into_iter().flatten().map(|it| it.database_size).max()
    }

    async fn check(&self, listed: ListedMember, cluster_size: usize) -> Member {
        let ListedMember { id, name, peer_urls, is_learner } = listed;
        let address =
            peer_urls.iter().find_map(|url| Some(url.split_once("://")?.1.parse::<SocketAddr>().ok()?.ip()));
        let status = async {
            let at = address.ok_or("its peer URL has no IP address")?;
            let (status, own) = tokio::try_join!(self.status(at), self.list(at))
                .map_err(|why| format!("port {CLIENT_PORT}: {why}"))?;
            if status.header.is_none_or(|it| it.member_id != id) {
                return Err("another member answers at its address".to_owned());
            }
            if own.members.len() == 1 && cluster_size > 1 {
                return Err("it has formed a separate etcd cluster".to_owned());
            }
            if status.errors.is_empty() { Ok(status.leader == id) } else { Err(status.errors.join(", ")) }
        };
        let status = if is_learner {
            Err("it is a learner that has not been promoted yet".to_owned())
        } else {
            status.await
        };
        Member { id, name, address, is_learner, is_leader: status == Ok(true), trouble: status.err() }
    }

    /// Removes a member through another one. A leader hands over first, which spares the cluster an election.
    pub(crate) async fn remove(&self, member: &Member, membership: &Membership) -> Result<(), String> {
        let other =
            membership.healthy().filter(|it| it.id != member.id).find_map(|it| Some((it.id, it.address?)));
        let (other, through) = other.ok_or("no other member is healthy")?;
        if let Some(leader) = member.address.filter(|_| member.is_leader) {
            self.call::<Empty>(leader, "/etcdserverpb.Maintenance/MoveLeader", MemberRequest { id: other })
                .await?;
        }
        self.call::<Empty>(through, "/etcdserverpb.Cluster/MemberRemove", MemberRequest { id: member.id })
            .await?;
        tracing::info!(%member, "removed an etcd member");
        Ok(())
    }
}
