//! Serves `infrakit.v1.Manager`, the deprecated API of 0.2.0, by calling today's services.

use std::pin::Pin;

use api::legacy::proto::manager_server::Manager;
use api::legacy::{self, proto as old, transcode};
use api::proto::access_server::Access;
use api::proto::cluster_server::Cluster;
use api::proto::groups_server::Groups;
use api::proto::nodes_server::Nodes;
use api::proto::secrets_server::Secrets;
use api::proto::variables_server::Variables;
use api::{Error, proto as pb};
use futures_util::{Stream, StreamExt};
use model::GroupId;
use model::state::Lifecycle;
use raft::Published;
use tonic::{Request, Response, Status};

use super::changes::forecast::legacy_summary;
use super::{Answered, PATIENCE, Service};

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Converts each message of a streamed reply.
fn each<New: 'static, Old: 'static>(
    convert: fn(New) -> Result<Old, Error>,
) -> impl FnOnce(Replies<New>) -> Result<Replies<Old>, Error> {
    move |replies| Ok(replies.map(move |reply| Ok(convert(reply?)?)).boxed())
}

/// `Groups::describe`, always with the slots: in 0.2.0, only a watch honoured `brief`.
async fn describe(service: &Service, mut request: Request<pb::GroupRequest>) -> Answered<pb::Group> {
    request.get_mut().brief = false;
    Groups::describe(service, request).await
}

/// `Groups::free`, and a wait until the group is gone, as it was on return in 0.2.0. Today its open calls are settled first.
async fn free(service: &Service, request: Request<pb::GroupRequest>) -> Answered<pb::Done> {
    let id = GroupId::new(&request.get_ref().group);
    let done = Groups::free(service, request).await?;
    let is_gone =
        |it: &Published| it.state.group(&id).is_none_or(|group| group.lifecycle != Lifecycle::Releasing);
    // The release is committed, so the call has succeeded even if a plugin takes longer.
    let _ = tokio::time::timeout(PATIENCE, service.replica.watch_declared().wait_for(is_gone)).await;
    Ok(done)
}

/// `Cluster::status` without its own forwarding, which uses a route that a leader on 0.2.0 lacks.
async fn status(service: &Service, _: Request<pb::StatusRequest>) -> Answered<pb::ClusterStatus> {
    Ok(Response::new(service.cluster_status().await?))
}

fn plan_reply(mut reply: pb::PlanReply) -> Result<old::PlanReply, Error> {
    reply.planned.iter_mut().for_each(|it| it.summary = legacy_summary(&it.summary).to_owned());
    transcode(reply)
}

/// Implements each method by its successor, and a conversion of the successor's reply. The request keeps its metadata and
/// extensions, which identify the caller.
macro_rules! adapt {
    ($($method:ident($request:ty) -> $reply:ty = $successor:path, $convert:expr;)*) => {
        #[tonic::async_trait]
        impl Manager for Service {
            type WatchGroupStream = Replies<old::Group>;
            type EventsStream = Replies<old::Event>;
            type BackupStream = Replies<old::BackupChunk>;

            $(async fn $method(&self, request: Request<$request>) -> Answered<$reply> {
                let (metadata, extensions, message) = request.into_parts();
                let request = Request::from_parts(metadata, extensions, transcode(message)?);
                let reply = $successor(self, request).await.map_err(legacy::failure)?.into_inner();
                Ok(Response::new($convert(reply)?))
            })*
        }
    };
}

adapt! {
    commit(old::CommitRequest) -> old::CommitReply = Groups::commit, transcode;
    plan(old::CommitRequest) -> old::PlanReply = Groups::plan, plan_reply;
    scale(old::ScaleRequest) -> old::CommitReply = Groups::scale, transcode;
    free(old::GroupRequest) -> old::Done = free, transcode;
    destroy(old::GroupRequest) -> old::Done = Groups::destroy, transcode;
    settle(old::SettleRequest) -> old::Done = Groups::resolve, transcode;
    list_groups(old::ListRequest) -> old::GroupList = Groups::list, legacy::group_list;
    describe_group(old::GroupRequest) -> old::Group = describe, legacy::group;
    inspect_group(old::GroupRequest) -> old::Spec = Groups::inspect, transcode;
    watch_group(old::GroupRequest) -> Replies<old::Group> = Groups::watch, each(legacy::group);
    status(old::StatusRequest) -> old::ClusterStatus = status, legacy::status;
    events(old::EventsRequest) -> Replies<old::Event> = Cluster::events, each(legacy::event);
    backup(old::BackupRequest) -> Replies<old::BackupChunk> = Cluster::backup, each(transcode);
    stand(old::StandRequest) -> old::StandReply = Nodes::set_role, transcode;
    transfer_leadership(old::TransferLeadershipRequest) -> old::TransferLeadershipReply = Nodes::transfer_leadership, transcode;
    create_token(old::CreateTokenRequest) -> old::CreateTokenReply = Access::create_token, transcode;
    list_tokens(old::ListTokensRequest) -> old::TokenList = Access::list_tokens, transcode;
    revoke_token(old::RevokeTokenRequest) -> old::Done = Access::revoke_token, transcode;
    login(old::LoginRequest) -> old::LoginReply = Access::login, transcode;
    rotate_authority(old::RotateAuthorityRequest) -> old::Done = Access::rotate_authority, transcode;
    get_authority(old::GetAuthorityRequest) -> old::Authority = Access::get_authority, transcode;
    set_secret(old::SetSecretRequest) -> old::Done = Secrets::set, transcode;
    remove_secret(old::RemoveSecretRequest) -> old::Done = Secrets::remove, transcode;
    list_secrets(old::ListSecretsRequest) -> old::SecretList = Secrets::list, transcode;
    set_variable(old::SetVariableRequest) -> old::Done = Variables::set, transcode;
    get_variable(old::GetVariableRequest) -> old::Variable = Variables::get, transcode;
}
